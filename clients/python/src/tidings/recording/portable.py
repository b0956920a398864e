"""Converts a statement whose driver, and even whose database, is unknown.

`%s` is the placeholder of psycopg and of PyMySQL, but the server needs `$1` for one and `?` for the
other. Most values have the same literal in every database, so they are written into the text:

    WHERE team = %s AND title IN %s       [7, ("it's", "b")]
    WHERE team = 7 AND title IN ('it''s', 'b')
"""

import re
from collections.abc import Mapping
from datetime import date, time
from decimal import Decimal
from typing import Any
from uuid import UUID

from .statements import Converted

_PERCENT = re.compile(r"%(?:\(\w+\))?s")
_STRING = re.compile("'[^']*'")
# By default, MySQL has no `$1`, and no table name in double quotes.
_STANDARD_START = re.compile(r"""(?i)[^'"`#]*?(?:\$[\w$]|\b(?:from|into|update)\s+(?:\w+\.)?")""")


def guess_vendor(sql: str) -> str:
    """Errs towards MySQL, whose rules take the most text for values."""
    return "postgresql" if _STANDARD_START.match(sql) else "mysql"


def has_percent_placeholders(sql: str) -> bool:
    return bool(_PERCENT.search(_STRING.sub("", sql)))


def bind(sql: str, params: Any) -> Converted:
    """Raises `TypeError` if the meaning of a value depends on the driver."""
    if not has_percent_placeholders(sql):
        if isinstance(params, Mapping | str):
            raise TypeError
        return sql, [_plain(value) for value in params]
    if isinstance(params, Mapping):
        return sql % {name: _literal(value) for name, value in params.items()}, []
    return sql % tuple(map(_literal, params)), []


def _plain(value: object) -> object:
    if isinstance(value, date | time | Decimal | UUID) and not getattr(value, "tzinfo", None):
        return str(value)
    if value is None or isinstance(value, str | int | float | bytes):
        return value
    raise TypeError


def _literal(value: object) -> str:
    if isinstance(value, tuple) and value:
        return f"({', '.join(map(_literal, value))})"
    if value is None:
        return "NULL"
    if type(value) in (bool, int, float, Decimal) and Decimal(value).is_finite():  # type: ignore[arg-type]
        # After a minus, a second one would begin a comment.
        return str(value).replace("-", " -", str(value).startswith("-"))
    text = _plain(value)
    if not isinstance(text, str) or "\\" in text or "\0" in text:
        raise TypeError
    return "'" + text.replace("'", "''") + "'"
