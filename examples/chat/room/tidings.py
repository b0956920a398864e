"""Calls to the Tidings HTTP API."""

import json
import os
from urllib.request import Request, urlopen

URL = os.environ.get("TIDINGS_URL", "http://127.0.0.1:8080")


def publish(channel, data):
    """Sends `data` to every stream held on `channel`."""
    body = json.dumps({"data": data}).encode()
    urlopen(Request(f"{URL}/v1/holds/{channel}", body, {"Content-Type": "application/json"}))


def position(channel):
    """Returns the current position of `channel`, for a stream's `since` parameter."""
    with urlopen(f"{URL}/v1/holds/{channel}") as answer:
        return json.load(answer)["id"]
