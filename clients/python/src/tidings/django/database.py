"""Notes the statements that Django's cursors run.

This wraps the innermost methods of `CursorWrapper`. Unlike `execute_wrapper`, that covers the
connections of every thread, and sees the SQL after the application's own wrappers have changed it.
"""

from collections.abc import Callable
from datetime import date
from decimal import Decimal
from functools import cache, lru_cache, partial, wraps
from typing import Any, NamedTuple
from uuid import UUID
from weakref import WeakKeyDictionary

from django.db import InterfaceError, OperationalError
from django.db.backends.base.base import BaseDatabaseWrapper
from django.db.backends.utils import CursorWrapper

from ..errors import UnsupportedQuery
from ..orm.connection import commits_each_statement, describe_connection
from ..orm.parameters import from_psycopg, from_sqlite, replace_placeholders
from ..recording.recorder import warn_once
from ..recording.sessions import (
    Session,
    changes_session,
    ends_transaction,
    forget_descriptions,
)
from ..recording.statements import Converted
from ..recording.text import Kind, kind, split
from ..transport import Json
from .visit import Visit, current_visit

_CONNECTION_OPTIONS = ("HOST", "PORT", "NAME", "USER")
_IMMUTABLE = (int, str, date, float, Decimal, UUID, bytes, type(None))
# With 1,024 entries, the cache of classified statements stays within about 8 MiB.
_CACHED_SQL_CHARS_MAX = 8192

# A pool passes a physical connection, with its settings, from one thread's wrapper to another's.
_postgres_sessions: WeakKeyDictionary[Any, Session] = WeakKeyDictionary()


class _Part(NamedTuple):
    """One of the statements that a call runs."""

    sql: str
    kind: Kind
    changes_session: bool
    ends_transaction: bool


@cache
def observe_statements() -> None:
    """Wraps `CursorWrapper`, once."""
    execute = CursorWrapper._execute
    execute_many = CursorWrapper._executemany
    call_procedure = CursorWrapper.callproc

    @wraps(execute)
    def observed_execute(cursor: Any, sql: Any, params: Any, *rest: Any) -> Any:
        return _observe(cursor.db, sql, params, partial(execute, cursor, sql, params, *rest))

    @wraps(execute_many)
    def observed_execute_many(cursor: Any, sql: Any, param_list: Any, *rest: Any) -> Any:
        run = partial(execute_many, cursor, sql, param_list, *rest)
        return _observe(cursor.db, sql, (), run, has_values=False)

    @wraps(call_procedure)
    def observed_call(cursor: Any, procname: Any, params: Any = None, kparams: Any = None) -> Any:
        sql = f"SELECT * FROM {procname}({', '.join(['%s'] * len(params or ()))})"
        run = partial(call_procedure, cursor, procname, params, kparams)
        return _observe(cursor.db, sql, params, run)

    CursorWrapper._execute = observed_execute
    CursorWrapper._executemany = observed_execute_many
    CursorWrapper.callproc = observed_call


def _observe(
    db: Any, sql: Any, params: Any, run: Callable[[], Any], has_values: bool = True
) -> Any:
    visit = current_visit()
    if visit and not visit.start():
        visit = None
    has_succeeded = False
    try:
        result = run()
        has_succeeded = True
        return result
    except (InterfaceError, OperationalError):
        forget_descriptions()
        raise
    finally:
        try:
            # A view can catch an error that depends on the rows, so a failed statement counts too.
            _note(visit, db, sql, params, is_exact=has_values and has_succeeded)
        except Exception as error:
            if visit:
                visit.statements.is_complete = False
                warn_once(f"a statement was not recorded because of {type(error).__name__}")


def _note(visit: Visit | None, db: Any, sql: Any, params: Any, is_exact: bool) -> None:
    if not isinstance(sql, str):
        sql = sql.decode() if isinstance(sql, bytes) else sql.as_string(db.connection)
    parts = _classify_cached(sql) if len(sql) <= _CACHED_SQL_CHARS_MAX else _classify(sql)
    is_exact = is_exact and len(parts) == 1
    for part in parts:
        if part.changes_session:
            is_final = db.vendor != "postgresql" or commits_each_statement(db.connection)
            _session(db).note_change(part.sql, params, is_committed=is_exact and is_final)
        elif part.ends_transaction:
            _session(db).note_end_of_transaction()
        if visit and part.kind is not Kind.CONTROL:
            convert = _converter(db, part.sql, params, is_exact and part.kind is Kind.READ)
            visit.statements.add(convert, db.vendor, _describe(db))


def _classify(sql: str) -> list[_Part]:
    return [
        _Part(part, kind(part), changes_session(part), ends_transaction(part))
        for part in split(sql)
    ]


_classify_cached = lru_cache(maxsize=1024)(_classify)


def _converter(db: Any, sql: str, params: Any, has_values: bool) -> Callable[[], Converted]:
    """Returns a function that another thread can call after the request has ended."""
    has_values = has_values and db.vendor in ("postgresql", "sqlite")
    if params is None:
        return lambda: (sql, [] if has_values else None)
    if not has_values:
        return partial(_without_values, sql)
    driver: Callable[[str, Any], Converted] = from_sqlite
    if db.vendor == "postgresql":
        driver = partial(from_psycopg, are_inlined=not db.features.uses_server_side_binding)
    if isinstance(params, tuple) and all(isinstance(value, _IMMUTABLE) for value in params):
        return partial(_convert, driver, sql, params)
    # The application can change these values after the call.
    converted = _convert(driver, sql, params)
    return lambda: converted


def _convert(driver: Callable[[str, Any], Converted], sql: str, params: Any) -> Converted:
    try:
        return driver(sql, params)
    except (UnsupportedQuery, LookupError, TypeError, ValueError):
        return _without_values(sql)


def _without_values(sql: str) -> Converted:
    return replace_placeholders(sql, "$1"), None


def _session(db: Any) -> Session:
    if db.vendor == "postgresql":
        session = _postgres_sessions.get(db.connection)
        return session or _postgres_sessions.setdefault(db.connection, Session())
    # A `sqlite3.Connection` cannot be referenced weakly.
    if getattr(db, "_tidings_connection", None) is not db.connection:
        db._tidings_connection = db.connection
        db._tidings_session = Session()
    return db._tidings_session  # type: ignore[no-any-return]


def _describe(db: Any) -> Json:
    session = _session(db)
    # Multi-tenant backends set the search path in `_cursor`, through the driver's own cursor.
    schema = getattr(db, "schema_name", None)
    if schema is None and type(db)._cursor is not BaseDatabaseWrapper._cursor:
        session.note_hidden_change()
    options = (db.alias, schema, *(db.settings_dict.get(name) for name in _CONNECTION_OPTIONS))
    inspect = partial(describe_connection, db.vendor, db.connection)
    # Django replaces this list at each commit and rollback, also to a savepoint.
    return session.describe(options, db.run_on_commit, inspect)
