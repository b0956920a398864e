"""The parameters and results of declared queries and mutations."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import Any, Self
from urllib.parse import quote, urlencode
from uuid import UUID

from .transport import Json, path_segment

Params = Mapping[str, object]


@dataclass(frozen=True, slots=True)
class Mutated:
    """`records` has the changed rows by entity, and `result` is the JSON of an HTTP action.

    `cursor` is at or after the commit, and `None` if the server's change stream is down.
    """

    cursor: str | None
    records: dict[str, list[Json]]
    result: Any

    @classmethod
    def _from_json(cls, json: Json) -> Self:
        return cls(json["cursor"], json.get("records", {}), json.get("result"))


class Rows:
    """Folds a query's snapshots and patches into its current rows."""

    def __init__(self) -> None:
        self._order: list[tuple[object, ...]] = []
        self._rows: dict[tuple[object, ...], Json] = {}

    def fold(self, _shard: int, item: Json) -> list[Json] | None:
        """Returns a copy of the rows if they changed. A gap needs nothing: a snapshot follows."""
        if item["op"] == "snapshot":
            self._rows = {tuple(entry["key"]): entry["row"] for entry in item["rows"]}
            self._order = list(self._rows)
        elif item["op"] == "patch":
            self._patch(item)
        else:
            return None
        return [dict(self._rows[key]) for key in self._order]

    def _patch(self, patch: Json) -> None:
        for key in map(tuple, patch["drop"]):
            del self._rows[key]
        self._order = [key for key in self._order if key in self._rows]
        for entry in patch["set"]:
            key = tuple(entry["key"])
            if "at" in entry:
                if key in self._rows:
                    self._order.remove(key)
                self._order.insert(entry["at"], key)
            self._rows[key] = self._rows.get(key, {}) | entry["row"]


def snapshot_rows(snapshot: Json) -> list[Json]:
    """The rows in the response to a read."""
    return [entry["row"] for entry in snapshot["rows"]]


def to_json(params: Params | None) -> Json:
    """Returns parameters as JSON values, with times, decimals and UUIDs as strings."""
    if not isinstance(params, Mapping | None):
        raise TypeError(f"`params` must be a dict of names and values, found {params!r}")
    values: Json = json.loads(json.dumps(dict(params or {}), default=_to_string))
    return values


def with_params(name: str, params: Params | None) -> str:
    """Returns `NAME?PARAMS`, as in a scope or a URL. A parameter that is `None` is omitted."""
    texts = {
        key: value if isinstance(value, str) else json.dumps(value)
        for key, value in to_json(params).items()
        if value is not None
    }
    # In a scope, `+` is not a space.
    return f"{path_segment(name)}?{urlencode(texts, quote_via=quote)}".removesuffix("?")


def _to_string(value: object) -> str:
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, Decimal | UUID):
        return str(value)
    raise TypeError(f"a parameter has the type {type(value).__name__}; pass a JSON value")
