"""Creates an application's recorders from its environment."""

from eventsourcing.application import Application
from eventsourcing.persistence import (
    AggregateRecorder,
    ApplicationRecorder,
    InfrastructureFactory,
    ProcessRecorder,
)
from eventsourcing.utils import resolve_topic

from ..client import Client
from .aggregates import TidingsAggregateRecorder
from .application import TidingsApplicationRecorder
from .snapshots import TidingsSnapshotRecorder
from .store import Store
from .tracking import TidingsProcessRecorder, TidingsTrackingRecorder


class TidingsFactory(InfrastructureFactory[TidingsTrackingRecorder]):
    """Connects to `TIDINGS_URL` with `TIDINGS_TOKEN` when the first recorder is created."""

    _client: Client | None = None
    _cached_store: Store | None = None

    def aggregate_recorder(self, purpose: str = "events") -> AggregateRecorder:
        if purpose == "snapshots":
            self._store.has_snapshots = True
            return TidingsSnapshotRecorder(self._store)
        return TidingsAggregateRecorder(self._store, purpose)

    def application_recorder(self) -> ApplicationRecorder:
        cls = self._recorder_class(self.APPLICATION_RECORDER_TOPIC, TidingsApplicationRecorder)
        return cls(self._store)

    def tracking_recorder(
        self, tracking_recorder_class: type[TidingsTrackingRecorder] | None = None
    ) -> TidingsTrackingRecorder:
        cls = tracking_recorder_class or self._recorder_class(
            self.TRACKING_RECORDER_TOPIC, TidingsTrackingRecorder
        )
        return cls(self._store)

    def process_recorder(self) -> ProcessRecorder:
        cls = self._recorder_class(self.PROCESS_RECORDER_TOPIC, TidingsProcessRecorder)
        return cls(self._store)

    def close(self) -> None:
        if self._client:
            self._client.close()

    @property
    def _store(self) -> Store:
        if self._client is None:
            self._client = Client(self.env.get("TIDINGS_URL"), self.env.get("TIDINGS_TOKEN"))
        if self._cached_store is None:
            self._cached_store = Store(self._client, self.env.name)
            self._cached_store.has_cache = bool(self.env.get(Application.AGGREGATE_CACHE_MAXSIZE))
        return self._cached_store

    def _recorder_class[T](self, key: str, default: type[T]) -> type[T]:
        topic = self.env.get(key)
        cls: type[T] = resolve_topic(topic) if topic else default
        if not issubclass(cls, default):
            raise TypeError(f"{key} must name a subclass of {default.__name__}, found {topic}")
        return cls
