"""One GET request from its start to its recording, and what a view can tell the recorder.

Whether a response is a live page is known only when `{% tidings_script %}` is rendered, but its
recording must start before the first statement. So a recording starts unless the route's responses
have so far lacked the tag. If that guess is wrong, the page gets the placeholder and refetches.
"""

import threading
from collections.abc import Callable
from functools import partial, wraps
from time import monotonic
from typing import Any, TypeVar, cast

from asgiref.sync import iscoroutinefunction

from ..recording.context import current
from ..recording.recorder import PLACEHOLDER, Recorder, warn_once
from ..recording.sessions import forget_descriptions
from ..recording.statements import Statements
from .routes import find_route

_View = TypeVar("_View", bound=Callable[..., Any])

_NAME_CHARS_MAX = 200
# Bounds how long a page stays stale if one of its statements could not be sent.
_INCOMPLETE_MAX_AGE_S = 60


def is_refetch(request: Any) -> bool:
    """True if no person asked for this request, so that it should not count as a visit."""
    return bool(request.method == "GET" and request.META.get("HTTP_TIDINGS_REFETCH") == "1")


def exempt(view: _View) -> _View:
    """Decorates a view that is never recorded, and whose pages are not live."""

    @wraps(view)
    def exempt_view(*args: Any, **kwargs: Any) -> Any:
        return view(*args, **kwargs)

    @wraps(view)
    async def exempt_async_view(*args: Any, **kwargs: Any) -> Any:
        return await view(*args, **kwargs)

    wrapper: Any = exempt_async_view if iscoroutinefunction(view) else exempt_view
    wrapper.tidings_exempt = True
    return cast(_View, wrapper)


def follow(*tables: Any, max_age_s: int | None = None) -> None:
    """Makes the current page refetch after any write to these models or tables, or at that age.

    It is for what the recorder cannot see, such as a cache, another service or the time.
    """
    if max_age_s is not None and not (isinstance(max_age_s, int) and max_age_s > 0):
        raise ValueError(f"`max_age_s` must be a positive integer, found {max_age_s!r}")
    names = [table if isinstance(table, str) else table._meta.db_table for table in tables]
    if visit := current_visit():
        visit.tables.update(names)
        if max_age_s:
            visit.limit_age(max_age_s)


class Visit:
    """A GET request. Its threads and tasks share it."""

    def __init__(self, request: Any, recorder: Recorder, pages: dict[str | None, bool]) -> None:
        """`pages` has the routes that have responded, and whether they ever rendered the tag."""
        self.request = request
        self.is_refetch = is_refetch(request)
        self.is_requested = self.is_refetch or request.META.get("HTTP_TIDINGS_RECORD") == "1"
        self.has_tag = False
        self.is_from_page_cache = False
        self.is_over = False
        self.statements = Statements()
        self.tables: set[str] = set()
        self.cache_hits = 0
        self._started_at = monotonic()
        self._max_age_s: int | None = None
        self._recorder = recorder
        self._pages = pages
        self._lock = threading.Lock()
        self._is_decided = False
        self._decided_route: str | None = None
        self._id: str | None = None

    @property
    def is_exempt(self) -> bool:
        return getattr(getattr(find_route(self.request), "func", None), "tidings_exempt", False)

    @property
    def is_live(self) -> bool:
        """True if a successful response names a recording."""
        return (self.has_tag or self.is_requested) and not self.is_exempt

    @property
    def id(self) -> str:
        return self._id or PLACEHOLDER

    def needs_start(self) -> bool:
        """True if `start` would call Tidings."""
        if self._is_decided or self.is_exempt:
            return False
        return self.is_requested or self._pages.get(self._route(), True)

    def start(self) -> bool:
        """Starts the recording on its first call, if at all. True if statements are wanted."""
        if not self._is_decided:
            with self._lock:
                if not self._is_decided:
                    self._decide()
        return self.id != PLACEHOLDER

    def limit_age(self, max_age_s: int) -> None:
        self._max_age_s = min(max_age_s, self._max_age_s or max_age_s)

    def finish(self) -> None:
        """Ends a request whose successful response is complete."""
        self.is_over = True
        if self.has_tag:
            self._pages[self._decided_route] = self._pages[self._route()] = True
        elif self._is_decided and not (self.is_requested or self.is_from_page_cache):
            self._pages.setdefault(self._decided_route, False)
        if (self._id or self.is_from_page_cache) and self.is_live:
            name = self._route()
            duration_ms = max(1, round((monotonic() - self._started_at) * 1000))
            self._recorder.finish(self._id, name, partial(self._body, name, duration_ms))

    def _decide(self) -> None:
        self._decided_route = self._route()
        if self.needs_start():
            self._id = self._recorder.start(self._decided_route)
        if self._id == PLACEHOLDER:
            forget_descriptions()
        self._is_decided = True

    def _body(self, name: str | None, duration_ms: int) -> bytes:
        self.statements.flush()
        if not self.statements.is_complete:
            self.limit_age(_INCOMPLETE_MAX_AGE_S)
            warn_once(
                f"some statements of {name or 'a request'} cannot be recorded, so its pages also "
                f"refetch every {_INCOMPLETE_MAX_AGE_S} s; name their tables with `follow`"
            )
        members = {
            "name": name,
            "duration_ms": duration_ms,
            "tables": sorted(self.tables),
            "max_age_s": self._max_age_s,
            "cache_hits": self.cache_hits,
        }
        return self.statements.encode({key: value for key, value in members.items() if value})

    def _route(self) -> str | None:
        match = find_route(self.request)
        if match is None:
            return None
        return " ".join(f"/{match.route.removeprefix('^')}".split())[:_NAME_CHARS_MAX]


def current_visit() -> Visit | None:
    """Returns the request that this thread or task works for, unless it has ended."""
    visit = current.get()
    return visit if isinstance(visit, Visit) and not visit.is_over else None
