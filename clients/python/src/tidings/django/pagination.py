"""Lets the last page of a `Paginator` grow.

Django cuts that page's slice to the count: with 3 rows and 30 per page, its SQL has `LIMIT 3`, and
with none, it has no SQL. A queryset does not know its page, so each new `Page` leaves a note on
its query, which copies of the query keep and Django ignores.
"""

from collections.abc import Callable
from functools import wraps
from typing import Any

from django.core import paginator as paginators
from django.db.models import QuerySet

_NOTE = "tidings_last_page"


def with_full_page(queryset: Any) -> Any:
    """Returns `queryset`, with room for a full page if it is the last page of a paginator."""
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
    if marks[0] == marks[1]:
        # An empty slice adds a false condition.
        original = unsliced.clone()
        query.where = original.where
        query.combined_queries = original.combined_queries
    return queryset


def _note_last_page(rows: Any, number: int, paginator: Any) -> None:
    # Only a cached value is read, so that this never runs a query.
    cached = getattr(paginator, "__dict__", {})
    if number != cached.get("num_pages", cached.get("_cache_anum_pages")):
        return
    unsliced = getattr(paginator, "object_list", None)
    is_slice = isinstance(rows, QuerySet) and rows.query.high_mark is not None
    if is_slice and isinstance(unsliced, QuerySet) and rows is not unsliced:
        marks = (rows.query.low_mark, rows.query.high_mark)
        size = paginator.per_page + getattr(paginator, "orphans", 0)
        setattr(rows.query, _NOTE, (marks, size, unsliced.query))


def _noting(initialize: Callable[..., None]) -> Callable[..., None]:
    @wraps(initialize)
    def wrapper(page: Any, *args: Any, **kwargs: Any) -> None:
        initialize(page, *args, **kwargs)
        _note_last_page(page.object_list, page.number, page.paginator)

    return wrapper


# `AsyncPage` is new in Django 6.
for _page_class in (getattr(paginators, name, None) for name in ("Page", "AsyncPage")):
    if _page_class:
        _page_class.__init__ = _noting(_page_class.__init__)
