"""Makes Django's pages live with `LiveMiddleware`, and single querysets with `live`."""

from contextlib import suppress
from functools import partial
from typing import Any, Unpack

from django.core.exceptions import EmptyResultSet
from django.core.serializers.json import DjangoJSONEncoder
from django.db.models import Model, signals
from django.db.models import query as querysets

from ..client import Client
from ..errors import UnsupportedQuery
from ..live import LiveOptions, check_options
from ..orm.connection import ConnectionState, IncompleteStateError, inspect_connection
from ..orm.load_hooks import warn_of_load_hook
from ..orm.parameters import from_psycopg, from_sqlite
from ..orm.statement import Output, Shape, Statement
from .columns import decoder
from .middleware import LiveMiddleware
from .pagination import with_full_page
from .script import script_tag
from .visit import exempt, follow, is_refetch

__all__ = ["LiveMiddleware", "exempt", "follow", "is_refetch", "live", "script_tag"]

_SHAPES: dict[type, Shape] = {
    querysets.ValuesIterable: "object",
    querysets.ValuesListIterable: "tuple",
    querysets.NamedValuesListIterable: "tuple",
    querysets.FlatValuesListIterable: "value",
}


def live(
    queryset: Any,
    *,
    client: Client | None = None,
    allow_uncommitted: bool = False,
    **options: Unpack[LiveOptions],
) -> dict[str, Any]:
    """Returns the JSON that a page passes to `useQuery`.

    The page's rows equal `list(queryset)` as `JsonResponse` would send it, with a model instance
    as the `values()` of its loaded fields and annotations. If they could not, this raises
    `UnsupportedQuery`. While Tidings is down, Django reads the rows, and `stale` is true.
    The default client reads `TIDINGS_URL` and `TIDINGS_TOKEN`.
    """
    check_options(options)
    queryset = with_full_page(queryset)
    if getattr(queryset, "_iterable_class", None) is querysets.ModelIterable:
        queryset = _loaded_values(queryset)
    while True:
        statement = _compile(queryset)
        with suppress(IncompleteStateError):
            query = statement.post(client, allow_uncommitted, options)
            break
    return query or statement.stale(list(queryset.all()), DjangoJSONEncoder().default, options)


def _loaded_values(queryset: Any) -> Any:
    """Selects what the instances would hold. A bare `values()` would undo `only` and `defer`."""
    query = queryset.query
    if queryset._prefetch_related_lookups or query.select_related:
        raise UnsupportedQuery(
            "the page's rows have no related instances; replace `select_related` with "
            "`.values('id', 'assignee__name')`, and `prefetch_related` with a second live query"
        )
    mask = query.get_select_mask()
    fields = queryset.model._meta.concrete_fields
    names = [field.attname for field in fields if not mask or field in mask]
    if "password" in names:
        raise UnsupportedQuery(
            "the page would receive `password`; list the fields that it can see with `.values()` "
            "or `.only()`"
        )
    if hook := _load_hook(queryset.model):
        warn_of_load_hook(queryset.model, hook)
    return queryset.values(*query.extra_select, *names, *query.annotation_select)


def _load_hook(model: Any) -> str | None:
    """Names the application's code that runs when an instance is loaded."""
    for base in model.__mro__:
        if base is Model:
            break
        # Django's own mixins and models hide no values.
        if not base.__module__.startswith("django."):
            for method in ("from_db", "__init__"):
                if method in vars(base):
                    return f"{base.__name__}.{method}"
    return "a post_init receiver" if signals.post_init.has_listeners(model) else None


def _compile(queryset: Any) -> Statement:
    shape = _shape(queryset)
    query = queryset.query.clone()
    names = list(
        query.selected or [*query.extra_select, *query.values_select, *query.annotation_select]
    )
    compiler = query.get_compiler(using=queryset.db)
    connection = compiler.connection
    try:
        sql, params = compiler.as_sql()
    except EmptyResultSet:
        # Django runs no SQL for `none()` or `id__in=[]`, but the page needs a handle.
        sql = f"SELECT {', '.join('1' for _ in names)} WHERE 0 = 1"
        params = ()
        outputs = [Output(name, lambda _column: []) for name in names]
    else:
        _refuse_hidden_columns(compiler, names, shape)
        outputs = [
            Output(name, partial(decoder, expression, connection))
            for name, (expression, _, _) in zip(names, compiler.select, strict=True)
        ]
    sql, params, state = _apply_wrappers(connection, sql, params)
    if connection.vendor == "sqlite":
        sql, params = from_sqlite(sql, params)
    else:
        are_inlined = not connection.features.uses_server_side_binding
        sql, params = from_psycopg(sql, params, are_inlined=are_inlined)
    return Statement(sql, params, state, outputs, shape)


def _shape(queryset: Any) -> Shape:
    kind = type(queryset)
    if not isinstance(queryset, querysets.QuerySet):
        raise TypeError(
            f"live() needs a queryset, such as `Issue.objects.values('id')`, found {kind.__name__}"
        )
    if queryset._iterable_class not in _SHAPES:
        raise UnsupportedQuery(
            f"{queryset._iterable_class.__name__} builds the rows in Python; list the fields that "
            "the page can see with `.values('id', 'assignee__name')`"
        )
    for method in ("__iter__", "_fetch_all"):
        if getattr(kind, method) is not getattr(querysets.QuerySet, method):
            raise UnsupportedQuery(
                f"{kind.__name__} overrides {method}, which can filter or change rows in Python; "
                "start from a plain `QuerySet(Model)`, and add its filters yourself"
            )
    return _SHAPES[queryset._iterable_class]


def _refuse_hidden_columns(compiler: Any, names: list[str], shape: Shape) -> None:
    if compiler.has_extra_select or len(compiler.query.selected or ()) > len(names):
        raise UnsupportedQuery(
            "with `distinct` or `union`, Django also selects the columns of the ordering, and the "
            "page would receive them; select each of them, with `annotate` for an expression, and "
            "pass their names to `order_by`"
        )
    if shape == "value" and len(names) > 1:
        raise UnsupportedQuery(
            f"`flat=True` hides the column {names[1]!r}, but the page would receive it; call "
            f"`values_list({names[0]!r}, flat=True)` last"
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
