"""The body and the response of `POST /v1/live`."""

import base64
import logging
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import TypedDict
from uuid import UUID

from .transport import Json

# About one line of a log, and enough of an ORM's statement to show its table.
_LABEL_LEN_MAX = 120


class LiveOptions(TypedDict, total=False):
    """The keyword arguments of every `live` function. Either `user` or `public` is required."""

    user: str | int | UUID | None
    """The ID of the only user who can subscribe."""
    public: bool
    """True if anyone who has the handle can subscribe."""
    tenant: str | int | UUID | None
    """Only callers of this tenant can subscribe. `auth.tenant_claim` names their claim."""
    name: str | None
    """What the console and the log call the query, such as its route's pattern."""
    key: Sequence[str | int]
    """The columns that identify a row, by name or index. By default they are inferred."""
    ttl_s: int
    """How long the handle lasts: an hour by default, and at most a day."""
    refresh: str
    """An interval such as `"1m"`. It allows the database's clock in the query."""
    fixed_time: bool
    """True if times among the parameters are meant to stay fixed, and so need no early renewal."""
    connection: Mapping[str, object]
    """The state of the application's connection, which the ORM adapters read themselves.

    Plain SQL on Postgres requires it. `{}` reads with the role and settings of Tidings.
    """
    schema: str | Sequence[str]
    """Postgres: the search path."""
    role: str
    """Postgres: the role to read as, under row-level security."""
    claims: Mapping[str, object]
    """What that role's policies find in `request.jwt.claims`."""


def check_options(options: LiveOptions) -> None:
    """Rejects unknown options, and those that do not say who can subscribe."""
    if unknown := options.keys() - LiveOptions.__optional_keys__:
        raise TypeError(f"live() got an unexpected keyword argument {min(unknown)!r}")
    if isinstance(options.get("key"), str):
        raise TypeError(f"`key` must be a list of columns, such as [{options['key']!r}]")
    user = options.get("user")
    if options.get("public") is True:
        if user is not None:
            raise ValueError("pass either `user` or `public=True`, not both")
    elif user is None or user == "":
        raise ValueError(
            f"`user` is {user!r}, as for a visitor who is not signed in; require a login and pass "
            "the user's ID, or pass `public=True` if anyone can see these rows"
        )
    elif isinstance(user, bool) or not isinstance(user, str | int | UUID):
        raise TypeError(f"`user` must be an ID, such as `user.pk`, found {type(user).__name__}")
    tenant = options.get("tenant")
    if isinstance(tenant, bool) or not isinstance(tenant, str | int | UUID | None):
        raise TypeError(f"`tenant` must be an ID, such as `org.pk`, found {type(tenant).__name__}")


def request_body(sql: str, params: Sequence[object], options: LiveOptions) -> Json:
    """Validates and encodes a request."""
    check_options(options)
    if isinstance(params, str | bytes | Mapping):
        raise TypeError("`params` must be a list, with one value for each placeholder")
    body: Json = {**options, "sql": sql, "params": [encode_parameter(value) for value in params]}
    if body.get("user") is not None:
        body["user"] = str(body["user"])
    if (tenant := body.pop("tenant", None)) is not None:
        body["tenant"] = str(tenant)
    if body.get("name") is None:
        body.pop("name", None)
    return body


def reader_of(options: LiveOptions) -> dict[str, str]:
    """The audience, which a page compares with its first token in order to keep the rows."""
    claims = {"sub": options.get("user"), "tenant": options.get("tenant")}
    return {name: str(value) for name, value in claims.items() if value is not None}


def parse_response(response: Json) -> Json:
    """Returns the response if it is a live query."""
    if not isinstance(response["handle"], str) or not isinstance(response["columns"], list):
        raise TypeError("`handle` must be a string, and `columns` an array")
    return response


@lru_cache(maxsize=256)
def warn_once(warning: str, query: str) -> None:
    """Logs the server's warning about `query`, which is a name or else a statement."""
    line = " ".join(query.split())
    label = f"{line[:_LABEL_LEN_MAX]}..." if len(line) > _LABEL_LEN_MAX else line
    logging.getLogger("tidings").warning("%s, in: %s", warning, label)


def encode_parameter(value: object) -> object:
    """Returns the JSON form of a value in `params`."""
    if isinstance(value, bytes | bytearray | memoryview):
        return {"$bytes": base64.b64encode(value).decode()}
    if isinstance(value, int) and value.bit_length() > 53:
        return {"$int": str(value)}
    if value is None or isinstance(value, str | int | float | list | tuple | dict):
        return value
    raise TypeError(
        f"a parameter has the type {type(value).__name__}; pass it as a string, in the format "
        "that the database stores"
    )
