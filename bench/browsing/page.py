"""A simulated tab, which subscribes and refetches by the rules of `clients/js/src/refetch`."""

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
        self._progress = asyncio.Event()
        self._paid_until = 0.0
        self._scope = ""
        # An earlier subscription, which stays until the next is acknowledged.
        self._held_scope: str | None = None

    async def until(self, condition: Callable[["Page"], bool]) -> None:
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
        assert " 200 " in status, f"{self.path} responded with {status!r}"
        self.headers = dict(field.split(": ", 1) for field in fields)
        self.revision = max(map(int, re.findall(r"revision (\d+)", self.body)), default=0)
        self.requests += 1
        self._progress.set()

    async def follow(self, server_url: str) -> None:
        """Keeps the loaded page current, until it is cancelled."""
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
                if reason != "changed":
                    delay_s = min(DOUBT_DELAY_MIN_S * 2**doubts, DOUBT_DELAY_MAX_S)
                    with suppress(TimeoutError):
                        async with asyncio.timeout(delay_s * random.uniform(0.75, 1)):
                            while reason != "changed":
                                reason = await self._next_signal(socket)
                doubts = 0 if reason == "changed" else doubts + 1
                self._held_scope = self._scope if reason == "unsure" else None
                await self._refetch(recording)

    async def _next_signal(self, socket: ClientConnection) -> str:
        """Returns its reason."""
        while True:
            frame = json.loads(await socket.recv())
            assert frame["t"] != "error", frame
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
                return str(frame["changes"][-1]["reason"])

    async def _refetch(self, recording: str) -> None:
        await asyncio.sleep(self._paid_until - REFETCH_BURST_S - monotonic())
        await self.load("Tidings-Refetch: 1", f"Tidings-Record: {recording}")
        self._paid_until = max(self._paid_until, monotonic()) + REFETCH_INTERVAL_S


async def send(socket: ClientConnection, kind: str, scope: str) -> None:
    await socket.send(json.dumps({"t": kind, "id": kind, "scope": scope}))
