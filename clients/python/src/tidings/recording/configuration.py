"""The recorder's settings."""

import os
import sys
from collections.abc import Callable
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


def is_off_for_tests(is_framework_testing: bool, setting: Callable[[str], str] = variable) -> bool:
    """True during the application's own tests, unless they name a server."""
    # A server that a test starts inherits the variable.
    is_in_pytest = "pytest" in sys.modules and "PYTEST_CURRENT_TEST" in os.environ
    return (is_framework_testing or is_in_pytest) and not setting("TIDINGS_URL")
