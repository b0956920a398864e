"""Finds what a statement writes, and compares that with what Tidings allows a refetch.

UPDATE users SET seen = NULL, name = NULL       ("", "users", "seen"), ("", "users", "name")
INSERT INTO app.visits VALUES (NULL)            ("app", "visits", "")
CALL archive()                                  ("", "$unknown", "")
"""

import re
from typing import NamedTuple

from .rules import RULES
from .text import Kind, keywords, kind, write_outline

Write = tuple[str, str, str]
"""A schema, a table and a column. The first is empty if it is not named, the last for a table."""

UNKNOWN: Write = ("", "$unknown", "")

_CALL = re.compile(r"([\w$]+)[\"`\]]?\s*\(")


class Allowance(NamedTuple):
    """What a refetch may write. By default, nothing."""

    entries: tuple[Write, ...] = ()
    writing_functions: frozenset[str] = frozenset()

    def allows(self, write: Write) -> bool:
        schema, table, column = write
        return any(
            (not schema or schemas in ("*", schema))
            and tables in ("*", table)
            and columns in ("*", column)
            for schemas, tables, columns in self.entries
        )

    def may_call_function(self, sql: str) -> bool:
        """True if a writing function is named. Only in an outline is that certainly a call."""
        return not self.writing_functions.isdisjoint(_CALL.findall(sql.lower()))


EVERYTHING = Allowance((("*", "*", "*"),))


def find_writes(sql: str, vendor: str, sql_mode: str = "") -> list[Write]:
    """Takes one statement."""
    words = keywords(sql, vendor)
    if kind(words, vendor) is not Kind.WRITE or RULES["private_write"].match(words):
        return []
    outline = write_outline(sql, vendor, sql_mode)
    writes = []
    for start in RULES["write_start"].finditer(outline):
        rest = outline[start.end() :]
        if target := RULES["written_table"].match(rest):
            schema, table = _name(target[1] or ""), _name(target[2])
            writes += [(schema, table, column) for column in _assigned_columns(rest)]
        else:
            writes.append(UNKNOWN)
    return writes or [UNKNOWN]


def _assigned_columns(write: str) -> list[str]:
    """Returns one empty name unless they are certain."""
    if write[:6].lower() != "update":
        return [""]
    count = 1
    while count:
        write, count = RULES["innermost_brackets"].subn(" ", write)
    assignments = RULES["assignments"].match(write)
    parts = assignments[1].split(",") if assignments else [""]
    columns = [column for part in parts if (column := RULES["assigned_column"].match(part))]
    return [_name(column[1]) for column in columns] if len(columns) == len(parts) else [""]


def _name(identifier: str) -> str:
    return identifier.strip('`"[]').lower()
