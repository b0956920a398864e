"""One read, from its start to its recording."""

import re
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from math import ceil, inf
from time import monotonic
from typing import Any

from ..transport import Json
from . import hooks
from .content import TAG, Content, content_of
from .context import current, working_for
from .csp import find_fixes
from .guard import Guard, current_guard
from .page_cache import personal_cookies
from .recorder import PLACEHOLDER, Recorder, Started, warn_once
from .session_changes import SessionChanges
from .sessions import forget_descriptions
from .statements import Statements
from .writes import Writes

RESPONSE_HEADER = "Tidings-Recording"
ROTATED_HEADER = "Tidings-Rotated"
REQUEST_HEADERS = ("Tidings-Record", "Tidings-Refetch")
NAME_CHARS_MAX = 200

# Bounds how long a page stays stale if one of its statements could not be sent.
_INCOMPLETE_MAX_AGE_S = 60
_WARNINGS_MAX = 20
_RECORDING_ID = re.compile("[A-Za-z0-9_-]{2,128}")
_ROUTINE_KEY = re.compile("_(flashes|fresh|messages|permanent|session_expiry)|_?csrf_?token")


class Visit:
    """What a request has read. Its threads and tasks share it, and a subclass starts it."""

    def __init__(
        self, recorder: Recorder, header: Callable[[str], str], guard: Guard | None
    ) -> None:
        """`header` returns a request header by its lower-case name, or an empty string."""
        self._record_header = header("tidings-record")
        self.is_refetch = header("tidings-refetch") == "1"
        self.is_requested = self.is_refetch or bool(self._record_header)
        self.is_htmx = bool(header("hx-request"))
        # These libraries can select their fragment from a whole document.
        self._wants_fragment = self.is_htmx or bool(header("turbo-frame"))
        self.cookie_names = personal_cookies(header("cookie"))
        sent = {"authorization": header("authorization"), "cookie": self.cookie_names}
        self.credentials = [name for name in sent if sent[name]]
        """The request's headers that can make its response personal."""
        self.has_tag = False
        """True if this request has rendered the tag."""
        self.tag_nonce = ""
        self._host = header("x-forwarded-host") or header("host")
        self.is_html = False
        self.body_content: Content | None = None
        self.is_from_page_cache = False
        self.has_written = False
        self.writes: Writes | None = None
        """Set for a POST."""
        self.initial_session: str | None = None
        self.session_changes = SessionChanges()
        self.is_over = False
        self._send_recording: Callable[[], None] | None = None
        self._recorded_route: str | None = None
        self.guard = guard
        self.statements = guard.statements if guard else Statements()
        self.effects = guard.effects if guard else set()
        if guard:
            guard.encode = lambda name: self._body(name, self._duration_ms())
        self.tables: set[str] = set()
        self.cache_hits = 0
        self._started_at = monotonic()
        self._max_age_s: int | None = None
        self._cache_expiries_s: set[int] = set()
        self._recorder = recorder
        self._id: str | None = None
        self._cached_id: str | None = None
        self._has_permit = False
        self._warnings: set[str] = set()

    @property
    def content(self) -> Content:
        """What the response is, as far as that is known yet."""
        return Content.PAGE if self.has_tag else self.body_content or Content.DATA

    @property
    def route_content(self) -> Content | None:
        """What this route has returned before, in this process."""
        raise NotImplementedError

    @property
    def is_live(self) -> bool:
        """True if a successful response names a recording."""
        is_cached_page = self.is_from_page_cache and self.content is Content.PAGE
        return self.has_tag or is_cached_page or self.is_requested and self._accepts(self.content)

    @property
    def response_id(self) -> str:
        """A cached response has its own recording, or else its client must refetch."""
        if self._cached_id:
            return self._cached_id
        return PLACEHOLDER if self.is_from_page_cache and not self.is_refetch else self.id

    @property
    def is_outermost(self) -> bool:
        """True if every refusal passes through the recorder, and so gets `RECORDER_HEADER`."""
        return False

    @property
    def id(self) -> str:
        return self._id or PLACEHOLDER

    @property
    def reports_write(self) -> bool:
        """True if a GET may have been an action. Without an ID, statements are not collected."""
        return self.is_htmx and not self.writes and (self.has_written or self.id == PLACEHOLDER)

    @property
    def takes_writes(self) -> bool:
        """True until the recording is sent, which can be after the response."""
        return not self.is_over or self._send_recording is not None

    def watch_session(self, loaded: object, present: Callable[[], object]) -> None:
        """Takes the data of the request's session. Only the first call counts."""
        # A POST can use up a token, which anyone could keep by claiming a refetch.
        self.session_changes.watch(loaded, present, self.is_refetch and not self.writes)

    def compare_session(self, status: int) -> None:
        """Runs before the headers are sent. A page whose new token was not saved is stopped."""
        self.session_changes.compare()
        if self.guard and self.session_changes.restored and 200 <= status < 300:
            self.guard.is_stopped = True

    def check_policy(self, policies: str, server_url: str) -> None:
        """Takes the Content-Security-Policy of a successful response that has the tag."""
        if advice := "; ".join(find_fixes(policies, self.tag_nonce, server_url, self._host)):
            warn_once(f"a page's Content-Security-Policy blocks live updates; {advice}")

    def limit_age(self, max_age_s: int) -> None:
        self._max_age_s = min(max_age_s, self._max_age_s or max_age_s)

    def warn(self, message: str) -> None:
        """Names something that is not followed, and bounds how long it can stay stale."""
        self._warnings.add(message)
        self.limit_age(_INCOMPLETE_MAX_AGE_S)

    def bypasses_caches(self, content: Content | None = None) -> bool:
        """True if the server permits it, and the response, as far as it is known, is live."""
        content = Content.PAGE if self.has_tag else content or self.route_content
        is_wanted = content is Content.PAGE or bool(self._record_header) and self._accepts(content)
        return self._has_permit and is_wanted

    def rejects_cached_page(self, content: Content, recording: str | None, has_login: bool) -> bool:
        """Takes a hit, and the entry's recording. True if the entry must be renewed instead."""
        may_bypass = self.bypasses_caches(content)
        # The entry's recording lacks the statements that have checked this user's access.
        is_shared = not has_login or self.statements.is_empty
        if recording and is_shared and (not self.is_refetch or self._may_serve(recording)):
            self._cached_id = recording
        elif may_bypass:
            return True
        self.cache_hits += 1
        self.is_from_page_cache = True
        self.body_content = content
        return False

    def rejects_cached_fragment(self, fragment: object) -> bool:
        """Takes a hit. True if the entry must be renewed instead."""
        if self.bypasses_caches(Content.PAGE if TAG.search(str(fragment)) else None):
            return True
        self.cache_hits += 1
        return False

    def note_cached_value(self, source: str, timeout_s: object) -> None:
        """Takes a hit in a cache that is never bypassed, since it can hold a token or a limit."""
        self._warnings.add(
            f"a value from {source} is not followed until its entry expires; to see changes at "
            "once, delete the entry when its rows change, and name their tables with `follow`"
        )
        if isinstance(timeout_s, int | float) and 0 < timeout_s < inf:
            self._cache_expiries_s.add(ceil(timeout_s))

    def describe_after_failure(self, describe: Callable[[], Json]) -> Json:
        """An aborted transaction cannot be inspected, but its statement must still be followed."""
        try:
            return describe()
        except Exception:
            self.limit_age(_INCOMPLETE_MAX_AGE_S)
            return {"changed": True}

    def note_older_snapshot(self) -> None:
        message = (
            "a connection keeps a snapshot from before the request, so a refetch can show old "
            "rows; end its transaction after each request, or use READ COMMITTED"
        )
        self.warn(message)
        warn_once(message)

    def note_lost_statement(self, error: Exception) -> None:
        """Takes an error of the recorder itself, whose message could quote a parameter."""
        self.statements.note_loss()
        warn_once(f"a statement was not recorded because of {type(error).__name__}")

    def warn_of_late_write(self) -> None:
        """Takes a write that the recording lacks, and logs it if that has already been sent."""
        is_sent = self._recorded_route is not None and not self.takes_writes
        if is_sent and self._id != PLACEHOLDER and not self.statements.has_unknown_writes:
            warn_once(
                f"{self._recorded_route} wrote after its recording was sent, so its page cannot "
                "tell that a refetch needs this write; make it before the response ends, or skip "
                "it in a refetch"
            )

    def finish(self) -> None:
        """Ends a request whose successful response is complete."""
        raise NotImplementedError

    def close(self) -> None:
        """Sends the recording of a finished request, once its code after the response has run."""
        self.is_over = True
        if send := self._send_recording:
            self._send_recording = None
            if self.guard:
                self.guard.is_reported = True
            send()

    def note_chunk(self, chunk: bytes) -> None:
        """Takes each part of the response's body. The first shows whether it is a document."""
        if self.is_html and not (self.has_tag or self.body_content) and chunk:
            self.body_content = content_of(chunk)

    def record_stream(self, chunks: Iterator[bytes]) -> Iterator[bytes]:
        """Yields the chunks of a response, and finishes after the last."""
        try:
            while True:
                # Between two chunks, the thread can work for another request.
                with working_for(self):
                    chunk = next(chunks, None)
                if chunk is None:
                    break
                self.note_chunk(chunk)
                yield chunk
            self.finish()
        finally:
            self.is_over = True

    def _warn_if_refused(self) -> None:
        if self.is_requested and not (self.is_refetch or self._accepts(self.content)):
            warn_once(
                "a request with `Tidings-Record` was not recorded, because its HTML document lacks "
                'the tag; if it should be live, add the tag or `<meta name="tidings-recording">`'
            )

    def _accepts(self, content: Content | None) -> bool:
        return self._wants_fragment or content is not Content.DOCUMENT

    def _may_serve(self, recording: str) -> bool:
        """Asks whether this refetch may get a cached response."""
        replaces = self._start_members()["replaces"]
        members = {"cached": recording, "replaces": replaces, "duration_ms": self._duration_ms()}
        return self.id != PLACEHOLDER and self._recorder.start(None, **members).id == recording

    def _duration_ms(self) -> int:
        return max(1, round((monotonic() - self._started_at) * 1000))

    def _start_members(self) -> dict[str, object]:
        is_named = self.is_refetch and _RECORDING_ID.fullmatch(self._record_header)
        return {"refetch": self.is_refetch, "replaces": self._record_header if is_named else None}

    def _note_start(self, started: Started) -> None:
        self._id = started.id
        if self.guard:
            self.guard.started = started
        self.session_changes.kept = started.kept_session_keys
        self._has_permit = self.is_refetch and started.may_bypass_caches
        if started.id == PLACEHOLDER:
            forget_descriptions()

    def _prepare_sending(self, name: str | None) -> None:
        """Ends the request's duration, and leaves its recording for `close` to send."""
        body = partial(self._body, name, self._duration_ms())
        self._send_recording = partial(self._recorder.finish, self._id, name, body)
        self._recorded_route = name or "a request"

    def _body(self, name: str | None, duration_ms: int) -> bytes:
        self.statements.flush()
        if not self.statements.is_complete:
            self.warn("some statements cannot be recorded; name their tables with `follow`")
            warn_once(
                f"some statements of {name or 'a request'} cannot be recorded, so its pages also "
                f"refetch every {_INCOMPLETE_MAX_AGE_S} s; name their tables with `follow`"
            )
        if self.content is Content.PAGE and not (self.has_tag or self.is_from_page_cache):
            self.warn(
                "an earlier request rendered this page, so its statements are not followed; cache "
                "it with the framework's page cache, or not at all"
            )
        for message in list(hooks.missing):
            self.warn(message)
            warn_once(message)
        # No permit would help a request that may not use it, so the server must not repeat it.
        may_use_permit = self.content is Content.PAGE or bool(self._record_header)
        if self.cache_hits and not may_use_permit:
            self.warn("a cache hides statements; also send `Tidings-Record` with a refetch")
        members = {
            "name": name,
            "duration_ms": duration_ms,
            "tables": sorted(self.tables),
            "max_age_s": self._max_age_s,
            "cache_expires_s": min(self._cache_expiries_s, default=None),
            "cache_hits": may_use_permit and self.cache_hits,
            "refetch": self.is_refetch,
            "session_writes": self.session_changes.replaced,
            "session_additions": self.session_changes.added,
            "unknown_writes": self.statements.has_unknown_writes or bool(hooks.missing),
            "effects": sorted(self.effects),
            "stopped": self.guard and self.guard.is_stopped,
            "warnings": sorted(self._warnings)[:_WARNINGS_MAX],
        }
        return self.statements.encode({key: value for key, value in members.items() if value})


def wsgi_header(environ: dict[str, Any], name: str) -> str:
    """Returns a request header, or an empty string."""
    return str(environ.get(f"HTTP_{name.upper().replace('-', '_')}", ""))


def has_our_headers(header: Callable[[str], str]) -> bool:
    return any(header(name.lower()) for name in REQUEST_HEADERS)


def follow_tables(names: Iterable[str], max_age_s: int | None) -> None:
    """Adds these tables and this age to the recording of the current request, if it has one."""
    if max_age_s is not None and not (isinstance(max_age_s, int) and max_age_s > 0):
        raise ValueError(f"`max_age_s` must be a positive integer, found {max_age_s!r}")
    visit = current.get()
    if isinstance(visit, Visit) and not visit.is_over:
        visit.tables.update(names)
        if max_age_s:
            visit.limit_age(max_age_s)


def note_unrecorded_write() -> None:
    """Takes a write that no recording has taken. A thread can outlive its request."""
    # A write that has passed a guard is allowed.
    if isinstance(visit := current.get(), Visit) and not current_guard():
        visit.warn_of_late_write()


def session_snapshot(session: dict[str, Any]) -> str:
    """Omits the expiry, messages and CSRF token, and does not mark the session as accessed."""
    return repr([item for item in dict.items(session) if not _ROUTINE_KEY.fullmatch(str(item[0]))])
