"""Keeps the meaning of values that psycopg2 and Django write into the SQL, and we send apart.

Postgres matches an expression of GROUP BY or DISTINCT with its copies. Equal literals match, but
parameters only if they have the same number:

    SELECT to_char(at, 'YYYY') FROM t WHERE note = 'YYYY' GROUP BY to_char(at, 'YYYY')
    SELECT to_char(at, $1)     FROM t WHERE note = $2     GROUP BY to_char(at, $1)

The value of `note` has its own number. A parameter has one type, whereas each literal takes that of
its place, and statements whose values are equal by chance should still share a plan.
"""

import re
from collections.abc import Hashable, Mapping
from dataclasses import dataclass
from functools import cache, lru_cache

_MATCHING_CLAUSE = re.compile(r"\bgroup\s+by\b|\bdistinct\b", re.IGNORECASE)
_TOKEN = re.compile(r"""'[^']*'|"[^"]*"|%%|(?P<placeholder>%(?:\([^)]+\))?s)|::\w+|\w+|\S""")
_BEFORE_STRING = re.compile(r"\b(date|interval|time(stamp(tz)?)?|extract\s*\()\s*$", re.IGNORECASE)
_BEFORE_POSITION = re.compile(r"\bby\s+$", re.IGNORECASE)
_LOOKBEHIND_CHARS = 32
# Bounds the size of each entry in the cache of places, which holds no parameter's value.
_CACHED_SQL_CHARS_MAX = 8192

_SEPARATORS = {
    *(",", "as", "asc", "by", "desc", "distinct", "except", "fetch", "for", "from", "group"),
    *("having", "intersect", "join", "limit", "nulls", "offset", "on", "order", "partition"),
    *("range", "rows", "select", "union", "where", "window"),
}
# A bracket after one of these holds no arguments, so its values are typed by what is outside.
_OPERATORS = {
    *("all", "and", "any", "array", "between", "else", "ilike", "in", "like", "not", "or"),
    *("row", "some", "then", "values", "when", "zone", *_SEPARATORS),
}


@dataclass(eq=False, slots=True)
class _Span:
    """The tokens of an expression, a call or a subquery."""

    start: int
    end: int | None = None
    outer: _Span | None = None
    """What gives it a type, if it is a single operand."""
    length: int = 0
    """Its tokens, without casts. A pair of brackets counts as one."""


@dataclass(eq=False, slots=True)
class _Text:
    """The tokens of a span, and where its placeholders start in the statement."""

    pattern: str
    starts: list[int]


@dataclass(slots=True)
class _Level:
    query: _Span | None
    brackets: _Span
    expression: _Span


def matches_expressions(sql: str) -> bool:
    """False if Postgres has no reason to compare two expressions of the statement."""
    return bool(_MATCHING_CLAUSE.search(sql))


def required_literal(sql: str, start: int, value: object, quotes_before: int) -> str | None:
    """Returns the literal for the placeholder at `start`, if a parameter cannot take its place.

    That is so in `interval %s`, `interval '%s days'` and `ORDER BY %s`.
    """
    window = (sql, max(0, start - _LOOKBEHIND_CHARS), start)
    if isinstance(value, str) and _BEFORE_STRING.search(*window):
        return "'" + value.replace("'", "''") + "'"
    if type(value) in (int, float) and (quotes_before % 2 or _BEFORE_POSITION.search(*window)):
        return f" {value}" if str(value).startswith("-") else str(value)
    return None


def places(sql: str, values: Mapping[int, object]) -> dict[int, Hashable]:
    """Maps the start of each placeholder to a key, which its copies in equal expressions share.

    `values` has the value of the placeholder at each start.
    """
    find_places = _places_cached if len(sql) <= _CACHED_SQL_CHARS_MAX else _places

    @cache
    def filled(text: _Text) -> Hashable:
        return text.pattern, tuple(repr(values[start]) for start in text.starts)

    return {
        start: (filled(query), filled(expression), offset)
        for start, query, expression, offset in find_places(sql)
    }


def _places(sql: str) -> list[tuple[int, _Text, _Text, int]]:
    """Returns a placeholder's start, its subquery, its expression and its offset in that."""
    matches = list(_TOKEN.finditer(sql))
    starts = [match.start() if match["placeholder"] else None for match in matches]
    tokens = ["%s" if match["placeholder"] else match[0] for match in matches]

    @cache
    def text(span: _Span | None) -> _Text:
        part = slice(span.start, span.end) if span else slice(0)
        return _Text(" ".join(tokens[part]), [at for at in starts[part] if at is not None])

    found = []
    for index, (query, span) in enumerate(_spans([token.lower() for token in tokens])):
        if (start := starts[index]) is not None:
            while span.length == 1 and span.outer:
                span = span.outer
            if span.length != 1:
                found.append((start, text(query), text(span), index - span.start))
    return found


_places_cached = lru_cache(maxsize=256)(_places)


def _spans(tokens: list[str]) -> list[tuple[_Span | None, _Span]]:
    """Returns the innermost subquery and expression of each token."""
    levels = [_Level(None, _Span(0), _Span(0))]
    spans = []
    for index, token in enumerate(tokens):
        level = levels[-1]
        spans.append((level.query, level.expression))
        if token in (")", "]", "end") and len(levels) > 1:
            level.expression.end = level.brackets.end = index
            levels.pop()
        elif token in _SEPARATORS:
            level.expression.end = index
            level.expression = _Span(index + 1, outer=level.expression.outer)
        elif not token.startswith("::"):
            level.expression.length += 1
            if token in ("(", "[", "case"):
                levels.append(_open(tokens, index, level))
    return spans


def _open(tokens: list[str], index: int, outer: _Level) -> _Level:
    name = tokens[index - 1] if index else ""
    is_query = tokens[index + 1 : index + 2] in (["select"], ["with"])
    is_call = tokens[index] == "(" and name.isidentifier() and name not in _OPERATORS
    brackets = _Span(index - 1 if is_call else index)
    first = _Span(index + 1, outer=brackets if is_call or is_query else outer.expression)
    return _Level(brackets if is_query else outer.query, brackets, first)
