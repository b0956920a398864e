"""Makes a SQLAlchemy `select` live."""

import asyncio
from contextlib import suppress
from datetime import UTC, date, datetime, time
from enum import Enum
from typing import Any, Unpack

from sqlalchemy import Connection, Engine
from sqlalchemy.orm import Session, scoped_session

from ..client import AsyncClient, Client
from ..live import LiveOptions, check_options
from ..orm import values
from ..orm.connection import IncompleteStateError
from ..orm.layout import Record
from ..orm.statement import Statement
from .capture import capture
from .columns import check_load_hooks, outputs
from .parameters import positional

__all__ = ["live", "live_async"]


def live(
    statement: Any,
    bind: Any,
    *,
    client: Client | None = None,
    allow_uncommitted: bool = False,
    allow_load_hooks: bool = False,
    **options: Unpack[LiveOptions],
) -> dict[str, Any]:
    """Returns the JSON that a page passes to `useQuery`. `bind` is a session, connection or engine.

    The page's rows equal `bind.execute(statement).mappings()`, or the loaded column attributes if
    the statement selects one entity. Times are in `isoformat()`, and in UTC if they are aware.
    Decimals and UUIDs are strings, and an enum is its value. If the rows could not be equal, this
    raises `UnsupportedQuery`. While Tidings is down, SQLAlchemy reads the rows, and `stale` is
    true. The default client reads `TIDINGS_URL` and `TIDINGS_TOKEN`.
    """
    check_options(options)
    while True:
        compiled = _compile(bind, statement, allow_load_hooks)
        with suppress(IncompleteStateError):
            query = compiled.post(client, allow_uncommitted, options)
            break
    return query or compiled.stale(_read(bind, statement, compiled), _encode, options)


async def live_async(
    statement: Any,
    bind: Any,
    *,
    client: AsyncClient | Client | None = None,
    allow_uncommitted: bool = False,
    allow_load_hooks: bool = False,
    **options: Unpack[LiveOptions],
) -> dict[str, Any]:
    """Like `live`, for an `AsyncSession` or `AsyncConnection`."""
    check_options(options)
    if not hasattr(bind, "run_sync"):
        raise TypeError(f"expected an AsyncSession or AsyncConnection, found {type(bind).__name__}")
    while True:
        compiled: Statement = await bind.run_sync(_compile, statement, allow_load_hooks)
        with suppress(IncompleteStateError):
            if isinstance(client, AsyncClient):
                query = await compiled.post_async(client, allow_uncommitted, options)
            else:
                query = await asyncio.to_thread(compiled.post, client, allow_uncommitted, options)
            break
    return query or compiled.stale(
        await bind.run_sync(_read, statement, compiled), _encode, options
    )


def _read(bind: Any, statement: Any, compiled: Statement) -> list[dict[str, object]]:
    if isinstance(bind, Engine):
        with bind.connect() as connection:
            return _read(connection, statement, compiled)
    names = [output.name for output in compiled.outputs]
    # An outer join gives `None` in place of an entity.
    return [
        {name: getattr(row[0], name, None) for name in names}
        if len(row) < len(names) or hasattr(row[0], "_sa_instance_state")
        else dict(zip(names, row, strict=True))
        for row in bind.execute(statement)
    ]


def _encode(value: Any) -> object:
    if isinstance(value, Enum):
        return value.value
    if (encoded := values.encode(value)) is not None:
        return encoded
    # SQLAlchemy 2.0 leaves asyncpg's own class.
    if type(value).__name__ == "BitString":
        return value.as_string().replace(" ", "")
    if isinstance(value, datetime) and value.tzinfo:
        value = value.astimezone(UTC)
    return value.isoformat() if isinstance(value, date | time) else str(value)


def _compile(bind: Any, statement: Any, allow_load_hooks: bool) -> Statement:
    if isinstance(bind, Engine):
        with bind.connect() as connection:
            return _compile(connection, statement, allow_load_hooks)
    if not isinstance(bind, Session | scoped_session | Connection):
        raise TypeError(
            f"expected a Session, Connection or Engine, found {type(bind).__name__}; with asyncio, "
            "call live_async()"
        )
    if not getattr(statement, "is_select", False):
        raise TypeError(
            f"live() needs a select(), found {type(statement).__name__}; pass `query.statement` "
            "for a Query, and raw SQL to `Client.live`"
        )
    execution = capture(bind, statement)
    sql, params = positional(execution.compiled.dialect, execution.sql, execution.params)
    columns = outputs(execution.compiled, is_session=not isinstance(bind, Connection))
    if not allow_load_hooks and not isinstance(bind, Connection):
        check_load_hooks(execution.compiled, bind() if isinstance(bind, scoped_session) else bind)
    layout = Record({column.name: index for index, column in enumerate(columns)})
    return Statement(sql, params, execution.connection, columns, layout)
