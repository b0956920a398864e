"""HTTP requests and NDJSON streams over a shared connection pool."""

import json
import math
import re
import ssl
import weakref
from collections import deque
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager, suppress
from functools import partial
from time import monotonic
from typing import Any
from urllib.parse import quote

import httpx

from . import ndjson
from .errors import ApiError, ConnectionFailed, TidingsError, UnexpectedResponse, api_error
from .exact_json import encode_json
from .process_local import ProcessLocal
from .runtime import Runtime

Json = dict[str, Any]
ParseFloat = Callable[[str], Any]
Loads = Callable[[bytes], Any]
_Connection = httpx.Client | httpx.AsyncClient

# The server's intervals. A stream is lost after three without a heartbeat.
_HEARTBEAT_S = 20.0
_LOG_HEARTBEAT_S = 5.0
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
        self,
        runtime: Runtime,
        urls: Sequence[str],
        token: str,
        timeout: float,
        tls: ssl.SSLContext | None,
    ) -> None:
        for url in urls:
            if not url.startswith(("http://", "https://")):
                raise ValueError(f"the URL must start with http:// or https://, found {url!r}")
        self.runtime = runtime
        # Unlike a `WeakSet`, this can be copied atomically, so it needs no lock.
        self.on_close: set[weakref.WeakMethod[Callable[[], None]]] = set()
        self._urls = [url.rstrip("/") for url in urls]
        self._current = 0
        self._timeout = timeout
        self.body_timeout = (timeout or math.inf) * _BODY_TIMEOUT_FACTOR
        self._new_connection: Callable[..., _Connection] = partial(
            runtime.Connection,
            headers={"Authorization": f"Bearer {token}"} if token else {},
            timeout=timeout,
        )
        # OpenSSL takes a context's locks during a handshake.
        self._tls = ProcessLocal(lambda: tls or httpx.create_ssl_context())
        self._idle: ProcessLocal[deque[_Connection]] = ProcessLocal(deque)
        self._is_closed = False

    async def request[T](
        self,
        method: str,
        path: str,
        decode: Callable[[Json], T],
        params: Mapping[str, Any] | None = None,
        body: object = None,
        idempotency_key: str | None = None,
        is_read: bool = False,
        loads: Loads = json.loads,
    ) -> T:
        """Returns the decoded JSON response. Parameters that are `None` are omitted."""
        if not isinstance(idempotency_key, str | None):
            raise TypeError(f"an idempotency key must be a string, found {idempotency_key!r}")
        if idempotency_key and not idempotency_key.isascii():
            raise ValueError(f"an idempotency key must be ASCII, found {idempotency_key!r}")
        headers = {} if idempotency_key is None else {"Idempotency-Key": idempotency_key}
        query = _query(params or {})
        content = None if body is None else encode_json(body)
        if content is not None:
            headers["Content-Type"] = "application/json"

        async def send(url: str) -> T:
            async with self._connection() as http, AsyncExitStack() as resources:
                # Without parameters, httpx keeps the query of `path`.
                request = http.build_request(
                    method, url + path, params=query or None, content=content, headers=headers
                )
                response = await self._send(http, request, resources)
                return _parse(await self._read_body(response), decode, loads)

        is_repeatable = is_read or method in ("GET", "PUT") or idempotency_key is not None
        return await self._with_failover(send, is_repeatable)

    async def watch(self, scope: str, options: Json) -> Stream:
        """Opens a stream of the changes after the cursor `options["since"]`, or from now."""
        heartbeat = _LOG_HEARTBEAT_S if scope.startswith("events:") else _HEARTBEAT_S
        timeout = httpx.Timeout(self._timeout, read=max(self._timeout, 3 * heartbeat))
        params = _query({"scope": scope} | options)
        headers = {"Accept": "application/x-ndjson"}

        async def send(url: str) -> Stream:
            async with AsyncExitStack() as resources:
                http = self._acquire()
                resources.push_async_callback(self.runtime.close, http)
                request = http.build_request(
                    "GET", url + "/v1/watch", params=params, headers=headers, timeout=timeout
                )
                response = await self._send(http, request, resources)
                return Stream(self, scope, response, resources.pop_all())

        return await self._with_failover(send, is_repeatable=True)

    async def close(self) -> None:
        """Closes the watches and the idle connections, and the others when their requests end."""
        self._is_closed = True
        for reference in self.on_close.copy():
            if close := reference():
                close()
        with suppress(IndexError):
            while True:
                await self.runtime.close(self._idle.get().pop())
        await self.runtime.join_aborted()

    async def _with_failover[T](
        self, send: Callable[[str], Awaitable[T]], is_repeatable: bool
    ) -> T:
        first, count = self._current, len(self._urls)
        for index in range(first, first + count):
            try:
                with _connection_errors():
                    return await send(self._urls[index % count])
            except (ApiError, ConnectionFailed) as error:
                if isinstance(error, ApiError) and not _is_unavailable(error):
                    raise
                self._current, failure = (index + 1) % count, error
                is_unsent = isinstance(error.__cause__, httpx.ConnectError | httpx.ConnectTimeout)
                if not (is_repeatable or is_unsent):
                    raise
        raise failure

    def _acquire(self) -> _Connection:
        if self._is_closed:
            raise TidingsError("the client is closed")
        with suppress(IndexError):
            return self._idle.get().pop()
        return self._new_connection(verify=self._tls.get())

    @asynccontextmanager
    async def _connection(self) -> AsyncIterator[_Connection]:
        http, idle = self._acquire(), self._idle.get()
        try:
            yield http
        except UnexpectedResponse:
            # The right response may still arrive, and the next request must not receive it.
            await self.runtime.close(http)
            raise
        finally:
            if len(idle) >= _IDLE_CONNECTIONS_MAX:
                await self.runtime.close(http)
            elif not http.is_closed:
                idle.append(http)
            if self._is_closed:
                await self.close()

    async def _read_body(self, response: httpx.Response) -> bytes:
        started, chunks = monotonic(), []
        read_chunk = self.runtime.body(response)
        while chunk := await read_chunk():
            _check_deadline(started, self.body_timeout)
            chunks.append(chunk)
        return b"".join(chunks)

    async def _send(
        self, http: _Connection, request: httpx.Request, resources: AsyncExitStack
    ) -> httpx.Response:
        """Returns a successful response, which `resources` will close, before its body is read."""
        response = await self.runtime.send(http, request)
        resources.push_async_callback(self.runtime.close, response)
        if response.is_success:
            return response
        body = await self._read_body(response)
        with suppress(ValueError, KeyError, TypeError):
            members = json.loads(body)["error"]
            if _ERROR_CODE.fullmatch(members["code"]):
                raise api_error(response.status_code, members)
        raise ApiError(response.status_code, {"message": response.reason_phrase})


class Stream:
    """The frames of one NDJSON response."""

    def __init__(
        self, transport: Transport, scope: str, response: httpx.Response, resources: AsyncExitStack
    ) -> None:
        self.scope = scope
        self.response = response
        self.aclose = resources.aclose
        self._frame_timeout = transport.body_timeout
        self._read_chunk = transport.runtime.body(response)
        self._lines: deque[bytes] = deque()
        self._partial_line: list[bytes] = []
        self._translate = ndjson.opening_frames

    async def read(self) -> list[Json | TidingsError]:
        """Waits for the next line, and returns its frames."""
        started = monotonic()
        while not self._lines:
            _check_deadline(started, self._frame_timeout)
            with _connection_errors():
                chunk = await self._read_chunk()
            if not chunk:
                raise ConnectionFailed("the server closed the stream")
            self._partial_line.append(chunk)
            # `iter_lines` also splits at U+2028, which a name may contain.
            if b"\n" in chunk:
                *lines, rest = b"".join(self._partial_line).split(b"\n")
                self._lines.extend(lines)
                self._partial_line = [rest]
        frames = _parse(self._lines.popleft(), partial(self._translate, self.scope))
        self._translate = ndjson.frames
        return frames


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


def _parse[T](text: bytes, decode: Callable[[Json], T], loads: Loads = json.loads) -> T:
    try:
        return decode(loads(text))
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise UnexpectedResponse(f"expected a Tidings response, found {text[:100]!r}") from error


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
