"""A keep-alive HTTP/1.1 connection for calls with small responses.

Between two renders, a call takes `http.client` twice as much CPU. A request's two calls would then
use most of the 2 ms that a recorder may add to it.
"""

import re
import socket
import ssl
import threading
from concurrent.futures import Future

_STATUS_LINE = re.compile(rb"HTTP/1\.([01]) ([2-5]\d\d)\b")
_LINE_BYTES_MAX = 16 * 1024
_HEADERS_MAX = 100
_BODY_BYTES_MAX = 64 * 1024


class MalformedResponse(OSError):
    """The response is not HTTP, or is larger than any of Tidings."""


class Connection:
    """After an exception or once `is_reusable` is false, it can only be closed."""

    def __init__(self, host: str, port: int, tls: ssl.SSLContext | None, timeout_s: float) -> None:
        """Connects in another thread, because a socket's timeout does not limit a DNS lookup."""
        connected: Future[socket.socket] = Future()

        def connect() -> None:
            try:
                plain = socket.create_connection((host, port), timeout_s)
                plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                connected.set_result(tls.wrap_socket(plain, server_hostname=host) if tls else plain)
            except Exception as error:
                connected.set_exception(error)

        threading.Thread(target=connect, name="tidings-connect", daemon=True).start()
        self._socket = connected.result(timeout_s)
        self._reader = self._socket.makefile("rb")
        self.is_reusable = True

    def exchange(self, request: bytes, timeout_s: float) -> tuple[int, bytes]:
        """Sends a complete request, and returns the response's status and body."""
        if self._socket.gettimeout() != timeout_s:
            self._socket.settimeout(timeout_s)
        self._socket.sendall(request)
        if not (start := _STATUS_LINE.match(self._read_line())):
            raise MalformedResponse
        status = int(start[2])
        headers = self._read_headers()
        self.is_reusable = start[1] == b"1" and b"close" not in headers.get(b"connection", b"")
        return status, b"" if status == 204 else self._read_body(headers)

    def close(self) -> None:
        self._reader.close()
        self._socket.close()

    def _read_line(self) -> bytes:
        if not (line := self._reader.readline(_LINE_BYTES_MAX)):
            raise ConnectionResetError
        return line.strip()

    def _read_headers(self) -> dict[bytes, bytes]:
        headers: dict[bytes, bytes] = {}
        for _ in range(_HEADERS_MAX):
            if not (line := self._read_line()):
                return headers
            name, _colon, value = line.lower().partition(b":")
            headers[name] = value
        raise MalformedResponse

    def _read_body(self, headers: dict[bytes, bytes]) -> bytes:
        # Tidings sends a length, but a proxy need not.
        if b"chunked" in headers.get(b"transfer-encoding", b""):
            body = b""
            while chunk := self._read(self._read_line().partition(b";")[0], 16, len(body)):
                body += chunk
                self._read_line()
            self._read_headers()
            return body
        if b"content-length" in headers:
            return self._read(headers[b"content-length"], 10, 0)
        self.is_reusable = False
        return self._reader.read(_BODY_BYTES_MAX)

    def _read(self, digits: bytes, base: int, received_bytes: int) -> bytes:
        try:
            size = int(digits, base)
        except ValueError:
            raise MalformedResponse from None
        if not 0 <= size <= _BODY_BYTES_MAX - received_bytes:
            raise MalformedResponse
        if len(content := self._reader.read(size)) < size:
            raise ConnectionResetError
        return content
