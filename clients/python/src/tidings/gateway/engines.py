"""Notes the statements of SQLAlchemy's engines.

The listeners run in the caller's thread or task, with the text and the values that the driver got.
They are added on import, because a connection can run `SET` before the first request.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import PurePath
from typing import Any
from weakref import ref

from sqlalchemy import Engine, event

from ..recording import mysql, portable
from ..recording.allowance import find_writes
from ..recording.calls import (
    affected_rows,
    classify,
    converter,
    describe_session,
    is_in_transaction,
    needs_description_ahead,
    note_outcome,
)
from ..recording.context import WriteStopped, current
from ..recording.guard import current_guard
from ..recording.recorder import PLACEHOLDER
from ..recording.sessions import Session, forget_descriptions
from ..recording.statements import Converted
from ..recording.text import MYSQL, Kind
from ..recording.visit import note_unrecorded_write
from ..recording.writes import current_writes, note_uncertain_write
from ..sqlalchemy.capture import StatementCaptured
from ..sqlalchemy.parameters import positional
from ..transport import Json
from .identity_map import follow_objects_behind
from .visit import Visit, current_visit

_SESSION_KEY = "tidings.session"

session_tables: set[str] = set()
"""The tables in which the framework stores its sessions."""


def engine_filter(engines: Any) -> Callable[[Any], bool]:
    """Returns a test for the engines to record: all of those that use one of these databases."""
    # Flask-SQLAlchemy lists its engines only within an application context.
    if engines is None or hasattr(type(engines), "engines"):
        return lambda _engine: True
    if isinstance(engines, Mapping):
        engines = engines.values()
    is_several = isinstance(engines, Iterable) and not isinstance(engines, str)
    databases = set()
    for engine in engines if is_several else [engines]:
        if not isinstance(getattr(engine, "sync_engine", engine), Engine):
            raise TypeError(
                "`engine` must be an Engine, an AsyncEngine, a list of them, or Flask-SQLAlchemy's "
                f"object, found {type(engine).__name__}"
            )
        databases.add(_database(engine))
    if not databases:
        raise ValueError("`engine` is empty, so nothing would be recorded; omit it to record all")
    return lambda engine: _database(engine) in databases


def _database(engine: Any) -> tuple[str, str]:
    """Errs towards equality, since one database can have several addresses."""
    vendor = engine.dialect.name
    name = engine.url.database or ""
    return vendor, PurePath(name).name if vendor == "sqlite" else name


def _before_execute(_cursor: Any, sql: str, *arguments: Any) -> None:
    """The last argument is the execution's context."""
    # If the connection is broken, the application's own statement reports that.
    with suppress(Exception):
        connection = arguments[-1].root_connection
        is_needed = needs_description_ahead(sql, connection.dialect.name) and _visit_of(connection)
        # An engine's first statements have no listeners, and precede its `connect` handlers.
        if is_needed and connection.dispatch.after_cursor_execute:
            _describe(connection)
    # Another database is no safer to write to, so this includes engines that are not recorded.
    if (guard := current_guard()) and (context := arguments[-1]):
        dialect = context.dialect
        params = () if dialect.paramstyle.endswith("format") else None
        if not _is_routine(sql, dialect.name):
            describe = partial(_describe, context.root_connection)
            guard.check_call(sql, params, dialect.name, describe)


def _is_routine(sql: str, vendor: str) -> bool:
    writes = find_writes(sql, vendor) if session_tables else []
    return bool(writes) and all(table in session_tables for _schema, table, _column in writes)


def _after_execute(
    connection: Any, cursor: Any, sql: str, params: Any, context: Any, is_many: bool
) -> None:
    is_verbatim = not params and getattr(context, "no_parameters", False)
    visit = _visit_of(connection)
    try:
        _note(visit, connection, cursor, sql, None if is_verbatim else params, is_many)
    except Exception as error:
        note_uncertain_write()
        if visit:
            visit.note_lost_statement(error)


def _end_transaction(connection: Any, *, is_commit: bool) -> None:
    if visit := _visit_of(connection):
        visit.statements.rows.end_transaction(ref(connection), is_commit)


def _before_end(connection: Any, *, is_commit: bool) -> None:
    # `info` would try to reconnect.
    if not (connection.closed or connection.invalidated):
        # An engine's first connection has none.
        with suppress(NotImplementedError):
            _session(connection).note_end_of_transaction()
    _end_transaction(connection, is_commit=is_commit)
    if writes := current_writes():
        writes.end_transaction(ref(connection), is_commit)


def _after_error(failure: Any) -> None:
    # The event of a commit precedes it, and its failure has no statement.
    if failure.connection and not failure.statement:
        if visit := _visit_of(failure.connection):
            visit.statements.rows.forget()
        if writes := current_writes():
            writes.forget()
    if failure.is_disconnect:
        note_uncertain_write()
        forget_descriptions()
        return
    # `live` and a guard stop a statement before the driver.
    is_captured = isinstance(failure.original_exception, StatementCaptured | WriteStopped)
    if failure.statement and failure.execution_context and not is_captured:
        # A view can catch an error that depends on the rows, so a failed statement counts too.
        visit = _visit_of(failure.connection)
        try:
            _note(visit, failure.connection, None, failure.statement, (), is_many=False)
        except Exception:
            # Most likely, the request fails too.
            note_uncertain_write()
            if visit:
                visit.statements.note_loss()


def _visit_of(connection: Any) -> Visit | None:
    visit = current.get()
    if isinstance(visit, Visit) and visit.id != PLACEHOLDER and visit.takes_writes:
        return visit if visit.is_followed(connection.engine) else None
    return None


def _note(
    visit: Visit | None, connection: Any, cursor: Any, sql: str, params: Any, is_many: bool
) -> None:
    """`cursor` is None if the call failed."""
    dialect = connection.dialect
    parts = classify(sql, dialect.name)
    note_outcome(parts, ref(connection), partial(_is_open, connection), has_failed=cursor is None)
    has_values = cursor is not None and not is_many
    executions = len(params) if is_many and isinstance(params, list) else 1
    for part in parts:
        is_write = part.kind is Kind.WRITE
        # A write counts even on an engine that is not recorded.
        if is_write and (writer := current_visit()):
            writer.has_written = True
        if is_write and visit is None:
            note_unrecorded_write()
        if part.changes_session or part.ends_transaction:
            # On Postgres, a rollback undoes it.
            is_committed = has_values and dialect.name != "postgresql"
            part.apply_to(_session(connection), params, is_committed)
        if part.ends_transaction or cursor is None:
            _end_transaction(connection, is_commit=part.is_commit and cursor is not None)
        if part.kind is Kind.READ and _has_older_snapshot(connection) and visit:
            visit.note_older_snapshot()
        if visit and (is_write or part.kind is Kind.READ and not visit.is_over):
            is_exact = has_values and len(parts) == 1 and part.kind is Kind.READ
            convert = _converter(dialect, part.sql, params, cursor if is_exact else None)
            if is_write:
                rows = affected_rows(cursor, parts, dialect.name, executions)
                _add_write(visit, connection, convert()[0], rows)
            else:
                session = _description(visit, connection, has_failed=cursor is None)
                visit.statements.add(convert, dialect.name, session)
            follow_objects_behind(visit, connection)


def _converter(dialect: Any, sql: str, params: Any, cursor: Any) -> Callable[[], Converted]:
    """Without a cursor, the values are omitted."""
    is_percent_style = dialect.paramstyle.endswith("format")
    if cursor is None:
        return converter(sql, params, None, is_percent_style)
    if dialect.name not in MYSQL:
        return converter(sql, params, partial(positional, dialect), is_percent_style)
    executed = mysql.executed_text(cursor) if is_percent_style else None
    return executed or converter(sql, params, portable.bind, is_percent_style)


def _has_older_snapshot(connection: Any) -> bool:
    vendor = connection.dialect.name
    if vendor not in MYSQL or not is_in_transaction(connection.connection.dbapi_connection, vendor):
        return False
    level = connection.get_execution_options().get("isolation_level")
    transaction = connection.get_transaction()
    if not transaction or str(level or connection.default_isolation_level).endswith("COMMITTED"):
        return False
    return _session(connection).note_snapshot_read(ref(transaction), current.get())


def _is_open(connection: Any) -> bool:
    return is_in_transaction(connection.connection.dbapi_connection, connection.dialect.name)


def _add_write(visit: Visit, connection: Any, sql: str, rows: int | None) -> None:
    vendor = connection.dialect.name
    transaction = ref(connection) if _is_open(connection) else None
    session = _description(visit, connection)
    visit.statements.add_write(sql, vendor, session, rows, transaction, _is_routine(sql, vendor))


def _session(connection: Any) -> Session:
    # `info` lasts as long as the physical connection.
    info: dict[str, Session] = connection.info
    return info.get(_SESSION_KEY) or info.setdefault(_SESSION_KEY, Session())


def _description(visit: Visit, connection: Any, has_failed: bool = False) -> Json:
    if connection.dialect.name in MYSQL:
        return visit.describe_after_failure(_session(connection).latest_description)
    describe = partial(_describe, connection)
    return visit.describe_after_failure(describe) if has_failed else describe()


def _describe(connection: Any) -> Json:
    session = _session(connection)
    vendor = connection.dialect.name
    if vendor in ("postgresql", *MYSQL) and _has_listeners(connection):
        session.stop_sharing()
    transaction = connection.get_transaction()
    inspect = partial(describe_session, vendor, connection.connection.dbapi_connection)
    # Strong references would keep a leaked connection out of its pool, and a discarded pool open.
    pool = ref(connection.engine.pool)
    return session.describe(pool, ref(transaction) if transaction else object(), inspect)


def _has_listeners(connection: Any) -> bool:
    """True if the application can set a tenant's role or schema through the driver's own cursor."""
    events = connection.dispatch
    return bool(
        connection.engine.pool.dispatch.checkout
        or events.engine_connect
        or events.begin
        or events.before_cursor_execute
    )


for _name in ("do_execute", "do_execute_no_params", "do_executemany"):
    event.listen(Engine, _name, _before_execute)
event.listen(Engine, "after_cursor_execute", _after_execute)
event.listen(Engine, "handle_error", _after_error)
event.listen(Engine, "commit", partial(_before_end, is_commit=True))
event.listen(Engine, "rollback", partial(_before_end, is_commit=False))
