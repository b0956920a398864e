"""Describes where an ORM's row has each column of its statement.

`Issue.objects.select_related("assignee")` selects 5 columns, and has this layout:

    Record({"id": 0, "title": 1, "assignee_id": 2, "assignee": Record({"id": 3, "name": 4}, key=3)})
"""

from collections.abc import Sequence
from dataclasses import dataclass

from .origins import Path


@dataclass(frozen=True, slots=True)
class Record:
    """An object. It is null if the column `key` is, as after an outer join."""

    members: dict[str, Layout]
    key: int | None = None


type Layout = int | list[Layout] | Record


def row_decoder(layout: Layout, columns: Sequence[object]) -> object:
    """Combines the decoders of the columns."""
    if isinstance(layout, int):
        return columns[layout]
    if isinstance(layout, list):
        return {"tuple": [row_decoder(element, columns) for element in layout]}
    members = {name: row_decoder(member, columns) for name, member in layout.members.items()}
    return {"object": members} if layout.key is None else {"object": members, "nullIf": layout.key}


def arrange(layout: Layout, values: Sequence[object]) -> object:
    """Builds a row from the values of its columns."""
    if isinstance(layout, int):
        return values[layout]
    if isinstance(layout, list):
        return [arrange(element, values) for element in layout]
    if layout.key is not None and values[layout.key] is None:
        return None
    return {name: arrange(member, values) for name, member in layout.members.items()}


def paths(layout: Layout) -> dict[int, Path]:
    """Returns the first path of each column in a row."""
    if isinstance(layout, int):
        return {layout: []}
    found: dict[int, Path] = {}
    for step, part in enumerate(layout) if isinstance(layout, list) else layout.members.items():
        for column, path in paths(part).items():
            found.setdefault(column, [step, *path])
    return found
