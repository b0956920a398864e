"""Writes answers to finite streams, in the format of the AI SDK."""

import logging
from typing import Any

from django.db import connection
from tidings import Client

from . import llm
from .models import Turn

logger = logging.getLogger(__name__)
tidings = Client()

Chunk = dict[str, Any]


def produce(turn: Turn) -> None:
    """Runs outside any request, so it continues when the page has gone."""
    try:
        with tidings.stream(turn.stream_name) as stream:
            for chunk in opening(turn):
                stream.publish(chunk)
            for token in llm.complete(prompt(turn)):
                stream.publish(delta(token))
                turn.answer += token
            stream.publish(finish("done"))
        turn.state = "stopped" if stream.cancelled else "done"
    except Exception:
        logger.exception("%s failed", turn.stream_name)
        turn.state = "failed"
    turn.save()
    connection.close()


def prompt(turn: Turn) -> list[dict[str, str]]:
    messages = []
    for earlier in Turn.objects.filter(user=turn.user, id__lt=turn.id).exclude(answer=""):
        messages.append({"role": "user", "content": earlier.question})
        messages.append({"role": "assistant", "content": earlier.answer})
    return [*messages, {"role": "user", "content": turn.question}]


def current_state(turn: Turn) -> str:
    """A producer that was killed has saved nothing, but its stream fails, and later expires."""
    if turn.state != "streaming":
        return turn.state
    if tidings.hold_status(turn.stream_name).state in ("open", "closed"):
        return "streaming"
    # Only the state, because a producer that is alive may be saving its text.
    Turn.objects.filter(id=turn.id, state="streaming").update(state="failed")
    return "failed"


def opening(turn: Turn) -> list[Chunk]:
    start = {
        "type": "start",
        "messageId": turn.answer_id,
        "messageMetadata": {"state": "streaming"},
    }
    return [start, {"type": "text-start", "id": "text"}]


def delta(text: str) -> Chunk:
    return {"type": "text-delta", "id": "text", "delta": text}


def finish(state: str) -> Chunk:
    return {"type": "finish", "messageMetadata": {"state": state}}
