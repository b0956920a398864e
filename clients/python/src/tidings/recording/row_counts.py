"""Counts the rows that a request has written.

If a count is too high, the server can take another writer's change for the request's own. So a
write in a transaction has a count only once that has committed, with no rollback or error between.
"""

from collections import defaultdict


class RowCounts:
    """The count of each write, by its entry in the recording."""

    def __init__(self) -> None:
        self.sums: dict[bytes, int] = {}
        self._unknown: set[bytes] = set()
        self._uncommitted: dict[object, set[bytes]] = defaultdict(set)

    def add(self, entry: bytes, rows: int | None, transaction: object) -> None:
        """`transaction` identifies the connection, or is None if the write has committed."""
        self.sums[entry] = self.sums.get(entry, 0) + (rows or 0)
        if rows is None:
            self._unknown.add(entry)
        elif rows and transaction:
            self._uncommitted[transaction].add(entry)

    def end_transaction(self, transaction: object, is_committed: bool) -> None:
        entries = self._uncommitted.pop(transaction, ())
        if not is_committed:
            self._unknown.update(entries)

    def forget(self) -> None:
        """Takes the failure of a commit that was already noted."""
        self._unknown.update(self.sums)

    def known(self) -> dict[bytes, int]:
        unknown = self._unknown.union(*self._uncommitted.values())
        return {entry: rows for entry, rows in self.sums.items() if entry not in unknown}
