"""The two calls of a recording, behind a circuit breaker. No method raises an exception.

A request waits only for the `POST`. After one failure, requests get the placeholder at once, and a
background thread repeats the call until it succeeds. The `PUT` is sent in the background; if it is
lost, the page's subscription expires, and the page refetches.
"""

import asyncio
import json
import logging
import re
import ssl
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cached_property, partial
from http.client import HTTPConnection, HTTPException
from typing import NamedTuple
from urllib.parse import urlsplit

import httpx

from ..process_local import ProcessLocal
from .allowance import Allowance
from .connection import Request, connect, exchange
from .context import working_for

PLACEHOLDER = "unavailable"
"""An ID that the server reports as expired, so that the page refetches when Tidings is back."""
DEFAULT_URL = "http://127.0.0.1:8080"
DEFAULT_TIMEOUT_S = 0.25

_PUT_TIMEOUT_S = 5.0
# A page waits about a second before its first refetch, which should find the breaker closed.
_PROBE_INTERVAL_S = 0.5
_REFUSED_PROBE_INTERVAL_S = 3.0
_SENDERS = 4
# At 5 ms for a call, these threads start 3,200 recordings a second for an event loop.
_STARTERS = 16
_QUEUE_LEN_MAX = 128
_IDLE_CONNECTIONS_MAX = 32
# A firewall can drop an idle connection without notice, which would look like a server that hangs.
_IDLE_MAX_S = 30.0
_WARNINGS_MAX = 256
_ID = re.compile(r"[A-Za-z0-9_-]{1,128}")
_WORD = re.compile(r"[!-~]*")
_TOKEN_FIX = "set TIDINGS_TOKEN to a token from `tidings token add --record`"
_URL_FIX = "check that Tidings runs there, or set TIDINGS_URL"
_FIXES = {
    401: _TOKEN_FIX,
    403: _TOKEN_FIX,
    404: "check TIDINGS_URL, and that tidings.toml has a `[recordings]` section",
}

_Members = dict[str, object]
_Body = Callable[[], bytes]

_logger = logging.getLogger("tidings")
_warnings: set[str] = set()


def warn_once(message: str) -> None:
    """Logs a problem that would otherwise be logged for every request."""
    if message not in _warnings and len(_warnings) < _WARNINGS_MAX:
        _warnings.add(message)
        _log(logging.WARNING, message)


def _log(level: int, message: str) -> None:
    # The application's handler can run statements, and fail, as in a broken transaction.
    with working_for(None), suppress(Exception):
        _logger.log(level, "%s", message)


class Started(NamedTuple):
    """The response to the `POST`. By default, that of an outage."""

    id: str = PLACEHOLDER
    may_bypass_caches: bool = False
    kept_session_keys: tuple[str, ...] = ()
    allowance: Allowance = Allowance()
    is_off: bool = False
    """True if the server has no `[recordings]`."""


class _CallFailed(Exception):
    """Its message names the cause and the fix, and contains no token or ID."""

    def __init__(self, message: str, status: int | None = None) -> None:
        super().__init__(message)
        self.status = status


class Recorder:
    """The client of one server or cluster. Threads can share it, and it survives a fork."""

    def __init__(self, url: str, token: str, timeout_s: float = DEFAULT_TIMEOUT_S) -> None:
        urls = [part.strip() for part in url.split(",")]
        self._link = ProcessLocal(lambda: _Link(urls, token.strip(), timeout_s))

    def start(self, name: str | None, **members: object) -> Started:
        """Starts a recording, with further members in the body."""
        with working_for(None):
            return self._link.get().start({"name": name, **members})

    async def start_async(self, name: str | None, **members: object) -> Started:
        """Like `start`, without blocking the event loop."""
        with working_for(None):
            return await self._link.get().start_async({"name": name, **members})

    def finish(self, recording_id: str | None, name: str | None, body: _Body) -> None:
        """Calls `body` and sends it, in the background. Without an ID, it starts a recording."""
        with working_for(None):
            self._link.get().finish(recording_id, name, body)


class _OfflineRecorder(Recorder):
    def __init__(self) -> None:
        """It has no server."""

    def start(self, name: str | None, **members: object) -> Started:
        return Started()

    async def start_async(self, name: str | None, **members: object) -> Started:
        return Started()

    def finish(self, recording_id: str | None, name: str | None, body: _Body) -> None:
        """Discards the recording."""


OFFLINE = _OfflineRecorder()
"""For an application's own tests. Their pages have the tag, with the placeholder."""


class _Link:
    """The connections, threads and breaker of one process."""

    def __init__(self, urls: list[str], token: str, timeout_s: float) -> None:
        self._servers = deque(_Server(url, token) for url in urls)
        self._timeout_s = timeout_s
        # It is held while the breaker is open.
        self._outage = threading.Lock()
        self._outage_status: int | None = None
        self._writing_functions: frozenset[str] = frozenset()
        self._senders = ThreadPoolExecutor(_SENDERS, "tidings-recorder")
        # The application can fill the event loop's default pool.
        self._starters = ThreadPoolExecutor(_STARTERS, "tidings-starter")
        self._queue = threading.BoundedSemaphore(_QUEUE_LEN_MAX)

    def start(self, members: _Members) -> Started:
        if self._outage.locked():
            return self._unavailable()
        try:
            return self._post(members)
        except _CallFailed as error:
            self._open_breaker(error)
            return self._unavailable()

    async def start_async(self, members: _Members) -> Started:
        if self._outage.locked():
            return self._unavailable()
        try:
            loop = asyncio.get_running_loop()
            started = loop.run_in_executor(self._starters, self.start, members)
        except RuntimeError as error:
            # The loop is not asyncio's, or the interpreter cannot start a thread.
            warn_once(f"pages are served, but are not live: {error}")
            return Started()
        return await started

    def finish(self, recording_id: str | None, name: str | None, body: _Body) -> None:
        if recording_id == PLACEHOLDER:
            return
        if not self._queue.acquire(blocking=False):
            warn_once(
                f"{_QUEUE_LEN_MAX} recordings are waiting for Tidings, so further pages become "
                "live only after a refetch; check the load of Tidings"
            )
            return
        try:
            job = self._senders.submit(self._put, recording_id, name, body)
            job.add_done_callback(lambda _job: self._queue.release())
        except RuntimeError:
            # The interpreter is exiting, or cannot start a thread.
            self._queue.release()

    def _unavailable(self) -> Started:
        allowance = Allowance(writing_functions=self._writing_functions)
        return Started(allowance=allowance, is_off=self._outage_status == 404)

    def _post(self, members: _Members) -> Started:
        server = self._servers[0]
        body = json.dumps({key: value for key, value in members.items() if value}).encode()
        response = server.call("POST", "/v1/recordings", body, self._timeout_s)
        with suppress(ValueError, LookupError, TypeError):
            started = json.loads(response)
            if _ID.fullmatch(started["id"]):
                may_bypass = started.get("bypass_cache") is True
                kept_keys = tuple(started.get("keep_session_keys", ()))
                listed = started.get("allow_writes", ())
                entries = tuple((schema, table, column) for schema, table, column in listed)
                functions = frozenset(started.get("writing_functions", ()))
                if members.get("refetch"):
                    self._writing_functions = functions
                return Started(started["id"], may_bypass, kept_keys, Allowance(entries, functions))
        raise _CallFailed(f"the response of {server.address} is not from Tidings; set TIDINGS_URL")

    def _put(self, recording_id: str | None, name: str | None, body: _Body) -> None:
        recording_id = recording_id or self.start({"name": name}).id
        if recording_id == PLACEHOLDER or self._outage.locked():
            return
        try:
            self._servers[0].call("PUT", f"/v1/recordings/{recording_id}", body(), _PUT_TIMEOUT_S)
        except _CallFailed as error:
            if error.status is None:
                self._open_breaker(error)
            # A server forgets its recordings in a restart, and their pages refetch.
            elif error.status != 404:
                warn_once(f"the recording of {name or 'a request'} was not accepted: {error}")
        except Exception as error:
            # Its message could quote a parameter.
            warn_once(f"the recording of {name or 'a request'} failed with {type(error).__name__}")

    def _open_breaker(self, error: _CallFailed) -> None:
        self._outage_status = error.status
        if not self._outage.acquire(blocking=False):
            return
        _log(logging.WARNING, f"pages are served, but are not live: {error}")
        try:
            probe = partial(self._probe, error.status)
            threading.Thread(target=probe, name="tidings-probe", daemon=True).start()
        except RuntimeError:
            self._outage.release()

    def _probe(self, status: int | None) -> None:
        logged = {status}
        while True:
            self._servers.rotate(-1)
            time.sleep(_REFUSED_PROBE_INTERVAL_S if status in _FIXES else _PROBE_INTERVAL_S)
            try:
                self._post({})
                break
            except _CallFailed as error:
                # A server that comes back with another configuration needs another fix.
                status = self._outage_status = error.status
                if status in _FIXES.keys() - logged:
                    _log(logging.WARNING, f"pages are still not live: {error}")
                logged.add(status)
        self._outage.release()
        _log(logging.INFO, "pages are live again")


class _Server:
    """The keep-alive connections to one node."""

    def __init__(self, url: str, token: str) -> None:
        self._url = url
        self.address = url.rpartition("@")[2]
        self._token = token
        self._idle: deque[tuple[HTTPConnection, float]] = deque()

    def call(self, method: str, path: str, body: bytes, timeout_s: float) -> bytes:
        """Returns the body of a successful response, or raises `_CallFailed`."""
        try:
            status, response = self._send(method, path, body, timeout_s)
        except TimeoutError:
            raise _CallFailed(
                f"{self.address} did not respond within {timeout_s:g} s; {_URL_FIX} or "
                "TIDINGS_TIMEOUT_S"
            ) from None
        except (HTTPException, OSError, RuntimeError) as error:
            cause = getattr(error, "strerror", None) or type(error).__name__
            raise _CallFailed(f"cannot reach {self.address} ({cause}); {_URL_FIX}") from None
        except ValueError:
            raise _CallFailed(
                "TIDINGS_URL must be an http:// or https:// URL, and TIDINGS_TOKEN one ASCII word"
            ) from None
        except Exception as error:
            raise _CallFailed(f"a call to {self.address} raised {type(error).__name__}") from None
        if 200 <= status < 300:
            return response
        fix = _FIXES.get(status)
        with suppress(ValueError, LookupError, TypeError, AttributeError):
            members = json.loads(response)["error"]
            fix = fix or members.get("detail") or members["message"]
        raise _CallFailed(f"{self.address} responded with {status}; {fix or _URL_FIX}", status)

    def _send(self, method: str, path: str, body: bytes, timeout_s: float) -> tuple[int, bytes]:
        url = urlsplit(self._url)
        is_valid = url.scheme in ("http", "https") and _WORD.fullmatch(self._url + self._token)
        if not (is_valid and url.hostname):
            raise ValueError
        headers = {"Content-Type": "application/json"}
        if self._token:
            headers["Authorization"] = f"Bearer {self._token}"
        request = Request(method, url.path.rstrip("/") + path, body, headers)
        if connection := self._take_idle():
            # The server may have closed it. Both calls are safe to repeat.
            with suppress(ConnectionError, ssl.SSLError):
                return self._exchange(connection, request, timeout_s)
        tls = self._tls if url.scheme == "https" else None
        connection = connect(url.hostname, url.port or (443 if tls else 80), tls, timeout_s)
        return self._exchange(connection, request, timeout_s)

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        return httpx.create_ssl_context()

    def _take_idle(self) -> HTTPConnection | None:
        with suppress(IndexError):
            while True:
                connection, used_at = self._idle.pop()
                if time.monotonic() - used_at < _IDLE_MAX_S:
                    return connection
                connection.close()
        return None

    def _exchange(
        self, connection: HTTPConnection, request: Request, timeout_s: float
    ) -> tuple[int, bytes]:
        response = exchange(connection, request, timeout_s)
        if connection.sock and len(self._idle) < _IDLE_CONNECTIONS_MAX:
            self._idle.append((connection, time.monotonic()))
        else:
            connection.close()
        return response
