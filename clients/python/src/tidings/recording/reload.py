"""Recognises a reload by the page's script, which counts as a refetch but cannot send a header."""

from typing import Any


def is_reload(cookies: str, fetch_mode: str, accept: str) -> bool:
    """Takes the headers `Cookie`, `Sec-Fetch-Mode` and `Accept` of a GET request."""
    is_navigation = fetch_mode == "navigate" if fetch_mode else "text/html" in accept
    return is_navigation and "tidings-reload=1" in map(str.strip, cookies.split(";"))


def mark_reload(environ: dict[str, Any]) -> bool:
    """Adds `Tidings-Refetch` to the WSGI variables of a reload. True if it is one."""
    names = ("HTTP_COOKIE", "HTTP_SEC_FETCH_MODE", "HTTP_ACCEPT")
    if not is_reload(*(environ.get(name, "") for name in names)):
        return False
    environ["HTTP_TIDINGS_REFETCH"] = "1"
    return True
