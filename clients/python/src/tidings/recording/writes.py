"""Finds out whether a POST or the like has written, for `Tidings-Wrote`. It keeps no statements.

BEGIN, UPDATE, COMMIT                             1
BEGIN, UPDATE, ROLLBACK                           0
BEGIN, UPDATE                                     unknown
BEGIN, UPDATE, ROLLBACK TO a savepoint, COMMIT    unknown
"""

from .context import current
from .hooks import missing

WROTE_HEADER = "Tidings-Wrote"


class Writes:
    """The writes of one request, until its headers are sent. Its threads and tasks share it."""

    has_seen_driver = False
    """True once this process has run a statement through a hooked library."""

    def __init__(self) -> None:
        self.is_over = False
        self.is_uncertain = False
        """True if the request may have written unseen."""
        self.is_paused = False
        """True while the framework stores the session."""
        self._has_committed = False
        # For each open transaction that has written, whether a commit would surely keep a write.
        self._uncommitted: dict[object, bool] = {}

    def add(self, transaction: object, is_certain: bool) -> None:
        """`transaction` identifies the connection, or is None if the write has committed."""
        if transaction:
            self._uncommitted[transaction] = is_certain or self._uncommitted.get(transaction, False)
        elif is_certain:
            self._has_committed = True
        else:
            self.is_uncertain = True

    def doubt(self, transaction: object) -> None:
        """Takes an error or a rollback to a savepoint, which can undo earlier writes."""
        if transaction in self._uncommitted:
            self._uncommitted[transaction] = False

    def end_transaction(self, transaction: object, is_committed: bool) -> None:
        is_certain = self._uncommitted.pop(transaction, None)
        if is_committed and is_certain is not None:
            self.add(None, is_certain)

    def forget(self) -> None:
        """Takes the failure of a commit that was already noted."""
        self.is_uncertain |= self._has_committed
        self._has_committed = False

    def finish(self, status: int, is_complete: bool) -> str | None:
        """Returns the header's value. `is_complete` is false if the body can still run code."""
        self.is_over = True
        if not 200 <= status < 300:
            return None
        if self._has_committed:
            return "1"
        is_known = self.has_seen_driver and not (self.is_uncertain or self._uncommitted or missing)
        return "0" if is_known and is_complete else None


def current_writes() -> Writes | None:
    """Returns those of the current request, if its response can report them."""
    request = current.get()
    writes = getattr(request, "writes", request)
    return writes if isinstance(writes, Writes) and not writes.is_over else None


def note_uncertain_write() -> None:
    if writes := current_writes():
        writes.is_uncertain = True
