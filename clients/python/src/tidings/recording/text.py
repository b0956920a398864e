"""The little that a recorder must know of a statement's text. The server does the analysis.

A statement that is not recognised counts as a write, which is sent too, but without its values.
"""

import re
from enum import Enum, auto
from itertools import count


class Kind(Enum):
    """How a statement is sent."""

    READ = auto()
    """With its parameters."""
    WRITE = auto()
    """As its outline."""
    CONTROL = auto()
    """Not at all, because it returns nothing from a table."""


_COMMENT = r"--[^\n]*|/\*.*?\*/"
_IDENTIFIER = r'"[^"]*"'
_STRING = r"\be'(?:[^'\\]|\\.|'')*+'|(?:\b[bx])?(?:'[^']*')++|\$(?P<tag>\w*)\$.*?\$(?P=tag)\$"
_FLAGS = re.IGNORECASE | re.DOTALL
_FIRST_WORD = re.compile(rf"(?:[\s(]|{_COMMENT})*+(\w*)", _FLAGS)
_TOKEN = re.compile(
    rf"{_COMMENT}|{_IDENTIFIER}|{_STRING}|(?P<end>;)"
    r"|\b(?P<write>insert|update|delete|merge|replace\s+into)\b",
    _FLAGS,
)
_READ_WORDS = {"select", "table", "values", "with"}
_CONTROL_WORDS = {
    *("abort", "begin", "commit", "end", "release", "rollback", "savepoint", "start"),
    *("attach", "detach", "discard", "load", "pragma", "reset", "set", "show"),
    *("analyze", "close", "deallocate", "fetch", "lock", "move", "vacuum"),
    *("", "listen", "notify", "unlisten"),
}

# A placeholder cannot replace the string in `interval '1 day'`, or a number in `numeric(8, 2)`.
_BEFORE_STRING = r"(?:[=<>(,|\[]|\b(?:and|between|else|i?like|or|select|then|when))\s*"
_VALUE = re.compile(
    rf"(?P<comment>{_COMMENT})|{_IDENTIFIER}|(?P<lead>{_BEFORE_STRING})?(?:{_STRING})"
    r"|(?P<operator>[=<>]\s*)-?\d[\d.]*+(?!\w)|(?P<placeholder>(?<!\w)\$\d+)",
    _FLAGS,
)
# No driver accepts this character in SQL.
_HOLE = "\0"
_ITEM = rf"(?:(?:{_HOLE}|\?|-?\d+|null|default)(?:::[\w ]+)?)"
_LIST = rf"\(\s*{_ITEM}(?:\s*,\s*{_ITEM})*+\s*\)"
_IN_LIST = re.compile(rf"\bin\s*(?:{_LIST}|{_HOLE})", _FLAGS)
_ROWS = re.compile(rf"(\bvalues\s*{_LIST})(?:\s*,\s*{_LIST})++", _FLAGS)


def split(sql: str) -> list[str]:
    """Returns the statements of a script, without empty ones."""
    if ";" not in sql:
        return [sql]
    ends = [token.start() for token in _TOKEN.finditer(sql) if token["end"]]
    bounds = zip([-1, *ends], [*ends, len(sql)], strict=True)
    parts = [sql[start + 1 : end] for start, end in bounds]
    return [part for part in parts if first_word(part)]


def first_word(sql: str) -> str:
    """Returns the first keyword, in lower case."""
    match = _FIRST_WORD.match(sql)
    return match[1].lower() if match else ""


def kind(sql: str) -> Kind:
    """Classifies one statement."""
    word = first_word(sql)
    if word == "with" and any(token["write"] for token in _TOKEN.finditer(sql)):
        return Kind.WRITE
    if word in _READ_WORDS:
        return Kind.READ
    return Kind.CONTROL if word in _CONTROL_WORDS else Kind.WRITE


def outline(sql: str, vendor: str) -> str:
    """Keeps a statement's tables and columns, and drops its comments, strings and lists.

    UPDATE users SET password = 'hunter2' WHERE id IN ($1, $2, $3)
    UPDATE users SET password = $1 WHERE id IN ($2)
    """

    def remove_value(token: re.Match[str]) -> str:
        if token["comment"]:
            return " "
        lead = token["lead"] or token["operator"] or ""
        return lead + _HOLE if lead or token["placeholder"] else token[0]

    sql = _VALUE.sub(remove_value, sql)
    sql = _ROWS.sub(r"\1", _IN_LIST.sub(f"IN ({_HOLE})", sql))
    numbers = count(1)
    return re.sub(_HOLE, lambda _hole: "?" if vendor == "sqlite" else f"${next(numbers)}", sql)
