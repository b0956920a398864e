"""Lets a refetch with a permit renew Flask-Caching's views and fragments, and reports other hits.

The decorators can be applied before the middleware exists, and no signal of theirs can reject an
entry. So this wraps the backend's `get`, and finds the decorator or the block among its callers.
"""

import inspect
import sys
from collections.abc import Callable, Mapping
from datetime import timedelta
from itertools import islice
from traceback import walk_stack
from typing import Any

from ..recording.content import TAG, content_of
from ..recording.hooks import hook, hook_if_imported, imported, report_missing
from ..recording.page_cache import recording_of
from .helpers import script_tag
from .visit import Visit, current_visit

_Original = Callable[..., Any]
# Four are ours and the library's. The rest are for subclasses and tracing wrappers.
_FRAMES_MAX = 12
# A warning has at most 300 bytes.
_NAME_CHARS_MAX = 80


def observe_caches(app: Any) -> None:
    if not imported("flask_caching"):
        return
    hook_if_imported("flask_caching", "Cache._bypass_cache", _enter_decorator)
    hook_if_imported("flask_caching.jinja2ext", "CacheExtension._cache", _render_fragment)
    if isinstance(backends := app.extensions.get("cache"), dict):
        for backend in backends.values():
            hook(type(backend), "get", _get)
            hook(type(backend), "has", _has)
            hook(type(backend), "set", _set)


def is_in_cached_function() -> bool:
    """True while a decorated function computes its entry, which other users can get."""
    return "flask_caching" in sys.modules and any(
        frame.f_globals.get("__name__") == "flask_caching" and "cache_key" in frame.f_locals
        for frame, _line in walk_stack(sys._getframe())
    )


def _enter_decorator(is_bypassed: _Original, /, *args: Any, **kwargs: Any) -> bool:
    if is_bypassed(*args, **kwargs):
        return True
    if visit := current_visit():
        decorated = _decorated(_caller_variables())
        if decorated is None:
            report_missing("flask_caching.Cache.cached")
        # An async view runs in another thread, whose stack lacks the decorator.
        elif _is_view(decorated):
            visit.may_fill_cache = True
    return False


def _render_fragment(render: _Original, /, *args: Any, **kwargs: Any) -> Any:
    fragment = render(*args, **kwargs)
    if not isinstance(fragment, str):
        return fragment
    # A cached tag has the ID of another page.
    return type(fragment)(TAG.sub(lambda _tag: script_tag(), fragment))


def _get(get: _Original, backend: Any, key: Any, *args: Any, **kwargs: Any) -> Any:
    value = get(backend, key, *args, **kwargs)
    if value is None or (visit := current_visit()) is None:
        return value
    variables = _caller_variables()
    is_its_entry = key == variables.get("cache_key", variables.get("key"))
    if not (is_its_entry and _is_rejected(visit, variables, backend, value)):
        return value
    # A response that can be personal must not replace an entry that other users get.
    visit.bypassed_keys[key] = "fragment_name" in variables or not visit.credentials
    return None


def _has(has: _Original, backend: Any, key: Any, *args: Any, **kwargs: Any) -> Any:
    """With `cache_none`, the decorator would otherwise find the key, and return None."""
    visit = current_visit()
    return not (visit and key in visit.bypassed_keys) and has(backend, key, *args, **kwargs)


def _set(store: _Original, backend: Any, key: Any, *args: Any, **kwargs: Any) -> Any:
    visit = current_visit()
    is_skipped = visit and not visit.bypassed_keys.get(key, True)
    return is_skipped or store(backend, key, *args, **kwargs)


def _is_rejected(visit: Visit, variables: Mapping[str, Any], backend: Any, value: Any) -> bool:
    if "fragment_name" in variables:
        return visit.rejects_cached_fragment(value)
    if (decorated := _decorated(variables)) is None:
        return False
    if _is_view(decorated):
        html = _html(value)
        has_login = bool(visit.credentials)
        return visit.rejects_cached_page(content_of(html), recording_of(html), has_login)
    timeout = decorated.cache_timeout
    timeout = getattr(backend, "default_timeout", None) if timeout is None else timeout
    timeout_s = timeout.total_seconds() if isinstance(timeout, timedelta) else timeout
    name = getattr(decorated, "__qualname__", "")[-_NAME_CHARS_MAX:]
    visit.note_cached_value(f"the cached function `{name}`", timeout_s)
    return False


def _caller_variables() -> Mapping[str, Any]:
    """The variables of the function of Flask-Caching that has called the hooked method, if any."""
    for frame, _line in islice(walk_stack(sys._getframe()), _FRAMES_MAX):
        is_library = frame.f_globals.get("__name__") in ("flask_caching", "flask_caching.jinja2ext")
        if is_library and frame.f_code.co_name != "get":
            return frame.f_locals
    return {}


def _decorated(variables: Mapping[str, Any]) -> Any:
    # The last name is that of earlier versions.
    names = ("cached_fn", "memoized_fn", "decorated_function")
    return next((variables[name] for name in names if name in variables), None)


def _is_view(decorated: Any) -> bool:
    """Any other function can return a token or a limit, so its entry is never bypassed."""
    flask = sys.modules["flask"]
    if not flask.has_request_context():
        return False
    view = flask.current_app.view_functions.get(flask.request.endpoint)
    view_class = getattr(view, "view_class", None)
    handlers = [view, *(getattr(view_class, name, None) for name in ("get", "dispatch_request"))]
    function = inspect.unwrap(decorated)
    return any(handler and inspect.unwrap(handler) is function for handler in handlers)


def _html(value: Any) -> str | bytes:
    """Takes what a view has returned. Anything but HTML is empty."""
    body = value[0] if isinstance(value, tuple) and value else value
    if getattr(body, "is_sequence", False) and "html" in (body.content_type or ""):
        body = body.get_data()
    return body if isinstance(body, str | bytes) else ""
