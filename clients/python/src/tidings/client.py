"""The asyncio client, and its blocking form."""

import math
import os
import ssl
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from functools import partial
from time import monotonic
from typing import Any, Self, Unpack
from uuid import uuid4

from .errors import ApiError, TidingsError, retry_after_ms
from .event_log import AsyncEventLog, EventLog
from .holds import (
    AsyncStreamWriter,
    HoldPublished,
    HoldStatus,
    StreamWriter,
    create_stream,
    decode_batch,
    encode_batch,
    hold_path,
)
from .live import LiveOptions, parse_response, reader_of, request_body, warn_once
from .queries import Mutated, Params, Rows, snapshot_rows, to_json, with_params
from .runtime import Runtime, Tasks, Threads, blocking, delegate
from .streams import OnInterrupt, ShardStreams
from .subscriber import retry_delay
from .subscription import AsyncSubscription, Gap, Subscription
from .transport import Json, ParseFloat, Transport, path_segment
from .updates import ChannelUpdate, DocumentChange, channel_update, document_update

# The server keeps an event's key for five minutes, and a retry has to arrive within them.
_PUBLISH_RETRY_TIME_S = 120.0
# It keeps a held message's key for one minute. This allows a retry after the default timeout.
_HOLD_RETRY_TIME_S = 35.0


@dataclass(frozen=True, slots=True)
class ChannelMessage:
    """An event of a batch for declared channels, with the arguments of `publish`."""

    channel: str
    event: str
    data: Any = None
    _: KW_ONLY
    params: Mapping[str, str | int] | None = None

    def _to_json(self) -> Json:
        topic = with_params(self.channel, self.params)
        return {"channel": topic, "event": self.event, "data": self.data}


class AsyncClient:
    """A connection pool for one server or cluster. The tasks of one event loop can share it.

    After a fork, each process opens its own connections.

    For a cluster, `url` is a list or a comma-separated string, and the client fails over.

    `url` and `token` default to `TIDINGS_URL` and `TIDINGS_TOKEN`. `timeout` is the number of
    seconds that connecting, or one read or write, may take; a whole response body may take ten
    times as long. `tls` replaces the default context.

    `parse_event_float`, such as `Decimal`, replaces `float` for the numbers in the log's events.

    A watch raises any error that prevents it from opening. Afterwards, transient errors are logged
    and passed to `on_interrupt`, and it resumes.
    """

    _runtime: type[Runtime] = Tasks

    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        token: str | None = None,
        *,
        timeout: float = 30.0,
        tls: ssl.SSLContext | None = None,
        parse_event_float: ParseFloat | None = None,
    ) -> None:
        url = url or os.environ.get("TIDINGS_URL") or "http://127.0.0.1:8080"
        token = os.environ.get("TIDINGS_TOKEN", "") if token is None else token
        urls = [it.strip() for it in url.split(",")] if isinstance(url, str) else url
        self._transport = Transport(self._runtime(), urls, token, timeout, tls)
        self.events = AsyncEventLog(self._transport, parse_event_float)

    async def query(self, name: str, params: Params | None = None) -> list[Json]:
        """Returns the current rows of a declared query."""
        path = f"/v1/queries/{with_params(name, params)}"
        return await self._transport.request("GET", path, snapshot_rows)

    async def mutate(
        self,
        name: str,
        params: Params | None = None,
        *,
        idempotency_key: str | None = None,
        retries: int = 6,
    ) -> Mutated:
        """Runs a declared mutation. After a transient error, it retries with the same key.

        The key is random by default. If the last attempt fails too, the mutation may have been
        applied, and only a call with your own `idempotency_key` is safe to repeat.
        """
        path = f"/v1/mutations/{path_segment(name)}"
        body = to_json(params)
        key = str(uuid4()) if idempotency_key is None else idempotency_key
        send = partial(self._transport.request, "POST", path, Mutated._from_json, None, body, key)
        return await self._with_retries(send, retries)

    async def watch_query(
        self,
        query: str | Json,
        params: Params | None = None,
        *,
        on_interrupt: OnInterrupt | None = None,
    ) -> AsyncSubscription[list[Json]]:
        """Yields all current rows, at first and after each change.

        `query` is the name of a declared query, or the result of `live`.
        """
        if isinstance(query, str):
            scope = f"query:{with_params(query, params)}"
        elif params or not isinstance(query, dict) or "handle" not in query:
            raise TypeError("pass a query's name and its `params`, or the result of live() alone")
        else:
            scope = f"live:{query['handle']}"
        streams = ShardStreams(self._transport, scope, on_interrupt)
        return await AsyncSubscription(streams, Rows().fold)._open()

    async def watch_channel(
        self,
        channel: str,
        params: Params | None = None,
        *,
        since: str | None = None,
        last: int | None = None,
        observe: bool = False,
        on_interrupt: OnInterrupt | None = None,
    ) -> AsyncSubscription[ChannelUpdate]:
        """Watches a declared channel after `since`, or from now or its `last` events.

        With `observe`, a backend subscribes without the policy and without a roster entry.
        Without `params`, it then follows all topics of the channel.
        """
        scope = f"channel:{with_params(channel, params)}"
        options = {"last": last, "observe": observe or None}
        streams = ShardStreams(self._transport, scope, on_interrupt, options)
        return await AsyncSubscription(streams, channel_update)._open(since)

    async def watch_documents(
        self, path: str, *, since: str | None = None, on_interrupt: OnInterrupt | None = None
    ) -> AsyncSubscription[DocumentChange | Gap]:
        """Watches a document, or a directory if `path` ends with `/`, after `since` or from now."""
        streams = ShardStreams(self._transport, f"doc:{path.removeprefix('doc:')}", on_interrupt)
        return await AsyncSubscription(streams, document_update)._open(since)

    async def live(
        self, sql: str, params: Sequence[object] = (), **options: Unpack[LiveOptions]
    ) -> Json:
        """Returns the JSON that a page passes to `useQuery`: a SELECT's rows and its handle.

        Placeholders are `$1` on Postgres and `?` on SQLite. `params` are JSON values or bytes.
        """
        body = request_body(sql, params, options)
        query = await self._transport.request(
            "POST", "/v1/live", parse_response, body=body, is_read=True
        )
        for warning in query.pop("warnings", []):
            warn_once(warning, options.get("name") or sql)
        return query | {"reader": reader_of(options)}

    async def publish(
        self,
        channel: str,
        event: str,
        data: object = None,
        *,
        params: Mapping[str, str | int] | None = None,
        idempotency_key: str | None = None,
        retries: int = 6,
    ) -> str | None:
        """Publishes on a declared channel. Returns the event's cursor if it keeps a history.

        With an `idempotency_key`, it retries after a transient error, and another call with that
        key within five minutes publishes nothing. Without one, it makes a single attempt.
        """
        path = f"/v1/channels/{path_segment(channel)}"
        body = {"event": event, "data": data}
        send = partial(
            self._transport.request, "POST", path, _published_cursor, params, body, idempotency_key
        )
        return await self._with_retries(
            send, retries if idempotency_key else 0, _PUBLISH_RETRY_TIME_S
        )

    async def publish_batch(
        self,
        messages: Iterable[ChannelMessage],
        *,
        idempotency_key: str | None = None,
        retries: int = 6,
    ) -> list[str | None]:
        """Publishes on any declared channels in order, and returns each event's cursor or `None`.

        If one event is invalid, none is published. The key covers the batch, as in `publish`.
        """
        body = {"events": [message._to_json() for message in messages]}
        path = "/v1/channels"
        send = partial(
            self._transport.request, "POST", path, _published_cursors, None, body, idempotency_key
        )
        return await self._with_retries(
            send, retries if idempotency_key else 0, _PUBLISH_RETRY_TIME_S
        )

    async def publish_hold(
        self,
        channel: str,
        data: object,
        *,
        event: str | None = None,
        id: str | None = None,
        also: Sequence[str] = (),
        must_reach: bool = False,
        idempotency_key: str | None = None,
        retries: int = 6,
    ) -> HoldPublished:
        """Publishes a string or another JSON value to the streams held on `channel` and `also`.

        A message that repeats a recent `id` is not delivered again. With `must_reach`, a message
        without subscribers fails with the code `nobody-listens`.

        With an `idempotency_key`, it retries after a transient error, and the same call within a
        minute publishes nothing. Without one, it makes a single attempt.
        """
        params = {"also": also, "must_reach": must_reach}
        body = {"event": event, "data": data, "id": id}
        return await self._write_hold(
            "POST", channel, HoldPublished._from_json, params, body, idempotency_key, retries
        )

    async def publish_hold_batch(
        self,
        channel: str,
        messages: Iterable[object],
        *,
        idempotency_key: str | None = None,
        retries: int = 6,
    ) -> list[HoldPublished]:
        """Publishes messages in order. Each is a `HoldMessage`, or only its data.

        The key covers the batch, as in `publish_hold`.
        """
        body = encode_batch(messages)
        return await self._write_hold(
            "POST", channel, decode_batch, None, body, idempotency_key, retries
        )

    async def hold_position(self, channel: str) -> str:
        """Returns the ID that a page passes as `since` to receive every later message."""
        return (await self.hold_status(channel)).id

    async def hold_status(self, name: str) -> HoldStatus:
        """Returns the position and readers of a hold channel, and the state of a finite stream."""
        return await self._transport.request("GET", hold_path(name), HoldStatus._from_json)

    async def end_holds(
        self,
        channel: str,
        session: Mapping[str, str | int] | None = None,
        *,
        idempotency_key: str | None = None,
        retries: int = 6,
    ) -> None:
        """Ends the streams on `channel` whose `Tidings-Session` matches `session`, or all.

        It retries only with an `idempotency_key`, which spares the streams that have opened since.
        """
        # An omitted parameter would widen the match, so `None` is sent as text too.
        params = {name: str(value) for name, value in (session or {}).items()}
        await self._write_hold(
            "DELETE", channel, HoldPublished._from_json, params, None, idempotency_key, retries
        )

    async def create_stream(
        self, name: str, *, idle_ms: int | None = None, keep_ms: int | None = None, retries: int = 6
    ) -> HoldStatus:
        """Creates a finite stream, or returns the status of the existing one without changing it.

        It fails after `idle_ms` without a publication, and is removed `keep_ms` after its end.
        """
        send = partial(create_stream, self._transport, name, idle_ms, keep_ms)
        return await self._with_retries(send, retries)

    def stream(
        self, name: str, *, idle_ms: int | None = None, keep_ms: int | None = None
    ) -> AsyncStreamWriter:
        """Returns a context manager that creates a finite stream if necessary, and produces it.

        Leaving the block closes the stream, and an exception fails it. After `close_stream`, the
        next publication raises `StreamCancelled`, which only ends the block.
        """
        retry = partial(self._with_retries, retries=math.inf)
        return AsyncStreamWriter(self._transport, retry, name, idle_ms, keep_ms)

    async def close_stream(
        self, name: str, data: object = ..., *, event: str | None = None, retries: int = 6
    ) -> bool:
        """Closes a finite stream, which cancels its producer. `data` is an optional last message.

        Returns false if the stream had ended or does not exist. That includes a retry whose first
        attempt closed it.
        """
        body: Json = {"close": True, "event": event}
        if data is not ...:
            body["data"] = data
        try:
            result = await self._write_hold(
                "POST", name, HoldPublished._from_json, None, body, uuid4().hex, retries
            )
        except ApiError as error:
            if error.code in ("stream-closed", "not-finite"):
                return False
            raise
        return not result.repeated

    async def aclose(self) -> None:
        """Closes the client's watches, projections and connections."""
        await self._transport.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.aclose()

    async def _write_hold[T](
        self,
        method: str,
        channel: str,
        decode: Callable[[Json], T],
        params: Mapping[str, object] | None,
        body: object,
        key: str | None,
        retries: int,
    ) -> T:
        """Sends a request to a hold channel, and retries it only if it has a key."""
        path = hold_path(channel)
        send = partial(self._transport.request, method, path, decode, params, body, key)
        return await self._with_retries(send, retries if key else 0, _HOLD_RETRY_TIME_S)

    async def _with_retries[T](
        self, send: Callable[[], Awaitable[T]], retries: float, time_limit_s: float = math.inf
    ) -> T:
        """Retries a request that is safe to repeat. No retry starts after the time limit."""
        deadline = monotonic() + time_limit_s
        failures = 0
        while True:
            try:
                return await send()
            except TidingsError as error:
                if failures >= retries or not error.is_transient:
                    raise
                delay = retry_delay(failures, retry_after_ms(error))
                if monotonic() + delay > deadline:
                    raise
                await self._transport.runtime.sleep(delay)
                failures += 1


class _ThreadedClient(AsyncClient):
    _runtime = Threads


class Client:
    """The blocking form of `AsyncClient`, with the same arguments. Threads can share it."""

    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        token: str | None = None,
        *,
        timeout: float = 30.0,
        tls: ssl.SSLContext | None = None,
        parse_event_float: ParseFloat | None = None,
    ) -> None:
        self._async = _ThreadedClient(
            url, token, timeout=timeout, tls=tls, parse_event_float=parse_event_float
        )
        self.events = EventLog(self._async.events)

    query = blocking(AsyncClient.query)
    mutate = blocking(AsyncClient.mutate)
    watch_query = delegate(AsyncClient.watch_query, Subscription)
    watch_channel = delegate(AsyncClient.watch_channel, Subscription)
    watch_documents = delegate(AsyncClient.watch_documents, Subscription)
    live = blocking(AsyncClient.live)
    publish = blocking(AsyncClient.publish)
    publish_batch = blocking(AsyncClient.publish_batch)
    publish_hold = blocking(AsyncClient.publish_hold)
    publish_hold_batch = blocking(AsyncClient.publish_hold_batch)
    hold_position = blocking(AsyncClient.hold_position)
    hold_status = blocking(AsyncClient.hold_status)
    end_holds = blocking(AsyncClient.end_holds)
    create_stream = blocking(AsyncClient.create_stream)
    stream = delegate(AsyncClient.stream, StreamWriter)
    close_stream = blocking(AsyncClient.close_stream)
    close = blocking(AsyncClient.aclose)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


def _published_cursor(json: Json) -> str | None:
    return None if json == {} else str(json["cursor"])


def _published_cursors(json: Json) -> list[str | None]:
    return [_published_cursor(result) for result in json["results"]]
