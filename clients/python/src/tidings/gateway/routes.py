"""Predicts whether a path has a live page, before the application has routed it.

A recording must start before the first statement, which can run where nothing can wait for Tidings,
as on an event loop. So it starts before the application is called, unless earlier responses show
that it is not needed:

    GET /api/teams/1    no known route matches: starts; `/api/teams/{id}` renders no tag
    GET /api/teams/2    matches that route: does not start

If the prediction is wrong, the page gets the placeholder and refetches.
"""

import re
from typing import NamedTuple

from ..recording.content import Content

# Starlette's `{id:int}` and Flask's `<int:id>`.
_PARAMETER = re.compile(r"(\{[^}]*\}|<[^>]*>)")
_REST = re.compile(r":path\}|<path:")
_ROUTES_MAX = 2048


class Prediction(NamedTuple):
    """`route` is None if no route that has responded matches."""

    route: str | None
    is_page: bool


class Routes:
    """The routes that have responded. Threads can share it."""

    def __init__(self) -> None:
        self._patterns: dict[str, re.Pattern[str]] = {}
        self.contents: dict[str, Content] = {}

    def learn(self, route: str, content: Content) -> None:
        """Takes a successful response. A route that has once had the tag remains a page."""
        if route not in self._patterns and len(self._patterns) < _ROUTES_MAX:
            self._patterns = self._patterns | {route: _compile(route)}
        if route in self._patterns:
            self.contents[route] = max(content, self.contents.get(route, content))

    def predict(self, path: str, accepts_html: bool) -> Prediction:
        """Errs towards a page if several routes match."""
        matches = [route for route, pattern in self._patterns.items() if pattern.fullmatch(path)]
        pages = [route for route in matches if self.contents.get(route) is Content.PAGE]
        if accepts_html:
            # A catch-all, as for static files, also matches the pages that have not responded yet.
            matches = [route for route in matches if not _REST.search(route)]
        return Prediction(next(iter(pages or matches), None), bool(pages or not matches))


def _compile(route: str) -> re.Pattern[str]:
    """Parameters never backtrack, so the time is linear in the path's length."""
    expression = ""
    for segment in route.removeprefix("/").split("/"):
        if _REST.search(segment):
            return re.compile(f"{expression}/.*")
        expression += "/[^/]++" if _PARAMETER.search(segment) else f"/{re.escape(segment)}"
    return re.compile(expression)
