"""Client for the event log, channels and held streams of a Tidings server."""

from .client import Client, HoldPublished
from .errors import (
    AggregateDeleted,
    AggregateRecreated,
    ApiError,
    Conflict,
    ConnectionFailed,
    CursorInvalid,
    EventsTrimmed,
    IdempotencyKeyReused,
    IdempotencyKeySuperseded,
    MultipleShards,
    NotFound,
    NotPermitted,
    TidingsError,
    VersionConflict,
)
from .event_log import EventLog
from .messages import (
    AggregatePage,
    Append,
    Appended,
    AppendedAtomically,
    Batch,
    Event,
    Listed,
    ListPage,
    LogEntry,
    LogPage,
)
from .projection import Projection, Step
from .watch import Gap, Notification, Watch

__all__ = [
    "AggregateDeleted",
    "AggregatePage",
    "AggregateRecreated",
    "ApiError",
    "Append",
    "Appended",
    "AppendedAtomically",
    "Batch",
    "Client",
    "Conflict",
    "ConnectionFailed",
    "CursorInvalid",
    "Event",
    "EventLog",
    "EventsTrimmed",
    "Gap",
    "HoldPublished",
    "IdempotencyKeyReused",
    "IdempotencyKeySuperseded",
    "ListPage",
    "Listed",
    "LogEntry",
    "LogPage",
    "MultipleShards",
    "NotFound",
    "NotPermitted",
    "Notification",
    "Projection",
    "Step",
    "TidingsError",
    "VersionConflict",
    "Watch",
]
