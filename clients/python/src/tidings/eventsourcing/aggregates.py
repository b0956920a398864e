"""Records each stored event as one batch of its aggregate.

Batch versions start at 1, and originator versions at 0 or 1. The difference is the aggregate's
*offset*. It never changes, so it is cached, and an insert can then compute the expected version
that makes the server reject a duplicate.

An ID can be used again after its events have expired. The library would then apply the new events
to a snapshot or a cached copy of the old aggregate, so both are detected here.
"""

from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import partial
from typing import Any
from uuid import UUID

from eventsourcing.application import LRUCache
from eventsourcing.persistence import (
    AggregateRecorder,
    IntegrityError,
    OperationalError,
    StoredEvent,
)

from ..messages import Append, Batch
from ..process_local import ProcessLocal
from .encoding import to_event, to_stored_event
from .snapshots import TidingsSnapshotRecorder
from .store import Plan, Store

_OFFSETS_MAX = 10_000


class TidingsAggregateRecorder(AggregateRecorder):
    """Stores events with consecutive versions in `ORG/PURPOSE/ID`."""

    def __init__(self, store: Store, purpose: str = "events") -> None:
        self.store = store
        self._purpose = purpose
        # The cache has a lock.
        self._offsets = ProcessLocal(lambda: LRUCache[str, int](_OFFSETS_MAX))
        # The first that was read of each aggregate, which the application may have cached.
        self._incarnations = ProcessLocal(lambda: LRUCache[str, int](_OFFSETS_MAX))

    def insert_events(
        self, stored_events: Sequence[StoredEvent], **kwargs: Any
    ) -> Sequence[int] | None:
        self._insert(stored_events)
        return None

    def select_events(
        self,
        originator_id: UUID | str,
        *,
        gt: int | None = None,
        lte: int | None = None,
        desc: bool = False,
        limit: int | None = None,
    ) -> Sequence[StoredEvent]:
        name = self.store.name(self._purpose, originator_id)
        if gt is not None and self.store.has_cache and self._is_current(name, gt):
            return []
        # These bounds hold for either offset, at the cost of one extra batch.
        low = 1 if gt is None else max(gt + 1, 1)
        high = None if lte is None else max(lte + 1, 1)
        first, last = (high, low) if desc else (low, high)
        extra_limit = None if limit is None else limit + 1
        batches = self.store.read(name, first, last, backwards=desc, limit=extra_limit)
        if batches is None:
            if gt is not None:
                self._reject_outdated_state(originator_id, name)
            return []
        events = [to_stored_event(batch.events[0]) for batch in batches]
        if events:
            if self.store.has_cache:
                self._check_incarnation(name, batches[0], is_update=gt is not None)
            self._offsets.get().put(name, batches[0].version - events[0].originator_version)
        return [
            event
            for event in events
            if (gt is None or event.originator_version > gt)
            and (lte is None or event.originator_version <= lte)
        ][:limit]

    def _is_current(self, name: str, version: int) -> bool:
        """Returns whether a cached copy at `version` is known to lack no event."""
        for batch in self.store.read(name, backwards=True, limit=1) or []:
            self._check_incarnation(name, batch, is_update=True)
            return to_stored_event(batch.events[0]).originator_version <= version
        return False

    def _check_incarnation(self, name: str, batch: Batch, *, is_update: bool) -> None:
        """Fails if `batch` is to update a copy that may be of an earlier aggregate."""
        try:
            first = self._incarnations.get().get(name)
        except KeyError:
            self._incarnations.get().put(name, batch.incarnation)
            return
        if is_update and first != batch.incarnation:
            raise OperationalError(
                f"{name} was created again, so a cached copy may be of the earlier aggregate; "
                "restart this process, and do not reuse IDs"
            )

    def _has_snapshot(self, originator_id: UUID | str) -> bool:
        snapshots = TidingsSnapshotRecorder(self.store)
        return bool(snapshots.select_events(originator_id, desc=True, limit=1))

    def _reject_outdated_state(self, originator_id: UUID | str, name: str) -> None:
        """Fails if the repository may be updating a cached aggregate or a snapshot.

        It would take an empty list of later events as proof that its state is current.
        """
        problem = f"the events of {name} have expired or were deleted"
        if self._has_snapshot(originator_id):
            raise OperationalError(
                f"{problem}, so its snapshot may be outdated; "
                f"remove its snapshots from {self.store.org}/snapshots too"
            )
        with suppress(KeyError):
            self._offsets.get().get(name)
            raise OperationalError(f"{problem}, so a cached copy may be outdated")

    def _insert(
        self, stored_events: Sequence[StoredEvent], more: Plan = lambda _: []
    ) -> list[tuple[int, int]]:
        """Inserts the events, followed by the entries of `more`."""
        names = [self.store.name(self._purpose, it.originator_id) for it in stored_events]
        plan = partial(self._plan, names, stored_events)
        results = self.store.insert(lambda conflicted: plan(conflicted) + more(conflicted))
        for name, event, (version, _) in zip(names, stored_events, results, strict=False):
            self._offsets.get().put(name, version - event.originator_version)
        return results

    def _plan(
        self, names: list[str], stored_events: Sequence[StoredEvent], conflicted: Collection[str]
    ) -> list[Append]:
        offsets: dict[str, int] = {}
        appends = []
        for name, event in zip(names, stored_events, strict=True):
            version = event.originator_version
            if name not in offsets:
                offsets[name] = self._offset(name, version, name in conflicted)
            if (expect := version + offsets[name] - 1) < 0:
                raise IntegrityError(f"version {version} precedes the first version of {name}")
            if expect == 0 and self.store.has_snapshots and self._has_snapshot(event.originator_id):
                raise IntegrityError(
                    f"{name} cannot be created, because its ID has a snapshot; use another ID, "
                    f"or remove its snapshots from {self.store.org}/snapshots"
                )
            appends.append(Append(name, [to_event(event)], expect))
        return appends

    def _offset(self, name: str, version: int, has_conflicted: bool) -> int:
        with suppress(KeyError):
            return self._offsets.get().get(name)
        # Versions 0 and 1 usually begin an aggregate. If not, expecting 0 fails harmlessly.
        if version > 1 or has_conflicted:
            for batch in self.store.read(name, backwards=True, limit=1) or []:
                offset = batch.version - to_stored_event(batch.events[0]).originator_version
                self._offsets.get().put(name, offset)
                return offset
        if version not in (0, 1):
            raise IntegrityError(f"the first version of {name} must be 0 or 1, found {version}")
        return 1 - version
