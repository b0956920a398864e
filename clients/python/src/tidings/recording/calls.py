"""Turns the arguments of a driver's `execute` into the statements of a recording."""

import re
from collections.abc import Callable
from contextlib import suppress
from datetime import date
from decimal import Decimal
from functools import lru_cache, partial
from typing import Any, NamedTuple
from uuid import UUID

from ..errors import UnsupportedQuery
from ..orm.connection import commits_each_statement, describe_connection
from ..orm.parameters import replace_placeholders
from ..transport import Json
from . import mysql
from .rules import RULES
from .sessions import Session, changes_session
from .statements import Converted
from .text import MYSQL, Kind, first_word, keywords, kind, split
from .writes import Writes, current_writes

Bind = Callable[[str, Any], Converted]
"""Converts a driver's placeholders and values to those of the server."""

_IMMUTABLE = (int, str, date, float, Decimal, UUID, bytes, type(None))
# With 1,024 entries, the cache of classified statements stays within about 8 MiB.
_CACHED_SQL_CHARS_MAX = 8192
# Any other statement, such as CALL, need not write.
_WRITE_VERBS = ("insert", "update", "delete", "merge", "replace", "with")
_PLAIN_INSERT = re.compile(r"(?is)\s*insert\s+into\b(?!.*\b(?:conflict|select)\b)")


class Part(NamedTuple):
    """One of the statements that a call runs."""

    sql: str
    kind: Kind
    changes_session: bool
    ends_transaction: bool
    is_described: bool
    """True if a description of the session shows all that it changes."""
    is_local: bool
    """True if its change ends with the transaction."""
    is_savepoint_rollback: bool

    def apply_to(self, session: Session, params: object, is_committed: bool) -> None:
        """Takes a statement that has run, and changes the session or ends a transaction."""
        if self.changes_session:
            session.note_change(self.sql, params, is_committed, self.is_described, self.is_local)
        elif self.ends_transaction:
            session.note_end_of_transaction(self.is_savepoint_rollback)

    @property
    def is_commit(self) -> bool:
        return first_word(self.sql) in ("commit", "end")


def classify(sql: str, vendor: str) -> list[Part]:
    """Returns the statements of a call."""
    return (_classify_cached if len(sql) <= _CACHED_SQL_CHARS_MAX else _classify)(sql, vendor)


def describe_session(vendor: str, connection: Any) -> Json:
    """Takes a DB-API connection, and returns an item of `connections`."""
    return (
        mysql.describe(connection) if vendor in MYSQL else describe_connection(vendor, connection)
    )


def needs_description_ahead(sql: object, vendor: str) -> bool:
    """True if the connection must be described before this call.

    On MySQL, an inspection after it would discard unread rows, and replace `FOUND_ROWS()`.
    """
    if vendor not in MYSQL or not isinstance(sql, str) or mysql.reads_previous_outcome(sql):
        return False
    return any(part.kind is not Kind.CONTROL for part in classify(sql, vendor))


def affected_rows(cursor: Any, parts: list[Part], vendor: str, executions: int = 1) -> int | None:
    """Takes the cursor of a write, or None if it failed. The count is never too high."""
    if cursor is None:
        return 0
    if len(parts) > 1:
        return None
    # SQLite counts the rows of RETURNING once they are fetched, and WITH can end in a SELECT.
    is_doubtful = vendor == "sqlite" or first_word(parts[0].sql) in ("with", "")
    if cursor.rowcount < 0 or is_doubtful and cursor.description:
        return executions if _PLAIN_INSERT.match(parts[0].sql) else None
    rows = int(cursor.rowcount)
    return mysql.written_rows(parts[0].sql, rows) if vendor in MYSQL else rows


def note_outcome(
    parts: list[Part], transaction: object, is_open: Callable[[], bool], has_failed: bool
) -> None:
    """Takes a call for `Tidings-Wrote`. `transaction` identifies its connection."""
    Writes.has_seen_driver = True
    if (writes := current_writes()) is None:
        return
    for part in parts:
        if part.kind is Kind.WRITE and len(parts) > 1:
            # A script can commit or roll back any of its statements, also if it fails.
            writes.add(None, is_certain=False)
        elif has_failed or part.is_savepoint_rollback:
            writes.doubt(transaction)
        elif part.ends_transaction:
            writes.end_transaction(transaction, part.is_commit)
        elif part.kind is Kind.WRITE and not writes.is_paused:
            writes.add(transaction if is_open() else None, first_word(part.sql) in _WRITE_VERBS)


def is_in_transaction(connection: Any, vendor: str) -> bool:
    """Takes a DB-API connection that has just written. Errs towards true."""
    with suppress(AttributeError):
        if vendor == "postgresql":
            return not commits_each_statement(connection)
        driver = getattr(connection, "driver_connection", connection)
        return mysql.is_in_transaction(driver) if vendor in MYSQL else bool(driver.in_transaction)
    return True


def converter(
    sql: str, params: Any, bind: Bind | None, is_percent_style: bool = True
) -> Callable[[], Converted]:
    """Returns a function that another thread can call after the request has ended.

    Without `bind`, the values are omitted. Without `params`, the driver got the text as it is.
    """
    if params is None:
        return lambda: (sql, [] if bind else None)
    convert = partial(_convert, sql, bind, is_percent_style)
    if bind is None:
        return partial(convert, None)
    values = params.values() if isinstance(params, dict) else params
    if isinstance(params, tuple | dict) and all(isinstance(value, _IMMUTABLE) for value in values):
        return partial(convert, params.copy() if isinstance(params, dict) else params)
    # The application can change these values after the call.
    converted = convert(params)
    return lambda: converted


def _convert(sql: str, bind: Bind | None, is_percent_style: bool, params: Any) -> Converted:
    try:
        if bind:
            return bind(sql, params)
    except UnsupportedQuery, ArithmeticError, LookupError, TypeError, ValueError:
        pass
    return replace_placeholders(sql, "$1") if is_percent_style else sql, None


def _classify(sql: str, vendor: str) -> list[Part]:
    parts = []
    for text in split(sql, vendor):
        words = keywords(text, vendor)
        is_change, is_described = (
            mysql.session_effect(words)
            if vendor in MYSQL
            else (changes_session(text, words), False)
        )
        part = Part(
            text,
            kind(words, vendor),
            changes_session=is_change,
            ends_transaction=bool(RULES["transaction_end"].match(words)),
            is_described=is_described,
            is_local=is_change
            and vendor not in MYSQL
            and bool(RULES["local_setting"].match(words)),
            is_savepoint_rollback=bool(RULES["savepoint_rollback"].match(words)),
        )
        parts.append(part)
    return parts


_classify_cached = lru_cache(maxsize=1024)(_classify)
