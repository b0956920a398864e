"""Separates a view's writes from Django's routine ones, and watches its session."""

import re
from typing import Any

from django.conf import settings

from ..recording.hooks import hook, imported
from ..recording.visit import session_snapshot
from .visit import Visit, current_visit

_TARGET = re.compile(r'(?:INSERT INTO|UPDATE|DELETE FROM) ["`](.+?)["`]')


def is_routine(sql: str) -> bool:
    """True for a write to the session table or a cache table."""
    tables = ["django_session", *(cache.get("LOCATION") for cache in settings.CACHES.values())]
    target = _TARGET.match(sql)
    return target is not None and target[1] in tables


def observe_session_store() -> None:
    """Middleware can load and change the session before any view runs."""
    if store := getattr(imported(settings.SESSION_ENGINE), "SessionStore", None):
        hook(store, "load", _load)
        # It is new in Django 5.1.
        if hasattr(store, "aload"):
            hook(store, "aload", _load_async)


def _load(load: Any, session: Any, *args: Any, **kwargs: Any) -> object:
    return _watch(session, load(session, *args, **kwargs))


async def _load_async(load: Any, session: Any) -> object:
    return _watch(session, await load(session))


def _watch(session: Any, data: object) -> object:
    visit = current_visit()
    if visit and getattr(visit.request, "session", None) is session:
        visit.watch_session(data, lambda: getattr(session, "_session_cache", None))
    return data


def observe_session(visit: Visit) -> None:
    """Notes the session as the view finds it, without loading it."""
    session: Any = getattr(visit.request, "session", None)
    # Middleware outside ours can have loaded it.
    if hasattr(session, "_session_cache") and session.session_key:
        _watch(session, session._session_cache)
    elif hasattr(session, "cycle_key") and not session.session_key:
        # A new session is never loaded.
        _watch(session, {})
    if not (visit.is_htmx and hasattr(session, "cycle_key")):
        return

    def note(data: dict[str, Any]) -> dict[str, Any]:
        visit.initial_session = visit.initial_session or session_snapshot(data)
        return data

    if hasattr(session, "_session_cache") or not session.session_key:
        note(getattr(session, "_session_cache", {}))
    else:
        load = session.load
        session.load = lambda: note(load())


def has_changed_session(visit: Visit) -> bool:
    """`modified` alone would include a renewal or a message."""
    session = getattr(visit.request, "session", None)
    if not visit.is_htmx or visit.writes or not getattr(session, "modified", False):
        return False
    return session_snapshot(getattr(session, "_session_cache", {})) != visit.initial_session
