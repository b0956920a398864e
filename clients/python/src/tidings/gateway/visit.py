"""A read from an ASGI or WSGI application, and the headers of its response."""

import re
from collections.abc import Callable
from typing import Any
from weakref import WeakSet

from ..recording import visit as recording
from ..recording.configuration import public_url
from ..recording.content import TAG_BYTES, Content, decompress
from ..recording.context import current
from ..recording.guard import RECORDER_HEADER, Guard, Headers, current_guard
from ..recording.paths import SKIPPED_HEADER
from ..recording.recorder import PLACEHOLDER, Recorder
from ..recording.renewal import is_resent
from ..recording.spare_cookie import spare_cookie
from ..recording.user import blank_user, is_shareable
from ..recording.visit import NAME_CHARS_MAX, REQUEST_HEADERS, RESPONSE_HEADER
from ..recording.writes import WROTE_HEADER, current_writes
from .routes import Routes

_NOT_MODIFIED = 304
# A larger document without the tag names a recording, which is then never sent.
_HELD_BYTES_MAX = 1024 * 1024
_OUR_REQUEST_HEADER = re.compile("|".join(REQUEST_HEADERS), re.IGNORECASE)


class Visit(recording.Visit):
    """A subclass reads the request, and finds the route."""

    def __init__(
        self,
        recorder: Recorder,
        routes: Routes,
        is_followed: Callable[[Any], bool],
        path: str,
        request_header: Callable[[str], str],
        is_reload: bool,
        guard: Guard | None,
    ) -> None:
        """`is_followed` takes an engine. `path` is relative to the application's root."""
        super().__init__(recorder, request_header, guard)
        self.is_followed = is_followed
        self.is_reload = is_reload
        self.session_guard: Any = None
        self.saved_cookie_name: str | None = None
        """The cookie of a session that a refetch has saved."""
        self.needs_spare_cookie = False
        self.bypassed_keys: dict[object, bool] = {}
        """The cache entries that this request bypasses, and whether it may renew each."""
        self.may_fill_cache = False
        self.route: str | None = None
        self.orm_sessions: WeakSet[Any] = WeakSet()
        """The sessions that the request has used."""
        self._cookies = request_header("cookie")
        self._is_shareable = False
        self._routes = routes
        self._prediction = routes.predict(path, "text/html" in request_header("accept"))

    @property
    def route_content(self) -> Content | None:
        return self._routes.contents.get(self.route or "")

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
        name = route_name(self._prediction.route)
        self._note_start(self._recorder.start(name, **self._start_members()))

    async def start_async(self) -> None:
        """Waits for Tidings, without blocking the event loop."""
        name = route_name(self._prediction.route)
        self._note_start(await self._recorder.start_async(name, **self._start_members()))

    def needs_body(self, status: int, headers: Headers) -> bool:
        """True if the headers depend on the body, so that `respond_with` must get both."""
        if "html" not in header(headers, "content-type"):
            return False
        if not 200 <= status < 300:
            return self.has_tag
        length = header(headers, "content-length")
        is_small = length.isdecimal() and int(length) <= _HELD_BYTES_MAX
        return self.is_requested and not self.has_tag and is_small

    def respond_with(self, status: int, headers: Headers, body: bytes) -> tuple[Headers, bytes]:
        """Like `respond`, for a complete response."""
        self.is_html = "html" in header(headers, "content-type")
        self.note_chunk(decompress(body, header(headers, "content-encoding")))
        headers = self.respond(status, headers)
        if self.is_over:
            return _remove_tag(headers, body)
        return headers, self.without_shared_user(body)

    def respond(self, status: int, headers: Headers) -> Headers:
        """Returns the headers to send. Afterwards, `is_over` is true if the body is irrelevant."""
        # A refetch must lack the user if its first view does.
        self._is_shareable = is_shareable(header(headers, "cache-control"))
        self.compare_session(status)
        if self.is_refetch:
            headers = _without(headers, "cache-control", "expires", RECORDER_HEADER.lower())
            headers = [pair for pair in headers if not self._renews_cookie(*pair)]
            headers = [(name, self._as_spare(name, value)) for name, value in headers]
            headers += [("Cache-Control", "no-store"), (RECORDER_HEADER, "1")]
            if rotated := self.session_changes.rotated:
                headers.append((recording.ROTATED_HEADER, rotated))
        self.is_html = "html" in header(headers, "content-type")
        if not 200 <= status < 300:
            self.is_over = True
            if status == _NOT_MODIFIED and (self.has_tag or self.route_content is None):
                self._learn()
        elif self.is_live:
            if self.has_tag and (policies := header(headers, "content-security-policy")):
                self.check_policy(policies, public_url())
            headers = with_exposed(headers, RESPONSE_HEADER, self.response_id)
            headers = _append(headers, "Vary", ", ".join(REQUEST_HEADERS))
            if self.reports_write:
                headers.append((WROTE_HEADER, "1"))
        elif not self.is_html:
            self.finish()
        return headers

    def without_shared_user(self, chunk: bytes) -> bytes:
        """Removes the user from a page that came from a cache, or may go to a shared one."""
        is_shared = self._is_shareable or not self.has_tag
        return blank_user(chunk) if self.is_html and is_shared else chunk

    def finish(self) -> None:
        if self.is_over:
            return
        self.is_over = True
        self._warn_if_refused()
        self._learn()
        if self._id and self.is_live:
            self._prepare_sending(route_name(self.route))

    def _renews_cookie(self, name: str, value: str) -> bool:
        if name.lower() != "set-cookie" or value.partition("=")[0] == self.saved_cookie_name:
            return False
        return is_resent(value, self._cookies)

    def _as_spare(self, name: str, value: str) -> str:
        cookie_name, _equals, rest = value.partition("=")
        is_session = name.lower() == "set-cookie" and cookie_name == self.saved_cookie_name
        if is_session and self.needs_spare_cookie:
            return "=".join(spare_cookie(cookie_name, rest, self._cookies))
        return value

    def _learn(self) -> None:
        if self.route:
            self._routes.learn(self.route, self.content)


def current_visit() -> Visit | None:
    """Returns the request that this thread or task works for, unless it has ended."""
    visit = current.get()
    return visit if isinstance(visit, Visit) and not visit.is_over else None


def is_nested() -> bool:
    """True for a mounted application or a subrequest, which belongs to the outer request."""
    guard = current_guard()
    return bool(current_visit() or current_writes() or guard and not guard.has_responded)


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


def mark_skipped(setting: str, headers: Headers) -> Headers:
    """Takes the response to a request that asked for a recording of a path that `setting` lacks."""
    # A mounted application can have a recorder of its own.
    if header(headers, RESPONSE_HEADER.lower()) or header(headers, SKIPPED_HEADER.lower()):
        return headers
    return with_exposed(headers, SKIPPED_HEADER, setting)


def with_exposed(headers: Headers, name: str, value: str) -> Headers:
    """Sets a header, and lets scripts of other origins read it."""
    headers = _append(headers, "Access-Control-Expose-Headers", name)
    return [*_without(headers, name.lower()), (name, value)]


def _remove_tag(headers: Headers, body: bytes) -> tuple[Headers, bytes]:
    """Keeps an error page from subscribing. Its status was not known when the tag was rendered."""
    content, count = TAG_BYTES.subn(b"", decompress(body, header(headers, "content-encoding")))
    if not count:
        return headers, body
    headers = _without(headers, "content-encoding", "content-length", "transfer-encoding")
    return [*headers, ("Content-Length", str(len(content)))], content


def route_name(route: str | None) -> str | None:
    return route and " ".join(route.split())[:NAME_CHARS_MAX]


def _without(headers: Headers, *names: str) -> Headers:
    return [(key, value) for key, value in headers if key.lower() not in names]


def _append(headers: Headers, name: str, value: str) -> Headers:
    earlier = header(headers, name.lower())
    return [*_without(headers, name.lower()), (name, f"{earlier}, {value}" if earlier else value)]
