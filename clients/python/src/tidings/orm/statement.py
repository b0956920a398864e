"""Posts an ORM's statement, and adds the mapping from its columns to the ORM's rows."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Literal

from ..client import Client
from ..errors import UnsupportedQuery
from ..live import LiveOptions
from ..transport import Json
from .connection import ConnectionState, zone_name
from .decoders import Decoder

Shape = Literal["object", "tuple", "value"]

# Tracing libraries append a comment that differs by request, which would prevent sharing a plan.
_TRAILING_COMMENT = re.compile(r" ?/\*[^*]*\*/;?$")

_default_client = cache(Client)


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
    shape: Shape

    def post(self, client: Client | None, allow_uncommitted: bool, options: LiveOptions) -> Json:
        """Returns the live query. It does not use the application's connection."""
        if self.connection.has_uncommitted_writes and not allow_uncommitted:
            raise UnsupportedQuery(
                "the open transaction has written, and Tidings reads only committed rows; call "
                "live() before the first write or after the commit, or pass "
                "`allow_uncommitted=True` to let the page receive the writes when they commit"
            )
        options = self.connection.options | options
        if not options.get("role") and "role" in self.connection.options:
            options["role"] = self.connection.options["role"]
        if not options.get("role") and "claims" in self.connection.options:
            del options["claims"]
        if options.get("key"):
            options["key"] = [self._index(column) for column in options["key"]]
        sql = _TRAILING_COMMENT.sub("", self.sql)
        query = (client or _default_client()).live(sql, self.params, **options)
        self._check_server(query.pop("database"), query.pop("time_zone", None))
        return query | {"mapping": {"version": 1, "row": self._row_decoder(query["columns"])}}

    def _index(self, column: str | int) -> int:
        names = [output.name for output in self.outputs]
        if isinstance(column, int):
            return column
        if column not in names:
            raise ValueError(f"`key` has {column!r}, but the columns are {', '.join(names)}")
        return names.index(column)

    def _check_server(self, database: str, time_zone: str | None) -> None:
        if database != self.connection.database:
            raise UnsupportedQuery(
                f"the query is for the database {self.connection.database!r}, but Tidings reads "
                f"{database!r}; pass the `client` of a server for that database"
            )
        if zone_name(time_zone) != zone_name(self.connection.time_zone):
            raise UnsupportedQuery(
                f"Tidings evaluates SQL in the time zone {time_zone}, unlike the application; set "
                f'`database.time_zone = "{self.connection.time_zone}"` in tidings.toml'
            )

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
                raise UnsupportedQuery(f"column {output.name!r}: {error}") from None
            values.append([index, *decoder] if decoder else index)
        if self.shape == "object":
            names = [output.name for output in self.outputs]
            return {"object": dict(zip(names, values, strict=True))}
        return {"tuple": values} if self.shape == "tuple" else values[0]
