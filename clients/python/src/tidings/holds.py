"""The messages of held streams, and the producer of a finite stream."""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import KW_ONLY, dataclass
from functools import partial
from typing import Any, Literal, Protocol, Self
from uuid import uuid4

from .errors import ApiError, StreamCancelled
from .runtime import blocking, run
from .transport import Json, Transport, path_segment

# The server's default.
_IDLE_MS = 60_000
# Reporting a failure delays the caller's exception, and the idle time has the same effect later.
_FAIL_RETRY_TIME_S = 2.0


@dataclass(frozen=True, slots=True)
class HoldMessage:
    """An element of a batch that needs an event name or an `id` besides its data."""

    data: Any
    _: KW_ONLY
    event: str | None = None
    id: str | None = None


@dataclass(frozen=True, slots=True)
class HoldPublished:
    """The result of publishing to held streams. A repeated message has no ID or receivers.

    With several channels, `id` is the last channel's and `receivers` is the sum.
    """

    id: str | None
    receivers: int
    repeated: bool

    @classmethod
    def _from_json(cls, json: Json) -> Self:
        results = json.get("items") or [json]
        published = [
            result for result in results if not (result.get("repeated") or result.get("waiting"))
        ]
        return cls(
            id=published[-1]["id"] if published else None,
            receivers=sum(result["receivers"] for result in published),
            repeated=not published,
        )


@dataclass(frozen=True, slots=True)
class HoldStatus:
    """A hold channel's latest ID, and its readers on one node. Only a finite stream has a state."""

    id: str
    receivers: int
    state: Literal["open", "closed", "failed"] | None

    @classmethod
    def _from_json(cls, json: Json) -> Self:
        return cls(json["id"], json["receivers"], json.get("state"))


class Retry(Protocol):
    """Repeats `send` after transient errors, until the time limit."""

    async def __call__(self, send: Callable[[], Awaitable[Any]], *, time_limit_s: float) -> Any: ...


class AsyncStreamWriter:
    """The only producer of a finite stream. Use it once, as a context manager.

    Each request is retried for about the idle time, and is published once. `cancelled` is true once
    the writer has found the stream closed by someone else. `receivers` is the number of readers at
    the latest publication.
    """

    def __init__(
        self,
        transport: Transport,
        retry: Retry,
        name: str,
        idle_ms: int | None,
        keep_ms: int | None,
    ) -> None:
        self.name = name
        self.cancelled = False
        self.receivers = 0
        self._transport = transport
        self._retry = retry
        self._create = partial(create_stream, transport, name, idle_ms, keep_ms)
        self._retry_time_s = (idle_ms or _IDLE_MS) / 1000
        self._params = {"producer": uuid4().hex}

    async def publish(self, data: object, *, event: str | None = None) -> None:
        """Publishes a string or another JSON value. Raises `StreamCancelled` after a close."""
        await self.publish_batch([HoldMessage(data, event=event)])

    async def publish_batch(self, messages: Iterable[object]) -> None:
        """Publishes all messages or none. Each is a `HoldMessage`, or only its data."""
        await self._post(encode_batch(messages), self._retry_time_s)

    async def keep_alive(self) -> None:
        """Restarts the idle time. Like `publish`, it raises `StreamCancelled` after a close."""
        await self.publish_batch([])

    async def __aenter__(self) -> Self:
        status = await self._retry(self._create, time_limit_s=self._retry_time_s)
        self.receivers = status.receivers
        self._params["stream"] = status.id
        # This claims the stream. Entering cannot skip the block, so its first call raises again.
        with suppress(StreamCancelled):
            await self.keep_alive()
        return self

    async def __aexit__(self, _type: object, error: BaseException | None, _trace: object) -> bool:
        if self.cancelled:
            return isinstance(error, StreamCancelled)
        if error is None:
            with suppress(StreamCancelled):
                await self._post([{"close": True}], self._retry_time_s)
        else:
            with suppress(Exception):
                await self._post([{"fail": True}], _FAIL_RETRY_TIME_S)
        return False

    async def _post(self, batch: list[Json], time_limit_s: float) -> None:
        path = hold_path(self.name)
        key = uuid4().hex
        request = self._transport.request
        send = partial(request, "POST", path, decode_batch, self._params, batch, key)
        try:
            results = await self._retry(send, time_limit_s=time_limit_s)
        except ApiError as error:
            if error.code == "stream-closed" and error.members.get("state") == "closed":
                self.cancelled = True
                raise StreamCancelled(f"the stream {self.name!r} was closed") from error
            raise
        for result in results:
            if not result.repeated:
                self.receivers = result.receivers


class StreamWriter:
    """The blocking form of `AsyncStreamWriter`."""

    def __init__(self, writer: AsyncStreamWriter) -> None:
        self.name = writer.name
        self._async = writer

    publish = blocking(AsyncStreamWriter.publish)
    publish_batch = blocking(AsyncStreamWriter.publish_batch)
    keep_alive = blocking(AsyncStreamWriter.keep_alive)

    @property
    def cancelled(self) -> bool:
        """True once the writer has found the stream closed by someone else."""
        return self._async.cancelled

    @property
    def receivers(self) -> int:
        """The number of readers at the latest publication."""
        return self._async.receivers

    def __enter__(self) -> Self:
        run(self._async.__aenter__())
        return self

    def __exit__(self, _type: object, error: BaseException | None, _trace: object) -> bool:
        return bool(run(self._async.__aexit__(_type, error, _trace)))


async def create_stream(
    transport: Transport, name: str, idle_ms: int | None, keep_ms: int | None
) -> HoldStatus:
    """Makes one attempt to create a finite stream."""
    times = {"idle_ms": idle_ms, "keep_ms": keep_ms}
    body = {option: value for option, value in times.items() if value is not None}
    return await transport.request("PUT", hold_path(name), HoldStatus._from_json, body=body)


def encode_batch(messages: Iterable[object]) -> list[Json]:
    if isinstance(messages, str | Mapping):
        raise TypeError(f"expected a list of messages, found {type(messages).__name__}")
    return [
        {"event": message.event, "data": message.data, "id": message.id}
        if isinstance(message, HoldMessage)
        else {"data": message}
        for message in messages
    ]


def decode_batch(json: Json) -> list[HoldPublished]:
    return [HoldPublished._from_json(result) for result in json["items"]]


def hold_path(channel: str) -> str:
    return f"/v1/holds/{path_segment(channel)}"
