"""How the library's names and stored events are represented in the log."""

import re
from hashlib import sha256
from uuid import UUID

from eventsourcing.persistence import Notification, StoredEvent

from ..event_log import UUID_PATTERN
from ..messages import Event, LogEntry
from ..position import split_cursor

_PLAIN = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.:@-]{0,199}")
_NUMBER = re.compile(r"0|[1-9][0-9]{0,37}")


def segment(name: UUID | str) -> str:
    """Returns a distinct, valid segment for every name: the name itself, or `~` and its hash."""
    text = str(name)
    is_bad_number = text.isdigit() and not _NUMBER.fullmatch(text)
    # The server would fold it to lower case.
    is_folded = UUID_PATTERN.fullmatch(text) and text != text.lower()
    if _PLAIN.fullmatch(text) and not is_bad_number and not is_folded:
        return text
    return "~" + sha256(text.encode()).hexdigest()


def to_event(stored: StoredEvent) -> Event:
    """Encodes a stored event. The key of its ID records the ID's type."""
    key = "originator_uuid" if isinstance(stored.originator_id, UUID) else "originator_id"
    meta = {key: str(stored.originator_id), "originator_version": stored.originator_version}
    return Event(stored.topic, stored.state, meta)


def to_stored_event(event: Event) -> StoredEvent:
    """Decodes the result of `to_event`."""
    meta = event.meta
    id = UUID(meta["originator_uuid"]) if "originator_uuid" in meta else meta["originator_id"]
    return StoredEvent(id, meta["originator_version"], event.type, event.data)


def to_notification(entry: LogEntry) -> Notification:
    """Decodes a write. Its sequence number is the notification ID."""
    stored = to_stored_event(entry.events[0])
    return Notification(
        id=split_cursor(entry.cursor)[1],
        originator_id=stored.originator_id,
        originator_version=stored.originator_version,
        topic=stored.topic,
        state=stored.state,
    )
