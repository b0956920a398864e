"""The requests of the event log."""

import re
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import contextmanager
from datetime import date
from functools import partial

from .errors import AggregateRecreated, UnexpectedResponse, VersionConflict
from .messages import (
    AggregatePage,
    Append,
    Appended,
    AppendedAtomically,
    Batch,
    Delete,
    Event,
    Listed,
    ListPage,
    LogPage,
    encode_events,
)
from .payloads import parse_page
from .projection import AsyncProjection, Projection, Step
from .runtime import blocking, delegate, iterate
from .streams import OnInterrupt, ShardStreams
from .subscription import AsyncSubscription, Gap
from .transport import Json, ParseFloat, Transport, path_segment
from .watch import Notification, Watch, log_update

PAGE_LEN = 1000
UUID_PATTERN = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)


class AsyncEventLog:
    """A server's event log, available as `AsyncClient.events`. Aggregates are named `ORG/TYPE/ID`.

    Only watches and projections retry. A write that fails with `ConnectionFailed` may have been
    applied, and is safe to repeat if it has an idempotency key.
    """

    def __init__(self, transport: Transport, parse_float: ParseFloat | None = None) -> None:
        self._transport = transport
        self._loads = partial(parse_page, parse_float=parse_float)

    async def append(
        self,
        name: str,
        events: Iterable[Event],
        *,
        expect: int | None = None,
        incarnation: int | None = None,
        idempotency_key: str | None = None,
    ) -> Appended:
        """Appends one batch, if the aggregate has the version `expect` and the `incarnation`.

        In both, 0 means that it must not exist.
        """
        params = {"expect": expect, "incarnation": incarnation}
        return await self._write("POST", name, params, encode_events(events), idempotency_key)

    async def append_atomically(
        self, appends: Iterable[Append | Delete], *, idempotency_key: str | None = None
    ) -> AppendedAtomically:
        """Applies all of `appends` or none. They must be on one shard."""
        entries = [append._to_json() for append in appends]

        def decode(json: Json) -> AppendedAtomically:
            written = [entry["name"] for entry in entries if "delete" in entry or entry["events"]]
            for name, result in zip(written, json["appends"], strict=True):
                _check_name(result["name"], {_canonical(name)})
            return AppendedAtomically._from_json(json)

        with _check_conflicts([entry["name"] for entry in entries]):
            body = {"appends": entries}
            return await self._transport.request(
                "POST", "/v1/events", decode, None, body, idempotency_key
            )

    async def trim(
        self,
        name: str,
        keep_from: int,
        *,
        expect: int | None = None,
        incarnation: int | None = None,
        idempotency_key: str | None = None,
    ) -> Appended:
        """Drops the versions below `keep_from`."""
        params = {"trim": keep_from, "expect": expect, "incarnation": incarnation}
        return await self._remove("POST", name, params, idempotency_key)

    async def delete(
        self,
        name: str,
        *,
        expect: int | None = None,
        incarnation: int | None = None,
        recreate: bool = False,
        continue_versions: bool = False,
        idempotency_key: str | None = None,
    ) -> Appended:
        """Deletes an aggregate. By default, its name can never be used again.

        A later append starts at version 1 with `recreate`, or after the last version with
        `continue_versions`.
        """
        params = {
            "expect": expect,
            "incarnation": incarnation,
            "recreate": recreate or None,
            "continue": continue_versions,
        }
        return await self._remove("DELETE", name, params, idempotency_key)

    async def read(
        self,
        name: str,
        *,
        from_version: int | None = None,
        to_version: int | None = None,
        backwards: bool = False,
        types: Sequence[str] = (),
        limit: int | None = None,
    ) -> AsyncIterator[Batch]:
        """Yields up to `limit` batches, and fetches pages as needed. Both bounds are inclusive."""
        incarnation = None
        while limit is None or limit > 0:
            page = await self.read_page(
                name,
                from_version=from_version,
                to_version=to_version,
                backwards=backwards,
                types=types,
                limit=min(limit or PAGE_LEN, PAGE_LEN),
            )
            if incarnation not in (None, page.incarnation):
                raise AggregateRecreated(f"`{name}` was deleted and recreated during the read")
            for batch in page.batches:
                yield batch
            if page.next is None:
                return
            incarnation, from_version = page.incarnation, page.next
            if limit is not None:
                limit -= len(page.batches)

    async def read_page(
        self,
        name: str,
        *,
        from_version: int | None = None,
        to_version: int | None = None,
        backwards: bool = False,
        types: Sequence[str] = (),
        limit: int | None = None,
    ) -> AggregatePage:
        """Reads one page of an aggregate, with its current version, floor and incarnation."""
        params = {
            "from": from_version,
            "to": to_version,
            "backwards": backwards,
            "type": types,
            "limit": limit,
        }

        def decode(json: Json) -> AggregatePage:
            _check_name(json["name"], {_canonical(name)})
            return AggregatePage._from_json(json)

        return await self._transport.request(
            "GET", _aggregate_path(name), decode, params, loads=self._loads
        )

    async def read_log(
        self,
        scope: str,
        since: str | None = None,
        *,
        types: Sequence[str] = (),
        limit: int | None = None,
        split: bool = False,
        backwards: bool = False,
        from_time: date | str | None = None,
        to_time: date | str | None = None,
    ) -> LogPage:
        """Reads a page of one shard in commit order, after the cursor `since` or from the start.

        The page includes the whole of its last atomic append, unless `split` is set. `backwards`
        reads from the head, or from `since`. Commit times include `from_time` but not `to_time`.
        A `datetime` needs a time zone, and a `date` begins at midnight UTC.
        """
        since = since or None
        params = {"scope": scope, "since": since, "type": types, "limit": limit, "split": split}
        params["backwards"] = backwards or None
        for name, time in (("from_time", from_time), ("to_time", to_time)):
            params[name] = time.isoformat() if isinstance(time, date) else time
        return await self._transport.request(
            "GET", "/v1/event-log", LogPage._from_json, params, loads=self._loads
        )

    async def list(
        self, parent: str = "", *, after: str | None = None, deleted: bool = False
    ) -> AsyncIterator[Listed]:
        """Yields the orgs, the types of `ORG` or the aggregates of `ORG/TYPE`, in byte order."""
        while True:
            page = await self.list_page(parent, after=after, deleted=deleted)
            for item in page.items:
                yield item
            if (after := page.next) is None:
                return

    async def list_page(
        self,
        parent: str = "",
        *,
        after: str | None = None,
        deleted: bool = False,
        limit: int | None = None,
    ) -> ListPage:
        """Reads one page of a list. A watch of `parent` from its position misses nothing."""
        segments = parent.removesuffix("/").split("/") if parent else []
        if len(segments) > 2:
            raise ValueError(f"expected ORG or ORG/TYPE, found {parent!r}")
        params = {"after": after, "deleted": deleted, "limit": limit}
        prefix = _canonical("/".join([*segments, ""]))

        def decode(json: Json) -> ListPage:
            page = ListPage._from_json(json)
            for item in page.items:
                if not item.name.startswith(prefix):
                    raise UnexpectedResponse(f"the list of `{parent}` contains `{item.name}`")
            return page

        return await self._transport.request("GET", _path(segments), decode, params)

    async def watch(
        self, scope: str, since: str | None = None, *, on_interrupt: OnInterrupt | None = None
    ) -> AsyncSubscription[Notification | Gap]:
        """Watches `scope` after the position `since`, or from now.

        Raises any error that prevents it from opening. Afterwards, transient errors are logged and
        passed to `on_interrupt`, and the watch resumes without missing a change.
        """
        return await AsyncSubscription(self._new_streams(scope, on_interrupt), log_update)._open(
            since
        )

    async def project(
        self,
        scope: str,
        checkpoint: str | None = None,
        *,
        types: Sequence[str] = (),
        on_interrupt: OnInterrupt | None = None,
        warn_omitted: bool | None = None,
    ) -> AsyncSubscription[Step]:
        """Follows `scope`, with events, after `checkpoint` or from the beginning.

        Unless the scope has `op`, the entries are its writes, trims and deletes. Errors are handled
        as in `watch`. `CursorInvalid` means that the log was replaced: rebuild the read model.
        `omitted` versions raise `EventsOmitted`. To continue past them, set `warn_omitted` to true
        for a warning, or to false.
        """

        async def read_log(shard_scope: str, cursor: str) -> LogPage:
            return await self.read_log(shard_scope, cursor, types=types)

        if ";op=" not in scope:
            scope += ";op=write,trim,delete"
        streams = self._new_streams(scope, on_interrupt)
        return await AsyncProjection(streams, read_log, checkpoint, warn_omitted)._open()

    async def _remove(self, method: str, name: str, params: Json, key: str | None) -> Appended:
        # If a proxy removes the key, this makes the server reject the request.
        idempotent = None if key is None else True
        return await self._write(method, name, params | {"idempotent": idempotent}, None, key)

    async def _write(
        self, method: str, name: str, params: Json, body: object = None, key: str | None = None
    ) -> Appended:
        path = _aggregate_path(name)
        with _check_conflicts([name]):
            return await self._transport.request(
                method, path, Appended._from_json, params, body, key
            )

    def _new_streams(self, scope: str, on_interrupt: OnInterrupt | None) -> ShardStreams:
        scope = "events:" + scope.removeprefix("events:")
        return ShardStreams(self._transport, scope, on_interrupt)


class EventLog:
    """The blocking form of `AsyncEventLog`, available as `Client.events`."""

    def __init__(self, log: AsyncEventLog) -> None:
        self._async = log

    append = blocking(AsyncEventLog.append)
    append_atomically = blocking(AsyncEventLog.append_atomically)
    trim = blocking(AsyncEventLog.trim)
    delete = blocking(AsyncEventLog.delete)
    read = delegate(AsyncEventLog.read, iterate)
    read_page = blocking(AsyncEventLog.read_page)
    read_log = blocking(AsyncEventLog.read_log)
    list = delegate(AsyncEventLog.list, iterate)
    list_page = blocking(AsyncEventLog.list_page)
    watch = delegate(AsyncEventLog.watch, Watch)
    project = delegate(AsyncEventLog.project, Projection)


def _canonical(name: str) -> str:
    """Returns a name as the server spells it, with UUIDs in lower case."""
    return "/".join(it.lower() if UUID_PATTERN.fullmatch(it) else it for it in name.split("/"))


def _check_name(found: str, requested: set[str]) -> None:
    if found not in requested:
        raise UnexpectedResponse(f"the response names `{found}`, which was not requested")


@contextmanager
def _check_conflicts(requested: list[str]) -> Iterator[None]:
    try:
        yield
    except VersionConflict as error:
        names = set(map(_canonical, requested))
        for conflict in error.members.get("conflicts", ()):
            _check_name(conflict["name"], names)
        raise


def _aggregate_path(name: str) -> str:
    segments = name.split("/")
    if len(segments) != 3:
        raise ValueError(f"expected an aggregate name ORG/TYPE/ID, found {name!r}")
    return _path(segments)


def _path(segments: list[str]) -> str:
    return "/".join(["/v1/events", *map(path_segment, segments)])
