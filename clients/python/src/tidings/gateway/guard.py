"""Replaces or aborts the response of a WSGI or ASGI request whose write was stopped."""

from collections.abc import Awaitable, Callable, Iterable, Iterator, MutableMapping
from http import HTTPStatus
from typing import Any
from wsgiref.types import StartResponse

from ..recording.guard import Guard, Headers

Message = MutableMapping[str, Any]
Send = Callable[[Message], Awaitable[None]]

START = "http.response.start"
BODY = "http.response.body"
BODY_TYPES = (BODY, "http.response.pathsend", "http.response.zerocopysend")


class WsgiResponse:
    """Holds the headers until the application returns, since its teardown can still write."""

    def __init__(self, guard: Guard, start_response: StartResponse) -> None:
        self._guard = guard
        self._start_response = start_response
        self._held: tuple[Any, ...] | None = None
        self._write: Callable[[bytes], object] | None = None
        self._has_returned = False
        self._is_replaced = False
        self._body: Iterable[bytes] = ()

    def run(self, respond: Callable[[StartResponse], Iterable[bytes]]) -> Iterable[bytes]:
        """Calls the application, and returns the body for the web server."""
        try:
            with self._guard.containing():
                self._body = respond(self._start)
        except BaseException:
            self._guard.close()
            raise
        self._has_returned = True
        if self._write is None and (self._held or self._guard.is_stopped):
            self._send_start()
        return self

    def __iter__(self) -> Iterator[bytes]:
        try:
            if not self._is_replaced:
                yield from self._guard.guard_stream(self._body)
        except BrokenPipeError:
            # A generator can be stopped before it has called `start_response`.
            if self._guard.is_stopped and self._write is None:
                self._send_start()
            if not self._is_replaced:
                raise

    def close(self) -> None:
        try:
            with self._guard.containing():
                getattr(self._body, "close", lambda: None)()
        finally:
            self._guard.close()

    def __del__(self) -> None:
        # Some middleware never calls `close`.
        self._guard.close()

    def _start(self, *arguments: Any) -> Callable[[bytes], None]:
        self._held = arguments
        if self._has_returned or self._write:
            self._send_start()
        return self._write_early

    def _write_early(self, chunk: bytes) -> None:
        write = self._write or self._send_start()
        if not self._is_replaced:
            write(chunk)

    def _send_start(self) -> Callable[[bytes], object]:
        status, headers, *error = self._held or ("", [])
        if self._guard.is_stopped:
            self._is_replaced = True
            code, headers = self._guard.refusal(headers)
            status = f"{code} {HTTPStatus(code).phrase}"
        self._write = self._start_response(status, headers, *error)
        return self._write


class AsgiResponse:
    """Passes on the messages of the application, until a write is stopped."""

    def __init__(self, guard: Guard, send: Send) -> None:
        self._guard = guard
        self._send = send
        self._has_begun = False
        self._has_length = False
        self._is_replaced = False

    async def run(self, respond: Callable[[Send], Awaitable[None]]) -> None:
        """Calls the application. The web server aborts a response that is left incomplete."""
        try:
            with self._guard.containing():
                await respond(self._pass_on)
            if self._guard.is_stopped and not self._has_begun:
                await self._replace([])
        finally:
            self._guard.close()

    async def _pass_on(self, message: Message) -> None:
        guard = self._guard
        if message["type"] == START:
            message = {**message, "headers": list(message.get("headers", ()))}
            if guard.is_stopped:
                await self._replace(decode_headers(message))
                return
            self._has_begun = True
            self._has_length = any(pair[0] == b"content-length" for pair in message["headers"])
        # A body of known length was rendered before its headers, so a later task was stopped.
        elif not self._has_length and (message.get("more_body") or not self._is_replaced):
            guard.abort_if_stopped()
        guard.has_responded |= message["type"] in BODY_TYPES and not message.get("more_body")
        if not self._is_replaced:
            await self._send(message)

    async def _replace(self, headers: Headers) -> None:
        self._has_begun = self._is_replaced = self._guard.has_responded = True
        status, headers = self._guard.refusal(headers)
        await self._send({"type": START, "status": status, "headers": encode_headers(headers)})
        await self._send({"type": BODY, "body": b""})


def decode_headers(message: Message) -> Headers:
    pairs = message.get("headers", ())
    return [(name.decode("latin-1"), value.decode("latin-1")) for name, value in pairs]


def encode_headers(headers: Headers) -> list[tuple[bytes, bytes]]:
    return [(name.lower().encode("latin-1"), value.encode("latin-1")) for name, value in headers]
