"""Unmodified client libraries behind one interface: each reads an answer from a URL."""

import json
import os
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from threading import Thread
from typing import Any

import chromium
import pytest
import tools
from scripted_model import openai_chunk
from waiting import PATIENCE_S, wait_for

FOLDER = Path(__file__).parent / "sse_clients"

Event = dict[str, str]


@dataclass
class Format:
    token: Callable[[str], str]
    ending: list[Event]
    opening: list[Event] = field(default_factory=list)


def ui_chunk(type: str, **members: str) -> str:
    return json.dumps({"type": type, **members}, ensure_ascii=False)


def gemini_chunk(text: str) -> str:
    return json.dumps({"candidates": [{"content": {"parts": [{"text": text}]}}]})


AI_SDK = Format(
    lambda text: ui_chunk("text-delta", id="1", delta=text),
    opening=[{"data": ui_chunk("start")}, {"data": ui_chunk("text-start", id="1")}],
    ending=[{"data": ui_chunk("finish")}, {"data": "[DONE]"}],
)
OPENAI = Format(openai_chunk, [{"data": openai_chunk(None, "stop")}, {"data": "[DONE]"}])
DONE = [{"event": "done", "data": "end"}]
HTML = Format(lambda text: f"<span>{text}</span>", DONE)
TEXT = Format(json.dumps, [{"event": "done"}])
FORMATS = {
    "ai": AI_SDK,
    "openai-node": OPENAI,
    "openai-python": OPENAI,
    "event-source": Format(json.dumps, DONE),
    "htmx-2": HTML,
    "htmx-4": HTML,
    "event-source-node": TEXT,
    "fetch-event-source": TEXT,
    "google-genai": Format(gemini_chunk, []),
    "handwritten": TEXT,
    "httpx-sse": TEXT,
    "langgraph": TEXT,
    "reconnecting": Format(json.dumps, [], opening=[{"retry": "10"}]),
    "tanstack-ai": Format(
        lambda text: ui_chunk("TEXT_MESSAGE_CONTENT", messageId="1", delta=text),
        [{"data": ui_chunk("RUN_FINISHED", threadId="1", runId="1")}],
    ),
}


class Reader:
    def view(self) -> dict[str, str]:
        """Has the `text` so far, and the `state`: `open`, `done` or `error`."""
        raise NotImplementedError

    def leave(self) -> None:
        raise NotImplementedError

    def expect(self, tokens: list[str]) -> None:
        """Waits until it shows exactly `tokens`, and is still reading."""
        wait_for(lambda: self.view()["state"] != "open" or self.has(tokens), self.view)
        assert self.view()["state"] == "open", self.view()

    def has(self, tokens: list[str]) -> bool:
        return self.view()["text"] == "".join(tokens)

    def outcome(self) -> str:
        wait_for(lambda: self.view()["state"] != "open", self.view)
        return self.view()["state"]


def need_packages(folder: Path) -> str:
    """Returns the path of Node."""
    if not (folder / "node_modules").exists():
        pytest.skip(f"the npm packages of {folder.name}: run cargo xtask test backends")
    return str(tools.need("node"))


@contextmanager
def node_process() -> Iterator[subprocess.Popen[str]]:
    """One process for all readers, because importing the libraries takes longer than a test."""
    command = [need_packages(FOLDER), FOLDER / "readers.js"]
    pipe = subprocess.PIPE
    environment = {"PATH": os.environ["PATH"]}
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, env=environment) as process:
        try:
            yield process
        finally:
            process.kill()


class NodeReader(Reader):
    def __init__(self, node: subprocess.Popen[str], client: str, **options: Any) -> None:
        self.node = node
        self.index = self.call("open", client, options)

    def call(self, *command: Any) -> Any:
        print(json.dumps(command), file=self.node.stdin, flush=True)
        return json.loads(self.node.stdout.readline())

    def view(self) -> dict[str, str]:
        return self.call("view", self.index)

    def leave(self) -> None:
        self.call("leave", self.index)


class PythonReader(Reader):
    def __init__(self, url: str) -> None:
        self.url = url
        self.seen = {"text": "", "state": "open"}
        Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        # The import is slow, and pytest loads this module for every shard and filter.
        from openai import OpenAI

        try:
            with OpenAI(base_url=self.url, api_key="dummy", timeout=PATIENCE_S) as client:
                chunks = client.chat.completions.create(model="scripted", messages=[], stream=True)
                self.socket = chunks.response.extensions["network_stream"].get_extra_info("socket")
                for chunk in chunks:
                    self.seen["text"] += chunk.choices[0].delta.content or ""
            self.seen["state"] = "done"
        except Exception as error:
            self.seen |= {"state": "error", "error": repr(error)}

    def view(self) -> dict[str, str]:
        return dict(self.seen)

    def leave(self) -> None:
        # Unlike a close, this also ends the other thread's read.
        with suppress(AttributeError, OSError):
            self.socket.shutdown(socket.SHUT_RDWR)


class PageReader(Reader):
    """A page of `sse_clients/pages`, which removes its paragraph when the answer fails."""

    VIEW = """JSON.stringify({
        text: document.querySelector("p")?.textContent ?? "",
        state: document.body?.innerText.includes("The answer failed.") ? "error"
            : typeof isClosed === "function" && isClosed() ? "done" : "open",
    })"""

    def __init__(self, tab: chromium.Tab, url: str) -> None:
        self.tab = tab
        tab.navigate("Page.navigate", url=url)

    def view(self) -> dict[str, str]:
        return json.loads(self.tab.read(self.VIEW))

    def leave(self) -> None:
        # Like a reload, this ends the document. After a link, the back/forward cache would keep it,
        # and its stream for up to a minute.
        self.tab.navigate("Runtime.evaluate", expression="location.replace('about:blank')")
