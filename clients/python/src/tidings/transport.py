"""HTTP requests and NDJSON streams over a shared connection pool."""

import json
import math
import re
import socket
import ssl
from collections import deque
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from time import monotonic
from typing import Any, TypeVar
from urllib.parse import quote

import httpx

from .errors import ApiError, ConnectionFailed, TidingsError, UnexpectedResponse, api_error
from .process_local import ProcessLocal

Json = dict[str, Any]
_T = TypeVar("_T")

# Three heartbeats of an idle watch.
_STREAM_TIMEOUT_MIN = 15.0
# A response body, or one frame of a stream, may take this many times the timeout of one read.
_BODY_TIMEOUT_FACTOR = 10
_IDLE_CONNECTIONS_MAX = 128
_ERROR_CODE = re.compile(r"[a-z][a-z0-9-]*")


class Transport:
    """Sends requests, and turns failures into `TidingsError`.

    Requests go to one server until it is unavailable. The request that found out is repeated on the
    other servers, if that cannot apply a write twice.

    Each concurrent request has its own `httpx.Client`, and so its own connection. In a shared one,
    the cost of a request grows with the square of the number of connections.
    """

    def __init__(
        self, urls: Sequence[str], token: str, timeout: float, tls: ssl.SSLContext | None
    ) -> None:
        for url in urls:
            if not url.startswith(("http://", "https://")):
                raise ValueError(f"the URL must start with http:// or https://, found {url!r}")
        self._urls = [url.rstrip("/") for url in urls]
        self._current = 0
        self._timeout = timeout
        self._body_timeout = (timeout or math.inf) * _BODY_TIMEOUT_FACTOR
        self._new_connection = partial(
            httpx.Client,
            headers={"Authorization": f"Bearer {token}"} if token else {},
            timeout=timeout,
        )
        # OpenSSL takes a context's locks during a handshake.
        self._tls = ProcessLocal(lambda: tls or httpx.create_ssl_context())
        self._idle: ProcessLocal[deque[httpx.Client]] = ProcessLocal(deque)
        self._is_closed = False

    def request(
        self,
        method: str,
        path: str,
        decode: Callable[[Json], _T],
        params: Mapping[str, Any] | None = None,
        body: object = None,
        idempotency_key: str | None = None,
        is_read: bool = False,
    ) -> _T:
        """Returns the decoded JSON response. Parameters that are `None` are omitted."""
        if idempotency_key and not idempotency_key.isascii():
            raise ValueError(f"an idempotency key must be ASCII, found {idempotency_key!r}")
        headers = {} if idempotency_key is None else {"Idempotency-Key": idempotency_key}
        query = _query(params or {})

        def send(url: str) -> _T:
            with _connection_errors(), self._connection() as http:
                request = http.stream(method, url + path, params=query, json=body, headers=headers)
                with request as response:
                    self._raise_for_status(response)
                    return _parse(self._read_body(response), decode)

        return self._with_failover(send, is_read or method == "GET" or idempotency_key is not None)

    def watch(self, scope: str, since: str | None) -> "Stream":
        """Opens a stream of the changes after the cursor `since`, or from now."""
        timeout = httpx.Timeout(self._timeout, read=max(self._timeout, _STREAM_TIMEOUT_MIN))
        params = _query({"scope": scope, "since": since})
        headers = {"Accept": "application/x-ndjson"}

        def send(url: str) -> Stream:
            with _connection_errors(), ExitStack() as resources:
                http = resources.enter_context(closing(self._acquire()))
                request = http.stream(
                    "GET", url + "/v1/watch", params=params, headers=headers, timeout=timeout
                )
                response = resources.enter_context(request)
                self._raise_for_status(response)
                return Stream(response, resources.pop_all(), self._body_timeout)

        return self._with_failover(send, is_repeatable=True)

    def close(self) -> None:
        """Closes the idle connections, and the others when their requests end."""
        self._is_closed = True
        with suppress(IndexError):
            while True:
                self._idle.get().pop().close()

    def _with_failover(self, send: Callable[[str], _T], is_repeatable: bool) -> _T:
        first, count = self._current, len(self._urls)
        for index in range(first, first + count):
            try:
                return send(self._urls[index % count])
            except (ApiError, ConnectionFailed) as error:
                if isinstance(error, ApiError) and not _is_unavailable(error):
                    raise
                self._current, failure = (index + 1) % count, error
                is_unsent = isinstance(error.__cause__, httpx.ConnectError | httpx.ConnectTimeout)
                if not (is_repeatable or is_unsent):
                    raise
        raise failure

    def _acquire(self) -> httpx.Client:
        if self._is_closed:
            raise TidingsError("the client is closed")
        with suppress(IndexError):
            return self._idle.get().pop()
        return self._new_connection(verify=self._tls.get())

    @contextmanager
    def _connection(self) -> Iterator[httpx.Client]:
        http, idle = self._acquire(), self._idle.get()
        try:
            yield http
        except UnexpectedResponse:
            # The right response may still arrive, and the next request must not receive it.
            http.close()
            raise
        finally:
            if len(idle) >= _IDLE_CONNECTIONS_MAX:
                http.close()
            elif not http.is_closed:
                idle.append(http)
            if self._is_closed:
                self.close()

    def _read_body(self, response: httpx.Response) -> bytes:
        started, chunks = monotonic(), []
        for chunk in response.iter_bytes():
            _check_deadline(started, self._body_timeout)
            chunks.append(chunk)
        return b"".join(chunks)

    def _raise_for_status(self, response: httpx.Response) -> None:
        if response.is_success:
            return
        body = self._read_body(response)
        with suppress(ValueError, KeyError, TypeError):
            members = json.loads(body)["error"]
            if _ERROR_CODE.fullmatch(members["code"]):
                raise api_error(response.status_code, members)
        raise ApiError(response.status_code, {"message": response.reason_phrase})


class Stream:
    """The frames of one NDJSON response. One thread reads and closes it; any may abort it."""

    def __init__(
        self, response: httpx.Response, resources: ExitStack, frame_timeout: float
    ) -> None:
        self._response = response
        self._resources = resources
        self._frame_timeout = frame_timeout
        self._socket = response.extensions["network_stream"].get_extra_info("socket")
        self._lines = self._split_lines()

    def read(self) -> Json:
        """Waits for the next frame."""
        with _connection_errors():
            line = next(self._lines, None)
        if line is None:
            raise ConnectionFailed("the server closed the stream")
        return _parse(line, _frame)

    def abort(self) -> None:
        """Makes a blocked `read` fail, which closing the socket would not."""
        with suppress(OSError):
            # `SSLSocket.shutdown` would also discard the TLS state that the reader is using.
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def close(self) -> None:
        """Releases the connection."""
        self._resources.close()

    def _split_lines(self) -> Iterator[bytes]:
        # `iter_lines` also splits at U+2028, which a name may contain.
        started, rest = monotonic(), b""
        for chunk in self._response.iter_bytes():
            *lines, rest = (rest + chunk).split(b"\n")
            if lines:
                yield from lines
                started = monotonic()
            else:
                _check_deadline(started, self._frame_timeout)


def path_segment(text: str) -> str:
    """Percent-encodes `text`, and rejects values that would select another route."""
    if text in ("", ".", ".."):
        raise ValueError(f"{text!r} is not a valid name")
    return quote(text, safe="")


def _query(params: Mapping[str, Any]) -> Json:
    return {
        # httpx repeats a parameter only for a list or a tuple.
        name: list(value) if isinstance(value, Collection) and not isinstance(value, str) else value
        for name, value in params.items()
        if value is not None
    }


def _parse(text: bytes, decode: Callable[[Json], _T]) -> _T:
    try:
        return decode(json.loads(text))
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise UnexpectedResponse(f"expected a Tidings response, found {text[:100]!r}") from error


def _frame(frame: Json) -> Json:
    if not isinstance(frame["op"], str) or not isinstance(frame["cursor"], str):
        raise TypeError("`op` and `cursor` must be strings")
    return frame


def _check_deadline(started: float, timeout: float) -> None:
    if monotonic() - started > timeout:
        raise ConnectionFailed(f"the response was incomplete after {timeout:g} s")


def _is_unavailable(error: ApiError) -> bool:
    return error.status in (502, 503, 504) if error.code else error.is_transient


@contextmanager
def _connection_errors() -> Iterator[None]:
    try:
        yield
    except httpx.LocalProtocolError:
        # The original message quotes the header, which may be the token.
        raise ValueError("the token or the idempotency key is not a valid header value") from None
    except httpx.RequestError as error:
        url = error.request.url
        raise ConnectionFailed(f"request to {url.netloc.decode()} failed: {error!r}") from error
