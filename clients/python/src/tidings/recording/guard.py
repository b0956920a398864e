"""Keeps a refetch or a login lookup from writing what `allow_writes` does not list.

A hook raises `WriteStopped` in place of the write. The middleware then replaces the response,
whatever the application has made of that exception, and the recording tells Tidings why.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from errno import EPIPE
from math import inf
from time import monotonic
from typing import Any

from ..transport import Json
from .allowance import EVERYTHING, UNKNOWN, Allowance, find_writes
from .calls import classify, converter
from .context import WriteStopped, current, working_for
from .recorder import PLACEHOLDER, Recorder, Started, warn_once
from .statements import Statements
from .text import MYSQL, Kind, write_outline

Headers = list[tuple[str, str]]

RECORDER_HEADER = "Tidings-Recorder"
STOPPED_HEADER = "Tidings-Stopped"

_EXPOSED = "access-control-expose-headers"
_REPLACED_HEADERS = (
    _EXPOSED,
    "cache-control",
    "content-encoding",
    "content-length",
    "etag",
    "expires",
    "location",
    "tidings-recorder",
    "tidings-recording",
    "tidings-rotated",
    "tidings-wrote",
    "transfer-encoding",
)
# A thread or a task that a refetch has started can be a worker that goes on to serve other
# requests, whose writes must not be lost.
_AFTER_CLOSE_S = 5.0


def is_lookup(header: Callable[[str], str]) -> bool:
    return bool(header("tidings-lookup"))


class Guard:
    """The limits of one request. Its threads and tasks share it."""

    def __init__(self, recorder: Recorder, header: Callable[[str], str], is_reload: bool) -> None:
        self.is_stopped = False
        self.is_reported = False
        """True once its recording has been sent."""
        self.has_responded = False
        self.started: Started | None = None
        self.statements = Statements()
        self.effects: set[str] = set()
        self.writes: object = None
        """What `Tidings-Wrote` needs, if the request is not recorded."""
        self.route: Callable[[], str | None] = _no_route
        self.encode: Callable[[str | None], bytes] | None = None
        """Returns the body of the `PUT`, if the request is recorded."""
        self._recorder = recorder
        self._is_reload = is_reload
        self._is_lookup = is_lookup(header)
        self._origin = header("origin")
        self._ends_at = inf

    @property
    def is_active(self) -> bool:
        return monotonic() < self._ends_at

    async def start_async(self) -> None:
        """Asks what a request may write that is not recorded, without blocking the event loop."""
        self.started = await self._recorder.start_async(None, refetch=True, unrecorded=True)

    def check_call(self, sql: str, params: Any, vendor: str, describe: Callable[[], Json]) -> None:
        """Takes the arguments of a driver's `execute`, and a way to describe its connection."""
        allowance = self._allowance()
        for part in classify(sql, vendor):
            if part.kind is not Kind.WRITE and not allowance.may_call_function(part.sql):
                continue
            sql_mode = _sql_mode(describe) if vendor in MYSQL else ""
            text, _values = converter(part.sql, params, None)()
            writes = find_writes(text, vendor, sql_mode)
            if allowance.may_call_function(write_outline(text, vendor, sql_mode)):
                writes.append(UNKNOWN)
            if unlisted := [write for write in writes if not allowance.allows(write)]:
                connection = {"settings": {"sql_mode": sql_mode}} if sql_mode else {}
                self.statements.add_write(text, vendor, connection, rows=0)
                self._stop(unlisted[0][1])

    def check_effect(self, name: str) -> None:
        self.effects.add(name)
        if not self._allowance().allows(("", f"${name}", "")):
            self._stop(f"${name}")

    def refusal(self, headers: Iterable[tuple[str, str]]) -> tuple[int, Headers]:
        """Returns the status and the headers in place of those of the application."""
        kept = [pair for pair in headers if pair[0].lower() not in _REPLACED_HEADERS]
        kept += [
            (STOPPED_HEADER, self.started.id if self.started else PLACEHOLDER),
            (RECORDER_HEADER, "1"),
            (_EXPOSED, f"{STOPPED_HEADER}, {RECORDER_HEADER}"),
            ("Cache-Control", "no-store"),
        ]
        # After this status, a browser keeps its page.
        if self._is_reload:
            return 204, kept
        # An exception can skip the application's CORS layer, which has approved the preflight.
        if self._origin and not any("allow-origin" in name.lower() for name, _value in kept):
            kept.append(("Access-Control-Allow-Origin", self._origin))
            kept.append(("Access-Control-Allow-Credentials", "true"))
        return 503, [*kept, ("Content-Length", "0")]

    @contextmanager
    def containing(self) -> Iterator[None]:
        """Guards a block, and ends it quietly after a stop, which can cause other exceptions."""
        try:
            with working_for(self):
                yield
        except Exception:
            if not self.is_stopped:
                raise

    def guard_stream(self, body: Iterable[bytes]) -> Iterator[bytes]:
        """Yields the chunks of a response that has begun."""
        chunks = (chunk for chunk in body)
        while True:
            chunk = None
            with self.containing():
                chunk = next(chunks, None)
            self.abort_if_stopped()
            if chunk is None:
                return
            yield chunk

    def abort_if_stopped(self) -> None:
        if self.is_stopped:
            # Most web servers close the connection after this error, and do not log it.
            raise BrokenPipeError(EPIPE, "a refetch was stopped before a write")

    def close(self) -> None:
        """Ends the request, and reports a stop unless its recording has done that."""
        encode = self.encode or self._encode
        route = self.route
        # The reference cycles would keep the request in memory.
        self.encode = None
        self.route = _no_route
        self.has_responded = True
        self._ends_at = min(self._ends_at, monotonic() + _AFTER_CLOSE_S)
        if self.is_stopped and self.started and not self.is_reported:
            name = route()
            self._recorder.finish(self.started.id, name, lambda: encode(name))
        self.is_reported = True

    def _allowance(self) -> Allowance:
        if self.started is None:
            self.started = self._recorder.start(self.route(), refetch=True, unrecorded=True)
        # Without `[recordings]`, the owner could not allow what a login needs.
        return EVERYTHING if self._is_lookup and self.started.is_off else self.started.allowance

    def _stop(self, table: str) -> None:
        self.is_stopped = True
        if self.is_reported:
            warn_once(
                f"a refetch was stopped before it wrote `{table}`, after its response; skip that "
                "write in a refetch, or add it to `recordings.allow_writes`"
            )
        raise WriteStopped(f"`recordings.allow_writes` does not let a refetch write `{table}`")

    def _encode(self, name: str | None) -> bytes:
        members = {"name": name, "refetch": True, "stopped": True, "effects": sorted(self.effects)}
        return self.statements.encode({key: value for key, value in members.items() if value})


def current_guard() -> Guard | None:
    """Returns that of the request that this thread or task works for, if it has one."""
    request = current.get()
    guard = getattr(request, "guard", request)
    return guard if isinstance(guard, Guard) and guard.is_active else None


def _no_route() -> None:
    return None


def _sql_mode(describe: Callable[[], Json]) -> str:
    # If the connection is broken, the application's own statement reports that.
    with suppress(Exception):
        return str(describe()["settings"]["sql_mode"])
    return ""
