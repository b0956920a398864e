"""The requests of the event log."""

import threading
from collections.abc import Iterable, Iterator, Sequence
from weakref import WeakSet

from .errors import AggregateRecreated
from .messages import (
    AggregatePage,
    Append,
    Appended,
    AppendedAtomically,
    Batch,
    Event,
    Listed,
    ListPage,
    LogPage,
    encode_events,
)
from .projection import Projection
from .streams import OnInterrupt, ShardStreams
from .transport import Transport, path_segment
from .watch import Watch

PAGE_LEN = 1000


class EventLog:
    """A server's event log, available as `Client.events`. Aggregates are named `ORG/TYPE/ID`.

    Only watches and projections retry. An append that fails with `ConnectionFailed` may have been
    applied, and is safe to repeat if it has an idempotency key.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._streams: WeakSet[ShardStreams] = WeakSet()
        self._streams_lock = threading.Lock()

    def append(
        self,
        name: str,
        events: Iterable[Event],
        *,
        expect: int | None = None,
        idempotency_key: str | None = None,
    ) -> Appended:
        """Appends one batch, if the aggregate is at version `expect`. 0 means that it is new."""
        path, body = _aggregate_path(name), encode_events(events)
        result = self._transport.request("POST", path, {"expect": expect}, body, idempotency_key)
        return Appended._from_json(result)

    def append_atomically(
        self, appends: Iterable[Append], *, idempotency_key: str | None = None
    ) -> AppendedAtomically:
        """Applies all of `appends` or none. They must be on one shard."""
        body = {"appends": [append._to_json() for append in appends]}
        result = self._transport.request("POST", "/v1/events", None, body, idempotency_key)
        return AppendedAtomically._from_json(result)

    def trim(self, name: str, keep_from: int, *, expect: int | None = None) -> Appended:
        """Drops the versions below `keep_from`."""
        params = {"trim": keep_from, "expect": expect}
        return Appended._from_json(self._transport.request("POST", _aggregate_path(name), params))

    def delete(
        self,
        name: str,
        *,
        expect: int | None = None,
        recreate: bool = False,
        continue_versions: bool = False,
    ) -> Appended:
        """Deletes an aggregate. By default, its name can never be used again.

        A later append starts at version 1 with `recreate`, or after the last version with
        `continue_versions`.
        """
        params = {"expect": expect, "recreate": recreate or None, "continue": continue_versions}
        return Appended._from_json(self._transport.request("DELETE", _aggregate_path(name), params))

    def read(
        self,
        name: str,
        *,
        from_version: int | None = None,
        to_version: int | None = None,
        backwards: bool = False,
        types: Sequence[str] = (),
        limit: int | None = None,
    ) -> Iterator[Batch]:
        """Yields up to `limit` batches, and fetches pages as needed. Both bounds are inclusive."""
        incarnation = None
        while limit is None or limit > 0:
            page = self.read_page(
                name,
                from_version=from_version,
                to_version=to_version,
                backwards=backwards,
                types=types,
                limit=min(limit or PAGE_LEN, PAGE_LEN),
            )
            if incarnation not in (None, page.incarnation):
                raise AggregateRecreated(f"`{name}` was deleted and recreated during the read")
            yield from page.batches
            if page.next is None:
                return
            incarnation, from_version = page.incarnation, page.next
            if limit is not None:
                limit -= len(page.batches)

    def read_page(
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
        result = self._transport.request("GET", _aggregate_path(name), params)
        return AggregatePage._from_json(result)

    def read_log(
        self,
        scope: str,
        since: str | None = None,
        *,
        types: Sequence[str] = (),
        limit: int | None = None,
        split: bool = False,
    ) -> LogPage:
        """Reads a page of one shard in commit order, after the cursor `since` or from the start.

        The page includes the whole of its last atomic append, unless `split` is set.
        """
        since = since or None
        params = {"scope": scope, "since": since, "type": types, "limit": limit, "split": split}
        return LogPage._from_json(self._transport.request("GET", "/v1/event-log", params))

    def list(
        self, parent: str = "", *, after: str | None = None, deleted: bool = False
    ) -> Iterator[Listed]:
        """Yields the orgs, the types of `ORG` or the aggregates of `ORG/TYPE`, in byte order."""
        while True:
            page = self.list_page(parent, after=after, deleted=deleted)
            yield from page.items
            if (after := page.next) is None:
                return

    def list_page(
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
        return ListPage._from_json(self._transport.request("GET", _path(segments), params))

    def watch(
        self, scope: str, since: str | None = None, *, on_interrupt: OnInterrupt | None = None
    ) -> Watch:
        """Watches `scope` after the position `since`, or from now.

        Raises any error that prevents it from opening. Afterwards, transient errors are logged and
        passed to `on_interrupt`, and the watch resumes without missing a change.
        """
        return Watch(self._new_streams(scope, on_interrupt), since)

    def project(
        self,
        scope: str,
        checkpoint: str | None = None,
        *,
        types: Sequence[str] = (),
        on_interrupt: OnInterrupt | None = None,
    ) -> Projection:
        """Follows `scope`, with events, after `checkpoint` or from the beginning.

        Unless the scope has `op`, the entries are its writes, trims and deletes. Errors are handled
        as in `watch`. `CursorInvalid` means that the log was replaced: rebuild the read model.
        """

        def read_log(shard_scope: str, cursor: str) -> LogPage:
            return self.read_log(shard_scope, cursor, types=types)

        if ";op=" not in scope:
            scope += ";op=write,trim,delete"
        return Projection(self._new_streams(scope, on_interrupt), read_log, checkpoint)

    def _new_streams(self, scope: str, on_interrupt: OnInterrupt | None) -> ShardStreams:
        streams = ShardStreams(self._transport, scope, on_interrupt)
        with self._streams_lock:
            self._streams.add(streams)
        return streams

    def _close_streams(self) -> None:
        with self._streams_lock:
            for streams in self._streams:
                streams.close()


def _aggregate_path(name: str) -> str:
    segments = name.split("/")
    if len(segments) != 3:
        raise ValueError(f"expected an aggregate name ORG/TYPE/ID, found {name!r}")
    return _path(segments)


def _path(segments: list[str]) -> str:
    return "/".join(["/v1/events", *map(path_segment, segments)])
