"""What the watches of channels and documents yield."""

from dataclasses import dataclass, field
from typing import Any, Literal

from .subscription import Gap
from .transport import Json


@dataclass(frozen=True, slots=True)
class ChannelEvent:
    """`cursor` is `None` if the channel has no history. `actor` is the publisher's user ID.

    `topic`, such as `channel:inbox?id=7`, is set for the observer of a whole channel.
    """

    event: str
    data: Any
    cursor: str | None
    actor: str | None
    topic: str | None = None


@dataclass(frozen=True, slots=True)
class Presence:
    """A change to a channel's roster. `sync` replaces it, and gives the exact `total`.

    `users` has the `actor` and the number of `connections` of each user whose number has changed,
    or in a `sync` of each listed member's user. `arrived` marks a user's first connection, and 0
    connections the departure.
    """

    kind: Literal["sync", "join", "leave", "update"]
    members: list[Json]
    total: int | None
    topic: str | None = None
    users: list[Json] = field(default_factory=list)
    total_users: int | None = None


@dataclass(frozen=True, slots=True)
class Records:
    """Changes to a channel's records of one `type`. With `reset`, `adopt` has all of them."""

    type: str
    adopt: list[Json]
    remove: list[list[str]]
    reset: bool


@dataclass(frozen=True, slots=True)
class DocumentChange:
    """A change to a document, without its body. `op` is `publish` or `archive`, for example."""

    op: str
    name: str
    version: int | None
    cursor: str


ChannelUpdate = ChannelEvent | Presence | Records | Gap


def channel_update(shard: int, item: Json) -> ChannelUpdate | None:
    """Decodes an item of a channel."""
    match item["op"]:
        case "event":
            optional = map(item.get, ("data", "cursor", "actor", "topic"))
            return ChannelEvent(item["event"], *optional)
        case "presence":
            return Presence(
                item["kind"],
                item["members"],
                item.get("total"),
                item.get("topic"),
                item.get("users", []),
                item.get("total_users"),
            )
        case "records":
            changes = (item.get("adopt", []), item.get("remove", []))
            return Records(item["type"], *changes, item.get("reset", False))
        case "gap":
            return Gap._from_json(shard, item)
    return None


def document_update(shard: int, item: Json) -> DocumentChange | Gap:
    """Decodes an item of a document scope."""
    if item["op"] == "gap":
        return Gap._from_json(shard, item)
    return DocumentChange(item["op"], item["name"], item.get("version"), item["cursor"])
