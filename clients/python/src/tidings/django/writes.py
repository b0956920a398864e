"""Separates a view's writes from Django's routine ones, for `Tidings-Wrote`."""

import re
from typing import Any

from django.conf import settings

from ..recording.visit import session_snapshot
from .visit import Visit

_TARGET = re.compile(r'(?:INSERT INTO|UPDATE|DELETE FROM) ["`](.+?)["`]')


def is_routine(sql: str) -> bool:
    """True for a write to the session table or a cache table."""
    tables = ["django_session", *(cache.get("LOCATION") for cache in settings.CACHES.values())]
    target = _TARGET.match(sql)
    return target is not None and target[1] in tables


def observe_session(visit: Visit) -> None:
    """Notes the session as the view finds it, without loading it."""
    session: Any = getattr(visit.request, "session", None)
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
    if not (visit.is_htmx and getattr(session, "modified", False)):
        return False
    return session_snapshot(getattr(session, "_session_cache", {})) != visit.initial_session
