"""Client for the queries, mutations, event log, channels and held streams of a Tidings server."""

from .client import AsyncClient, Client, HoldPublished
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
    UnexpectedResponse,
    UnsupportedQuery,
    VersionConflict,
)
from .event_log import AsyncEventLog, EventLog
from .live import LiveOptions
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
from .queries import Mutated
from .subscription import AsyncSubscription, Gap, Subscription
from .updates import ChannelEvent, DocumentChange, Presence, Records
from .watch import Notification, Watch

__all__ = [
    "AggregateDeleted",
    "AggregatePage",
    "AggregateRecreated",
    "ApiError",
    "Append",
    "Appended",
    "AppendedAtomically",
    "AsyncClient",
    "AsyncEventLog",
    "AsyncSubscription",
    "Batch",
    "ChannelEvent",
    "Client",
    "Conflict",
    "ConnectionFailed",
    "CursorInvalid",
    "DocumentChange",
    "Event",
    "EventLog",
    "EventsTrimmed",
    "Gap",
    "HoldPublished",
    "IdempotencyKeyReused",
    "IdempotencyKeySuperseded",
    "ListPage",
    "Listed",
    "LiveOptions",
    "LogEntry",
    "LogPage",
    "MultipleShards",
    "Mutated",
    "NotFound",
    "NotPermitted",
    "Notification",
    "Presence",
    "Projection",
    "Records",
    "Step",
    "Subscription",
    "TidingsError",
    "UnexpectedResponse",
    "UnsupportedQuery",
    "VersionConflict",
    "Watch",
]
