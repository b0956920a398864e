"""What Starlette's middleware has put in an ASGI scope: the user, the session and its own order."""

from collections.abc import Mapping
from contextlib import suppress
from copy import copy
from typing import Any

from ..recording.configuration import variable
from ..recording.hooks import hook_if_imported
from ..recording.renewal import InitialSession
from ..recording.user import user_digest
from .visit import current_visit

_Scope = Mapping[str, Any]


def is_outermost(middleware: object, scope: _Scope) -> bool:
    """True if no known layer can refuse a request unseen. Takes the scope as it arrives."""
    if scope.keys() & {"router", "session", "user"}:
        return False
    if "app" not in scope:
        return True
    # `ServerErrorMiddleware` is always first, and a handler of its errors can choose any status.
    if getattr(scope["app"], "exception_handlers", {}).keys() & {500, Exception}:
        return False
    entries = getattr(scope["app"], "user_middleware", [])
    return bool(entries) and entries[0].cls is type(middleware)


def find_user(scope: _Scope) -> str:
    """Returns the digest of the signed-in user, or an empty string."""
    session = scope.get("session")
    # The session's own `get` could load it, or add `Vary: Cookie`.
    user_id = dict.get(session, "user_id") if isinstance(session, dict) else None
    if user_id is None and getattr(scope.get("user"), "is_authenticated", False):
        user_id = _identity(scope["user"])
    secrets = _options(scope, "secret_key") or [variable("TIDINGS_TOKEN")]
    return user_digest(user_id, secrets[0])


def observe_sessions() -> None:
    hook_if_imported("starlette.middleware.sessions", "SessionMiddleware.__call__", _guard_session)


async def _guard_session(call: Any, middleware: Any, scope: Any, receive: Any, send: Any) -> None:
    """Runs around `SessionMiddleware`, and skips its cookie if a refetch has only renewed it."""
    visit = current_visit()
    if not (visit and visit.needs_start and scope["type"] == "http"):
        await call(middleware, scope, receive, send)
        return
    prefix = f"{middleware.session_cookie}="
    cookies = request_header(scope, "cookie").split(";")
    has_cookie = any(cookie.strip().startswith(prefix) for cookie in cookies)

    async def app(scope: Any, receive: Any, send_with_cookie: Any) -> None:
        visit.watch_session(scope["session"], lambda: scope["session"])
        if not visit.is_refetch:
            await middleware.app(scope, receive, send_with_cookie)
            return
        is_dead = has_cookie and not scope["session"]
        initial = InitialSession(scope["session"], is_dead=is_dead, is_reload=visit.is_reload)

        async def send_guarded(message: Any) -> None:
            is_start = message["type"] == "http.response.start"
            if is_start:
                visit.session_changes.restore_tokens()
            is_renewal = is_start and not initial.undo_renewal(scope["session"])
            if is_start and initial.needs_spare_cookie:
                visit.saved_cookie_name = middleware.session_cookie
                visit.needs_spare_cookie = True
            await (send if is_renewal else send_with_cookie)(message)

        await middleware.app(scope, receive, send_guarded)

    # Requests share the middleware.
    guarded = copy(middleware)
    guarded.app = app
    await call(guarded, scope, receive, send)


def request_header(scope: _Scope, name: str) -> str:
    """Joins the values as those of `Cookie`, which HTTP/2 can split."""
    wanted = name.encode()
    return b"; ".join(value for key, value in scope["headers"] if key == wanted).decode("latin-1")


def _identity(user: Any) -> object:
    with suppress(AttributeError, NotImplementedError):
        return user.identity
    return getattr(user, "username", None)


def _options(scope: _Scope, name: str) -> list[Any]:
    middleware = getattr(scope.get("app"), "user_middleware", [])
    return [entry.kwargs[name] for entry in middleware if name in getattr(entry, "kwargs", {})]
