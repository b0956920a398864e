"""Opens and uses a keep-alive connection of `http.client`."""

import ssl
import threading
from concurrent.futures import Future
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import NamedTuple

# No response of Tidings to a recorder is nearly this large.
_BODY_BYTES_MAX = 64 * 1024


class Request(NamedTuple):
    """The arguments of `HTTPConnection.request`."""

    method: str
    path: str
    body: bytes
    headers: dict[str, str]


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
        connection.request(*request)
        with connection.getresponse() as response:
            body = response.read(_BODY_BYTES_MAX)
            if response.length or response.read(1):
                raise HTTPException("the body is incomplete or too large")
            return response.status, body
    except BaseException:
        connection.close()
        raise
