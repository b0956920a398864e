"""Keeps a stopped write out of Django's error reporting, and replaces its response."""

from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from functools import partial
from importlib import import_module
from typing import Any

from django.core.handlers import exception
from django.http import HttpResponse
from django.utils.log import AdminEmailHandler

from ..recording.context import call_for
from ..recording.guard import Guard, current_guard
from ..recording.hooks import hook


def observe_exceptions() -> None:
    hook(exception, "response_for_exception", _respond)
    # A view can import it too late for `observe_effects`. It is new in Django 6.0.
    with suppress(ImportError):
        import_module("django.tasks")
    # The report of a real error is no mail of the view.
    hook(AdminEmailHandler, "emit", partial(call_for, None))


def guard_response(response: Any, guard: Guard, is_outermost: bool) -> None:
    """Takes the final response. The guard lasts until that is closed."""
    if guard.is_stopped:
        _refuse(response, guard)
    elif response.streaming and getattr(response, "file_to_stream", None) is None:
        stream = _guard_async_stream if response.is_async else _guard_stream
        response.streaming_content = stream(response.streaming_content, guard, is_outermost)
        if not is_outermost:
            return
    # Outer middleware could replace the response, or pickle it.
    if is_outermost:
        response.close = partial(_close, response, response.close, guard)
    else:
        guard.close()


def _respond(respond: Callable[..., Any], request: Any, error: Exception) -> Any:
    guard = current_guard()
    return HttpResponse(status=503) if guard and guard.is_stopped else respond(request, error)


def _refuse(response: Any, guard: Guard) -> None:
    response.status_code, headers = guard.refusal(response.items())
    setattr(response, "streaming_content" if response.streaming else "content", [])
    for name in list(response.headers):
        del response[name]
    for name, value in headers:
        response[name] = value
    response._has_been_logged = True


def _close(response: Any, close: Callable[[], None], guard: Guard) -> None:
    # The reference cycle would keep the body in memory.
    vars(response).pop("close", None)
    try:
        with guard.containing():
            close()
    finally:
        guard.close()


def _guard_stream(chunks: Any, guard: Guard, awaits_close: bool) -> Any:
    try:
        yield from guard.guard_stream(chunks)
    finally:
        if not awaits_close:
            guard.close()


async def _guard_async_stream(
    chunks: AsyncIterator[bytes], guard: Guard, awaits_close: bool
) -> AsyncIterator[bytes]:
    try:
        while True:
            chunk = None
            with guard.containing():
                chunk = await anext(chunks, None)
            guard.abort_if_stopped()
            if chunk is None:
                return
            yield chunk
    finally:
        # The ASGI handler does not close a response after an exception.
        if guard.is_stopped or not awaits_close:
            guard.close()
