"""Opens and uses a keep-alive connection of `http.client`, which also reads the bodies."""

import re
import ssl
import threading
from concurrent.futures import Future
from http.client import (
    HTTPConnection,
    HTTPException,
    HTTPResponse,
    HTTPSConnection,
    RemoteDisconnected,
)
from typing import NamedTuple

# No response of Tidings to a recorder is nearly this large.
_BODY_BYTES_MAX = 64 * 1024
# These are the limits of `http.client`.
_LINE_BYTES_MAX = 64 * 1024
_HEADERS_MAX = 100
_STATUS_LINE = re.compile(rb"HTTP/1\.([01]) +([1-9]\d\d)\b")


class Request(NamedTuple):
    """Its path and headers must be printable ASCII."""

    method: str
    path: str
    body: bytes
    headers: dict[str, str]


class _Response(HTTPResponse):
    """It reads only what frames the body. `HTTPResponse` passes each header to `email.parser`."""

    def begin(self) -> None:
        if not (line := self.fp.readline(_LINE_BYTES_MAX)):
            raise RemoteDisconnected("the server has closed the connection")
        if not (start := _STATUS_LINE.match(line)):
            raise HTTPException("the response is not HTTP")
        self.status = int(start[2])
        headers = self._header_values()
        self.chunked = headers.get(b"transfer-encoding") == b"chunked"
        self.chunk_left = None
        length = b"0" if self.status == 204 else headers.get(b"content-length", b"")
        self.length = int(length) if length.isdigit() and not self.chunked else None
        is_kept = start[1] == b"1" and b"close" not in headers.get(b"connection", b"")
        self.will_close = not is_kept or self.length is None and not self.chunked

    def _header_values(self) -> dict[bytes, bytes]:
        headers: dict[bytes, bytes] = {}
        for _ in range(_HEADERS_MAX):
            if not (line := self.fp.readline(_LINE_BYTES_MAX).strip()):
                return headers
            name, _colon, value = line.lower().partition(b":")
            headers[name] = value.strip()
        raise HTTPException("the response has too many headers")


def connect(host: str, port: int, tls: ssl.SSLContext | None, timeout_s: float) -> HTTPConnection:
    """Connects in another thread, because a socket's timeout does not limit a DNS lookup."""
    connection = (
        HTTPSConnection(host, port, timeout=timeout_s, context=tls)
        if tls
        else HTTPConnection(host, port, timeout_s)
    )
    connected: Future[HTTPConnection] = Future()

    def run() -> None:
        try:
            connection.connect()
            connected.set_result(connection)
        except Exception as error:
            connected.set_exception(error)

    threading.Thread(target=run, name="tidings-connect", daemon=True).start()
    return connected.result(timeout_s)


def exchange(connection: HTTPConnection, request: Request, timeout_s: float) -> tuple[int, bytes]:
    """Returns the status and the body. Afterwards, `sock` is None unless it can be used again."""
    try:
        connection.sock.settimeout(timeout_s)
        connection.sock.sendall(_encode(request, connection))
        with _Response(connection.sock) as response:
            response.begin()
            body = response.read(_BODY_BYTES_MAX)
            if response.length or response.read(1):
                raise HTTPException("the body is incomplete or too large")
            if response.will_close:
                connection.close()
            return response.status, body
    except BaseException:
        connection.close()
        raise


def _encode(request: Request, connection: HTTPConnection) -> bytes:
    """`HTTPConnection.request` would send the body in a second packet."""
    host = f"[{connection.host}]" if ":" in connection.host else connection.host
    if connection.port != connection.default_port:
        host += f":{connection.port}"
    headers = {"Host": host, "Content-Length": len(request.body), **request.headers}
    lines = "".join([f"{name}: {value}\r\n" for name, value in headers.items()])
    return f"{request.method} {request.path} HTTP/1.1\r\n{lines}\r\n".encode() + request.body
