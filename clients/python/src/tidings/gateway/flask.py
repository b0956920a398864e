"""Names Flask's routes and users, and keeps a refetch from its session and from Flask-Caching."""

import sys
from collections.abc import Callable
from functools import cache, wraps
from importlib import import_module
from typing import Any

from ..recording.context import current
from ..recording.reload import has_csrf_token
from ..recording.script import TAG
from ..recording.user import user_digest
from ..recording.visit import session_snapshot
from .helpers import is_refetch, script_tag
from .visit import Visit, current_visit


def observe_flask() -> None:
    """Does nothing unless the application has imported Flask."""
    if flask := sys.modules.get("flask"):
        flask.request_started.connect(_prepare)


def is_outermost(middleware: Any) -> bool:
    """True within a Flask application, unless it has other WSGI middleware outside this one."""
    context = _request_context()
    return bool(context) and (context.app.wsgi_app is middleware or middleware.app is context.app)


def find_user() -> str:
    """Returns the digest of Flask-Login's user or of `session["user_id"]`, or an empty string."""
    session = _session()
    user_id = dict.get(session, "_user_id", dict.get(session, "user_id"))
    return "" if user_id is None else user_digest(user_id, _request_context().app.secret_key)


def _session() -> dict[str, Any]:
    context = _request_context()
    # Using `flask.session`, or the session's own `get`, would add `Vary: Cookie`.
    session = context and vars(context).get("_session", vars(context).get("session"))
    return session if isinstance(session, dict) else {}


def _request_context() -> Any:
    flask = sys.modules.get("flask")
    if not (flask and flask.has_request_context()):
        return None
    return flask.globals.request_ctx._get_current_object()


def _prepare(app: Any, **_extra: Any) -> None:
    """Runs after the session is opened and the URL is matched, and before `before_request`."""
    visit = current_visit()
    if visit is None:
        return
    flask = sys.modules["flask"]
    visit.route = getattr(flask.request.url_rule, "rule", None)
    if "flask_caching" in sys.modules:
        _observe_caches()
    if visit.is_htmx:
        visit.initial_session = session_snapshot(_session())
        _observe_saving(app.session_interface.__class__)
    if visit.is_refetch:
        _skip_saving_on_refetches(app.session_interface.__class__)
        visit.lacked_csrf_token = not has_csrf_token(flask.session)
        # Pending messages are for the next page that the user opens, and stay in the saved session.
        if "_flashes" in flask.session:
            del flask.session["_flashes"]


@cache
def _observe_saving(interface: Any) -> None:
    """Counts changed data as a write, but not the statements that store the session."""
    save = interface.save_session

    @wraps(save)
    def observed_save(*args: Any, **kwargs: Any) -> Any:
        visit = current_visit()
        if not (visit and visit.is_htmx):
            return save(*args, **kwargs)
        has_written = visit.has_written or session_snapshot(_session()) != visit.initial_session
        result = save(*args, **kwargs)
        visit.has_written = has_written
        return result

    interface.save_session = observed_save


@cache
def _skip_saving_on_refetches(interface: Any) -> None:
    save = interface.save_session

    @wraps(save)
    def save_unless_refetch(*args: Any, **kwargs: Any) -> Any:
        return None if is_refetch() and not _has_new_csrf_token() else save(*args, **kwargs)

    interface.save_session = save_unless_refetch


def _has_new_csrf_token() -> bool:
    visit = current.get()
    is_needed = isinstance(visit, Visit) and visit.is_reload and visit.lacked_csrf_token
    return is_needed and has_csrf_token(sys.modules["flask"].session)


@cache
def _observe_caches() -> None:
    """Wraps what `cached` and `memoize` share, and `{% cache %}`."""
    cache_class = sys.modules["flask_caching"].Cache
    is_bypassed = cache_class._bypass_cache

    @wraps(is_bypassed)
    def observed_is_bypassed(*args: Any, **kwargs: Any) -> Any:
        if _bypasses_caches() or is_bypassed(*args, **kwargs):
            return True
        if visit := current_visit():
            visit.may_fill_cache = True
        return False

    cache_class._bypass_cache = observed_is_bypassed
    extension = import_module("flask_caching.jinja2ext").CacheExtension
    render = extension._cache

    @wraps(render)
    def observed_render(*args: Any, caller: Callable[[], str]) -> Any:
        if _bypasses_caches():
            return caller()
        fragment = render(*args, caller=caller)
        # A cached tag has the ID of another page.
        return type(fragment)(TAG.sub(lambda _tag: script_tag(), fragment))

    extension._cache = observed_render


def _bypasses_caches() -> bool:
    """A cached response would get a recording without statements, which never signals."""
    visit = current_visit()
    return bool(visit and visit.is_requested)
