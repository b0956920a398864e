"""The little that a recorder must know of a statement's text. The server does the analysis.

A statement that is not recognised counts as a write, which is sent too, but without its values.
"""

import re
from enum import Enum, auto
from functools import lru_cache
from itertools import count

from .rules import RULES

MYSQL = ("mysql", "mariadb")
"""The vendors with MySQL's rules. SQLAlchemy has both names."""


class Kind(Enum):
    """How a statement is sent."""

    READ = auto()
    """With its parameters."""
    WRITE = auto()
    """As its outline."""
    CONTROL = auto()
    """Not at all, because it returns nothing from a table."""


def _nested_comment(depth: int) -> str:
    """A comment that is nested more deeply, or is not closed, extends to the end of the text."""
    inner = _nested_comment(depth - 1) if depth else r"/\*.*"
    return rf"/\*(?>[^*/]++|{inner}|/|\*(?!/))*+(?:\*/|\Z)"


_COMMENT = r"--[^\n]*|/\*.*?(?:\*/|\Z)"
_IDENTIFIER = r'"[^"]*"'
_PLAIN_STRING = r"(?:\b(?:[bnx]|u&))?(?>'[^']*+'?)++"
_STRING = (
    rf"\be'(?>[^'\\]|\\.|'')*+'?|{_PLAIN_STRING}"
    r"|(?<![\w$])\$(?P<tag>(?!\d)\w*)\$.*?(?:\$(?P=tag)\$|\Z)"
)
_FLAGS = re.IGNORECASE | re.DOTALL
_TOKEN = "(?P<comment>{})|(?P<name>{})|(?P<value>{})|(?P<end>;)"
_NUMBER = r"(?<![\w$])(?:[$.]?\d(?>e[+-]\d|[\w.])*+|(?:true|false)(?![\w$]))"
# The numbers in `numeric(8, 2)` are part of a type's name.
_SIZED_TYPE = r"(?:::\s*|\bas\s+)\w+(?:\s+varying)?\s*\(\d+(?:,\s*\d+)?\)"
_TYPE_PREFIX = r"\b(?:date|interval|jsonb?|uuid|time(?:stamp)?(?:tz|\s+with(?:out)? time zone)?)\s*"
_POSTGRES_TOKEN = re.compile(
    _TOKEN.format(
        rf"--[^\n]*|{_nested_comment(8)}",
        f"{_IDENTIFIER}|{_SIZED_TYPE}",
        f"(?:{_TYPE_PREFIX})?(?:{_STRING})|{_NUMBER}",
    ),
    _FLAGS,
)
_SQLITE_TOKEN = re.compile(
    _TOKEN.format(
        _COMMENT,
        rf"{_IDENTIFIER}|`[^`]*`|\[[^\]]*\]|{_SIZED_TYPE}",
        rf"{_PLAIN_STRING}|{_NUMBER}|\?\d*",
    ),
    _FLAGS,
)
# Only the marks of an executable comment, as in `/*!50000 , b = 2 */`, count as comments.
_MYSQL_COMMENT = r"(?:#|--(?!\S))[^\n]*|/\*M?!\d*|\*/(?!\*)|/\*.*?(?:\*/|\Z)"
_MYSQL_PREFIX = r"(?:(?<![\w$])(?:[bnx]|(?:_\w+|date|time(?:stamp)?)\s*))?"
_MYSQL_NUMBER = r"(?<![\w$])(?:0[bx][\da-f]+|[$.]?\d[\d.]*+(?:e[+-]?\d+)?|true|false)(?![\w$])"
_MARIADB_OPTIONS = re.compile(r"^set statement .*? for ")
_FIRST_WORD = re.compile(r"[\s(]*+(\w*)")
_NESTED_WRITE = re.compile(r"(?<!\bfor )(?<!\bkey )\b(?:insert|update|delete|merge|replace into)\b")
_REPEATED_ITEMS = re.compile(r"(\bin\s*\(\s*(NULL(?:::[\w ]+)?))(?>\s*,\s*\2)++(?=\s*\))", _FLAGS)
_REPEATED_ROWS = re.compile(r"(\bvalues\s*(\((?>[^()]|\([^()]*\))*+\)))(?>\s*,\s*\2)++", _FLAGS)

# A placeholder cannot replace the string in `interval '1 day'`, or a number in `numeric(8, 2)`.
_BEFORE_STRING = r"(?:[=<>(,|\[]|\b(?:and|between|else|i?like|or|select|then|when))\s*"
_VALUE = re.compile(
    rf"(?P<comment>{_COMMENT})|{_IDENTIFIER}|(?P<lead>{_BEFORE_STRING})?(?:{_STRING})"
    r"|(?P<operator>[=<>]\s*)-?\d[\d.]*+(?!\w)|(?P<placeholder>(?<!\w)\$\d+)",
    _FLAGS,
)
_MYSQL_VALUE = re.compile(
    rf"""(?P<comment>{_MYSQL_COMMENT})|`[^`]*`|"(?>[^"\\]|\\.)*+"|(?P<lead>{_BEFORE_STRING})?"""
    rf"{_MYSQL_PREFIX}(?>'(?>[^'\\]|\\.)*+')++"
    r"|(?P<operator>[=<>]\s*)-?\d[\d.]*+(?!\w)|(?P<placeholder>(?<!\w)\$\d+)",
    _FLAGS,
)
# No driver accepts this character in SQL.
_HOLE = "\0"
_ITEM = rf"(?:(?:{_HOLE}|\?|-?\d+|null|default)(?:::[\w ]+)?)"
_LIST = rf"\(\s*{_ITEM}(?>\s*,\s*{_ITEM})*+\s*\)"
_IN_LIST = re.compile(rf"\bin\s*(?:{_LIST}|{_HOLE})", _FLAGS)
_ROWS = re.compile(rf"(\bvalues\s*{_LIST})(?>\s*,\s*{_LIST})++", _FLAGS)


@lru_cache(maxsize=16)
def _mysql_tokens(sql_mode: str) -> re.Pattern[str]:
    has_quoted_names = "ANSI_QUOTES" in sql_mode
    content = "[^{0}]*+" if "NO_BACKSLASH_ESCAPES" in sql_mode else r"(?>[^{0}\\]++|\\.?)*+"
    quotes = "'" if has_quoted_names else "'\""
    strings = "|".join(f"(?>{quote}{content.format(quote)}{quote}?)++" for quote in quotes)
    names = [_SIZED_TYPE, "`[^`]*`", *[_IDENTIFIER] * has_quoted_names]
    values = rf"{_MYSQL_PREFIX}(?:{strings})|{_MYSQL_NUMBER}|\?"
    return re.compile(_TOKEN.format(_MYSQL_COMMENT, "|".join(names), values), _FLAGS)


def _tokens(vendor: str, sql_mode: str = "") -> re.Pattern[str]:
    if vendor in MYSQL:
        return _mysql_tokens(sql_mode)
    return _SQLITE_TOKEN if vendor == "sqlite" else _POSTGRES_TOKEN


def split(sql: str, vendor: str) -> list[str]:
    """Returns the statements of a script, without empty ones."""
    if ";" not in sql:
        return [sql]
    ends = [token.start() for token in _tokens(vendor).finditer(sql) if token["end"]]
    bounds = zip([-1, *ends], [*ends, len(sql)], strict=True)
    parts = [sql[start + 1 : end] for start, end in bounds]
    return [part for part in parts if first_word(keywords(part, vendor))]


def keywords(sql: str, vendor: str) -> str:
    """Returns what decides a statement's kind, in lower case: no comment, string or quoted name."""
    word = first_word(sql)
    if word in ("select", "insert", "update", "delete") and "set_config" not in sql.lower():
        return word
    # Some query builders quote the name of a function.
    unquoted = sql.replace('"set_config"', "set_config")
    code = _tokens(vendor).sub(lambda token: token[0] if token[0].isalnum() else " ", unquoted)
    words = " ".join(code.lower().split())
    return _MARIADB_OPTIONS.sub("", words).lstrip("( \ufeff")


def first_word(sql: str) -> str:
    """Returns the first keyword in lower case, or an empty string if a comment precedes it."""
    match = _FIRST_WORD.match(sql)
    return match[1].lower() if match else ""


def kind(words: str, vendor: str) -> Kind:
    """Takes the `keywords` of one statement."""
    word = first_word(words)
    if word == "with":
        return Kind.WRITE if _NESTED_WRITE.search(words) else Kind.READ
    if RULES["read"].match(words) or vendor in MYSQL and RULES["mysql_reading_set"].match(words):
        return Kind.READ
    return Kind.CONTROL if not words or RULES["control"].match(words) else Kind.WRITE


def write_outline(sql: str, vendor: str, sql_mode: str = "") -> str:
    """Keeps a write's tables and columns, and drops every literal, placeholder and comment.

    UPDATE users SET password = 'hunter2' WHERE id IN ($1, $2, 3)
    UPDATE users SET password = NULL WHERE id IN (NULL)
    """

    def remove_value(token: re.Match[str]) -> str:
        if not token["value"]:
            return " " if token["comment"] else token[0]
        # A string needs no space to separate it from a keyword.
        before = " " * sql[token.start() - 1 : token.start()].isalnum()
        after = " " * sql[token.end() : token.end() + 1].isalnum()
        return f"{before}NULL{after}"

    text = _tokens(vendor, sql_mode).sub(remove_value, sql)
    return _REPEATED_ROWS.sub(r"\1", _REPEATED_ITEMS.sub(r"\1", text)).strip()


def write_target(sql: str) -> str | None:
    """Returns only a write's verb and table, such as `DELETE FROM users`, if they are certain."""
    target = RULES["write_target"].match(RULES["comment"].sub(" ", sql))
    return target[0].strip() if target and not RULES["further_write"].search(sql) else None


def outline(sql: str, vendor: str) -> str:
    """Keeps a read's tables and columns, and drops its comments, strings and lists.

    SELECT * FROM users WHERE name = 'Ann' AND id IN ($1, $2, $3)
    SELECT * FROM users WHERE name = $1 AND id IN ($2)
    """

    def remove_value(token: re.Match[str]) -> str:
        if token["comment"]:
            return " "
        lead = token["lead"] or token["operator"] or ""
        return lead + _HOLE if lead or token["placeholder"] else token[0]

    sql = (_MYSQL_VALUE if vendor in MYSQL else _VALUE).sub(remove_value, sql)
    sql = _ROWS.sub(r"\1", _IN_LIST.sub(f"IN ({_HOLE})", sql))
    numbers = count(1)
    is_numbered = vendor not in ("sqlite", *MYSQL)
    return re.sub(_HOLE, lambda _hole: f"${next(numbers)}" if is_numbered else "?", sql)
