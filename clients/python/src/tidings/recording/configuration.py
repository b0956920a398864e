"""The recorder's settings."""

import os
import re
import sys
from collections.abc import Callable, Iterable
from fnmatch import fnmatchcase
from functools import cache

from .recorder import DEFAULT_TIMEOUT_S, DEFAULT_URL, Recorder

# Test suites create a middleware for each test.
_shared_recorder = cache(Recorder)


def variable(name: str) -> str:
    """Returns the environment variable, or an empty string."""
    return os.environ.get(name, "")


def configured_recorder(setting: Callable[[str], str] = variable) -> Recorder:
    """Returns the client for `TIDINGS_URL`."""
    url = setting("TIDINGS_URL") or DEFAULT_URL
    timeout_s = float(setting("TIDINGS_TIMEOUT_S") or DEFAULT_TIMEOUT_S)
    return _shared_recorder(url, setting("TIDINGS_TOKEN"), timeout_s)


def public_url(setting: Callable[[str], str] = variable) -> str:
    """Returns the URL at which browsers reach Tidings."""
    url = setting("TIDINGS_PUBLIC_URL") or setting("TIDINGS_URL").split(",")[0] or DEFAULT_URL
    return url.strip().rstrip("/")


def route_filter(routes: Iterable[str] | None) -> Callable[[str], bool]:
    """Returns a test for the paths to record. Without `routes`, `TIDINGS_ROUTES` lists them."""
    if routes is None:
        routes = variable("TIDINGS_ROUTES")
    if isinstance(routes, str):
        routes = [route.strip() for route in routes.split(",") if route.strip()] or ["*"]
    patterns = []
    for route in routes:
        if not (isinstance(route, str) and route.startswith(("/", "*"))):
            raise ValueError(
                f"a path in `routes` or TIDINGS_ROUTES must begin with / or *, found {route!r}"
            )
        # Only `*` is special.
        patterns.append(re.sub(r"[?\[]", r"[\g<0>]", route))
    return lambda path: any(fnmatchcase(path or "/", pattern) for pattern in patterns)


def is_off_for_tests(is_framework_testing: bool, setting: Callable[[str], str] = variable) -> bool:
    """True during the application's own tests, unless they name a server."""
    # A server that a test starts inherits the variable.
    is_in_pytest = "pytest" in sys.modules and "PYTEST_CURRENT_TEST" in os.environ
    return (is_framework_testing or is_in_pytest) and not setting("TIDINGS_URL")
