"""Records the position in each upstream application as one more aggregate."""

from collections.abc import Collection, Sequence
from functools import partial
from typing import Any

from eventsourcing.persistence import (
    IntegrityError,
    ProcessRecorder,
    StoredEvent,
    Tracking,
    TrackingRecorder,
)

from ..messages import Append, Event
from .application import TidingsApplicationRecorder
from .store import Store


class TidingsTrackingRecorder(TrackingRecorder):
    """Stores positions in `ORG/tracking/UPSTREAM`."""

    def __init__(self, store: Store) -> None:
        self.store = store
        # The last known batch version and notification ID of each upstream application.
        self._positions: dict[str, tuple[int, int | None]] = {}

    def insert_tracking(self, tracking: Tracking) -> None:
        [(version, _)] = self.store.insert(partial(self._plan_tracking, tracking))
        self._positions[tracking.application_name] = version, tracking.notification_id

    def max_tracking_id(self, application_name: str) -> int | None:
        return self._read_position(application_name)[1]

    def _read_position(self, upstream: str) -> tuple[int, int | None]:
        last = self.store.read(self.store.name("tracking", upstream), backwards=True, limit=1)
        position = (last[0].version, last[0].events[0].data) if last else (0, None)
        self._positions[upstream] = position
        return position

    def _plan_tracking(self, tracking: Tracking, conflicted: Collection[str]) -> list[Append]:
        upstream, id = tracking.application_name, tracking.notification_id
        name = self.store.name("tracking", upstream)
        version, last_id = self._positions.get(upstream, (0, None))
        if name in conflicted or (last_id is not None and last_id >= id):
            version, last_id = self._read_position(upstream)
        if last_id is not None and last_id >= id:
            raise IntegrityError(f"notification {id} of {upstream!r} is not after {last_id}")
        return [Append(name, [Event("tracking", id)], expect=version)]


class TidingsProcessRecorder(TidingsApplicationRecorder, TidingsTrackingRecorder, ProcessRecorder):
    """Stores events and a position in one atomic append."""

    def __init__(self, store: Store) -> None:
        TidingsApplicationRecorder.__init__(self, store)
        TidingsTrackingRecorder.__init__(self, store)

    def insert_events(self, stored_events: Sequence[StoredEvent], **kwargs: Any) -> Sequence[int]:
        tracking: Tracking | None = kwargs.get("tracking")
        if tracking is None:
            return super().insert_events(stored_events)
        *events, (version, _) = self._insert(stored_events, partial(self._plan_tracking, tracking))
        self._positions[tracking.application_name] = version, tracking.notification_id
        return [sequence for _, sequence in events]
