"""Keeps a refetch from acting as a visit, and from being answered with 304.

Its session is read-only, apart from deletion, and it sends no session cookie. Signing in or
changing a password makes the user's other tabs refetch with the old cookie, so even a response that
deletes that cookie could sign the user out.
"""

from functools import cache
from typing import Any

from django.conf import settings


def prepare(request: Any) -> None:
    """Runs before the other middleware."""
    for header in ("HTTP_IF_NONE_MATCH", "HTTP_IF_MODIFIED_SINCE"):
        request.META.pop(header, None)
    vars(request).pop("headers", None)
    # The session and the messages do not exist yet, and middleware can respond without a view.
    request.__class__ = _refetch_class(request.__class__)
    for name, value in vars(request).items():
        _disarm(name, value)


def complete(request: Any, response: Any) -> None:
    """Runs after the other middleware."""
    response.cookies.pop(settings.SESSION_COOKIE_NAME, None)
    if settings.CSRF_COOKIE_NAME in request.COOKIES:
        response.cookies.pop(settings.CSRF_COOKIE_NAME, None)
    response["Cache-Control"] = "no-store"
    del response["Expires"]


@cache
def _refetch_class(base: Any) -> type:
    def set_attribute(request: Any, name: str, value: Any) -> None:
        _disarm(name, value)
        base.__setattr__(request, name, value)

    return type(base.__name__, (base,), {"__setattr__": set_attribute})


def _disarm(name: str, value: Any) -> None:
    if name == "session" and hasattr(value, "cycle_key"):
        value.save = value.cycle_key = _skip
        value.asave = value.acycle_key = _skip_async
    elif name == "_messages" and hasattr(value, "_queued_messages"):
        # Pending messages are for the next page that the user opens.
        value._loaded_data = []
        value.update = _skip


def _skip(*_args: Any, **_kwargs: Any) -> None:
    return None


async def _skip_async(*_args: Any, **_kwargs: Any) -> None:
    return None
