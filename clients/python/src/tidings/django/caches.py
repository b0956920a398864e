"""Lets a refetch with a permit renew Django's page and fragment caches, and reports other hits.

A cached page keeps the ID of the request that rendered it. That recording has exactly the page's
statements, so it signals if the page is stale, or else has expired; either way the page refetches.
The first viewer's refetch renews the entry, and those of the others get that.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from copy import copy
from inspect import getclosurevars
from typing import Any

from django.apps import apps
from django.conf import settings
from django.core.cache import caches
from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache
from django.core.cache.utils import make_template_fragment_key
from django.db.models import QuerySet
from django.middleware.cache import FetchFromCacheMiddleware, UpdateCacheMiddleware
from django.templatetags.cache import CacheNode
from django.utils.cache import has_vary_header

from ..recording.content import Content
from ..recording.hooks import hook, hook_if_imported, imported, report_missing
from ..recording.page_cache import recording_of
from ..recording.recorder import PLACEHOLDER
from .database import note_cached_read
from .script import plain_content, renew_tag, response_content
from .visit import Visit, current_visit

_Original = Callable[..., Any]


def observe_caches() -> None:
    # `cache_page` and the cache middleware share these methods.
    hook(FetchFromCacheMiddleware, "process_request", _fetch_page)
    hook(UpdateCacheMiddleware, "process_response", _store_page)
    hook(CacheNode, "render", _render_fragment)
    hook(BaseCache, "get_or_set", _get_or_set)
    hook(BaseCache, "aget_or_set", _aget_or_set)
    hook_if_imported("cachalot.monkey_patch", "_get_result_or_execute_query", _fetch_query)
    if apps.is_installed("cachalot") and not imported("cachalot.monkey_patch"):
        report_missing("cachalot.monkey_patch")
    if signals := imported("cacheops.signals"):
        signals.cache_read.connect(_note_cacheops_read)


class _Computation:
    """What a cache calls after a miss."""

    def __init__(self, compute: Callable[..., Any]) -> None:
        self._compute = compute
        self.has_run = False

    def __call__(self, *args: Any) -> Any:
        self.has_run = True
        return self._compute(*args)

    # It stands in for the content of a `{% cache %}` block.
    render = __call__


class _MayRenew:
    """A response that can be personal must not replace an entry that other users get.

    Django tests this after the view, when it is known what that has used.
    """

    def __init__(self, visit: Visit, entry: Any) -> None:
        self._visit = visit
        self._entry = entry

    def __bool__(self) -> bool:
        return all(has_vary_header(self._entry, name) for name in _used_credentials(self._visit))


def _fetch_page(fetch: _Original, middleware: Any, request: Any) -> Any:
    entry = fetch(middleware, request)
    if entry is None or (visit := current_visit()) is None:
        return entry
    content = response_content(entry)
    recording = getattr(entry, "_tidings_recording", None)
    if content is Content.PAGE:
        recording = recording_of(plain_content(entry))
    if not visit.rejects_cached_page(content, recording, bool(_used_credentials(visit))):
        return entry
    visit.has_bypassed_page_cache = True
    request._cache_update_cache = _MayRenew(visit, entry)
    return None


def _store_page(store: _Original, middleware: Any, request: Any, response: Any) -> Any:
    """Data has no tag, so its recording is pickled with it."""
    visit = current_visit()
    is_recorded = visit and visit.is_requested and visit.id != PLACEHOLDER
    if visit and is_recorded and not visit.is_from_page_cache:
        is_rendered = getattr(response, "is_rendered", True)
        is_data = is_rendered and response_content(response) is Content.DATA
        response._tidings_recording = visit.id if is_data else None
    return store(middleware, request, response)


def _used_credentials(visit: Visit) -> list[str]:
    """Django notes the use of its own two cookies. Any other one may have been read."""
    request = visit.request
    cookies = set(visit.cookie_names)
    if not getattr(getattr(request, "session", None), "accessed", True):
        cookies.discard(settings.SESSION_COOKIE_NAME)
    if "CSRF_COOKIE_NEEDS_UPDATE" not in request.META:
        cookies.discard(settings.CSRF_COOKIE_NAME)
    return [name for name in visit.credentials if name != "cookie" or cookies]


def _render_fragment(render: _Original, node: Any, context: Any) -> Any:
    # Threads share the template's nodes.
    node = copy(node)
    node.nodelist = body = _Computation(node.nodelist.render)
    fragment = render(node, context)
    if body.has_run:
        return fragment
    if (visit := current_visit()) and visit.rejects_cached_fragment(fragment):
        return _renew_fragment(node, context)
    return renew_tag(fragment)


def _renew_fragment(node: Any, context: Any) -> Any:
    """Deleting the entry instead would make every visitor render it meanwhile."""
    default_alias = "template_fragments" if "template_fragments" in settings.CACHES else "default"
    cache = caches[node.cache_name.resolve(context) if node.cache_name else default_alias]
    variants = [variable.resolve(context) for variable in node.vary_on]
    key = make_template_fragment_key(node.fragment_name, variants)
    timeout = node.expire_time_var.resolve(context)
    # The block can assign to the variables of its key, so those are resolved first.
    fragment = node.nodelist.render(context)
    cache.set(key, fragment, None if timeout is None else int(timeout))
    return fragment


def _get_or_set(get: _Original, cache: Any, key: Any, default: Any, *rest: Any, **more: Any) -> Any:
    with _noting_hit(cache, default, *rest, **more) as observed:
        return get(cache, key, observed, *rest, **more)


async def _aget_or_set(
    get: _Original, cache: Any, key: Any, default: Any, *rest: Any, **more: Any
) -> Any:
    with _noting_hit(cache, default, *rest, **more) as observed:
        return await get(cache, key, observed, *rest, **more)


@contextmanager
def _noting_hit(
    cache: Any, default: Any, timeout: Any = DEFAULT_TIMEOUT, *_rest: Any, **_more: Any
) -> Iterator[Any]:
    visit = current_visit()
    # A rate limiter starts from a constant, such as 0 or `list`.
    is_computed = callable(default) and not isinstance(default, type)
    if not (visit and (is_computed or isinstance(default, QuerySet))):
        yield default
        return
    computation = _Computation(default if is_computed else lambda: default)
    yield computation
    if not computation.has_run:
        timeout = cache.default_timeout if timeout is DEFAULT_TIMEOUT else timeout
        visit.note_cached_value("`cache.get_or_set`", timeout)


def _fetch_query(fetch: _Original, execute: Callable[[], Any], *rest: Any, **more: Any) -> Any:
    """Records the statement whose result django-cachalot has.

    It invalidates after the commit, so a refetch can come too soon. For the same reason, storing
    the refetch's result could undo an invalidation.
    """
    visit = current_visit()
    if not (visit and visit.start()):
        return fetch(execute, *rest, **more)
    if visit.bypasses_caches():
        return execute()
    computation = _Computation(execute)
    result = fetch(computation, *rest, **more)
    if not computation.has_run:
        visit.cache_hits += visit.is_refetch
        try:
            note_cached_read(visit, getclosurevars(execute).nonlocals["compiler"])
        except Exception as error:
            visit.note_lost_statement(error)
    return result


def _note_cacheops_read(hit: bool = False, **_details: Any) -> None:
    if hit and (visit := current_visit()):
        visit.warn(
            "django-cacheops hides statements; use `nocache()` on the querysets of this page"
        )
