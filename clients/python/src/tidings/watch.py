"""Notifications of the changes in a scope."""

import weakref
from dataclasses import dataclass
from typing import Self

from .messages import Op
from .position import split_position
from .streams import ShardStreams
from .transport import Json


@dataclass(frozen=True, slots=True)
class Notification:
    """A change without its events. A write has a range of versions; a trim has `keep_from`.

    `more` is true if the shard's next notification belongs to the same append.
    """

    op: Op
    name: str
    incarnation: int
    from_version: int | None
    to_version: int | None
    keep_from: int | None
    cursor: str
    more: bool

    @classmethod
    def _from_json(cls, json: Json) -> Self:
        return cls(
            op=json["op"],
            name=json["name"],
            incarnation=json["incarnation"],
            from_version=json.get("from"),
            to_version=json.get("to"),
            keep_from=json.get("keep_from"),
            cursor=json["cursor"],
            more=json.get("more", False),
        )


@dataclass(frozen=True, slots=True)
class Gap:
    """The cursor at index `shard` was rejected, so the watch continues from that shard's head."""

    shard: int
    reason: str


class Watch:
    """An iterator of notifications that resumes after transient errors. See `EventLog.watch`."""

    def __init__(self, streams: ShardStreams, since: str | None) -> None:
        self._streams = streams
        weakref.finalize(self, streams.close)
        self._cursors = streams.connect(split_position(since))

    @property
    def position(self) -> str:
        """Everything up to here has been returned. Pass it as `since` to resume."""
        return ",".join(self._cursors)

    def close(self) -> None:
        """Ends the iteration. It can be called from any thread."""
        self._streams.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Notification | Gap:
        while not self._streams.is_closed:
            try:
                if update := self._advance():
                    return update
            except Exception as error:
                self._streams.recover(error)
        raise StopIteration

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _advance(self) -> Notification | Gap | None:
        if not self._streams.is_connected:
            self._cursors = self._streams.connect(self._cursors)
        shard, frame = self._streams.receive()
        update: Notification | Gap | None = None
        if frame["op"] == "gap":
            update = Gap(shard, frame["reason"])
        elif frame["op"] in ("create", "write", "trim", "delete"):
            update = Notification._from_json(frame)
        self._cursors[shard] = frame["cursor"]
        return update
