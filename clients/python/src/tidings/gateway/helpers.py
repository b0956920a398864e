"""What views and templates call."""

from typing import Any
from urllib.parse import quote

from sqlalchemy import inspect

from ..recording.configuration import public_url, variable
from ..recording.context import current
from ..recording.script import LOADER_PATH, render_tag
from ..recording.visit import follow_tables
from .visit import Visit, current_visit


class _Html(str):
    """Text that Jinja does not escape."""

    def __html__(self) -> str:
        return self


def script_tag(nonce: str | None = None) -> str:
    """Returns the HTML that makes the current page live, which is empty unless it can be."""
    visit = current_visit()
    if visit is None:
        return _Html()
    visit.has_tag = True
    # A path that begins with two slashes would name another host.
    path = "/" + quote(visit.root_path + LOADER_PATH, errors="replace").lstrip("/")
    path = variable("TIDINGS_LOADER_PATH") or path
    return _Html(render_tag(visit, path, public_url(), str(nonce or visit.nonce), visit.user))


def is_loader_path(path: str) -> bool:
    """True below any prefix, since middleware and mounts further in can add to it."""
    return path.endswith(LOADER_PATH) or bool(path) and path == variable("TIDINGS_LOADER_PATH")


def is_refetch() -> bool:
    """True if no person asked for the current request, so that it should not count as a visit."""
    # A background task runs after the request has ended.
    visit = current.get()
    return isinstance(visit, Visit) and visit.is_refetch


def follow(*tables: Any, max_age_s: int | None = None) -> None:
    """Makes the current page refetch after any write to these models or tables, or at that age.

    It is for what the recorder cannot see, such as a cache, another service or the time.
    """
    follow_tables([name for table in tables for name in _table_names(table)], max_age_s)


def _table_names(table: Any) -> list[str]:
    if isinstance(table, str):
        return [table]
    inspected = inspect(table)
    return [each.fullname for each in getattr(inspected, "tables", [inspected])]
