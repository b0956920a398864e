"""Finds a request's route, also before Django has resolved its URL.

Middleware can run statements before that, and so can a converter or the import of the URLconf.
Django's `resolve` would run those again from within their own statement. So this runs none of the
application's code, and leaves the route unknown where only such code could tell.
"""

from typing import Any, NamedTuple

from django.urls import URLPattern, URLResolver, get_resolver
from django.urls.converters import DEFAULT_CONVERTERS


class Route(NamedTuple):
    """The members of a `ResolverMatch` that the recorder needs."""

    route: str
    func: Any


def find_route(request: Any) -> Route | None:
    """Returns None if there is no route, or if it is not known yet."""
    try:
        if match := request.resolver_match:
            return Route(match.route or "", match.func)
        root = get_resolver(getattr(request, "urlconf", None))
        # Reading this cached property would import the URLconf, or cache half of it.
        entries = vars(root).get("url_patterns", ())
        return _search(entries, request.path_info.removeprefix("/"), "")
    except Exception:
        return None


def _search(entries: Any, path: str, prefix: str) -> Route | None:
    """Raises `LookupError` where the application's code decides."""
    for entry in entries:
        pattern = entry.pattern
        if not pattern.regex.search(path):
            continue
        has_own_converter = any(
            converter not in DEFAULT_CONVERTERS.values()
            for converter in pattern.converters.values()
        )
        if has_own_converter or type(entry) not in (URLPattern, URLResolver):
            raise LookupError
        if not (match := pattern.match(path)):
            continue
        route = prefix + str(pattern).removeprefix("^")
        if isinstance(entry, URLPattern):
            return Route(route, entry.callback)
        if found := _search(entry.url_patterns, match[0], route):
            return found
    return None
