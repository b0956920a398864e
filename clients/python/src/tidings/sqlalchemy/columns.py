"""Names a statement's columns as SQLAlchemy does, and reproduces its result processors."""

import inspect
import json
from functools import partial
from typing import Any

from sqlalchemy import types
from sqlalchemy.orm import Bundle

from ..errors import UnsupportedQuery
from ..orm import decoders
from ..orm.decoders import Decoder
from ..orm.load_hooks import load_hook_refusal
from ..orm.statement import Output
from ..transport import Json

_FRACTION_DIGITS = 6
_SELECT_COLUMNS = "select columns instead, as in `select(Issue.id, User.name)`"
_SEND_STORED = "leave it out, or send the stored value with `cast(column, Text)`"


def outputs(compiled: Any, is_session: bool) -> list[Output]:
    """Describes the columns. Only a session turns them into entities and attribute names."""
    columns = compiled._result_columns
    if not compiled._ordered_columns or compiled._textual_ordered_columns:
        raise UnsupportedQuery(f"the statement's columns are written as text; {_SELECT_COLUMNS}")
    entities = getattr(compiled.compile_state, "_entities", []) if is_session else []
    if any(isinstance(entity.expr, Bundle) for entity in entities):
        raise UnsupportedQuery(f"a bundle or composite is built in Python; {_SELECT_COLUMNS}")
    if any(hasattr(entity, "path") for entity in entities):
        names = _attribute_names(compiled.compile_state, columns)
    elif entities:
        names = [entity._label_name for entity in entities]
    else:
        names = [column.keyname for column in columns]
    if not all(names) or not len(set(names)) == len(names) == len(columns):
        raise UnsupportedQuery("a column has no name of its own; give each a different `label()`")
    return [
        Output(str(name), partial(_decoder, column.type, compiled.dialect))
        for name, column in zip(names, columns, strict=True)
    ]


def check_load_hooks(compiled: Any, session: Any) -> None:
    """Refuses an entity whose mapper or session runs code when it is loaded."""
    for entity in getattr(compiled.compile_state, "_entities", []):
        if not hasattr(entity, "path"):
            continue
        mapper = entity.mapper
        hooks = {
            "its reconstructor": [mapper._reconstructor],
            "a `load` listener": mapper.class_manager.dispatch.load,
            "a `loaded_as_persistent` listener": session.dispatch.loaded_as_persistent,
        }
        for hook, listeners in hooks.items():
            # SQLAlchemy wraps a listener, and has some of its own.
            if any(listener and _is_application_code(listener) for listener in listeners):
                raise load_hook_refusal(mapper.class_, hook, "`select(Issue.id, Issue.title)`")


def _attribute_names(state: Any, columns: list[Any]) -> list[str]:
    """Finds the attribute of the selected entity into which each column is loaded."""
    entity, *others = state._entities
    if others:
        raise UnsupportedQuery(f"an entity must be selected alone; {_SELECT_COLUMNS}")
    mapper = entity.mapper
    if len(mapper.self_and_descendants) > 1:
        raise UnsupportedQuery(f"the entity's attributes depend on its subclass; {_SELECT_COLUMNS}")
    loaded = state.attributes[("memoized_setups", entity.path.path)]
    attributes = {column: attribute.key for attribute, column in loaded.items()}
    names = [
        next((attributes[source] for source in column.objects if source in attributes), "")
        for column in columns
    ]
    if not all(names) or _has_eager_option(state):
        raise UnsupportedQuery(
            "the statement loads more than the entity's columns, such as a relationship; use "
            f"`lazyload('*')` and a second live query, or {_SELECT_COLUMNS}"
        )
    for name in names:
        if name.startswith("_"):
            raise UnsupportedQuery(f"the page would receive the private {name}; `defer()` it")
    return names


def _is_application_code(listener: Any) -> bool:
    function = listener
    if getattr(listener, "__module__", "") == "sqlalchemy.orm.events":
        function = inspect.getclosurevars(listener).nonlocals.get("fn", listener)
    return not getattr(function, "__module__", "").startswith("sqlalchemy.")


def _has_eager_option(state: Any) -> bool:
    return any(
        dict(option.strategy or ()).get("lazy") in ("immediate", "joined", "selectin", "subquery")
        for key, option in state.attributes.items()
        if isinstance(key, tuple) and key[0] == "loader"
    )


def _decoder(declared: Any, dialect: Any, column: Json) -> Decoder:
    kind = _stored_type(declared, dialect)
    if isinstance(kind, types.ARRAY):
        kind = _stored_type(kind.item_type, dialect)
    return decoders.elementwise(_value_decoder(kind, dialect, column), column)


def _stored_type(declared: Any, dialect: Any) -> Any:
    """Resolves variants and decorators, and refuses the application's own result processors."""
    kind = declared.dialect_impl(dialect)
    while True:
        if isinstance(kind, types.PickleType):
            raise UnsupportedQuery("only Python can read a pickle; store JSON, or leave it out")
        is_decorator = isinstance(kind, types.TypeDecorator)
        if (
            not kind.result_processor.__module__.startswith("sqlalchemy.")
            or (is_decorator and kind._has_result_processor)
            or getattr(kind, "_reg", None)
        ):
            raise UnsupportedQuery(f"{type(kind).__name__} converts it in Python; {_SEND_STORED}")
        if not is_decorator or isinstance(kind, types.Interval):
            return kind
        kind = kind.impl_instance


def _value_decoder(kind: Any, dialect: Any, column: Json) -> Decoder:
    is_sqlite = dialect.name == "sqlite"
    match kind:
        case types.Enum():
            return _enum_decoder(kind)
        case types.Interval() if column["db_type"] != "interval":
            return decoders.EPOCH_INTERVAL
        case types.Uuid() if column["db_type"] != "uuid":
            return decoders.HYPHENATE_UUID
        case types.JSON() if not _is_plain_parser(dialect._json_deserializer or json.loads):
            raise UnsupportedQuery(f"`json_deserializer` converts it in Python; {_SEND_STORED}")
        case types.Numeric() | types.Float() if not kind.asdecimal:
            return ["number"]
        case types.Numeric() | types.Float() if (
            is_sqlite or column["db_type"] in decoders.FLOAT_TYPES
        ):
            places = kind._effective_decimal_return_scale
            return [*decoders.ALL_DIGITS, *decoders.round_half_even(places)]
        case _ if not is_sqlite:
            return decoders.postgres_value(column, _FRACTION_DIGITS, "+00:00")
        case types.JSON():
            return [] if column["type"] == "json" else ["parse"]
        case types.Integer() if column["type"] == "any":
            # An integer above 2^53 arrives as a string.
            return ["tryParse"]
        case types._Binary():
            return decoders.BASE64
        case types.Boolean():
            return ["boolean"]
        case types.DateTime() | types.Time():
            return decoders.iso_time(_FRACTION_DIGITS)
    return decoders.sqlite_value(column)


def _is_plain_parser(loads: object) -> bool:
    return loads is json.loads or getattr(loads, "__module__", None) in ("orjson", "ujson")


def _enum_decoder(kind: Any) -> Decoder:
    if not kind.enum_class:
        return []
    values = {label: kind._object_lookup[label].value for label in kind.enums}
    if not all(isinstance(value, str | int | float | None) for value in values.values()):
        raise decoders.unsupported_type(kind.enum_class.__name__)
    return [{"lookup": values}]
