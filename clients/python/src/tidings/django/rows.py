"""Finds where the rows of a queryset have each column that Django selects."""

from functools import partial
from itertools import count
from typing import Any

from django.db.models import Model, signals
from django.db.models import expressions as orm_expressions
from django.db.models import query as querysets

from ..errors import UnsupportedQuery
from ..orm.layout import Layout, Record
from ..orm.load_hooks import load_hook_refusal

# Django has composite keys since 5.2. Nothing is an instance of an empty tuple.
_COMPOSITE_KEY: Any = getattr(orm_expressions, "ColPairs", ())

_ITERABLES = (
    querysets.ModelIterable,
    querysets.ValuesIterable,
    querysets.ValuesListIterable,
    querysets.NamedValuesListIterable,
    querysets.FlatValuesListIterable,
)


def check_queryset(queryset: Any) -> None:
    """Refuses a queryset whose rows are not those of one statement."""
    kind = type(queryset)
    if not isinstance(queryset, querysets.QuerySet):
        raise TypeError(
            f"live() needs a queryset, such as `Issue.objects.values('id')`, found {kind.__name__}"
        )
    if queryset._iterable_class not in _ITERABLES:
        raise UnsupportedQuery(
            f"{queryset._iterable_class.__name__} builds the rows in Python; list the fields that "
            "the page can see with `.values('id', 'assignee__name')`"
        )
    if queryset._iterable_class is querysets.ModelIterable and queryset._prefetch_related_lookups:
        raise UnsupportedQuery(
            "`prefetch_related` runs further statements; replace it with a second live query"
        )
    for method in ("__iter__", "_fetch_all"):
        if getattr(kind, method) is not getattr(querysets.QuerySet, method):
            raise UnsupportedQuery(
                f"{kind.__name__} overrides {method}, which can filter or change rows in Python; "
                "start from a plain `QuerySet(Model)`, and add its filters yourself"
            )


def describe(queryset: Any, compiler: Any) -> tuple[list[tuple[str, Any]], Layout]:
    """Returns the name and the expression of each column, and the layout of a row.

    `compiler` has compiled a copy of the query.
    """
    query = queryset.query
    expressions = [expression for expression, _, _ in compiler.select]
    # A composite primary key is one expression, but several columns.
    indexes = count()
    selected: list[Layout] = [
        [next(indexes) for _ in expression]
        if isinstance(expression, _COMPOSITE_KEY)
        else next(indexes)
        for expression in expressions
    ]
    layout: Layout
    if queryset._iterable_class is querysets.ModelIterable:
        by_position = {at: name for name, at in compiler.annotation_col_map.items()}
        computed = {name: selected[at] for at, name in by_position.items()}
        extra = {name: computed[name] for name in query.extra_select}
        fields = _instance(compiler.klass_info, expressions, selected, by_position, "")
        layout = Record(extra | fields | computed)
        names = [by_position[position] for position in sorted(by_position)]
    else:
        names = list(
            query.selected or [*query.extra_select, *query.values_select, *query.annotation_select]
        )
        layout = _values(queryset._iterable_class, names, selected)
    columns = [
        (name, column)
        for name, expression in zip(names, expressions, strict=False)
        for column in (expression if isinstance(expression, _COMPOSITE_KEY) else [expression])
    ]
    return columns, layout


def check_load_hooks(queryset: Any, compiler: Any) -> None:
    """Refuses instances whose model, or a related one, runs code when they are loaded."""
    pending = [compiler.klass_info] if queryset._iterable_class is querysets.ModelIterable else []
    while pending:
        info = pending.pop()
        if hook := _load_hook(info["model"]):
            raise load_hook_refusal(info["model"], hook, "`.values()`")
        pending += info.get("related_klass_infos", [])


def read(queryset: Any) -> list[list[object]]:
    """Runs the query, and returns the converted values of its columns."""
    compiler = queryset.query.clone().get_compiler(using=queryset.db)
    rows = list(compiler.results_iter())
    return [
        [
            part
            for value, (expression, _, _) in zip(row, compiler.select, strict=False)
            for part in (value if isinstance(expression, _COMPOSITE_KEY) else [value])
        ]
        for row in rows
    ]


def _values(iterable: type, names: list[str], selected: list[Layout]) -> Layout:
    if iterable is querysets.ValuesIterable:
        return Record(dict(zip(names, selected, strict=False)))
    if iterable is not querysets.FlatValuesListIterable:
        return selected
    return selected[0]


def _instance(
    info: Any, expressions: list[Any], selected: list[Any], names: dict[int, str], prefix: str
) -> dict[str, Layout]:
    """Returns the members of an instance, and adds the lookup of each of its fields to `names`."""
    members: dict[str, Layout] = {}
    for position in info["select_fields"]:
        name = expressions[position].target.attname
        members[name] = selected[position]
        names.setdefault(position, prefix + name)
    if "password" in members:
        raise UnsupportedQuery(
            f"the page would receive `{prefix}password`; list the fields that it can see with "
            "`.values()` or `.only()`"
        )
    for related in info.get("related_klass_infos", []):
        name = _attribute(related)
        fields = _instance(related, expressions, selected, names, f"{prefix}{name}__")
        key: Any = fields[related["model"]._meta.pk_fields[0].attname]
        members[name] = Record(fields, key)
    return members


def _attribute(related: Any) -> str:
    """The attribute in which `select_related` leaves an instance."""
    # That of a `FilteredRelation` is known only to its setter.
    if isinstance(related["remote_setter"], partial):
        return str(related["remote_setter"].args[0])
    field = related["field"]
    return str(field.remote_field.get_accessor_name() if related["reverse"] else field.name)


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
