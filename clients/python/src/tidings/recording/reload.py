"""Recognises a reload by the page's script, which counts as a refetch but cannot send a header."""

import re
from collections.abc import Callable
from functools import partial
from typing import Any
from urllib.parse import unquote

from .visit import wsgi_header

_URL_COOKIE = re.compile(r"(?:^|;)\s*tidings-reload-url=([^;\s]+)")


def is_reload(header: Callable[[str], str], path: str, query: str) -> bool:
    """Takes a GET request, with its decoded path and its raw query."""
    mode = header("sec-fetch-mode")
    is_navigation = mode == "navigate" if mode else "text/html" in header("accept")
    cookies = header("cookie")
    if not (is_navigation and "tidings-reload=1" in map(str.strip, cookies.split(";"))):
        return False
    url = _URL_COOKIE.search(cookies)
    if url is None:
        return True
    reloaded_path, _mark, reloaded_query = map(unquote, unquote(url[1]).partition("?"))
    # A proxy can have removed a prefix.
    is_same_path = reloaded_path == path or len(path) > 1 and reloaded_path.endswith(path)
    return is_same_path and reloaded_query == unquote(query)


def mark_reload(environ: dict[str, Any], path: str) -> bool:
    """Adds `Tidings-Refetch` to the WSGI variables of a reload. True if it is one."""
    if not is_reload(partial(wsgi_header, environ), path, environ.get("QUERY_STRING", "")):
        return False
    environ["HTTP_TIDINGS_REFETCH"] = "1"
    return True
