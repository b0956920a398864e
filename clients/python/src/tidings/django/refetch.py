"""Keeps a refetch from acting as a visit, and from being answered with 304.

Its session is read-only, apart from deletion, and it sends no session cookie. Signing in or
changing a password makes the user's other tabs refetch with the old cookie, so even a response that
deletes that cookie could sign the user out.
"""

from functools import cache, partial
from typing import Any

from django.conf import settings
from django.middleware.csrf import CSRF_SESSION_KEY

from ..recording.visit import RECORDER_HEADER


def prepare(request: Any, is_reload: bool) -> None:
    """Runs before the other middleware."""
    for header in ("HTTP_IF_NONE_MATCH", "HTTP_IF_MODIFIED_SINCE"):
        request.META.pop(header, None)
    vars(request).pop("headers", None)
    request._tidings_is_reload = is_reload
    request._tidings_has_saved = False
    # The session and the messages do not exist yet, and middleware can respond without a view.
    request.__class__ = _refetch_class(request.__class__)
    for name, value in vars(request).items():
        _disarm(request, name, value)


def complete(request: Any, response: Any) -> None:
    """Runs after the other middleware."""
    response[RECORDER_HEADER] = "1"
    if not request._tidings_has_saved:
        response.cookies.pop(settings.SESSION_COOKIE_NAME, None)
    if settings.CSRF_COOKIE_NAME in request.COOKIES:
        response.cookies.pop(settings.CSRF_COOKIE_NAME, None)
    response["Cache-Control"] = "no-store"
    del response["Expires"]


@cache
def _refetch_class(base: Any) -> type:
    def set_attribute(request: Any, name: str, value: Any) -> None:
        _disarm(request, name, value)
        base.__setattr__(request, name, value)

    return type(base.__name__, (base,), {"__setattr__": set_attribute})


def _disarm(request: Any, name: str, value: Any) -> None:
    if name == "session" and hasattr(value, "cycle_key"):
        needs_token = request._tidings_is_reload and settings.CSRF_USE_SESSIONS
        lacks_token = needs_token and CSRF_SESSION_KEY not in value
        value.save = partial(_save_new_token, request, value.save) if lacks_token else _skip
        value.cycle_key = _skip
        value.asave = value.acycle_key = _skip_async
    elif name == "_messages" and hasattr(value, "_queued_messages"):
        # Pending messages are for the next page that the user opens.
        value._loaded_data = []
        value.update = _skip


def _save_new_token(request: Any, save: Any, *args: Any, **kwargs: Any) -> None:
    """The forms of a reloaded page would be refused if their CSRF token were discarded."""
    if CSRF_SESSION_KEY in request.session:
        request._tidings_has_saved = True
        save(*args, **kwargs)


def _skip(*_args: Any, **_kwargs: Any) -> None:
    return None


async def _skip_async(*_args: Any, **_kwargs: Any) -> None:
    return None
