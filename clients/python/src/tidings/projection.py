"""Feeds a read model: every change once, in commit order per shard, with a checkpoint.

The watch is opened first and only wakes the projection. Entries always come from reading the log
after the checkpoint, so catching up and following can neither overlap nor miss a change.
"""

import logging
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

from .errors import EventsOmitted
from .messages import LogEntry, LogPage, Omitted
from .position import covers, fit_to_shards, split_position
from .streams import ShardStreams
from .subscription import AsyncSubscription, Subscription


@dataclass(frozen=True, slots=True)
class Step:
    """Changes of one shard. Store `checkpoint` in the same transaction as their effects.

    Apply a step only if the stored checkpoint is `previous`, so that two workers cannot both apply
    it. That is the empty string at the beginning of the log.

    An atomic append is never split. `omitted` lists the versions that were trimmed or deleted
    before they could be read. `is_caught_up` is true if no further change is known. A step that
    only reports one of these, or a newer checkpoint, has no entries.
    """

    entries: list[LogEntry]
    checkpoint: str
    is_caught_up: bool
    previous: str = field(default="", compare=False)
    omitted: list[Omitted] = field(default_factory=list)


def describe_omitted(omitted: Sequence[Omitted]) -> str:
    """Says that a reader has missed the `omitted` versions, which must not be empty."""
    first = omitted[0]
    versions = f"versions {first.from_version} to {first.to_version}"
    missed = f"{'expired changes' if first.expired else versions} of {first.name}"
    return f"a projection missed events that were trimmed or deleted, such as {missed}"


class Projection(Subscription[Step]):
    """An iterator of steps that resumes after transient errors. See `EventLog.project`."""


class AsyncProjection(AsyncSubscription[Step]):
    """Its position is the checkpoint, which the streams do not move."""

    def __init__(
        self,
        streams: ShardStreams,
        read_log: Callable[[str, str], Awaitable[LogPage]],
        checkpoint: str | None,
        warn_omitted: bool | None,
    ) -> None:
        super().__init__(streams, lambda _shard, _item: None)
        self._read_log = read_log
        self._cursors = split_position(checkpoint)
        # The checkpoint of the last step. The cursors also move past pages that make no step.
        self._previous = checkpoint or ""
        self._warn_omitted = warn_omitted
        self._behind: deque[int] = deque()
        self._has_caught_up = False

    @property
    def position(self) -> str:
        return ",".join(self._cursors)

    async def _connect(self, cursors: list[str]) -> None:
        # Reading every shard again also checks the checkpoint against a restored or replaced log.
        await self._streams.connect([])
        shards = len(self._streams.subscribers)
        self._cursors = fit_to_shards(self._cursors, shards)
        self._behind = deque(range(shards))

    async def _advance(self) -> Step | None:
        if self._behind:
            return await self._read()
        shard, item = await self._streams.receive(has_positions=True)
        if not covers(self._cursors[shard], item["cursor"]):
            self._behind.append(shard)
        return None

    async def _read(self) -> Step | None:
        shard = self._behind[0]
        page = await self._read_log(self._streams.subscribers[shard].scope, self._cursors[shard])
        if page.omitted and self._warn_omitted is not False:
            fix = "handle `step.omitted`, and pass `warn_omitted=False`"
            message = f"{describe_omitted(page.omitted)}; {fix}"
            if not self._warn_omitted:
                raise EventsOmitted(message)
            logging.getLogger("tidings").warning(message)
        self._cursors[shard] = page.cursor
        self._behind.popleft()
        if page.next is not None:
            # The watch is not read meanwhile, so the other shards get their turn regardless.
            self._behind = deque(range(len(self._cursors)))
            self._behind.rotate(-shard - 1)
        is_caught_up = not self._behind
        # A checkpoint that stood still while other scopes change would expire.
        has_progress = not self._has_caught_up or self.position != self._previous
        if not (page.entries or page.omitted or (is_caught_up and has_progress)):
            return None
        step = Step(page.entries, self.position, is_caught_up, self._previous, page.omitted)
        self._has_caught_up = is_caught_up
        self._previous = step.checkpoint
        return step
