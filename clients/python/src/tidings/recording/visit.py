"""One GET request, from its start to its recording."""

import re
from collections.abc import Iterable, Iterator
from functools import partial
from time import monotonic
from typing import Any

from .context import current, working_for
from .recorder import PLACEHOLDER, Recorder, warn_once
from .statements import Statements

RESPONSE_HEADER = "Tidings-Recording"
RECORDER_HEADER = "Tidings-Recorder"
WROTE_HEADER = "Tidings-Wrote"
REQUEST_HEADERS = ("Tidings-Record", "Tidings-Refetch")
NAME_CHARS_MAX = 200

# Bounds how long a page stays stale if one of its statements could not be sent.
_INCOMPLETE_MAX_AGE_S = 60
_ROUTINE_KEY = re.compile("_(flashes|fresh|messages|permanent|session_expiry)|_?csrf_?token")


class Visit:
    """What a request has read. Its threads and tasks share it, and a subclass starts it."""

    def __init__(self, recorder: Recorder, *, is_refetch: bool, is_requested: bool) -> None:
        self.is_refetch = is_refetch
        self.is_requested = is_refetch or is_requested
        self.has_tag = False
        self.is_htmx = False
        self.has_written = False
        self.initial_session: str | None = None
        self.is_over = False
        self.statements = Statements()
        self.tables: set[str] = set()
        self.cache_hits = 0
        self._started_at = monotonic()
        self._max_age_s: int | None = None
        self._recorder = recorder
        self._id: str | None = None

    @property
    def is_live(self) -> bool:
        """True if a successful response names a recording."""
        return self.has_tag or self.is_requested

    @property
    def is_outermost(self) -> bool:
        """True if every refusal passes through the recorder, and so gets `RECORDER_HEADER`."""
        return False

    @property
    def id(self) -> str:
        return self._id or PLACEHOLDER

    @property
    def reports_write(self) -> bool:
        """True if the response gets `WROTE_HEADER`. Without an ID, statements are not collected."""
        return self.is_htmx and (self.has_written or self.id == PLACEHOLDER)

    def limit_age(self, max_age_s: int) -> None:
        self._max_age_s = min(max_age_s, self._max_age_s or max_age_s)

    def note_lost_statement(self, error: Exception) -> None:
        """Takes an error of the recorder itself, whose message could quote a parameter."""
        self.statements.is_complete = False
        warn_once(f"a statement was not recorded because of {type(error).__name__}")

    def finish(self) -> None:
        """Ends a request whose successful response is complete."""
        raise NotImplementedError

    def record_stream(self, chunks: Iterator[bytes]) -> Iterator[bytes]:
        """Yields the chunks of a response, and finishes after the last."""
        try:
            while True:
                # Between two chunks, the thread can work for another request.
                with working_for(self):
                    chunk = next(chunks, None)
                if chunk is None:
                    break
                yield chunk
            self.finish()
        finally:
            self.is_over = True

    def _send(self, name: str | None) -> None:
        duration_ms = max(1, round((monotonic() - self._started_at) * 1000))
        self._recorder.finish(self._id, name, partial(self._body, name, duration_ms))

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


def follow_tables(names: Iterable[str], max_age_s: int | None) -> None:
    """Adds these tables and this age to the recording of the current request, if it has one."""
    if max_age_s is not None and not (isinstance(max_age_s, int) and max_age_s > 0):
        raise ValueError(f"`max_age_s` must be a positive integer, found {max_age_s!r}")
    visit = current.get()
    if isinstance(visit, Visit) and not visit.is_over:
        visit.tables.update(names)
        if max_age_s:
            visit.limit_age(max_age_s)


def session_snapshot(session: dict[str, Any]) -> str:
    """Omits the expiry, messages and CSRF token, and does not mark the session as accessed."""
    return repr([item for item in dict.items(session) if not _ROUTINE_KEY.fullmatch(str(item[0]))])
