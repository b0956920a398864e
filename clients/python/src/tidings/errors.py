"""The exceptions that the client raises."""

from dataclasses import dataclass
from typing import Any


class TidingsError(Exception):
    """The base class of this package's exceptions."""

    @property
    def is_transient(self) -> bool:
        """True if the same call may succeed later."""
        return False


class ConnectionFailed(TidingsError):
    """No complete response arrived, or a stream ended. A write may have been applied."""

    @property
    def is_transient(self) -> bool:
        return True


class UnexpectedResponse(ConnectionFailed):
    """The response is not the server's result for this request. A write may have been applied.

    Examples are a proxy's page with status 200, and a response that names another aggregate.
    """


class AggregateRecreated(TidingsError):
    """The aggregate was deleted and created again between two pages of a read."""


class EventsOmitted(TidingsError):
    """A projection has reached events that were trimmed or deleted."""


class StreamCancelled(TidingsError):
    """Someone else closed the finite stream, so its producer should stop."""


class UnsupportedQuery(TidingsError):
    """A live query would not have the rows that the ORM returns. The message gives the fix."""

    def __str__(self) -> str:
        pointer = "Or keep the query, and use a live endpoint: docs/guide/live-pages.md"
        return f"{super().__str__()}. {pointer}"


class UnsupportedConnection(UnsupportedQuery):
    """The query is for another database or time zone than those of Tidings."""

    __str__ = TidingsError.__str__


class ApiError(TidingsError):
    """An error response. `members` is its whole `error` object.

    `code` is empty if the response came from something else, such as a reverse proxy.
    """

    def __init__(self, status: int, members: dict[str, Any]) -> None:
        super().__init__(status, members)
        self.status = status
        self.members = members
        self.code: str = members.get("code", "")
        self.number: int | None = members.get("number")

    @property
    def is_transient(self) -> bool:
        if not self.code:
            # A proxy's 403 or 404 is not the server's decision, but its size limits are final.
            return self.status not in (413, 414, 431)
        if self.code in ("log-damaged", "mutation-failed", "query-failed"):
            return False
        is_in_progress = self.code == "idempotency-key-in-progress"
        return is_in_progress or self.status in (408, 429) or self.status >= 500

    def __str__(self) -> str:
        parts = (self.code, self.members.get("message"), self.members.get("detail"))
        fix = f" ({self.members['fix']})" if self.members.get("fix") else ""
        return f"HTTP {self.status} {': '.join(filter(None, parts))}{fix}"


class NotFound(ApiError):
    """The aggregate or the route does not exist."""


class NotPermitted(ApiError):
    """The token is missing, is invalid, or lacks the permission."""


@dataclass(frozen=True, slots=True)
class Conflict:
    """An aggregate that was not at the expected version or incarnation.

    The incarnations are `None` unless the write expected one.
    """

    name: str
    expected: int
    current_version: int
    deleted: bool
    expected_incarnation: int | None = None
    current_incarnation: int | None = None


class VersionConflict(ApiError):
    """An expected version or incarnation did not match, and nothing was written."""

    @property
    def current_version(self) -> int:
        """The version of the first of `conflicts`, or 0 if it does not exist."""
        return int(self.members["current_version"])

    @property
    def conflicts(self) -> list[Conflict]:
        """Every aggregate that did not match, ordered by name."""
        return [
            Conflict(
                it["name"],
                it["expected"],
                it["current_version"],
                it.get("deleted", False),
                it.get("expected_incarnation"),
                it.get("current_incarnation"),
            )
            for it in self.members["conflicts"]
        ]


class EventsTrimmed(ApiError):
    """The read starts at a version that was trimmed."""

    @property
    def floor(self) -> int:
        """The lowest readable version."""
        return int(self.members["floor"])


class AggregateDeleted(ApiError):
    """The aggregate was deleted."""

    @property
    def incarnation(self) -> int:
        """The incarnation that was deleted."""
        return int(self.members["incarnation"])

    @property
    def version(self) -> int:
        """Its last version."""
        return int(self.members["version"])

    @property
    def recreate(self) -> bool:
        """True if an append can create it again."""
        return bool(self.members["recreate"])


class IdempotencyKeyReused(ApiError):
    """The idempotency key was already used for another request."""


class IdempotencyKeySuperseded(ApiError):
    """A key of the form `CLIENT:SEQUENCE` arrived after a higher one. Quoted keys are opaque."""

    @property
    def sequence(self) -> int:
        """The client's highest sequence number."""
        return int(self.members["sequence"])


class MultipleShards(ApiError):
    """The request must select exactly one shard, and does not."""

    @property
    def num_shards(self) -> int:
        """The number of shards in the log."""
        return int(self.members["num_shards"])


class CursorInvalid(ApiError):
    """The cursor is not a position in this shard."""

    @property
    def reason(self) -> str:
        """`epoch` or `ahead`."""
        return str(self.members["reason"])

    @property
    def head(self) -> str:
        """The shard's newest cursor."""
        return str(self.members["head"])


_CLASSES: dict[str, type[ApiError]] = {
    "aggregate-deleted": AggregateDeleted,
    "cursor-invalid": CursorInvalid,
    "events-trimmed": EventsTrimmed,
    "idempotency-key-reused": IdempotencyKeyReused,
    "idempotency-key-superseded": IdempotencyKeySuperseded,
    "multiple-shards": MultipleShards,
    "no-tokens": NotPermitted,
    "not-found": NotFound,
    "not-permitted": NotPermitted,
    "shard-required": MultipleShards,
    "unauthorized": NotPermitted,
    "version-conflict": VersionConflict,
}


def retry_after_ms(error: Exception) -> int:
    """The delay that the server asked for, or 0."""
    return int(error.members.get("retry_after_ms", 0)) if isinstance(error, ApiError) else 0


def api_error(status: int, members: dict[str, Any]) -> ApiError:
    """Returns the most specific exception for an error response."""
    return _CLASSES.get(members.get("code", ""), ApiError)(status, members)
