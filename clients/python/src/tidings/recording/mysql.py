"""What is particular to MySQL and MariaDB: their settings, values and row counts."""

import re
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Any

from ..transport import Json
from .rules import RULES
from .statements import Converted

_SETTINGS = (
    "sql_mode",
    "time_zone",
    "collation_connection",
    "default_week_format",
    "div_precision_increment",
    "lc_time_names",
)
_IDENTITY = "select database(), concat(@@hostname, ':', @@port), @@read_only"
_DESCRIPTION = ", @@".join([_IDENTITY, *_SETTINGS])
_ABOUT_PREVIOUS = re.compile(r"(?i)\b(?:found_rows|row_count)\s*\(|@@[\w.]*(?:error|warning)_count")
_UPSERT = re.compile(r"(?i)^\s*replace\b|\bon\s+duplicate\s+key\b")
# SERVER_STATUS_IN_TRANS in the protocol.
_IN_TRANSACTION = 1


def describe(connection: Any) -> Json:
    """Returns an item of `connections`. It reads no table, and so takes no snapshot."""
    with closing(connection.cursor()) as cursor:
        cursor.execute(_DESCRIPTION)
        [row] = cursor.fetchall()
    values = row.values() if isinstance(row, dict) else row
    database, server, read_only, *settings = (
        value.decode() if isinstance(value, bytes | bytearray) else value for value in values
    )
    return {
        "id": server,
        "search_path": [database] if database else [],
        "replica": read_only not in (0, "OFF"),
        "settings": dict(zip(_SETTINGS, map(str, settings), strict=True)),
    }


def session_effect(words: str) -> tuple[bool, bool]:
    """Returns whether later results can differ, and if so whether a description shows why."""
    if RULES["mysql_change"].match(words):
        return True, False
    rest = RULES["mysql_harmless"].sub(" ", words) if words.startswith("set") else ""
    if "=" in RULES["mysql_described"].sub(" ", rest):
        return True, False
    is_described = bool(RULES["mysql_described"].search(rest))
    return is_described, is_described


def reads_previous_outcome(sql: str) -> bool:
    """True for a statement such as `SELECT FOUND_ROWS()`, before which no other may be put."""
    return bool(_ABOUT_PREVIOUS.search(sql))


def written_rows(sql: str, reported: int) -> int:
    """An upsert reports each row that it replaces twice."""
    return (reported + 1) // 2 if _UPSERT.search(sql) else reported


def is_in_transaction(driver: Any) -> bool:
    """Raises `AttributeError` if the driver does not tell."""
    if hasattr(driver, "in_transaction"):
        return bool(driver.in_transaction)
    status = getattr(driver, "server_status", None) or 0
    return not driver.get_autocommit() or bool(status & _IN_TRANSACTION)


def executed_text(cursor: Any) -> Callable[[], Converted] | None:
    """Returns the read that a cursor has just run, if its driver wrote the values into the text."""
    # SQLAlchemy wraps the cursor of an asynchronous driver.
    text = getattr(getattr(cursor, "_cursor", cursor), "_executed", None)
    # A binary value can make it invalid UTF-8.
    with suppress(AttributeError, UnicodeError):
        sql = (text.encode() if isinstance(text, str) else text).decode()  # type: ignore[union-attr]
        return lambda: (sql, [])
    return None
