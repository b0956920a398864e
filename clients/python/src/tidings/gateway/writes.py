"""Adds `Tidings-Wrote` to the response of an ASGI or WSGI application."""

from typing import Any
from weakref import WeakSet

from sqlalchemy import event
from sqlalchemy.orm import Session

from ..recording import writes as recording
from ..recording.guard import Headers
from ..recording.workers import observe_workers
from ..recording.writes import WROTE_HEADER, current_writes
from .visit import header, with_exposed

_NO_CONTENT = 204


class Writes(recording.Writes):
    """It also knows the ORM's sessions, which a teardown can commit after the headers."""

    def __init__(self) -> None:
        super().__init__()
        self.orm_sessions: WeakSet[Session] = WeakSet()
        observe_workers()

    def note_unflushed_changes(self) -> None:
        self.is_uncertain |= any(orm.new or orm.dirty or orm.deleted for orm in self.orm_sessions)

    def report(self, status: int, headers: Headers) -> Headers:
        """Returns the headers to send."""
        self.note_unflushed_changes()
        is_complete = status == _NO_CONTENT or bool(header(headers, "content-length"))
        wrote = self.finish(status, is_complete)
        # A proxied response can report the writes of its origin.
        if wrote == "1" or wrote and not header(headers, WROTE_HEADER.lower()):
            return with_exposed(headers, WROTE_HEADER, wrote)
        return headers


def _note_session(session: Session, _transaction: Any) -> None:
    if isinstance(writes := current_writes(), Writes):
        writes.orm_sessions.add(session)


event.listen(Session, "after_transaction_create", _note_session)
