"""Posts an ORM's statement, and adds the mapping from its columns to the ORM's rows."""

import json
import logging
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import cache
from hashlib import sha256
from typing import Any, cast
from uuid import uuid4

from ..client import AsyncClient, Client
from ..errors import ApiError, TidingsError, UnsupportedConnection, UnsupportedQuery
from ..live import LiveOptions, reader_of, warn_once
from ..runtime import run
from ..transport import Json
from .connection import ConnectionState, zone_name
from .decoders import Decoder
from .layout import Layout, paths, row_decoder
from .origins import map_origins

# Tracing libraries append a comment that differs by request, which would prevent sharing a plan.
_TRAILING_COMMENT = re.compile(r" ?/\*[^*]*\*/;?$")

# The refusals of a connection that Tidings cannot reproduce. The ORM's own rows are still right.
_UNREPRODUCIBLE = re.compile(
    "although both are named|the statement uses the local time|of the search path has operators"
    "|cannot reproduce the connection"
)

# No adapter refuses this column, so decoding it raises only the refusals that need no server.
_PLAIN_COLUMN = {"type": "int", "db_type": "int4"}
_DEFAULT_TTL_S = 3600

_default_client = cache(Client)
_logger = logging.getLogger("tidings")


@dataclass(frozen=True, slots=True)
class Output:
    """A column under the ORM's name. `decoder` takes the server's description of it."""

    name: str
    decoder: Callable[[Json], Decoder]


@dataclass(frozen=True, slots=True)
class Statement:
    """What an ORM would have run, and how it would have read the result."""

    sql: str
    params: Sequence[object]
    connection: ConnectionState
    outputs: Sequence[Output]
    layout: Layout

    def post(
        self, client: Client | None, allow_uncommitted: bool, options: LiveOptions
    ) -> Json | None:
        """The blocking form of `post_async`."""
        if isinstance(client, AsyncClient):
            raise TypeError("`client` must be a Client; only live_async() accepts an AsyncClient")
        posted = self.post_async((client or _default_client())._async, allow_uncommitted, options)
        return cast(Json | None, run(posted))

    async def post_async(
        self, client: AsyncClient, allow_uncommitted: bool, options: LiveOptions
    ) -> Json | None:
        """Returns the live query, or `None` if the ORM must read the rows, as in an outage.

        It does not use the application's connection. After `IncompleteStateError`, the caller
        compiles the statement again.
        """
        if self.connection.has_uncommitted_writes and not allow_uncommitted:
            raise UnsupportedQuery(
                "the open transaction has written, and Tidings reads only committed rows; call "
                "live() before the first write or after the commit, or pass "
                "`allow_uncommitted=True` to let the page receive the writes when they commit"
            )
        overrides_connection = any(
            name in options and options.get(name) != self.connection.options.get(name)
            for name in ("schema", "role", "claims")
        )
        options = self.connection.options | options
        if not options.get("role") and "role" in self.connection.options:
            options["role"] = self.connection.options["role"]
        if not options.get("role") and "claims" in self.connection.options:
            del options["claims"]
        if options.get("key"):
            options["key"] = [at for column in options["key"] for at in self._indexes(column)]
        try:
            query = await self._send(client, options)
        except TidingsError as error:
            if overrides_connection or not (
                error.is_transient or _UNREPRODUCIBLE.search(str(error))
            ):
                raise
            self._row_decoder([_PLAIN_COLUMN] * len(self.outputs))
            if error.is_transient:
                _logger.warning("the rows are served, but are not live yet: %s", error)
            else:
                name = options.get("name") or self._plain_sql
                warn_once(f"the rows are served as stale: {error}", name)
            return None
        self._check_server(query.pop("database"), query.pop("time_zone", None))
        row = self._row_decoder(query["columns"])
        origins = self._map_origins(query.pop("origins", []), query["columns"])
        return query | {"mapping": {"version": 1, "row": row, "origins": origins}}

    def stale(self, rows: list[Any], encode: Callable[[Any], object], options: LiveOptions) -> Json:
        """Returns the ORM's own rows as a live query whose handle no server accepts.

        Once Tidings is back, it reports the handle as expired, and the page calls `renew`.
        """
        values = json.loads(json.dumps(rows, default=encode), parse_constant=str)
        audience = [options.get("user"), options.get("tenant")]
        identity = json.dumps([self._plain_sql, self.params, *audience], default=str)
        return {
            "stale": True,
            "handle": f"unavailable-{uuid4().hex}",
            "id": sha256(identity.encode()).hexdigest(),
            "cursor": "",
            "expires_at": (datetime.now(UTC) + timedelta(seconds=_DEFAULT_TTL_S)).isoformat(),
            "ttl_s": _DEFAULT_TTL_S,
            "plan": "re-executed",
            "columns": [{"name": "value"}],
            "reader": reader_of(options),
            # An optimistic edit by primary key must not match the row at that index.
            "rows": [{"key": [f"#{at}"], "row": {"value": row}} for at, row in enumerate(values)],
            "mapping": {"version": 1, "row": 0},
        }

    async def _send(self, client: AsyncClient, options: LiveOptions) -> Json:
        described = options | LiveOptions(connection=self.connection.description)
        # As an option, the connection's own claims would replace its settings for single claims.
        if all(
            options.get(name) == self.connection.options.get(name) for name in ("role", "claims")
        ):
            described.pop("claims", None)
        try:
            return await client.live(self._plain_sql, self.params, **described)
        except ApiError as error:
            self.connection.learn_settings(error)
            detail = error.members.get("detail") or ""
            if detail.startswith("the connection is not to "):
                raise self._other_database(detail) from None
            raise

    def _other_database(self, detail: str) -> UnsupportedConnection:
        name = self.connection.database
        _, is_same_name, fix = detail.partition(f"`{name}` that Tidings reads; ")
        if not is_same_name:
            return UnsupportedConnection(f"the query is for the database {name!r}, but {detail}")
        return UnsupportedConnection(
            "the query is for another database than Tidings reads, although both are named "
            f"{name!r}; {fix}"
        )

    @property
    def _plain_sql(self) -> str:
        return _TRAILING_COMMENT.sub("", self.sql)

    def _indexes(self, column: str | int) -> list[int]:
        """A composite primary key has several columns under one name."""
        names = [output.name for output in self.outputs]
        if isinstance(column, int):
            return [column]
        if column not in names:
            raise ValueError(f"`key` has {column!r}, but the columns are {', '.join(names)}")
        return [index for index, name in enumerate(names) if name == column]

    def _check_server(self, database: str, time_zone: str | None) -> None:
        if database != self.connection.database:
            raise UnsupportedConnection(
                f"the query is for the database {self.connection.database!r}, but Tidings reads "
                f"{database!r}; pass the `client` of a server for that database"
            )
        if zone_name(time_zone) != zone_name(self.connection.time_zone):
            raise UnsupportedConnection(
                f"Tidings evaluates SQL in the time zone {time_zone}, unlike the application; set "
                f'`database.time_zone = "{self.connection.time_zone}"` in tidings.toml'
            )

    def _map_origins(self, origins: list[Json], columns: list[Json]) -> list[Json]:
        if isinstance(self.layout, int):
            return []
        members = {columns[index]["name"]: path for index, path in paths(self.layout).items()}
        return map_origins(origins, members)

    def _row_decoder(self, columns: list[Json]) -> object:
        # The page receives every column, also one that the mapping leaves out.
        if len(columns) != len(self.outputs):
            raise UnsupportedQuery(
                f"the SQL has {len(columns)} columns, but the ORM names {len(self.outputs)}; "
                "select each column by name"
            )
        values = []
        for index, (output, column) in enumerate(zip(self.outputs, columns, strict=True)):
            try:
                decoder = output.decoder(column)
            except UnsupportedQuery as error:
                raise UnsupportedQuery(f"column {output.name!r}: {error.args[0]}") from None
            values.append([index, *decoder] if decoder else index)
        return row_decoder(self.layout, values)
