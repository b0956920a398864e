"""Reads the state of the application's connection that a statement's meaning depends on."""

import json
import re
import sqlite3
from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from ..errors import UnsupportedQuery
from ..live import LiveOptions

_POSTGRES_STATE = """
SELECT current_database()::text, current_setting('TimeZone'), current_schemas(false)::text[],
    nullif(current_user, session_user)::text, current_setting('request.jwt.claims', true),
    txid_current_if_assigned() IS NOT NULL
"""
# Django replaces `sign`, and SQLAlchemy `floor`, with equivalents.
_EQUIVALENT_FUNCTIONS = {"floor", "sign"}
_SQLITE_CALL = re.compile(r"""'[^']*'|"[^"]*"|\b(\w+(?=\s*\()|(?:glob|like|regexp)\b)""")


@dataclass(frozen=True, slots=True)
class ConnectionState:
    """`database` is a name on Postgres, and a file name on SQLite, which has no `time_zone`."""

    database: str
    has_uncommitted_writes: bool
    time_zone: str | None = None
    options: LiveOptions = field(default_factory=LiveOptions)


def inspect_connection(vendor: str, connection: Any, sql: str) -> ConnectionState:
    """Returns the state of the DB-API connection that would have run `sql`."""
    if vendor not in ("postgresql", "sqlite"):
        raise UnsupportedQuery(f"live queries need Postgres or SQLite, found {vendor}")
    with closing(connection.cursor()) as cursor:
        if vendor == "postgresql":
            return _postgres_state(cursor)
        _refuse_python_functions(cursor, sql)
        cursor.execute("PRAGMA database_list")
        _, _, path = cursor.fetchall()[0]
    return ConnectionState(Path(path).name or ":memory:", _has_write_lock(connection))


def zone_name(zone: object) -> str:
    """Normalises the name of a time zone, so that all aliases of UTC are `UTC`."""
    name = str(zone).upper()
    return "UTC" if name.removeprefix("ETC/") in ("UTC", "UCT", "GMT", "ZULU") else name


def _postgres_state(cursor: Any) -> ConnectionState:
    cursor.execute(_POSTGRES_STATE)
    database, time_zone, schemas, role, claims, has_written = cursor.fetchone()
    # An empty list would select the server's own search path.
    options = LiveOptions(schema=schemas or ["pg_catalog"])
    if role:
        options["role"] = role
    if claims:
        options["claims"] = json.loads(claims)
    return ConnectionState(database, has_written, time_zone, options)


def _refuse_python_functions(cursor: Any, sql: str) -> None:
    cursor.execute("PRAGMA function_list")
    registered = {name.lower() for name, is_builtin, *_ in cursor.fetchall() if not is_builtin}
    if called := registered.intersection(_SQLITE_CALL.findall(sql.lower())) - _EQUIVALENT_FUNCTIONS:
        raise UnsupportedQuery(
            f"the SQLite function {min(called)}() is registered by the application or its ORM, so "
            "Tidings cannot call it; use a built-in function such as strftime(), compare the "
            "column with a range, or store the value in a column"
        )


def _has_write_lock(connection: Any) -> bool:
    if not isinstance(connection, sqlite3.Connection):
        # This is aiosqlite, which by default begins a transaction at the first write.
        return bool(connection.driver_connection.in_transaction)
    if not connection.in_transaction:
        return False
    # Python lacks `sqlite3_txn_state`, but a backup is busy while its source has the write lock.
    statuses = []

    def stop(status: int, _remaining: int, _total: int) -> None:
        statuses.append(status)
        raise InterruptedError

    with closing(sqlite3.connect(":memory:")) as target, suppress(InterruptedError):
        connection.backup(target, pages=1, progress=stop)
    return statuses == [sqlite3.SQLITE_BUSY]
