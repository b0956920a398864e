"""Reads the state of the application's connection that a statement's meaning depends on."""

import json
import re
import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from ..errors import ApiError, UnsupportedQuery
from ..live import LiveOptions
from ..transport import Json

# A standby does not know when its primary started.
_POSTGRES_STATE = """
SELECT current_database()::text, current_setting('TimeZone'), current_schemas(false)::text[],
    current_user::text, current_user <> session_user, current_setting('request.jwt.claims', true),
    txid_current_if_assigned() IS NOT NULL,
    (SELECT concat(oid, '/', CASE WHEN NOT pg_is_in_recovery()
        THEN extract(epoch FROM pg_postmaster_start_time()) END)
     FROM pg_database WHERE datname = current_database())
"""
_SQLITE_LOCAL_TIME = """
SELECT datetime('2026-01-01', 'localtime') || ' ' || datetime('2026-07-01', 'localtime')
"""
_POSTGRES_TEMPORARY = """
SELECT relname::text FROM pg_class
WHERE pg_my_temp_schema() <> 0 AND relnamespace = pg_my_temp_schema() AND relkind IN ('p', 'r', 'v')
"""
_SQLITE_TEMPORARY = "SELECT name FROM sqlite_temp_master WHERE type IN ('table', 'view')"
_MISSING_SETTINGS = re.compile(r"`connection\.settings` lacks: ([\w$., ]+)")
# Postgres cannot list an application's own settings, so the server names those that it needs.
_setting_names: set[str] = set()
# The settings of Postgres and its extensions that can change a result.
_RECORDED_SETTINGS = [
    "bytea_output",
    "datestyle",
    "default_text_search_config",
    "extra_float_digits",
    "hnsw.ef_search",
    "intervalstyle",
    "ivfflat.probes",
    "lc_monetary",
    "lc_numeric",
    "lc_time",
    "pg_trgm.similarity_threshold",
    "pg_trgm.strict_word_similarity_threshold",
    "pg_trgm.word_similarity_threshold",
    "timezone",
    "transform_null_equals",
]
# libpq's PQTRANS_IDLE.
_POSTGRES_IDLE = 0
_SQLITE_COLLATIONS = {"binary", "nocase", "rtrim"}
# Django replaces `sign`, and SQLAlchemy `floor`, with equivalents.
_EQUIVALENT_FUNCTIONS = {"floor", "sign"}
_SQLITE_CALL = re.compile(r"""'[^']*'|"[^"]*"|\b(\w+(?=\s*\()|(?:glob|like|regexp)\b)""")


class IncompleteStateError(Exception):
    """The server needs further settings, which the next inspection reads."""


@dataclass(frozen=True, slots=True)
class ConnectionState:
    """`database` is a name on Postgres, and a file name on SQLite, which has no `time_zone`."""

    database: str
    has_uncommitted_writes: bool
    description: Json
    """The member `connection` of a request."""
    time_zone: str | None = None
    options: LiveOptions = field(default_factory=LiveOptions)

    def learn_settings(self, error: ApiError) -> None:
        """Raises `IncompleteStateError` if `error` asks for settings that this state lacks."""
        match = _MISSING_SETTINGS.fullmatch(error.members.get("detail") or "")
        names = set(match[1].split(", ")) if match else set()
        if names - self.description["settings"].keys():
            _setting_names.update(names)
            raise IncompleteStateError from error


def inspect_connection(vendor: str, connection: Any, sql: str) -> ConnectionState:
    """Returns the state of the DB-API connection that would have run `sql`."""
    if vendor not in ("postgresql", "sqlite"):
        raise UnsupportedQuery(f"live queries need Postgres or SQLite, found {vendor}")
    with closing(connection.cursor()) as cursor:
        if vendor == "postgresql":
            return _postgres_state(cursor, sorted(_setting_names))
        _refuse_python_functions(cursor, sql)
        path, description = _sqlite_state(cursor)
        cursor.execute(_SQLITE_TEMPORARY)
        description |= _temporary_tables([name for (name,) in cursor.fetchall()])
    return ConnectionState(Path(path).name or ":memory:", _has_write_lock(connection), description)


def describe_connection(vendor: str, connection: Any) -> Json:
    """Returns an item of a recording's `connections`. A failure leaves a transaction usable.

    Without an `id`, the server would take another kind of database for its own.
    """
    if vendor not in ("postgresql", "sqlite"):
        return {"id": vendor}
    with closing(connection.cursor()) as cursor:
        if vendor == "sqlite":
            _, description = _sqlite_state(cursor)
            functions = _python_functions(cursor)
            cursor.execute("PRAGMA collation_list")
            collations = {name.lower() for _, name in cursor.fetchall()} - _SQLITE_COLLATIONS
            registered = {"functions": sorted(functions), "collations": sorted(collations)}
            return {"id": "memory"} | description | registered
        with _savepoint(connection, cursor):
            description = _postgres_state(cursor, _RECORDED_SETTINGS).description
    return description | {"replica": True} if description["id"].endswith("/") else description


def zone_name(zone: object) -> str:
    """Normalises the name of a time zone, so that all aliases of UTC are `UTC`."""
    name = str(zone).upper()
    return "UTC" if name.removeprefix("ETC/") in ("UTC", "UCT", "GMT", "ZULU") else name


def commits_each_statement(connection: Any) -> bool:
    """True if a connection to Postgres is in no transaction, and would begin none."""
    if not connection.autocommit:
        return False
    if hasattr(connection, "info"):
        return bool(connection.info.transaction_status == _POSTGRES_IDLE)
    # This is SQLAlchemy's adapter of asyncpg.
    return not connection.driver_connection.is_in_transaction()


@contextmanager
def _savepoint(connection: Any, cursor: Any) -> Iterator[None]:
    if commits_each_statement(connection):
        yield
        return
    cursor.execute("SAVEPOINT tidings")
    # In a `finally`, an error could replace the cancellation of a task.
    try:
        yield
    except Exception:
        cursor.execute("ROLLBACK TO SAVEPOINT tidings")
        cursor.execute("RELEASE SAVEPOINT tidings")
        raise
    cursor.execute("RELEASE SAVEPOINT tidings")


def _sqlite_state(cursor: Any) -> tuple[str, Json]:
    """Returns the path of the database, which is empty in memory, and its description."""
    cursor.execute("PRAGMA database_list")
    _, _, path = cursor.fetchall()[0]
    cursor.execute(_SQLITE_LOCAL_TIME)
    description: Json = {"settings": {"localtime": cursor.fetchall()[0][0]}}
    if path:
        status = Path(path).stat()
        description["id"] = f"{status.st_dev}/{status.st_ino}"
    return path, description


def _postgres_state(cursor: Any, names: list[str]) -> ConnectionState:
    columns = [_POSTGRES_STATE, *(f"current_setting('{name}', true)" for name in names)]
    cursor.execute(", ".join([*columns, f"ARRAY({_POSTGRES_TEMPORARY})"]))
    *row, temporary = cursor.fetchone()
    database, time_zone, schemas, role, is_assumed, claims, has_written, database_id, *values = row
    settings = dict(zip(names, values, strict=True))
    description = {"id": database_id, "role": role, "search_path": schemas, "settings": settings}
    description |= _temporary_tables(temporary)
    # An empty list would select the server's own search path.
    options = LiveOptions(schema=schemas or ["pg_catalog"])
    if is_assumed:
        options["role"] = role
    if claims:
        options["claims"] = json.loads(claims)
    return ConnectionState(database, has_written, description, time_zone, options)


def _temporary_tables(names: list[str]) -> Json:
    return {"temporary_tables": names} if names else {}


def _python_functions(cursor: Any) -> set[str]:
    cursor.execute("PRAGMA function_list")
    registered = {name.lower() for name, is_builtin, *_ in cursor.fetchall() if not is_builtin}
    return registered - _EQUIVALENT_FUNCTIONS


def _refuse_python_functions(cursor: Any, sql: str) -> None:
    if called := _python_functions(cursor).intersection(_SQLITE_CALL.findall(sql.lower())):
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
