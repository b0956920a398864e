"""Feeds a read model: every change once, in commit order per shard, with a checkpoint.

The watch is opened first and only wakes the projection. Entries always come from reading the log
after the checkpoint, so catching up and following can neither overlap nor miss a change.
"""

import weakref
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Self

from .messages import LogEntry, LogPage
from .position import fit_to_shards, split_cursor, split_position
from .streams import ShardStreams


@dataclass(frozen=True, slots=True)
class Step:
    """Changes of one shard. Store `checkpoint` in the same transaction as their effects.

    An atomic append is never split. `is_caught_up` is true if no further change is known. A step
    that only reports this has no entries.
    """

    entries: list[LogEntry]
    checkpoint: str
    is_caught_up: bool


class Projection:
    """An iterator of steps that resumes after transient errors. See `EventLog.project`."""

    def __init__(
        self, streams: ShardStreams, read_log: Callable[[str, str], LogPage], checkpoint: str | None
    ) -> None:
        self._streams = streams
        self._read_log = read_log
        self._cursors = split_position(checkpoint)
        self._behind: deque[int] = deque()
        self._has_caught_up = False
        weakref.finalize(self, streams.close)
        try:
            self._connect()
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Ends the iteration. It can be called from any thread."""
        self._streams.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Step:
        while not self._streams.is_closed:
            try:
                if not self._streams.is_connected:
                    self._connect()
                elif not self._behind:
                    self._wait()
                elif step := self._read():
                    return step
            except Exception as error:
                self._streams.recover(error)
        raise StopIteration

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _connect(self) -> None:
        # Reading every shard again also checks the checkpoint against a restored or replaced log.
        shards = len(self._streams.connect([]))
        self._cursors = fit_to_shards(self._cursors, shards)
        self._behind = deque(range(shards))

    def _wait(self) -> None:
        shard, frame = self._streams.receive()
        epoch, sequence = split_cursor(frame["cursor"])
        read_epoch, read_sequence = split_cursor(self._cursors[shard])
        if epoch != read_epoch or sequence > read_sequence:
            self._behind.append(shard)

    def _read(self) -> Step | None:
        shard = self._behind[0]
        page = self._read_log(self._streams.scopes[shard], self._cursors[shard])
        self._cursors[shard] = page.cursor
        self._behind.popleft()
        if page.next is not None:
            # The watch is not read meanwhile, so the other shards get their turn regardless.
            self._behind = deque(range(len(self._cursors)))
            self._behind.rotate(-shard - 1)
        is_caught_up = not self._behind
        if page.entries or (is_caught_up and not self._has_caught_up):
            self._has_caught_up = is_caught_up
            return Step(page.entries, ",".join(self._cursors), is_caught_up)
        return None
