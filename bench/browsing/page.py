"""A simulated tab, which subscribes and refetches as `clients/js/src/pages/refetch` does."""

import asyncio
import json
import random
import re
from collections.abc import Callable
from contextlib import suppress
from time import monotonic

from tracker.keys import session_key
from websockets.asyncio.client import ClientConnection, connect

# The script's delay after a first doubt, and its interval of sustained refetching.
DOUBT_DELAY_MIN_S = 1
DOUBT_DELAY_MAX_S = 60
REFETCH_INTERVAL_S = 3
REFETCH_BURST_S = 4 * REFETCH_INTERVAL_S
RETRY_DELAY_MIN_S = 1
RETRY_DELAY_MAX_S = 60


class UnavailableError(Exception):
    """The application has responded with 503, which it does only on purpose."""


class Page:
    """One URL of the application on `port`. Without a user, it is anonymous."""

    def __init__(self, port: int, path: str, user: int | None) -> None:
        self.port = port
        self.path = path
        self.user = user
        self.headers: dict[str, str] = {}
        self.body = ""
        # The number of the latest write that it shows.
        self.revision = 0
        self.requests = 0
        self.signal_times: list[float] = []
        # True while its subscription is acknowledged, and has had no signal.
        self.is_resting = False
        self.is_hidden = False
        # False for an older script, which does not report what has become of a signal.
        self.sends_reports = True
        self.mode = "live"
        self._progress = asyncio.Event()
        self._paid_until = 0.0
        self._scope = ""
        self._report_scope: str | None = None
        # An earlier subscription, which stays until the next is acknowledged.
        self._held_scope: str | None = None

    async def until(self, condition: Callable[[Page], bool]) -> None:
        while not condition(self):
            self._progress.clear()
            await self._progress.wait()

    async def load(self, *headers: str) -> None:
        """Sends a bare request. An HTTP library would cost as much CPU as a cached page does."""
        lines = [f"GET {self.path} HTTP/1.0", "Host: 127.0.0.1", "Accept: text/html", *headers]
        if self.user:
            lines.append(f"Cookie: sessionid={session_key(self.user)}")
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
        try:
            writer.write("\r\n".join([*lines, "", ""]).encode())
            head, _, self.body = (await reader.read()).decode().partition("\r\n\r\n")
        finally:
            writer.close()
        status, *fields = head.split("\r\n")
        self.requests += 1
        if " 503 " in status:
            raise UnavailableError(self.path)
        assert " 200 " in status, f"{self.path} responded with {status!r}"
        self.headers = dict(field.split(": ", 1) for field in fields)
        self.revision = max(map(int, re.findall(r"revision (\d+)", self.body)), default=0)
        self._progress.set()

    async def follow(self, server_url: str) -> None:
        """Keeps the loaded page current, until it is cancelled or has declined a signal."""
        url = f"{server_url.replace('http', 'ws')}/v1/socket?only=recordings"
        async with connect(url, proxy=None, ping_interval=None, open_timeout=None) as socket:
            await socket.send(json.dumps({"t": "hello", "v": 1}))
            await socket.recv()
            doubts = 0
            while True:
                recording = self.headers["Tidings-Recording"]
                self._scope = f"recording:{recording}"
                await send(socket, "subscribe", self._scope)
                reason = await self._next_signal(socket)
                if reason != "changed" and self._may_refetch():
                    delay_s = min(DOUBT_DELAY_MIN_S * 2**doubts, DOUBT_DELAY_MAX_S)
                    with suppress(TimeoutError):
                        async with asyncio.timeout(delay_s * random.uniform(0.75, 1)):
                            while reason != "changed":
                                reason = await self._next_signal(socket)
                doubts = 0 if reason == "changed" else doubts + 1
                self._held_scope = self._scope if reason == "unsure" else None
                if not await self._refetch(socket, recording):
                    break
            await self._report(socket, "declined", recording)
            while True:
                await self._next_signal(socket)

    async def _next_signal(self, socket: ClientConnection) -> str:
        """Returns its reason."""
        while True:
            frame = json.loads(await socket.recv())
            assert frame["t"] != "error", frame
            if frame["t"] == "mode":
                self.mode = frame["mode"]
            if frame.get("scope") != self._scope or frame.get("id") == "unsubscribe":
                continue
            if frame["t"] == "ack":
                self.is_resting = True
                self._progress.set()
                held_scope, self._held_scope = self._held_scope, None
                if held_scope and held_scope != self._scope:
                    await send(socket, "unsubscribe", held_scope)
            elif frame["t"] == "changes":
                self.is_resting = False
                self.signal_times.append(monotonic())
                self._progress.set()
                return str(frame["changes"][-1]["reason"])

    def _may_refetch(self) -> bool:
        return self.mode == "live" and not self.is_hidden

    async def _refetch(self, socket: ClientConnection, recording: str) -> bool:
        """Retries until it succeeds. Returns false if the page may not refetch."""
        await asyncio.sleep(self._paid_until - REFETCH_BURST_S - monotonic())
        delay_s = RETRY_DELAY_MIN_S
        while self._may_refetch():
            with suppress(UnavailableError):
                await self.load("Tidings-Refetch: 1", f"Tidings-Record: {recording}")
                self._paid_until = max(self._paid_until, monotonic()) + REFETCH_INTERVAL_S
                return True
            await self._report(socket, "failed", recording)
            with suppress(TimeoutError):
                async with asyncio.timeout(delay_s * random.uniform(0.75, 1)):
                    while True:
                        await self._next_signal(socket)
            delay_s = min(2 * delay_s, RETRY_DELAY_MAX_S)
        return False

    async def _report(self, socket: ClientConnection, outcome: str, recording: str) -> None:
        """The last report stays subscribed, because it brings the mode."""
        if not self.sends_reports or (outcome == "declined" and self._report_scope):
            return
        if self._report_scope:
            await send(socket, "unsubscribe", self._report_scope)
        self._report_scope = f"recording:{outcome}/{recording}"
        await send(socket, "subscribe", self._report_scope)


async def send(socket: ClientConnection, kind: str, scope: str) -> None:
    await socket.send(json.dumps({"t": kind, "id": kind, "scope": scope}))
