"""Times requests that follow each other without a pause."""

import json
import re
import socket
from collections.abc import Callable, Mapping
from contextlib import closing
from time import perf_counter
from urllib.parse import urlsplit

Request = Callable[[], str | None]
"""Requests the page, and returns the ID of its recording."""

# The pages' own recordings have three or four statements, in about 2 KB.
_STATEMENT = {"sql": f"select {'id, ' * 100} title from tickets where id = $1", "params": [1]}
RECORDING = json.dumps({"name": "/", "statements": [_STATEMENT] * 4})


class Connection:
    """An HTTP client that adds little to the time of a request."""

    def __init__(self, url: str) -> None:
        self._address = urlsplit(url)
        self._socket: socket.socket | None = None

    def send(self, request_line: str, header: str, body: bytes = b"") -> None:
        if self._socket is None:
            self._socket = socket.create_connection((self._address.hostname, self._address.port))
        headers = f"Host: {self._address.netloc}\r\n{header}\r\nContent-Length: {len(body)}"
        self._socket.sendall(f"{request_line} HTTP/1.1\r\n{headers}\r\n\r\n".encode() + body)

    def receive(self) -> tuple[str, bytes]:
        """Returns the headers and the body of a successful response, with any chunks' framing."""
        assert self._socket
        start, _, body = self._socket.recv(1 << 16).partition(b"\r\n\r\n")
        headers = start.decode()
        assert re.match(r"HTTP/1\.. 20", headers), (headers, body)
        while not _is_complete(headers, body):
            chunk = self._socket.recv(1 << 16)
            assert chunk, headers
            body += chunk
        if re.search("(?i)connection: close", headers):
            self.close()
        return headers, body

    def close(self) -> None:
        if self._socket:
            self._socket.close()
            self._socket = None


def _is_complete(headers: str, body: bytes) -> bool:
    if length := re.search(r"(?i)content-length: (\d+)", headers):
        return len(body) == int(length[1])
    return "chunked" not in headers or body.endswith(b"\r\n0\r\n\r\n")


def times_ms(request: Request, count: int, is_recorded: bool) -> list[float]:
    times = []
    for _ in range(count):
        started = perf_counter()
        recording = request()
        times.append(1000 * (perf_counter() - started))
        assert (recording not in (None, "unavailable")) == is_recorded, recording
    return times


def floor_times_ms(request: Request, count: int, env: Mapping[str, str]) -> list[float]:
    """Surrounds each plain request with the two calls, and does not wait for the `PUT`."""
    header = f"Authorization: Bearer {env['TIDINGS_TOKEN']}\r\nContent-Type: application/json"

    def start() -> str:
        posts.send("POST /v1/recordings", header, b'{"name":"/"}')
        return str(json.loads(posts.receive()[1])["id"])

    def request_with_calls() -> str:
        recording = start()
        request()
        puts.receive()
        puts.send(f"PUT /v1/recordings/{recording}", header, RECORDING.encode())
        return recording

    url = env["TIDINGS_URL"]
    with closing(Connection(url)) as posts, closing(Connection(url)) as puts:
        puts.send(f"PUT /v1/recordings/{start()}", header, RECORDING.encode())
        times = times_ms(request_with_calls, count, is_recorded=True)
        puts.receive()
    return times
