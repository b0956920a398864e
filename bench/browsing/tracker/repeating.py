"""The baseline of a view that subscribes: with `?twice`, its statements are run again after it."""

from collections.abc import Callable
from typing import Any

from django.db import connection
from django.http import HttpRequest, HttpResponse

View = Callable[[HttpRequest], HttpResponse]


def middleware(get_response: View) -> View:
    def respond(request: HttpRequest) -> HttpResponse:
        if "twice" not in request.GET:
            return get_response(request)
        statements = []

        def record(execute: Callable[..., Any], sql: str, params: Any, *rest: Any) -> Any:
            statements.append((sql, params))
            return execute(sql, params, *rest)

        with connection.execute_wrapper(record):
            response = get_response(request)
        with connection.cursor() as cursor:
            for sql, params in statements:
                cursor.execute(sql, params)
        return response

    return respond
