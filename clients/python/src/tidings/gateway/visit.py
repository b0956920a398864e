"""A GET request to an ASGI or WSGI application, and the headers of its response."""

import re
from collections.abc import Callable
from typing import Any
from weakref import WeakSet

from ..recording import visit as recording
from ..recording.context import current
from ..recording.recorder import PLACEHOLDER, Recorder
from ..recording.script import TAG_BYTES, decompress
from ..recording.sessions import forget_descriptions
from ..recording.user import blank_user, is_shareable
from ..recording.visit import NAME_CHARS_MAX, RECORDER_HEADER, REQUEST_HEADERS, RESPONSE_HEADER
from .routes import Routes

Headers = list[tuple[str, str]]

_NOT_MODIFIED = 304
_OUR_REQUEST_HEADER = re.compile("|".join(REQUEST_HEADERS), re.IGNORECASE)


class Visit(recording.Visit):
    """A subclass reads the request, and finds the route."""

    def __init__(
        self,
        recorder: Recorder,
        routes: Routes,
        is_followed: Callable[[Any], bool],
        path: str,
        *,
        accepts_html: bool,
        is_refetch: bool,
        is_reload: bool,
        is_requested: bool,
    ) -> None:
        """`is_followed` takes an engine. `path` is relative to the application's root."""
        super().__init__(recorder, is_refetch=is_refetch, is_requested=is_requested)
        self.is_followed = is_followed
        self.is_reload = is_reload
        self.lacked_csrf_token = False
        self.may_fill_cache = False
        self.route: str | None = None
        self.orm_sessions: WeakSet[Any] = WeakSet()
        """The sessions that the request has used."""
        self._is_html = False
        self._is_shareable = False
        self._routes = routes
        self._prediction = routes.predict(path, accepts_html)

    @property
    def root_path(self) -> str:
        """The prefix below which browsers reach the application."""
        raise NotImplementedError

    @property
    def nonce(self) -> str:
        """The nonce of the response's Content Security Policy, if the framework has one."""
        return ""

    @property
    def user(self) -> str:
        """The digest of the signed-in user, if that is known."""
        return ""

    @property
    def needs_start(self) -> bool:
        return self.is_requested or self._prediction.is_page

    @property
    def is_recording(self) -> bool:
        return self.id != PLACEHOLDER and not self.is_over

    def start(self) -> None:
        """Waits for Tidings."""
        self._take_id(self._recorder.start(_name(self._prediction.route)))

    async def start_async(self) -> None:
        """Waits for Tidings, without blocking the event loop."""
        self._take_id(await self._recorder.start_async(_name(self._prediction.route)))

    def respond(self, status: int, headers: Headers) -> Headers:
        """Returns the headers to send. Afterwards, `is_over` is true if the body is irrelevant."""
        if self.is_refetch:
            headers = _without(headers, "cache-control", "expires", RECORDER_HEADER.lower())
            headers += [("Cache-Control", "no-store"), (RECORDER_HEADER, "1")]
        self._is_html = "html" in header(headers, "content-type")
        self._is_shareable = is_shareable(header(headers, "cache-control"))
        if not 200 <= status < 300:
            self.is_over = True
            if status == _NOT_MODIFIED:
                self._learn()
        elif self.is_live:
            headers = [*_without(headers, RESPONSE_HEADER.lower()), (RESPONSE_HEADER, self.id)]
            headers = _append(headers, "Access-Control-Expose-Headers", RESPONSE_HEADER)
            headers = _append(headers, "Vary", ", ".join(REQUEST_HEADERS))
            if self.reports_write:
                headers.append((recording.WROTE_HEADER, "1"))
        elif not self._is_html:
            self.finish()
        return headers

    def without_shared_user(self, chunk: bytes) -> bytes:
        """Removes the user from a page that came from a cache, or may go to a shared one."""
        is_shared = self._is_shareable or not self.has_tag
        return blank_user(chunk) if self._is_html and is_shared else chunk

    def finish(self) -> None:
        if self.is_over:
            return
        self.is_over = True
        self._learn()
        if self._id and self.is_live:
            self._send(_name(self.route))

    def _learn(self) -> None:
        if self.route:
            self._routes.learn(self.route, self.has_tag)

    def _take_id(self, recording_id: str) -> None:
        self._id = recording_id
        if recording_id == PLACEHOLDER:
            forget_descriptions()


def current_visit() -> Visit | None:
    """Returns the request that this thread or task works for, unless it has ended."""
    visit = current.get()
    return visit if isinstance(visit, Visit) and not visit.is_over else None


def header(headers: Headers, name: str) -> str:
    """Returns all values of the header whose lower-case name this is."""
    return ", ".join(value for key, value in headers if key.lower() == name)


def without_our_headers(requested: str) -> str:
    """Takes a preflight's `Access-Control-Request-Headers`, which the application could refuse."""
    names = [name.strip() for name in requested.split(",")]
    return ", ".join(name for name in names if not _OUR_REQUEST_HEADER.fullmatch(name))


def allow_our_headers(headers: Headers) -> Headers:
    """Takes the response to a preflight. Only an origin that the application allows gains them."""
    if not header(headers, "access-control-allow-origin"):
        return headers
    return _append(headers, "Access-Control-Allow-Headers", ", ".join(REQUEST_HEADERS))


def remove_tag(headers: Headers, body: bytes) -> tuple[Headers, bytes]:
    """Keeps an error page from subscribing. Its status was not known when the tag was rendered."""
    content, count = TAG_BYTES.subn(b"", decompress(body, header(headers, "content-encoding")))
    if not count:
        return headers, body
    headers = _without(headers, "content-encoding", "content-length", "transfer-encoding")
    return [*headers, ("Content-Length", str(len(content)))], content


def _name(route: str | None) -> str | None:
    return route and " ".join(route.split())[:NAME_CHARS_MAX]


def _without(headers: Headers, *names: str) -> Headers:
    return [(key, value) for key, value in headers if key.lower() not in names]


def _append(headers: Headers, name: str, value: str) -> Headers:
    earlier = header(headers, name.lower())
    return [*_without(headers, name.lower()), (name, f"{earlier}, {value}" if earlier else value)]
