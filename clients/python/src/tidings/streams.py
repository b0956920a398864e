"""One stream per shard, merged into a bounded queue.

Each stream has a thread, which stops reading while the queue is full, so nothing is dropped. The
streams open and fail as a group. `close` may be called from any thread; the other methods belong
to the consumer.

A forked process starts out disconnected, so its consumer reconnects from its own position.
"""

import logging
import random
import threading
from collections import deque
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass, field

from .errors import ApiError, ConnectionFailed, MultipleShards, TidingsError
from .position import fit_to_shards
from .process_local import ProcessLocal
from .transport import Json, Stream, Transport

OnInterrupt = Callable[[TidingsError], object]

_QUEUE_LEN_MAX = 1024
_BACKOFF_MIN = 0.25
_BACKOFF_MAX = 4.0

_logger = logging.getLogger("tidings")


@dataclass(slots=True)
class _Shared:
    """What the consumer shares with the reading threads. `changed` guards the other fields."""

    changed: threading.Condition = field(default_factory=threading.Condition)
    streams: list[Stream] = field(default_factory=list)
    queue: deque[tuple[int, Json | Exception]] = field(default_factory=deque)


class ShardStreams:
    """The frames of a scope, from every shard that it covers."""

    def __init__(self, transport: Transport, scope: str, on_interrupt: OnInterrupt | None) -> None:
        self._transport = transport
        self._scope = "events:" + scope.removeprefix("events:")
        self._on_interrupt = on_interrupt
        self._shared = ProcessLocal(_Shared)
        self._backoff = _BACKOFF_MIN
        self._retry_after = 0.0
        self.scopes: list[str] = []
        self.is_closed = False

    @property
    def is_connected(self) -> bool:
        """False before `connect`, and after `recover` or `close`."""
        return bool(self._shared.get().streams)

    def connect(self, cursors: list[str]) -> list[str]:
        """Opens every stream or none, and returns the cursors that they start after.

        A shard without a cursor starts at its head. A rejected cursor is returned unchanged, and
        its stream begins with a `gap` frame.
        """
        shared = self._shared.get()
        with ExitStack() as opened:
            streams = self._open(cursors, opened)
            cursors = list(fit_to_shards(cursors, len(streams)))
            frames = [stream.read() for stream in streams]
            with shared.changed:
                if self.is_closed:
                    return cursors
                shared.streams = streams
                for shard, frame in enumerate(frames):
                    if frame["op"] != "gap":
                        cursors[shard] = frame["cursor"]
                    if frame["op"] != "beat":
                        shared.queue.append((shard, frame))
                    threading.Thread(
                        target=self._forward, args=(streams, shard), name="tidings", daemon=True
                    ).start()
            opened.pop_all()
        return cursors

    def receive(self) -> tuple[int, Json]:
        """Waits for a frame. Returns it with the index of its stream."""
        shared = self._shared.get()
        with shared.changed:
            shared.changed.wait_for(lambda: shared.queue or self.is_closed)
            if self.is_closed:
                raise ConnectionFailed("the watch is closed")
            shard, frame = shared.queue.popleft()
            shared.changed.notify_all()
        if isinstance(frame, Exception):
            raise frame
        if frame["op"] == "closing":
            self._retry_after = frame.get("retry_after_ms", 0) / 1000
        else:
            self._backoff = _BACKOFF_MIN
        return shard, frame

    def recover(self, error: Exception) -> None:
        """Disconnects, and waits until it is time to reconnect. Raises a permanent `error`.

        Iteration can be resumed even after that, so a permanent error never looks like the end.
        """
        self._disconnect()
        if self.is_closed:
            return
        if not (isinstance(error, TidingsError) and error.is_transient):
            raise error
        _logger.warning("watch of %s interrupted, reconnecting: %s", self._scope, error)
        if self._on_interrupt:
            self._on_interrupt(error)
        if isinstance(error, ApiError):
            self._retry_after = error.members.get("retry_after_ms", 0) / 1000
        delay = max(self._retry_after, self._backoff * random.uniform(0.5, 1))
        self._retry_after, self._backoff = 0.0, min(self._backoff * 2, _BACKOFF_MAX)
        shared = self._shared.get()
        with shared.changed:
            shared.changed.wait_for(lambda: self.is_closed, delay)

    def close(self) -> None:
        """Ends the streams for good, and wakes the consumer."""
        self.is_closed = True
        self._disconnect()

    def _open(self, cursors: list[str], opened: ExitStack) -> list[Stream]:
        def open_stream(scope: str, cursor: str) -> Stream:
            return opened.enter_context(closing(self._transport.watch(scope, cursor or None)))

        try:
            self.scopes = [self._scope]
            return [open_stream(self._scope, cursors[0] if cursors else "")]
        except MultipleShards as error:
            shards = error.num_shards
        self.scopes = [f"{self._scope};shard={shard}" for shard in range(shards)]
        pairs = zip(self.scopes, fit_to_shards(cursors, shards), strict=True)
        return [open_stream(scope, cursor) for scope, cursor in pairs]

    def _disconnect(self) -> None:
        shared = self._shared.get()
        with shared.changed:
            for stream in shared.streams:
                stream.abort()
            shared.streams = []
            shared.queue.clear()
            shared.changed.notify_all()

    def _forward(self, streams: list[Stream], shard: int) -> None:
        with closing(streams[shard]) as stream:
            try:
                while self._enqueue(streams, shard, frame := stream.read()):
                    if frame["op"] != "closing":
                        continue
                    message = f"the server closed the stream: {frame['reason']}"
                    if frame["reason"] == "log-damaged":
                        raise ApiError(500, {"code": frame["reason"], "message": message})
                    raise ConnectionFailed(message)
            except Exception as error:
                self._enqueue(streams, shard, error)

    def _enqueue(self, streams: list[Stream], shard: int, item: Json | Exception) -> bool:
        """Returns false if `streams` have been disconnected."""
        shared = self._shared.get()
        with shared.changed:
            shared.changed.wait_for(
                lambda: shared.streams is not streams or len(shared.queue) < _QUEUE_LEN_MAX
            )
            if shared.streams is not streams:
                return False
            shared.queue.append((shard, item))
            shared.changed.notify_all()
            return True
