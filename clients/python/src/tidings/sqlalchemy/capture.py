"""Executes a statement up to the call of the driver, and stops it there.

Compiling alone would skip `do_orm_execute` listeners, `schema_translate_map` and the other hooks
with which applications restrict a query to a tenant. An exception stops the execution, because a
cache could store a substitute result.
"""

from dataclasses import dataclass
from traceback import walk_tb
from typing import Any

from sqlalchemy import Engine, event
from sqlalchemy.orm import ORMExecuteState

from ..errors import UnsupportedQuery
from ..orm.connection import ConnectionState, inspect_connection

_OPTION = "tidings_executions"


@dataclass(frozen=True, slots=True)
class Execution:
    """The arguments that the driver would have received, and their origin."""

    sql: str
    params: Any
    compiled: Any
    connection: ConnectionState


class StatementCaptured(Exception):
    """Stops an execution. It is not a failure, although `handle_error` listeners receive it."""


def capture(bind: Any, statement: Any) -> Execution:
    """Returns what a session or a connection would run for `statement`."""
    executions: list[Execution] = []
    options = {_OPTION: executions, "no_parameters": False}
    try:
        bind.execute(statement, execution_options=options).close()
    except Exception as error:
        # A `handle_error` listener can replace `StatementCaptured` with any exception.
        if not executions:
            raise
        callers = {frame.f_code for frame, _ in walk_tb(error.__traceback__)}
        if ORMExecuteState.invoke_statement.__code__ not in callers:
            return executions[0]
    raise UnsupportedQuery(
        "an event listener produces this statement's result in Python, as for caching or sharding; "
        "disable it for this statement"
    )


def _intercept(_cursor: object, sql: str, params: Any, context: Any) -> None:
    executions = context.execution_options.get(_OPTION) if context else None
    if executions is not None:
        connection = context.root_connection.connection.dbapi_connection
        state = inspect_connection(context.dialect.name, connection, sql)
        executions.append(Execution(sql, params, context.compiled, state))
        raise StatementCaptured


# Listeners cannot be added while other threads execute statements, so one serves all engines.
event.listen(Engine, "do_execute", _intercept)
