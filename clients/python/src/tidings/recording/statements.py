"""Collects the statements of one request, without duplicates and within a recording's limits.

A page runs 3 statements once, and `SELECT … FROM users WHERE id = $1` for each of 5,000 rows. At
the 1,001st statement, that form is replaced by its outline, which has no parameters and is followed
by its tables. Its later executions add nothing, and the other 3 keep their parameters.
"""

import json
import threading
from collections import defaultdict, deque
from collections.abc import Callable, Sequence
from typing import NamedTuple

from ..live import encode_parameter
from ..transport import Json
from .row_counts import RowCounts
from .text import outline, write_outline, write_target

STATEMENTS_MAX = 1000
# The server accepts 2 MiB. The remainder is for the other members of the body.
BYTES_MAX = 2 * 1024 * 1024 - 64 * 1024
# Bounds the parameters that a request keeps alive.
_DEFERRED_LEN_MAX = 256

Converted = tuple[str, Sequence[object] | None]

_to_json = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode


class _Text(NamedTuple):
    sql: str
    vendor: str
    connection: int
    is_routine: bool = False


class Statements:
    """The members `statements` and `connections` of a recording. Threads can share it."""

    def __init__(self) -> None:
        self.is_complete = True
        """False if a statement is missing."""
        self.has_unknown_writes = False
        self._lock = threading.Lock()
        self._deferred: deque[tuple[Callable[[], Converted], str, Json]] = deque()
        self._connections: list[Json] = []
        self._entries: dict[bytes, _Text] = {}
        self.rows = RowCounts()
        self._bytes = 0
        self._outlines: dict[_Text, _Text] = {}
        self._coarse: set[_Text] = set()
        self._targets: set[bytes] = set()

    @property
    def is_empty(self) -> bool:
        return self.is_complete and not (self._deferred or self._entries)

    def add(self, convert: Callable[[], Converted], vendor: str, connection: Json) -> None:
        """Notes a statement. The work is left to `flush`, which need not delay the response.

        `convert` returns its SQL with the server's placeholders, and its values. Without values,
        its outline is sent.
        """
        self._deferred.append((convert, vendor, connection))
        if len(self._deferred) >= _DEFERRED_LEN_MAX:
            self.flush()

    def add_write(
        self,
        sql: str,
        vendor: str,
        connection: Json,
        rows: int | None,
        transaction: object = None,
        is_routine: bool = False,
    ) -> None:
        """Notes a write as its outline. `rows` and `transaction` are those of `RowCounts.add`."""
        self.flush()
        if not self.is_complete and len(self._entries) >= STATEMENTS_MAX:
            self.add_write_target(sql, vendor, connection)
            return
        sql = write_outline(sql, vendor, connection.get("settings", {}).get("sql_mode", ""))
        with self._lock:
            entry = self._insert_outline(_Text(sql, vendor, self._index(connection), is_routine))
            self.rows.add(entry, rows, transaction)
            if self._load() > 1:
                self._shrink()

    def add_write_target(self, sql: str, vendor: str, connection: Json) -> None:
        """Notes only the verb and the table of a write."""
        with self._lock:
            self._insert_target(_Text(sql, vendor, self._index(connection)))
            if self._load() > 1:
                self._shrink()

    def note_loss(self) -> None:
        """Takes a statement that cannot be sent, and may have written."""
        self.is_complete = False
        self.has_unknown_writes = True

    def flush(self) -> None:
        """Converts the statements so far, after which `is_complete` covers them."""
        with self._lock:
            while self._deferred:
                convert, vendor, connection = self._deferred.popleft()
                self._add(*convert(), vendor, connection)

    def encode(self, members: Json) -> bytes:
        """Returns the body of the `PUT`, with these further members."""
        self.flush()
        with self._lock:
            rest = _to_json(members | {"connections": self._connections}).encode()
            rows = self.rows.known()
            entries = (
                b'{"rows":%d,%b' % (rows[entry], entry[1:]) if entry in rows else entry
                for entry in self._entries
            )
            return b'{"statements":[%b],%b' % (b",".join(entries), rest[1:])

    def _index(self, connection: Json) -> int:
        if connection not in self._connections:
            self._connections.append(connection)
            self._bytes += len(_to_json(connection).encode())
        return self._connections.index(connection)

    def _add(
        self, sql: str, params: Sequence[object] | None, vendor: str, connection: Json
    ) -> None:
        if not self.is_complete and len(self._entries) >= STATEMENTS_MAX:
            return
        text = _Text(sql, vendor, self._index(connection))
        if self._coarse and self._outline(text) in self._coarse:
            return
        if params is not None and (entry := _exact_entry(text, params)):
            self._insert(entry, text)
        else:
            self._insert_outline(self._outline(text))
        if self._load() > 1:
            self._shrink()

    def _load(self) -> float:
        return _load(len(self._entries), self._bytes)

    def _outline(self, text: _Text) -> _Text:
        if len(self._outlines) > 2 * STATEMENTS_MAX:
            self._outlines.clear()
        if text not in self._outlines:
            self._outlines[text] = text._replace(sql=outline(text.sql, text.vendor))
        return self._outlines[text]

    def _insert(self, entry: bytes, text: _Text) -> None:
        if entry not in self._entries:
            self._entries[entry] = text
            self._bytes += len(entry) + 1

    def _insert_outline(self, form: _Text) -> bytes:
        members: Json = {"sql": form.sql, "connection": form.connection}
        if form.is_routine:
            members["routine"] = True
        entry = _to_json(members).encode(errors="replace")
        self._insert(entry, form)
        return entry

    def _insert_target(self, write: _Text) -> None:
        if target := write_target(write.sql):
            entry = self._insert_outline(write._replace(sql=target))
            self._targets.add(entry)
            self.rows.add(entry, None, None)
        else:
            self.note_loss()

    def _remove(self, entry: bytes) -> None:
        del self._entries[entry]
        self.rows.sums.pop(entry, None)
        self._bytes -= len(entry) + 1

    def _shrink(self) -> None:
        """Replaces the largest forms by their outlines, until half of the room is free."""
        forms: dict[_Text, list[bytes]] = defaultdict(list)
        for entry, text in self._entries.items():
            if text not in self._coarse and entry not in self.rows.sums:
                forms[self._outline(text)].append(entry)
        loads = {form: _load(len(group), sum(map(len, group))) for form, group in forms.items()}
        for form in sorted(forms, key=loads.__getitem__, reverse=True):
            if self._load() <= 0.5:
                return
            for entry in forms[form]:
                self._remove(entry)
            self._coarse.add(form)
            self._insert_outline(form)
        while self._entries and self._load() > 1:
            self._evict()

    def _evict(self) -> None:
        """Drops the longest read, or reduces the longest write to its target. Targets go last."""
        self.is_complete = False
        entry = max(self._entries, key=lambda entry: (entry not in self._targets, len(entry)))
        text = self._entries[entry]
        is_write = entry in self.rows.sums
        self._remove(entry)
        if entry in self._targets:
            self.note_loss()
        elif is_write:
            self._insert_target(text)


def _load(statements: int, size_bytes: int) -> float:
    """The share of the tighter limit that is used."""
    return max(statements / STATEMENTS_MAX, size_bytes / BYTES_MAX)


def _exact_entry(text: _Text, params: Sequence[object]) -> bytes | None:
    try:
        values = [encode_parameter(value) for value in params]
        return _to_json({"sql": text.sql, "params": values, "connection": text.connection}).encode()
    except TypeError, ValueError:
        return None
