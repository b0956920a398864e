"""Lets the last page of a `Paginator` grow, and any page take or lose its `orphans`.

Django cuts the last slice to the count: with 3 rows and 30 per page, its SQL has `LIMIT 3`, and
with none, it has no SQL. A queryset does not know its page, so each new `Page` leaves a note on
its query, which copies of the query keep and Django ignores.
"""

from collections.abc import Callable
from functools import wraps
from typing import Any

from django.core import paginator as paginators
from django.db.models import QuerySet

_NOTE = "tidings_last_page"
_ORPHANS_NOTE = "tidings_orphans"
_PAGE_SIZE = "tidings_page_size"


def with_full_page(queryset: Any) -> Any:
    """Returns `queryset`, with room for a full page if it is a page that can grow."""
    note = getattr(queryset.query, _NOTE, None) if isinstance(queryset, QuerySet) else None
    if not note:
        return queryset
    marks, size, unsliced = note
    # The application has sliced it again.
    if marks != (queryset.query.low_mark, queryset.query.high_mark):
        return queryset
    queryset = queryset.all()
    query = queryset.query
    query.high_mark = max(query.high_mark, query.low_mark + size)
    if unsliced.high_mark is not None:
        query.high_mark = min(query.high_mark, unsliced.high_mark)
    if orphans := getattr(query, _ORPHANS_NOTE, 0):
        setattr(query, _PAGE_SIZE, size - orphans)
    if marks[0] == marks[1]:
        # An empty slice adds a false condition.
        original = unsliced.clone()
        query.where = original.where
        query.combined_queries = original.combined_queries
    return queryset


def with_orphans(query: Any, sql: str, params: Any) -> tuple[str, Any]:
    """Takes the SQL of a full page, and lets the remaining rows decide its `LIMIT`.

    With 10 per page and 2 orphans, it has all of up to 12 rows, and otherwise 10. If at most 2
    remain, they belong to the previous page.
    """
    per_page = getattr(query, _PAGE_SIZE, None)
    if per_page is None:
        return sql, params
    orphans = getattr(query, _ORPHANS_NOTE)
    _marks, size, unsliced = getattr(query, _NOTE)
    room = query.high_mark - query.low_mark
    head, _limit, offset = sql.rpartition(f" LIMIT {room}")
    lookahead = room if query.high_mark == unsliced.high_mark else room + 1
    given_away = orphans if query.low_mark > unsliced.low_mark else 0
    limit = (
        f"SELECT CASE WHEN COUNT(*) > {size} THEN {per_page} "
        f"WHEN COUNT(*) > {given_away} THEN {room} ELSE 0 END "
        f"FROM ({head} LIMIT {lookahead}{offset}) AS remaining"
    )
    return f"{head} LIMIT ({limit}){offset}", (*params, *params)


def _note_page(rows: Any, number: int, paginator: Any) -> None:
    # Only a cached value is read, so that this never runs a query.
    cached = getattr(paginator, "__dict__", {})
    orphans = getattr(paginator, "orphans", 0)
    if not orphans and number != cached.get("num_pages", cached.get("_cache_anum_pages")):
        return
    unsliced = getattr(paginator, "object_list", None)
    is_slice = isinstance(rows, QuerySet) and rows.query.high_mark is not None
    if is_slice and isinstance(unsliced, QuerySet) and rows is not unsliced:
        marks = (rows.query.low_mark, rows.query.high_mark)
        size = paginator.per_page + orphans
        setattr(rows.query, _NOTE, (marks, size, unsliced.query))
        setattr(rows.query, _ORPHANS_NOTE, orphans)


def _noting(initialize: Callable[..., None]) -> Callable[..., None]:
    @wraps(initialize)
    def wrapper(page: Any, *args: Any, **kwargs: Any) -> None:
        initialize(page, *args, **kwargs)
        _note_page(page.object_list, page.number, page.paginator)

    return wrapper


# `AsyncPage` is new in Django 6.
for _page_class in (getattr(paginators, name, None) for name in ("Page", "AsyncPage")):
    if _page_class:
        _page_class.__init__ = _noting(_page_class.__init__)
