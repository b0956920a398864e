"""Decides `Tidings-Wrote: 0`, by which a page distinguishes a validation error from a save."""

import re
from typing import Any
from weakref import WeakSet

from . import hooks
from .calls import Part
from .context import current

_TO_SAVEPOINT = re.compile(r"\bto\b", re.IGNORECASE)


class WriteTracker:
    """Whether one request has written. It keeps no statement, and errs towards a write.

    It is `current` for a request that is not recorded. Otherwise the visit has it, as `writes`.
    """

    def __init__(self) -> None:
        self.may_have_written = False
        self.is_saving_session = False
        self.orm_sessions: WeakSet[Any] = WeakSet()
        """Those of SQLAlchemy, whose changes a dependency can flush after the response."""
        self._uncommitted: set[object] = set()
        # The statements of a mounted application go to its own tracker.
        if outer := current_writes():
            outer.may_have_written = True

    @property
    def has_written_nothing(self) -> bool:
        if self.may_have_written or self._uncommitted or hooks.missing:
            return False
        try:
            return not any(orm.new or orm.dirty or orm.deleted for orm in self.orm_sessions)
        except RuntimeError:
            # Another thread of the request is still changing them.
            return False

    def note_write(self, transaction: object = None) -> None:
        """`transaction` identifies the connection, or is None if the write has committed."""
        if self.is_saving_session:
            return
        if transaction is None:
            self.may_have_written = True
        else:
            self._uncommitted.add(transaction)

    def note_control(self, part: Part, transaction: object) -> None:
        """A rollback to a savepoint can leave earlier writes, so it undoes none here."""
        if part.ends_transaction and not _TO_SAVEPOINT.search(part.sql):
            self.end_transaction(transaction, part.is_commit)

    def end_transaction(self, transaction: object, is_committed: bool) -> None:
        if is_committed and transaction in self._uncommitted:
            self.may_have_written = True
        self._uncommitted.discard(transaction)


def current_writes() -> WriteTracker | None:
    request = current.get()
    return request if isinstance(request, WriteTracker) else getattr(request, "writes", None)


def note_possible_write() -> None:
    """Keeps the current request from reporting that it has written nothing."""
    if writes := current_writes():
        writes.may_have_written = True
