"""The floor of a recorder that uses `http.client`: it makes the two calls, and records nothing."""

import json
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from typing import Any


def middleware(get_response: Callable[[Any], Any]) -> Callable[[Any], Any]:
    address = os.environ["TIDINGS_URL"].removeprefix("http://")
    token = os.environ["TIDINGS_TOKEN"]
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    recording = os.environ["FIXED_RECORDING"].encode()
    posts = HTTPConnection(address)
    puts = HTTPConnection(address)
    sender = ThreadPoolExecutor(1)

    def call(connection: HTTPConnection, method: str, path: str, body: bytes) -> bytes:
        connection.request(method, f"/v1/recordings{path}", body, headers)
        return connection.getresponse().read()

    def respond(request: Any) -> Any:
        recording_id = json.loads(call(posts, "POST", "", b'{"name":"/"}'))["id"]
        response = get_response(request)
        response["Tidings-Recording"] = recording_id
        sender.submit(call, puts, "PUT", f"/{recording_id}", recording)
        return response

    return respond
