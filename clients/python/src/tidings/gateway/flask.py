"""Names Flask's routes and users, and keeps a refetch from renewing its session."""

import sys
from functools import partial
from typing import Any

from ..recording.guard import current_guard
from ..recording.hooks import hook
from ..recording.renewal import InitialSession
from ..recording.user import user_digest
from ..recording.visit import session_snapshot
from ..recording.writes import current_writes
from .engines import session_tables
from .flask_caching import observe_caches
from .visit import current_visit, route_name
from .writes import Writes


def observe_flask() -> None:
    """Does nothing unless the application has imported Flask."""
    if flask := sys.modules.get("flask"):
        flask.request_started.connect(_prepare)
        for name in ("handle_exception", "handle_user_exception"):
            hook(flask.Flask, name, _handle_exception)


def is_testing(app: Any) -> bool:
    """Takes a Flask application or its `wsgi_app`."""
    return getattr(getattr(app, "__self__", app), "testing", False) is True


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


def _handle_exception(handle: Any, app: Any, error: Exception) -> Any:
    """Keeps a stopped write from the application's error handlers, signals and log."""
    guard = current_guard()
    return app.response_class(status=503) if guard and guard.is_stopped else handle(app, error)


def _prepare(app: Any, **_extra: Any) -> None:
    """Runs after the session is opened and the URL is matched, and before `before_request`."""
    visit = current_visit()
    if current_writes() or visit and (visit.is_htmx or visit.is_refetch):
        hook(app.session_interface.__class__, "save_session", _save_session)
    # This is Flask-Session's store.
    if model := getattr(app.session_interface, "sql_session_model", None):
        session_tables.add(model.__table__.name.lower())
    route = getattr(sys.modules["flask"].request.url_rule, "rule", None)
    if guard := current_guard():
        guard.route = partial(route_name, route)
    if visit is None:
        return
    visit.route = route
    observe_caches(app)
    if visit.needs_start:
        session = _session()
        visit.watch_session(session, lambda: session)
    if visit.is_htmx:
        visit.initial_session = session_snapshot(_session())
    if visit.is_refetch and visit.session_guard is None:
        visit.session_guard = _SessionGuard(app, _request_context(), visit.is_reload)


def _save_routinely(save: Any, *arguments: Any) -> Any:
    """The statements that store a session are no writes of the view."""
    writes = current_writes()
    if not isinstance(writes, Writes) or writes.is_paused:
        return save(*arguments)
    # A store that shares the view's ORM session would flush its changes too.
    writes.note_unflushed_changes()
    writes.is_paused = True
    try:
        return save(*arguments)
    finally:
        writes.is_paused = False


def _save_session(save: Any, interface: Any, app: Any, session: Any, response: Any) -> Any:
    save = partial(_save_routinely, save)
    visit = current_visit()
    if visit is None:
        return save(interface, app, session, response)
    if visit.is_htmx and session_snapshot(_session()) != visit.initial_session:
        visit.has_written = True
    # A subrequest has another session.
    if (guard := visit.session_guard) and guard.session is session:
        # An interface can call that of its base class, which can be hooked too.
        visit.session_guard = None
        visit.session_changes.restore_tokens()
        if not guard.undo_renewal():
            return None
        visit.saved_cookie_name = guard.cookie_name
        visit.needs_spare_cookie = guard.initial.needs_spare_cookie
    # Changed data counts as a write, but not the statements that store the session.
    has_written = visit.has_written
    result = save(interface, app, session, response)
    visit.has_written = has_written
    return result


class _SessionGuard:
    """The session of a refetch. With a store such as Flask-Session's, it has a `sid`."""

    def __init__(self, app: Any, context: Any, is_reload: bool) -> None:
        self.session = session = context.session
        self.cookie_name = app.session_interface.get_cookie_name(app)
        self._reopen = partial(app.session_interface.open_session, app, context.request)
        self._sid = getattr(session, "sid", None)
        cookie = context.request.cookies.get(self.cookie_name, "")
        self._is_stored = self._sid is not None and str(self._sid) in cookie
        # Such a store starts a new session with `_permanent`.
        has_data = bool(set(session) - {"_permanent"} if self._sid else len(session))
        is_dead = bool(cookie) and not (has_data or self._is_stored)
        # Pending messages are for the next page that the user opens.
        self._flashes = session.pop("_flashes") if "_flashes" in session else None
        self.initial = InitialSession(session, is_dead=is_dead, is_reload=is_reload)

    def undo_renewal(self) -> bool:
        """True if the session must still be saved."""
        session = self.session
        if "_flashes" in session:
            del session["_flashes"]
        is_changed = self.initial.undo_renewal(session)
        if self._flashes:
            session["_flashes"] = self._flashes
        if getattr(session, "sid", None) != self._sid:
            return is_changed or not self.initial.is_dead
        return is_changed and not self._was_deleted()

    def _was_deleted(self) -> bool:
        """Saving a session would undo a sign-out during the refetch."""
        return self._is_stored and getattr(self._reopen(), "sid", None) != self._sid
