"""One stream per shard, merged into a bounded queue. Only the event log has several shards.

Each stream has a thread or a task, which stops reading while the queue is full, so nothing is
dropped. The streams open and fail as a group. `close` may be called from any thread; the other
methods belong to the consumer, which can be cancelled at any `await` without losing an item.

A forked process starts out disconnected, so its consumer reconnects from its own position.
"""

import logging
import weakref
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import AsyncExitStack, aclosing
from dataclasses import dataclass, field
from itertools import chain
from time import monotonic

from .errors import ApiError, ConnectionFailed, MultipleShards, TidingsError
from .position import fit_to_shards
from .process_local import ProcessLocal
from .runtime import Abort, Tasks, Threads
from .subscriber import Subscriber
from .transport import Json, Stream, Transport

OnInterrupt = Callable[[TidingsError], object]

_QUEUE_LEN_MAX = 1024

_logger = logging.getLogger("tidings")


@dataclass(slots=True)
class _Shared:
    """What the consumer shares with the readers. `changed` guards the other fields."""

    changed: Threads.Monitor | Tasks.Monitor
    readers: list[Abort] = field(default_factory=list)
    queue: deque[tuple[int, Json | Exception]] = field(default_factory=deque)


class ShardStreams:
    """The items of a scope, from every shard that it covers. `options` are query parameters."""

    def __init__(
        self,
        transport: Transport,
        scope: str,
        on_interrupt: OnInterrupt | None,
        options: Json | None = None,
    ) -> None:
        self._transport = transport
        self._scope = scope
        self._on_interrupt = on_interrupt
        self._options = options or {}
        self._shared = ProcessLocal(lambda: _Shared(transport.runtime.Monitor()))
        self._current: tuple[int, Iterator[Json]] = (0, iter(()))
        self.subscribers: list[Subscriber] = []
        self.is_closed = False
        transport.on_close.add(weakref.WeakMethod(self.close, transport.on_close.discard))

    @property
    def is_connected(self) -> bool:
        """False before `connect`, and after `recover` or `close`."""
        return bool(self._shared.get().readers)

    @property
    def cursors(self) -> list[str]:
        """They cover exactly the items that `receive` has returned."""
        return [subscriber.cursor or "" for subscriber in self.subscribers]

    async def connect(self, cursors: list[str]) -> None:
        """Waits out the backoff, and opens every stream or none.

        A shard without a cursor starts at its head. A rejected cursor gives a gap.
        """
        shared = self._shared.get()
        retry_at = max((subscriber.retry_at for subscriber in self.subscribers), default=0)
        with shared.changed:
            await shared.changed.until(lambda: self.is_closed, max(0, retry_at - monotonic()))
        if self.is_closed:
            return
        async with AsyncExitStack() as opened:
            streams = await self._open(cursors, opened)
            cursors = fit_to_shards(cursors, len(streams))
            openings = [await stream.read() for stream in streams]
            if len(self.subscribers) != len(streams):
                self.subscribers = [Subscriber(stream.scope, None) for stream in streams]
            self._current = (0, iter(()))
            with shared.changed:
                if self.is_closed:
                    return
                readers: list[Abort] = []
                shared.readers = readers
                for shard, (ack, *frames) in enumerate(openings):
                    assert not isinstance(ack, Exception)
                    self.subscribers[shard].restart(cursors[shard] or None)
                    self.subscribers[shard].receive(ack, monotonic())
                    shared.queue.extend((shard, frame) for frame in frames)
                    reader = self._forward(streams[shard], shard, readers)
                    readers.append(self._transport.runtime.spawn(reader, streams[shard].response))
            opened.pop_all()

    async def receive(self, *, has_positions: bool = False) -> tuple[int, Json]:
        """Waits for an item. Returns it with the index of its shard.

        With `has_positions`, a heartbeat's cursor is an item too.
        """
        shared = self._shared.get()
        while (item := next(self._current[1], None)) is None:
            with shared.changed:
                await shared.changed.until(lambda: shared.queue or self.is_closed)
                if self.is_closed:
                    raise ConnectionFailed("the watch is closed")
                shard, frame = shared.queue.popleft()
                shared.changed.notify_all()
            if isinstance(frame, Exception):
                raise frame
            subscriber = self.subscribers[shard]
            items = subscriber.receive(frame, monotonic())
            if has_positions and (cursor := frame.get("cursors", {}).get(subscriber.scope)):
                items = chain(items, [{"op": "position", "cursor": cursor}])
            self._current = (shard, items)
        return self._current[0], item

    def recover(self, error: Exception) -> None:
        """Disconnects, and schedules the next attempt. Raises a permanent `error`.

        Iteration can be resumed even after that, so a permanent error never looks like the end.
        """
        self._disconnect()
        if self.is_closed:
            return
        is_transient = isinstance(error, TidingsError) and error.is_transient
        members = error.members if isinstance(error, ApiError) else {}
        frame = members | {"t": "error", "retry": is_transient}
        # The error ends every shard's stream, whichever scope it names.
        frame.pop("scope", None)
        for subscriber in self.subscribers:
            if isinstance(error, ConnectionFailed):
                subscriber.disconnect(monotonic())
            else:
                subscriber.receive(frame, monotonic())
        if not (isinstance(error, TidingsError) and is_transient):
            raise error
        # A handle is a credential.
        name = "a handle" if self._scope.startswith("live:") else self._scope
        _logger.warning("watch of %s interrupted, reconnecting: %s", name, error)
        if self._on_interrupt:
            self._on_interrupt(error)

    def close(self) -> None:
        """Ends the streams for good, and wakes the consumer."""
        self.is_closed = True
        self._disconnect()

    async def aclose(self) -> None:
        """Like `close`, and waits for the tasks to end."""
        self.close()
        await self._transport.runtime.join_aborted()

    async def _open(self, cursors: list[str], opened: AsyncExitStack) -> list[Stream]:
        async def open_stream(scope: str, cursor: str) -> Stream:
            stream = await self._transport.watch(scope, self._options | {"since": cursor or None})
            return await opened.enter_async_context(aclosing(stream))

        try:
            return [await open_stream(self._scope, cursors[0] if cursors else "")]
        except MultipleShards as error:
            shards = error.num_shards
        return [
            await open_stream(f"{self._scope};shard={shard}", cursor)
            for shard, cursor in enumerate(fit_to_shards(cursors, shards))
        ]

    def _disconnect(self) -> None:
        shared = self._shared.get()
        with shared.changed:
            for abort in shared.readers:
                abort()
            shared.readers = []
            shared.queue.clear()
            shared.changed.notify_all()

    async def _forward(self, stream: Stream, shard: int, readers: list[Abort]) -> None:
        async with aclosing(stream):
            try:
                while await self._enqueue(readers, shard, await stream.read()):
                    pass
            except Exception as error:
                await self._enqueue(readers, shard, [error])

    async def _enqueue(
        self, readers: list[Abort], shard: int, frames: Sequence[Json | Exception]
    ) -> bool:
        """Returns false if `readers` have been disconnected."""
        shared = self._shared.get()
        with shared.changed:
            await shared.changed.until(
                lambda: shared.readers is not readers or len(shared.queue) < _QUEUE_LEN_MAX
            )
            if shared.readers is not readers:
                return False
            shared.queue.extend((shard, frame) for frame in frames)
            shared.changed.notify_all()
            return True
