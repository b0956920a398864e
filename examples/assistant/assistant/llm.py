"""The language model: the OpenAI-compatible API at OPENAI_BASE_URL, or else a script."""

import os
import re
import time
from collections.abc import Iterator

SCRIPT = """\
I am a scripted model, so this is my answer to every question. I write slowly, to give you time \
for three experiments.

First, reload this page. I will not notice: I write to a stream in Tidings, and the new page reads \
that stream from its start. Django's only worker is free all the while.

Second, sign in from a private window, as you would on another device. It catches up with this \
one, and then both show each word as I write it.

Third, press Stop in either window. That closes the stream, my next word is refused, and what I \
have written so far is saved.

If you still have time, stop Tidings and start it again. To see a failure, send me the word “fail”.\
"""


def complete(messages: list[dict[str, str]]) -> Iterator[str]:
    """Yields the answer's tokens, and raises an exception unless they are the whole answer."""
    if os.environ.get("OPENAI_BASE_URL"):
        return from_api(messages)
    return from_script(messages[-1]["content"])


def from_api(messages: list[dict[str, str]]) -> Iterator[str]:
    from openai import OpenAI

    model = os.environ["OPENAI_MODEL"]
    # A local server needs no key, but the library requires one.
    with (
        OpenAI(api_key=os.environ.get("OPENAI_API_KEY", "unused")) as client,
        client.chat.completions.create(model=model, messages=messages, stream=True) as chunks,
    ):
        for chunk in chunks:
            for choice in chunk.choices:
                if choice.delta.content:
                    yield choice.delta.content
                if choice.finish_reason:
                    return
    # The library reports no error if the response ends cleanly in mid-answer.
    raise EOFError("the model's response ended before its answer did")


def from_script(question: str) -> Iterator[str]:
    for count, word in enumerate(re.findall(r"\S+\s*", SCRIPT)):
        if question == "fail" and count == 5:
            raise RuntimeError("the scripted model was asked to fail")
        time.sleep(0.15)
        yield word
