"""What Starlette's middleware has put in an ASGI scope: the user, the session and its own order."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from ..recording.configuration import variable
from ..recording.reload import has_csrf_token
from ..recording.user import user_digest
from .visit import Headers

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


def without_session_cookie(headers: Headers, scope: _Scope, is_reload: bool) -> Headers:
    """Takes the headers of a refetch's response."""
    session = scope.get("session")
    needs_token = is_reload and isinstance(session, dict) and has_csrf_token(session)

    def is_dropped(cookie: str) -> bool:
        # A timestamp and a signature follow the session's data.
        if needs_token and cookie.partition(".")[0] not in request_header(scope, b"cookie"):
            return False
        name = cookie.partition("=")[0].strip()
        return "session" in name.lower() or name in _options(scope, "session_cookie")

    return [
        (name, value)
        for name, value in headers
        if not (name.lower() == "set-cookie" and is_dropped(value))
    ]


def request_header(scope: _Scope, name: bytes) -> str:
    """Joins the values as those of `Cookie`, which HTTP/2 can split."""
    return b"; ".join(value for key, value in scope["headers"] if key == name).decode("latin-1")


def _identity(user: Any) -> object:
    with suppress(AttributeError, NotImplementedError):
        return user.identity
    return getattr(user, "username", None)


def _options(scope: _Scope, name: str) -> list[Any]:
    middleware = getattr(scope.get("app"), "user_middleware", [])
    return [entry.kwargs[name] for entry in middleware if name in getattr(entry, "kwargs", {})]
