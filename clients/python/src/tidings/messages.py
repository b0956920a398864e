"""The request and response bodies of the event log."""

from base64 import b64decode, b64encode
from collections.abc import Iterable, Sequence
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime
from typing import Any, Literal, Self

from .transport import Json

Op = Literal["create", "write", "trim", "delete"]


@dataclass(frozen=True, slots=True)
class Event:
    """An event. `data` is a JSON value or `bytes`, and `meta` a JSON value.

    Their numbers can be `Decimal`s.
    `time` is RFC 3339 text or a `datetime` with a time zone. It is read back as text.
    """

    type: str
    data: Any = None
    meta: Any = None
    time: str | datetime | None = None

    def _to_json(self) -> Json:
        time = self.time.isoformat() if isinstance(self.time, datetime) else self.time
        json = {"type": self.type, "data": self.data, "meta": self.meta, "time": time}
        if isinstance(self.data, bytes | bytearray | memoryview):
            json["data_base64"] = b64encode(json.pop("data")).decode()
        return {name: value for name, value in json.items() if value is not None}

    @classmethod
    def _from_json(cls, json: Json) -> Self:
        data = b64decode(json["data_base64"]) if "data_base64" in json else json.get("data")
        return cls(json["type"], data, json.get("meta"), json.get("time"))


def encode_events(events: Iterable[Event]) -> list[Json]:
    """The body of one batch."""
    batch = list(events)
    for event in batch:
        if not isinstance(event, Event):
            raise TypeError(f"expected tidings.Event(type, data), found {type(event).__name__}")
    return [event._to_json() for event in batch]


@dataclass(frozen=True, slots=True)
class Append:
    """One entry of an atomic append: a batch, or a guard if it has no events."""

    name: str
    events: Sequence[Event] = ()
    expect: int | None = None
    incarnation: int | None = None

    def _to_json(self) -> Json:
        return _entry(self) | {"events": encode_events(self.events)}


@dataclass(frozen=True, slots=True)
class Delete:
    """One entry of an atomic append, which deletes its aggregate as `EventLog.delete` does."""

    name: str
    _: KW_ONLY
    expect: int | None = None
    incarnation: int | None = None
    recreate: bool = False
    continue_versions: bool = False

    def _to_json(self) -> Json:
        recreate = self.recreate or self.continue_versions
        return _entry(self) | {"delete": {"recreate": recreate, "continue": self.continue_versions}}


def _entry(entry: Append | Delete) -> Json:
    return {"name": entry.name, "expect": entry.expect, "incarnation": entry.incarnation}


@dataclass(frozen=True, slots=True)
class Appended:
    """An aggregate after a write. `replayed` means that the idempotency key was already known."""

    version: int
    incarnation: int
    cursor: str
    replayed: bool

    @classmethod
    def _from_json(cls, json: Json) -> Self:
        return cls(json["version"], json["incarnation"], json["cursor"], json["replayed"])


@dataclass(frozen=True, slots=True)
class AppendedAtomically:
    """The result of an atomic append, with one of `appends` for each entry but the guards."""

    appends: list[Appended]
    cursor: str
    replayed: bool

    @classmethod
    def _from_json(cls, json: Json) -> Self:
        appends = [Appended._from_json(json | it) for it in json["appends"]]
        return cls(appends, json["cursor"], json["replayed"])


@dataclass(frozen=True, slots=True)
class Batch:
    """The events of one version, committed at the time `at`."""

    version: int
    cursor: str
    at: datetime
    events: list[Event]
    incarnation: int = field(default=0, compare=False)

    @classmethod
    def _from_json(cls, json: Json, incarnation: int) -> Self:
        events = [Event._from_json(it) for it in json["events"]]
        at = datetime.fromisoformat(json["at"])
        return cls(json["version"], json["cursor"], at, events, incarnation)


@dataclass(frozen=True, slots=True)
class AggregatePage:
    """A page of one aggregate. `next` is the `from_version` of the following page, if any."""

    incarnation: int
    version: int
    floor: int
    cursor: str
    batches: list[Batch]
    next: int | None

    @classmethod
    def _from_json(cls, json: Json) -> Self:
        return cls(
            incarnation=json["incarnation"],
            version=json["version"],
            floor=json["floor"],
            cursor=json["cursor"],
            batches=[Batch._from_json(it, json["incarnation"]) for it in json["batches"]],
            next=json.get("next"),
        )


@dataclass(frozen=True, slots=True)
class LogEntry:
    """One change in a shard. A write has `version` and `events`; a trim has `keep_from`."""

    op: Op
    name: str
    incarnation: int
    version: int | None
    keep_from: int | None
    cursor: str
    at: datetime
    events: list[Event]

    @classmethod
    def _from_json(cls, json: Json) -> Self:
        return cls(
            op=json["op"],
            name=json["name"],
            incarnation=json["incarnation"],
            version=json.get("version"),
            keep_from=json.get("keep_from"),
            cursor=json["cursor"],
            at=datetime.fromisoformat(json["at"]),
            events=[Event._from_json(it) for it in json["events"]],
        )


@dataclass(frozen=True, slots=True)
class Omitted:
    """Versions that were trimmed or deleted before they were read. Both bounds are inclusive.

    If `expired`, retention has removed changes of `name` without a trace, which may include
    deletes. The name can then be `ORG/TYPE`, and the numbers are 0.
    """

    name: str
    incarnation: int
    from_version: int
    to_version: int
    expired: bool = False

    @classmethod
    def _from_json(cls, json: Json) -> Self:
        expired = json.get("expired", False)
        return cls(json["name"], json["incarnation"], json["from"], json["to"], expired)


@dataclass(frozen=True, slots=True)
class LogPage:
    """A page of a shard, which ends at `cursor`. More follow unless `next` is `None`."""

    entries: list[LogEntry]
    cursor: str
    head: str
    next: str | None
    omitted: list[Omitted] = field(default_factory=list)

    @classmethod
    def _from_json(cls, json: Json) -> Self:
        entries = [LogEntry._from_json(it) for it in json["batches"]]
        omitted = [Omitted._from_json(it) for it in json["omitted"]]
        return cls(entries, json["cursor"], json["head"], json.get("next"), omitted)


@dataclass(frozen=True, slots=True)
class Listed:
    """An org, a type or an aggregate. Orgs and types have only a name."""

    name: str
    incarnation: int | None
    version: int | None
    floor: int | None
    deleted: bool

    @classmethod
    def _from_json(cls, json: Json) -> Self:
        return cls(
            name=json["name"],
            incarnation=json.get("incarnation"),
            version=json.get("version"),
            floor=json.get("floor"),
            deleted=json.get("deleted", False),
        )


@dataclass(frozen=True, slots=True)
class ListPage:
    """A page of names, as of `position`. `next` is the `after` of the following page, if any."""

    items: list[Listed]
    position: str
    next: str | None

    @classmethod
    def _from_json(cls, json: Json) -> Self:
        items = [Listed._from_json(it) for it in json["items"]]
        return cls(items, ",".join(json["cursors"]), json.get("next"))
