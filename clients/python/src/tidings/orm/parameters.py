"""Converts a driver's placeholders and values to those of `POST /v1/live`.

psycopg gives a value the type of its Python class, whereas Tidings lets Postgres infer one. Casts
keep the statement's meaning:

    CASE WHEN title LIKE %s THEN %s %% 2 END            ["a%", 7]
    CASE WHEN title LIKE $1 THEN $2::INTEGER % 2 END    ["a%", 7]

A string has no type in psycopg either, so that it can be an enum's label or any other literal.
"""

import json
import math
import re
from collections.abc import Callable, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from ipaddress import IPv4Address, IPv6Address
from itertools import count
from typing import Any
from uuid import UUID

from ..errors import UnsupportedQuery

_PLACEHOLDER = re.compile(r"%%|%(?:\((?P<name>[^)]+)\))?s")
_INTEGER_CASTS = ("::SMALLINT", "::INTEGER", "::BIGINT")
_WIDE_CASTS = ["::NUMERIC", "::FLOAT8", "::BIGINT"]


def sqlite_value(value: object) -> object:
    """Converts what the `sqlite3` module would pass to an adapter."""
    return str(value) if isinstance(value, date | Decimal) else value


def from_sqlite(sql: str, params: Any) -> tuple[str, list[object]]:
    """Replaces the placeholders `%s` or `%(name)s` by `?`, and returns the SQL and its values."""
    if isinstance(params, Mapping):
        names = [match["name"] for match in _PLACEHOLDER.finditer(sql) if match["name"]]
        if params and not names:
            raise UnsupportedQuery("named placeholders must have the form `%(name)s`")
        params = [params[name] for name in names]
    return replace_placeholders(sql, "?"), [sqlite_value(value) for value in params]


def replace_placeholders(sql: str, replacement: str) -> str:
    """Replaces each `%s` or `%(name)s`, and unescapes `%%`."""
    return _PLACEHOLDER.sub(lambda match: "%" if match[0] == "%%" else replacement, sql)


def from_psycopg(
    sql: str, params: Any, *, are_inlined: bool, dumps: Callable[[Any], Any] | None = None
) -> tuple[str, list[object]]:
    """Numbers the placeholders `%s` or `%(name)s`, and returns the SQL and its values.

    `are_inlined` is true if the driver writes values into the SQL. `dumps` is its JSON encoder.
    """
    positions = count()
    numbers: dict[str | int, int] = {}
    values: list[object] = []

    def replace(placeholder: re.Match[str]) -> str:
        if placeholder[0] == "%%":
            return "%"
        name = placeholder["name"] or next(positions)
        if params[name] is None:
            return "NULL"
        value, cast = postgres_value(params[name], are_inlined, dumps)
        if name not in numbers:
            values.append(value)
            numbers[name] = len(values)
        # A second cast would rule out the incremental plan.
        equivalent = _INTEGER_CASTS if cast in _INTEGER_CASTS else cast
        has_cast = sql.startswith(equivalent, placeholder.end())
        return f"${numbers[name]}{'' if has_cast else cast}"

    return _PLACEHOLDER.sub(replace, sql), values


def postgres_value(
    value: Any, is_inlined: bool = False, dumps: Callable[[Any], Any] | None = None
) -> tuple[object, str]:
    """Returns a value as JSON, and the cast to the type that psycopg would give it."""
    match value:
        case None | str():
            return value, ""
        case bool():
            return value, "::BOOLEAN"
        case int() | float() | Decimal():
            return _number(value, is_inlined)
        case datetime() | time():
            name = "TIMESTAMP" if isinstance(value, datetime) else "TIME"
            return value.isoformat(), f"::{name} {'WITH' if value.tzinfo else 'WITHOUT'} TIME ZONE"
        case date():
            return value.isoformat(), "::DATE"
        case timedelta():
            return f"{value.days} days {value.seconds}.{value.microseconds:06} sec", "::INTERVAL"
        case UUID():
            return str(value), "::UUID"
        case IPv4Address() | IPv6Address():
            return str(value), "::INET"
        case bytes() | bytearray() | memoryview():
            return f"\\x{value.hex()}", "::BYTEA"
        case list():
            elements = [postgres_value(element, False, dumps) for element in value]
            casts = {cast.removesuffix("[]") for _, cast in elements if cast}
            widest = [cast for cast in _WIDE_CASTS if cast in casts]
            cast = f"{(widest or sorted(casts))[0]}[]" if casts else ""
            return [element for element, _ in elements], cast
    return _unwrap(value, dumps)


def _number(value: int | float | Decimal, is_inlined: bool) -> tuple[object, str]:
    # In SQL text, `2` is an integer and `2.0` is numeric, whatever their classes in Python.
    if isinstance(value, int) or (is_inlined and str(value).removeprefix("-").isdigit()):
        bits = int(value).bit_length()
        if bits < 64:
            return int(value), "::INTEGER" if bits < 32 else "::BIGINT"
    if isinstance(value, float) and not (is_inlined and math.isfinite(value)):
        return str(value), "::FLOAT8"
    return str(value), "::NUMERIC"


def _unwrap(wrapper: Any, dumps: Callable[[Any], Any] | None) -> tuple[object, str]:
    """Converts a wrapper class of psycopg or psycopg2, neither of which need be installed."""
    name = type(wrapper).__name__
    value = wrapper.obj if hasattr(wrapper, "obj") else getattr(wrapper, "adapted", None)
    if name in ("Json", "Jsonb"):
        text = (wrapper.dumps or dumps or json.dumps)(value)
        return text.decode() if isinstance(text, bytes) else text, f"::{name.upper()}"
    if name == "Binary":
        return postgres_value(value)
    if name == "Inet":
        return str(wrapper.addr), "::INET"
    raise UnsupportedQuery(f"a parameter has the type {name}; pass a string, and cast it in SQL")
