"""Notes the statements that Django's cursors run.

This wraps the innermost methods of `CursorWrapper`. Unlike `execute_wrapper`, that covers the
connections of every thread, and sees the SQL after the application's own wrappers have changed it.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any
from weakref import WeakKeyDictionary

from django.db import InterfaceError, OperationalError
from django.db.backends.base.base import BaseDatabaseWrapper
from django.db.backends.utils import CursorWrapper

from ..orm.connection import commits_each_statement
from ..orm.parameters import from_psycopg, from_sqlite
from ..recording import mysql, portable
from ..recording.calls import (
    Bind,
    affected_rows,
    classify,
    converter,
    describe_session,
    is_in_transaction,
    needs_description_ahead,
    note_outcome,
)
from ..recording.context import current
from ..recording.guard import current_guard
from ..recording.hooks import hook
from ..recording.sessions import Session, forget_descriptions
from ..recording.text import Kind
from ..recording.visit import note_unrecorded_write
from ..recording.writes import current_writes, note_uncertain_write
from ..transport import Json
from .visit import Visit
from .writes import is_routine

_CONNECTION_OPTIONS = ("HOST", "PORT", "NAME", "USER")

# A pool passes a physical connection, with its settings, from one thread's wrapper to another's.
_postgres_sessions: WeakKeyDictionary[Any, Session] = WeakKeyDictionary()


def observe_statements() -> None:
    hook(CursorWrapper, "_execute", _execute)
    hook(CursorWrapper, "_executemany", _execute_many)
    hook(CursorWrapper, "callproc", _call_procedure)
    hook(BaseDatabaseWrapper, "commit", partial(_end_transaction, is_commit=True))
    for name in ("close", "rollback"):
        hook(BaseDatabaseWrapper, name, partial(_end_transaction, is_commit=False))


def note_cached_read(visit: Visit, compiler: Any) -> None:
    """Takes a query that a cache has answered."""
    sql, params = compiler.as_sql()
    # This connects, and lets a multi-tenant backend set its search path.
    with compiler.connection.cursor() as cursor:
        _describe_ahead(compiler.connection, sql)
        _note(visit, compiler.connection, cursor, sql, params, has_values=True)


def _recorded_visit() -> Visit | None:
    visit = current.get()
    return visit if isinstance(visit, Visit) and visit.takes_writes else None


def _end_transaction(end: Any, db: Any, *, is_commit: bool) -> None:
    end(db)
    db._tidings_transaction = object()
    if db.vendor == "postgresql" and db.connection is not None:
        _session(db).note_end_of_transaction()
    if visit := _recorded_visit():
        visit.statements.rows.end_transaction(db, is_commit)
    if writes := current_writes():
        writes.end_transaction(db, is_commit)


def _execute(execute: Any, cursor: Any, sql: Any, params: Any, *rest: Any) -> Any:
    return _observe(cursor, sql, params, partial(execute, cursor, sql, params, *rest))


def _execute_many(execute: Any, cursor: Any, sql: Any, param_list: Any, *rest: Any) -> Any:
    run = partial(execute, cursor, sql, param_list, *rest)
    return _observe(cursor, sql, (), run, has_values=False)


def _call_procedure(
    call: Any, cursor: Any, procname: Any, params: Any = None, kparams: Any = None
) -> Any:
    verb = "CALL" if cursor.db.vendor == "mysql" else "SELECT * FROM"
    sql = f"{verb} {procname}({', '.join(['%s'] * len(params or ()))})"
    return _observe(cursor, sql, params, partial(call, cursor, procname, params, kparams))


def _observe(
    cursor: Any, sql: Any, params: Any, run: Callable[[], Any], has_values: bool = True
) -> Any:
    visit = _recorded_visit()
    if visit and not visit.start():
        visit = None
    if visit:
        _describe_ahead(cursor.db, sql)
    if (guard := current_guard()) and not is_routine(text := _text(sql, cursor.db)):
        guard.check_call(text, params, cursor.db.vendor, partial(_describe, cursor.db))
    has_succeeded = False
    try:
        result = run()
        has_succeeded = True
        return result
    except InterfaceError, OperationalError:
        forget_descriptions()
        raise
    finally:
        try:
            # A view can catch an error that depends on the rows, so a failed statement counts too.
            _note(visit, cursor.db, cursor if has_succeeded else None, sql, params, has_values)
        except Exception as error:
            note_uncertain_write()
            if visit:
                visit.note_lost_statement(error)


def _note(
    visit: Visit | None, db: Any, cursor: Any, sql: Any, params: Any, has_values: bool
) -> None:
    """`cursor` is None if the call failed."""
    sql = _text(sql, db)
    parts = classify(sql, db.vendor)
    if cursor is None or not (current_writes() and is_routine(sql)):
        is_open = partial(is_in_transaction, db.connection, db.vendor)
        note_outcome(parts, db, is_open, has_failed=cursor is None)
    is_exact = has_values and cursor is not None and len(parts) == 1
    for part in parts:
        if part.changes_session or part.ends_transaction:
            is_final = db.vendor != "postgresql" or commits_each_statement(db.connection)
            part.apply_to(_session(db), params, is_exact and is_final)
        if part.kind is Kind.READ and _has_older_snapshot(db) and visit:
            visit.note_older_snapshot()
        if visit is None:
            if part.kind is Kind.WRITE and not is_routine(part.sql):
                note_unrecorded_write()
            continue
        if part.ends_transaction or cursor is None:
            visit.statements.rows.end_transaction(db, part.is_commit and cursor is not None)
        if part.kind is Kind.READ and not visit.is_over:
            bind = _binder(db) if is_exact else None
            executed = mysql.executed_text(cursor) if is_exact and db.vendor == "mysql" else None
            convert = executed or converter(part.sql, params, bind)
            visit.statements.add(convert, db.vendor, _description(visit, db, cursor is None))
        elif part.kind is Kind.WRITE:
            visit.has_written |= not is_routine(part.sql)
            text, _values = converter(part.sql, params, None)()
            rows = affected_rows(cursor, parts, db.vendor)
            transaction = db if is_in_transaction(db.connection, db.vendor) else None
            session = _description(visit, db)
            visit.statements.add_write(
                text, db.vendor, session, rows, transaction, is_routine(text)
            )


def _text(sql: Any, db: Any) -> str:
    if isinstance(sql, str):
        return sql
    return str(sql.decode() if isinstance(sql, bytes) else sql.as_string(db.connection))


def _binder(db: Any) -> Bind | None:
    if db.vendor == "postgresql":
        return partial(from_psycopg, are_inlined=not db.features.uses_server_side_binding)
    return {"mysql": portable.bind, "sqlite": from_sqlite}.get(db.vendor)


def _has_older_snapshot(db: Any) -> bool:
    if db.vendor != "mysql" or db.autocommit or str(db.isolation_level).endswith("committed"):
        return False
    transaction = getattr(db, "_tidings_transaction", None)
    return _session(db).note_snapshot_read(transaction, current.get())


def _session(db: Any) -> Session:
    if db.vendor == "postgresql":
        session = _postgres_sessions.get(db.connection)
        return session or _postgres_sessions.setdefault(db.connection, Session())
    # A `sqlite3.Connection` cannot be referenced weakly.
    if getattr(db, "_tidings_connection", None) is not db.connection:
        db._tidings_connection = db.connection
        db._tidings_session = Session()
    return db._tidings_session  # type: ignore[no-any-return]


def _describe_ahead(db: Any, sql: Any) -> None:
    # If the connection is broken, the application's own statement reports that.
    with suppress(Exception):
        if needs_description_ahead(sql, db.vendor):
            _describe(db)


def _description(visit: Visit, db: Any, has_failed: bool = False) -> Json:
    if db.vendor == "mysql":
        return visit.describe_after_failure(_session(db).latest_description)
    return visit.describe_after_failure(partial(_describe, db)) if has_failed else _describe(db)


def _describe(db: Any) -> Json:
    session = _session(db)
    # Multi-tenant backends set the search path in `_cursor`, through the driver's own cursor.
    schema = getattr(db, "schema_name", None)
    if schema is None and type(db)._cursor is not BaseDatabaseWrapper._cursor:
        session.note_hidden_change()
    options = (db.alias, schema, *(db.settings_dict.get(name) for name in _CONNECTION_OPTIONS))
    inspect = partial(describe_session, db.vendor, db.connection)
    # Django replaces this list at each commit and rollback, also to a savepoint.
    return session.describe(options, db.run_on_commit, inspect)
