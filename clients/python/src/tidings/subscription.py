"""The iterators that every source returns."""

import weakref
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Self

from .position import split_position
from .runtime import run
from .streams import ShardStreams
from .transport import Json


@dataclass(frozen=True, slots=True)
class Gap:
    """Changes were missed, and delivery continues after them. Reload what depends on the source.

    `shard` is the index of the rejected cursor in the position, and 0 outside the event log. Wait
    `delay_ms` before reloading. A channel can name a URL to reload from in `catch_up`.
    """

    shard: int
    reason: str
    delay_ms: int = 0
    catch_up: str | None = None

    @classmethod
    def _from_json(cls, shard: int, json: Json) -> Self:
        return cls(shard, json["reason"], json.get("delay_ms", 0), json.get("catch_up"))


class AsyncSubscription[T]:
    """An asynchronous iterator that resumes after transient errors.

    `fold` turns a shard's item into an update, or `None`. Cancelling `anext` loses no update.
    """

    def __init__(self, streams: ShardStreams, fold: Callable[[int, Json], T | None]) -> None:
        self._streams = streams
        self._fold = fold
        weakref.finalize(self, streams.close)

    @property
    def position(self) -> str:
        """Everything up to here has been returned. Pass it as `since` to resume."""
        return ",".join(self._streams.cursors)

    @property
    def lagging(self) -> bool:
        """True while a query is polled, slowed or behind by more than a few seconds.

        It follows the server while the iteration waits, and a change of it yields nothing.
        """
        return any(subscriber.is_lagging for subscriber in self._streams.subscribers)

    async def aclose(self) -> None:
        """Ends the iteration. It can be called from any task."""
        await self._streams.aclose()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        while not self._streams.is_closed:
            try:
                if not self._streams.is_connected:
                    await self._connect(self._streams.cursors)
                elif (update := await self._advance()) is not None:
                    return update
            except Exception as error:
                self._streams.recover(error)
        raise StopAsyncIteration

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.aclose()

    async def _open(self, since: str | None = None) -> Self:
        try:
            await self._connect(split_position(since))
        except BaseException:
            self._streams.close()
            raise
        return self

    async def _connect(self, cursors: list[str]) -> None:
        await self._streams.connect(cursors)

    async def _advance(self) -> T | None:
        return self._fold(*await self._streams.receive())


class Subscription[T]:
    """An iterator that resumes after transient errors."""

    def __init__(self, opening: Coroutine[Any, Any, AsyncSubscription[T]]) -> None:
        self._async: AsyncSubscription[T] = run(opening)

    @property
    def position(self) -> str:
        """Everything up to here has been returned. Pass it as `since` to resume."""
        return self._async.position

    @property
    def lagging(self) -> bool:
        """True while a query is polled, slowed or behind by more than a few seconds."""
        return self._async.lagging

    def close(self) -> None:
        """Ends the iteration. It can be called from any thread."""
        run(self._async.aclose())

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        try:
            update: T = run(anext(self._async))
        except StopAsyncIteration:
            raise StopIteration from None
        return update

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()
