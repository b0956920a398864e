"""Streams the events that a URL describes, for `test_resumable_readers.py`."""

import json
from base64 import urlsafe_b64decode
from collections import Counter
from uuid import uuid4

from fastapi import Depends, FastAPI, Response
from fastapi.responses import StreamingResponse
from fastapi.sse import EventSourceResponse, ServerSentEvent

app = FastAPI()
runs = Counter()
METHODS = ["GET", "POST"]


def start(script: str, response: Response):
    plan = json.loads(urlsafe_b64decode(script))
    runs[plan["key"]] += 1
    response.headers["Tidings-Resumable"] = str(uuid4())
    if plan["final"]:
        response.headers["Tidings-Final-Event"] = plan["final"]
    return plan


STARTED = Depends(start)


def events(plan):
    yield from plan["events"]
    if plan["end"] == "broken":
        raise ConnectionAbortedError


@app.get("/runs/{key}")
def count(key: str):
    return runs[key]


@app.api_route("/streaming/{script}/{rest:path}", methods=METHODS)
def streaming(response: Response, plan=STARTED):
    def blocks():
        for event in events(plan):
            yield "".join(f"{name}: {value}\n" for name, value in event.items()) + "\n"

    return StreamingResponse(blocks(), media_type="text/event-stream", headers=response.headers)


@app.api_route("/sse/{script}/{rest:path}", methods=METHODS, response_class=EventSourceResponse)
def sse(plan=STARTED):
    """Has comments, and IDs of its own if the answer is whole."""
    for number, event in enumerate(events(plan)):
        yield ServerSentEvent(comment="ping")
        own_id = str(number) if plan["end"] == "whole" else None
        yield ServerSentEvent(raw_data=event.get("data"), event=event.get("event"), id=own_id)
