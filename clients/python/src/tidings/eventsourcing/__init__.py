"""A persistence module for the `eventsourcing` library.

Select it with `PERSISTENCE_MODULE=tidings.eventsourcing`.
"""

from .aggregates import TidingsAggregateRecorder
from .application import TidingsApplicationRecorder
from .factory import TidingsFactory
from .snapshots import TidingsSnapshotRecorder
from .store import Store
from .tracking import TidingsProcessRecorder, TidingsTrackingRecorder

__all__ = [
    "Store",
    "TidingsAggregateRecorder",
    "TidingsApplicationRecorder",
    "TidingsFactory",
    "TidingsProcessRecorder",
    "TidingsSnapshotRecorder",
    "TidingsTrackingRecorder",
]
