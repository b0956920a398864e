"""Makes refetches bypass Django's page and fragment caches, and counts the hits of first views.

A cached page keeps the ID of the request that rendered it. That recording has exactly the page's
statements, so it signals if the page is stale, or else has expired; either way the page refetches.
"""

from copy import copy
from functools import cache, wraps
from typing import Any

from django.middleware.cache import FetchFromCacheMiddleware
from django.templatetags.cache import CacheNode

from .script import contains_tag, renew_tag
from .visit import Visit, current_visit


@cache
def observe_caches() -> None:
    """Wraps `{% cache %}`, and the method that `cache_page` and the cache middleware share."""
    fetch_page = FetchFromCacheMiddleware.process_request
    render_fragment = CacheNode.render

    @wraps(fetch_page)
    def observed_fetch(middleware: Any, request: Any) -> Any:
        visit = current_visit()
        if visit and _bypasses_caches(visit):
            request._cache_update_cache = False
            return None
        response = fetch_page(middleware, request)
        if visit and response is not None:
            visit.cache_hits += 1
            visit.is_from_page_cache = True
            visit.has_tag |= contains_tag(response)
        return response

    @wraps(render_fragment)
    def observed_render(node: Any, context: Any) -> Any:
        visit = current_visit()
        if visit and _bypasses_caches(visit):
            return node.nodelist.render(context)
        # Threads share the template's nodes.
        node = copy(node)
        node.nodelist = body = _Body(node.nodelist)
        fragment = render_fragment(node, context)
        if body.is_rendered:
            return fragment
        if visit:
            visit.cache_hits += 1
        return renew_tag(fragment)

    FetchFromCacheMiddleware.process_request = observed_fetch
    CacheNode.render = observed_render


class _Body:
    """The content of a `{% cache %}` block, which is rendered only after a miss."""

    def __init__(self, nodelist: Any) -> None:
        self._nodelist = nodelist
        self.is_rendered = False

    def render(self, context: Any) -> Any:
        self.is_rendered = True
        return self._nodelist.render(context)


def _bypasses_caches(visit: Visit) -> bool:
    return visit.is_refetch and not visit.is_exempt
