"""Records each snapshot as an aggregate of its own, because versions are sparse and unordered.

The name ends in a number that falls as the version rises, so a list returns the newest first.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any
from uuid import UUID

from eventsourcing.persistence import AggregateRecorder, DataError, OperationalError, StoredEvent

from ..event_log import PAGE_LEN
from ..messages import Append
from .encoding import to_event, to_stored_event
from .store import Store, persistence_errors, retry

_VERSION_MAX = 10**19 - 1


class TidingsSnapshotRecorder(AggregateRecorder):
    """Stores snapshots in `ORG/snapshots/ID=N`."""

    def __init__(self, store: Store) -> None:
        self.store = store

    def insert_events(self, stored_events: Sequence[StoredEvent], **kwargs: Any) -> None:
        if not all(0 <= it.originator_version < _VERSION_MAX for it in stored_events):
            raise DataError(f"a snapshot's version must be from 0 to {_VERSION_MAX - 1}")
        appends = [
            Append(self._name(it.originator_id, it.originator_version), [to_event(it)], expect=0)
            for it in stored_events
        ]
        self.store.insert(lambda _: appends)

    def select_events(
        self,
        originator_id: UUID | str,
        *,
        gt: int | None = None,
        lte: int | None = None,
        desc: bool = False,
        limit: int | None = None,
    ) -> Sequence[StoredEvent]:
        after = self._name(originator_id, _VERSION_MAX if lte is None else lte + 1)
        last = self._name(originator_id, 0 if gt is None else gt + 1)
        names = self._list(after, last, limit if desc else None)
        names = (names if desc else names[::-1])[:limit]
        batches = [batch for name in names for batch in self.store.read(name) or []]
        return [to_stored_event(batch.events[0]) for batch in batches]

    def _name(self, originator_id: UUID | str, version: int) -> str:
        number = _VERSION_MAX - min(max(version, 0), _VERSION_MAX)
        return f"{self.store.name('snapshots', originator_id)}={number:019}"

    def _list(self, after: str, last: str, limit: int | None) -> list[str]:
        """Returns the names after `after` up to `last`, and stops early once it has `limit`."""
        parent, page_len = f"{self.store.org}/snapshots", min(limit or PAGE_LEN, PAGE_LEN)
        names: list[str] = []
        while limit is None or len(names) < limit:
            with persistence_errors():
                page = retry(partial(self.store.log.list_page, parent, after=after, limit=page_len))
            if page.items and (first := page.items[0].name) <= after:
                raise OperationalError(f"the list after `{after}` starts at `{first}`")
            names += [it.name for it in page.items if it.name <= last]
            if page.next is None or page.next >= last:
                break
            after = page.next
        return names
