"""Keeps a refetch from renewing the session, from consuming messages, and from getting a 304.

It never deletes the session's cookie. Signing in or changing a password makes the user's other tabs
refetch with the old cookie, so that could sign the user out.
"""

from functools import cache, partial
from typing import Any

from django.conf import settings
from django.contrib.sessions.backends import signed_cookies

from ..recording.renewal import InitialSession, is_resent
from ..recording.spare_cookie import spare_cookie
from .visit import current_visit


def prepare(request: Any, is_reload: bool) -> None:
    """Runs before the other middleware."""
    for header in ("HTTP_IF_NONE_MATCH", "HTTP_IF_MODIFIED_SINCE"):
        request.META.pop(header, None)
    vars(request).pop("headers", None)
    request._tidings_is_reload = is_reload
    request._tidings_session_guard = None
    # The session and the messages do not exist yet, and middleware can respond without a view.
    request.__class__ = _refetch_class(request.__class__)
    for name, value in list(vars(request).items()):
        _guard(request, name, value)


def complete(request: Any, response: Any) -> None:
    """Runs after the other middleware."""
    guard = request._tidings_session_guard
    received = request.META.get("HTTP_COOKIE", "")
    for name, cookie in list(response.cookies.items()):
        if guard and name == settings.SESSION_COOKIE_NAME:
            is_kept = guard.has_saved and cookie.value
            if is_kept and guard.needs_spare_cookie:
                spare_name, value = spare_cookie(name, cookie.value, received)
                response.cookies[spare_name] = value
                response.cookies[spare_name].update(cookie)
                is_kept = False
        else:
            is_kept = not is_resent(cookie.OutputString(), received)
        if not is_kept:
            del response.cookies[name]
    response["Cache-Control"] = "no-store"
    del response["Expires"]


@cache
def _refetch_class(base: Any) -> type:
    def set_attribute(request: Any, name: str, value: Any) -> None:
        _guard(request, name, value)
        base.__setattr__(request, name, value)

    return type(base.__name__, (base,), {"__setattr__": set_attribute})


def _guard(request: Any, name: str, value: Any) -> None:
    if name == "session" and hasattr(value, "cycle_key"):
        request._tidings_session_guard = _SessionGuard(request, value)
    elif name == "_messages" and hasattr(value, "_queued_messages"):
        # Pending messages are for the next page that the user opens.
        value._loaded_data = []
        value.update = lambda _response: None


class _SessionGuard:
    """Skips a `save` that would only renew the session. It does not load the session itself."""

    def __init__(self, request: Any, session: Any) -> None:
        self.has_saved = False
        self._session = session
        self._key = session.session_key
        self._has_cookie = bool(self._key or request.COOKIES.get(settings.SESSION_COOKIE_NAME))
        self._is_reload = request._tidings_is_reload
        self._initial: InitialSession | None = None
        if hasattr(session, "_session_cache") or not self._key:
            self._note(getattr(session, "_session_cache", {}))
        session.load = partial(self._load, session.load)
        session.save = partial(self._save, session.save)
        # These are new in Django 5.1.
        if hasattr(session, "aload"):
            session.aload = partial(self._load_async, session.aload)
            session.asave = partial(self._save_async, session.asave)

    @property
    def needs_spare_cookie(self) -> bool:
        return bool(self._initial and self._initial.needs_spare_cookie)

    def _load(self, load: Any) -> dict[str, Any]:
        return self._note(load())

    async def _load_async(self, load: Any) -> dict[str, Any]:
        return self._note(await load())

    def _save(self, save: Any, must_create: bool = False) -> None:
        if must_create or self._needs_save():
            save(must_create=must_create)

    async def _save_async(self, save: Any, must_create: bool = False) -> None:
        if must_create or self._needs_save():
            await save(must_create=must_create)

    def _note(self, data: dict[str, Any]) -> dict[str, Any]:
        if self._initial is None:
            session = self._session
            # That store keeps a key with a bad signature, and marks the session instead.
            is_invalid = isinstance(session, signed_cookies.SessionStore) and session.modified
            is_dead = self._has_cookie and not data and (is_invalid or not session.session_key)
            self._initial = InitialSession(data, is_dead=is_dead, is_reload=self._is_reload)
        return data

    def _needs_save(self) -> bool:
        if visit := current_visit():
            visit.session_changes.restore_tokens()
        data = getattr(self._session, "_session_cache", None)
        key = self._session.session_key
        if not self._has_cookie:
            self.has_saved = True
        elif self._initial is None:
            # `clear` replaces the data without loading it.
            self.has_saved |= data is not None
        else:
            # `flush` removes the key, as when the password has changed.
            self._initial.is_dead |= not key
            has_new_key = key != self._key and not self._initial.is_dead
            self.has_saved |= self._initial.undo_renewal(data or {}) or has_new_key
        return self.has_saved
