"""One read from its start to its recording, and what a view can tell the recorder.

Whether a response is a live page is known only when `{% tidings_script %}` is rendered, but its
recording must start before the first statement. So a recording starts unless the route's responses
have so far lacked the tag. If that guess is wrong, the page gets the placeholder and refetches.
"""

import threading
from collections.abc import Callable
from functools import partial, wraps
from typing import Any, cast

from asgiref.sync import iscoroutinefunction
from django.conf import settings

from ..recording import visit as recording
from ..recording.configuration import public_url
from ..recording.content import Content
from ..recording.context import current, working_for
from ..recording.guard import Guard
from ..recording.recorder import PLACEHOLDER, Recorder
from .configuration import MIDDLEWARE, setting
from .routes import find_route
from .user import loaded_user_digest


def is_refetch(request: Any) -> bool:
    """True if no person asked for this request, so that it should not count as a visit."""
    if visit := current_visit():
        # From here on, a first view could load a user that its refetches do not.
        visit.settle_user()
    # A test can call a view without the middleware.
    is_listed = getattr(request, "_tidings_is_listed", request.method == "GET")
    if not is_listed or is_exempt(request):
        return False
    return bool(request.META.get("HTTP_TIDINGS_REFETCH") == "1")


def is_exempt(request: Any) -> bool:
    return getattr(getattr(find_route(request), "func", None), "tidings_exempt", False) is True


def exempt[View: Callable[..., Any]](view: View) -> View:
    """Decorates a view that is never recorded, and whose pages are not live."""

    @wraps(view)
    def exempt_view(*args: Any, **kwargs: Any) -> Any:
        return view(*args, **kwargs)

    @wraps(view)
    async def exempt_async_view(*args: Any, **kwargs: Any) -> Any:
        return await view(*args, **kwargs)

    wrapper: Any = exempt_async_view if iscoroutinefunction(view) else exempt_view
    wrapper.tidings_exempt = True
    return cast(View, wrapper)


def follow(*tables: Any, max_age_s: int | None = None) -> None:
    """Makes the current page refetch after any write to these models or tables, or at that age.

    It is for what the recorder cannot see, such as a cache, another service or the time.
    """
    names = [table if isinstance(table, str) else table._meta.db_table for table in tables]
    recording.follow_tables(names, max_age_s)


class Visit(recording.Visit):
    """A read that Django handles."""

    def __init__(
        self,
        request: Any,
        recorder: Recorder,
        pages: dict[str | None, Content],
        guard: Guard | None,
    ) -> None:
        """`pages` has the routes that have responded, and what they have returned."""
        super().__init__(recorder, partial(recording.wsgi_header, request.META), guard)
        self.request = request
        self.is_refetch = self.is_refetch and not self.is_exempt
        self.has_bypassed_page_cache = False
        self._pages = pages
        self._lock = threading.Lock()
        self._is_decided = False
        self._awaits_close = False
        self._decided_route: str | None = None
        self._user: str | None = None

    @property
    def is_exempt(self) -> bool:
        return is_exempt(self.request)

    @property
    def route_content(self) -> Content | None:
        return self._pages.get(self._route())

    @property
    def is_live(self) -> bool:
        return super().is_live and not self.is_exempt

    @property
    def is_outermost(self) -> bool:
        return is_outermost()

    def bypasses_caches(self, content: Content | None = None) -> bool:
        # The cache middleware runs before the view, and so before the recording would start.
        may_have_permit = self.is_refetch and not self.is_exempt and self.start()
        return may_have_permit and super().bypasses_caches(content)

    def settle_user(self) -> str:
        """Returns the digest of the user that was loaded before the first call, if any."""
        if self._user is None:
            self._user = loaded_user_digest(self.request)
        return self._user

    def needs_start(self) -> bool:
        """True if `start` would call Tidings."""
        if self._is_decided or self.is_exempt:
            return False
        return self.is_requested or self.route_content in (None, Content.PAGE)

    def start(self) -> bool:
        """Starts the recording on its first call, if at all. True if statements are wanted."""
        if not self._is_decided:
            with self._lock:
                if not self._is_decided:
                    self._decide()
        return self.id != PLACEHOLDER

    def finish(self) -> None:
        self.is_over = True
        self._warn_if_refused()
        if self.content is Content.PAGE:
            self._pages[self._decided_route] = self._pages[self._route()] = Content.PAGE
        elif self._is_decided and not self.is_from_page_cache:
            self._learn()
        if (self._id or self.is_from_page_cache) and self.is_live:
            self._prepare_sending(self._route())
        if not self._awaits_close:
            self.close()

    def check_final_policy(self, response: Any) -> None:
        """Waits for outer middleware: Django closes the request once the response is sent."""
        close = self.request.close

        def close_and_check() -> None:
            # The reference cycle would keep the body in memory.
            vars(self.request).pop("close", None)
            close()
            if policies := response.get("Content-Security-Policy"):
                self.check_policy(policies, public_url(setting))

        self.request.close = close_and_check

    def await_close(self, response: Any) -> None:
        """Includes the writes of `request_finished`, which the response's `close` sends."""
        # Outer middleware could replace the response, or pickle it.
        if self.is_outermost and self.id != PLACEHOLDER:
            self._awaits_close = True
            response.close = partial(self._close_response, response, response.close)

    def _close_response(self, response: Any, close: Callable[[], None]) -> None:
        # The reference cycle would keep the body in memory.
        vars(response).pop("close", None)
        try:
            with working_for(self):
                close()
        finally:
            self.close()

    def _learn(self) -> None:
        # A route that returns data on request can still return a page to a navigation.
        is_telling = not self.is_requested or self.content is Content.DOCUMENT
        for route in {self._decided_route, self._route()}:
            if is_telling or route in self._pages:
                self._pages[route] = max(self.content, self._pages.get(route, self.content))

    def _decide(self) -> None:
        self._decided_route = self._route()
        if self.needs_start():
            self._note_start(self._recorder.start(self._decided_route, **self._start_members()))
        self._is_decided = True

    def _route(self) -> str | None:
        return route_name(self.request)


def route_name(request: Any) -> str | None:
    match = find_route(request)
    if match is None:
        return None
    return " ".join(f"/{match.route.removeprefix('^')}".split())[: recording.NAME_CHARS_MAX]


def is_outermost() -> bool:
    return MIDDLEWARE in settings.MIDDLEWARE[:1]


def current_visit() -> Visit | None:
    """Returns the request that this thread or task works for, unless it has ended."""
    visit = current.get()
    return visit if isinstance(visit, Visit) and not visit.is_over else None
