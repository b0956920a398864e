"""Makes Django's pages live with `LiveMiddleware`, and single querysets with `live`."""

from contextlib import suppress
from functools import partial
from typing import Any, Unpack

from django.core.exceptions import EmptyResultSet
from django.core.serializers.json import DjangoJSONEncoder

from ..client import Client
from ..errors import UnsupportedQuery
from ..live import LiveOptions, check_options
from ..orm import values
from ..orm.connection import ConnectionState, IncompleteStateError, inspect_connection
from ..orm.layout import arrange, paths
from ..orm.parameters import from_psycopg, from_sqlite
from ..orm.statement import Output, Statement
from ..recording.manual import record
from .columns import decoder
from .middleware import LiveMiddleware
from .pagination import with_full_page, with_orphans
from .rows import check_load_hooks, check_queryset, describe, read
from .script import script_tag
from .visit import exempt, follow, is_refetch

__all__ = ["LiveMiddleware", "exempt", "follow", "is_refetch", "live", "record", "script_tag"]


def live(
    queryset: Any,
    *,
    client: Client | None = None,
    allow_uncommitted: bool = False,
    allow_load_hooks: bool = False,
    **options: Unpack[LiveOptions],
) -> dict[str, Any]:
    """Returns the JSON that a page passes to `useQuery`.

    The page's rows equal `list(queryset)` as `JsonResponse` would send it, with a model instance
    as an object of its loaded fields, annotations and related instances. If they could not, this
    raises `UnsupportedQuery`. While Tidings is down, Django reads the rows, and `stale` is true.
    The default client reads `TIDINGS_URL` and `TIDINGS_TOKEN`.
    """
    check_options(options)
    check_queryset(queryset)
    while True:
        statement = _compile(with_full_page(queryset), allow_load_hooks)
        with suppress(IncompleteStateError):
            query = statement.post(client, allow_uncommitted, options)
            break
    return query or statement.stale(
        [arrange(statement.layout, row) for row in read(queryset)], _encode, options
    )


def _encode(value: object) -> object:
    encoded = values.encode(value)
    return DjangoJSONEncoder().default(value) if encoded is None else encoded


def _compile(queryset: Any, allow_load_hooks: bool) -> Statement:
    compiler = queryset.query.clone().get_compiler(using=queryset.db)
    connection = compiler.connection
    try:
        sql, params = with_orphans(queryset.query, *compiler.as_sql())
    except EmptyResultSet:
        # Django runs no SQL for `none()` or `id__in=[]`, but the page needs a handle.
        columns, layout = describe(queryset, compiler)
        sql = f"SELECT {', '.join('1' for _ in columns)} WHERE 0 = 1"
        params = ()
        outputs = [Output(name, lambda _column: []) for name, _ in columns]
    else:
        columns, layout = describe(queryset, compiler)
        _refuse_hidden_columns(compiler, [name for name, _ in columns], len(paths(layout)))
        outputs = [Output(name, partial(decoder, column, connection)) for name, column in columns]
    if not allow_load_hooks:
        check_load_hooks(queryset, compiler)
    sql, params, state = _apply_wrappers(connection, sql, params)
    if connection.vendor == "sqlite":
        sql, params = from_sqlite(sql, params)
    else:
        are_inlined = not connection.features.uses_server_side_binding
        sql, params = from_psycopg(sql, params, are_inlined=are_inlined)
    return Statement(sql, params, state, outputs, layout)


def _refuse_hidden_columns(compiler: Any, names: list[str], shown_count: int) -> None:
    if compiler.has_extra_select or len(compiler.query.selected or ()) > len(set(names)):
        raise UnsupportedQuery(
            "with `distinct` or `union`, Django also selects the columns of the ordering, and the "
            "page would receive them; select each of them, with `annotate` for an expression, and "
            "pass their names to `order_by`"
        )
    if len(names) > shown_count:
        raise UnsupportedQuery(
            f"`flat=True` hides the column {names[shown_count]!r}, but the page would receive it; "
            f"call `values_list({names[0]!r}, flat=True)` last"
        )


def _apply_wrappers(connection: Any, sql: str, params: Any) -> tuple[str, Any, ConnectionState]:
    """Runs the application's `execute_wrapper` functions, which can change the SQL or the role."""
    calls = []

    def capture(sql: str, params: Any, many: bool, context: object) -> None:
        with connection.wrap_database_errors:
            state = inspect_connection(connection.vendor, connection.connection, sql)
        calls.append((sql, params, state))

    execute = partial(capture)
    for wrapper in reversed(connection.execute_wrappers):
        execute = partial(wrapper, execute)
    # Multi-tenant backends set the search path when a cursor is created.
    with connection.cursor() as cursor:
        execute(sql, params, False, {"connection": connection, "cursor": cursor})
    if len(calls) != 1:
        raise UnsupportedQuery(
            f"an `execute_wrapper` ran {len(calls)} statements for this query; call live() "
            "outside of it"
        )
    return calls[0]
