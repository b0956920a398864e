"""The recorder's settings. A wrong one is logged, and never stops the application."""

import os
import re
import sys
from collections.abc import Callable
from functools import cache
from typing import Any

from .recorder import DEFAULT_TIMEOUT_S, DEFAULT_URL, OFFLINE, Recorder, warn_once

_TIMEOUT_MAX_S = 3600
_URL = re.compile(
    r"""(https?://)?(?:[^\s/@]+@)?(?:\[[\da-f:.]+\]|[^\s/:@,"'\[]+)(?::\d{1,5})?(?:/[^\s,"']*)?""",
    re.IGNORECASE,
)
_PATH = re.compile(r"""/[^\s,"']*""")
_DURATION = re.compile(r"(\d*\.?\d+(?:e-?\d+)?)\.?\s*(ms|s)?")

# Test suites create a middleware for each test.
_shared_recorder = cache(Recorder)


def variable(name: str) -> str:
    """Returns the environment variable, or an empty string."""
    return _unquote(os.environ.get(name, ""))


def configured_recorder(setting: Callable[[str], str] = variable) -> Recorder:
    """Returns the client for `TIDINGS_URL`."""
    urls, token, timeout_s = (
        read(name, setting(name)) for name in ("TIDINGS_URL", "TIDINGS_TOKEN", "TIDINGS_TIMEOUT_S")
    )
    return _shared_recorder(",".join(urls), token or "", timeout_s) if urls else OFFLINE


def public_url(setting: Callable[[str], str] = variable) -> str:
    """Returns the URL at which browsers reach Tidings."""
    url = read("TIDINGS_PUBLIC_URL", setting("TIDINGS_PUBLIC_URL"))
    if url is None:
        url = next(iter(read("TIDINGS_URL", setting("TIDINGS_URL"))), DEFAULT_URL)
    return str(url)


def is_off_for_tests(is_framework_testing: bool, setting: Callable[[str], str] = variable) -> bool:
    """True during the application's own tests, unless they name a server."""
    # A server that a test starts inherits the variable.
    is_in_pytest = "pytest" in sys.modules and "PYTEST_CURRENT_TEST" in os.environ
    return (is_framework_testing or is_in_pytest) and not setting("TIDINGS_URL")


def read(name: str, text: str) -> Any:
    """Returns the value of a variable, and logs if it is wrong."""
    value, problem = parse(name, text)
    if problem:
        warn_once(problem)
    return value


def parse(name: str, text: str) -> tuple[Any, str | None]:
    """Returns the value to use, and what is wrong. That never quotes the text."""
    parser, rule = _RULES[name]
    value, is_valid = parser(_unquote(text))
    return value, None if is_valid else f"{name} {rule}"


def _unquote(text: str) -> str:
    return re.sub(r"""(?s)^(["'])(.*)\1$""", r"\2", text.strip()).strip()


def _items(text: str) -> list[str]:
    return [item.strip() for item in text.split(",") if item.strip()]


def _with_scheme(text: str, default: str) -> str | None:
    match = _URL.fullmatch(text)
    return (("" if match[1] else default) + text).rstrip("/") if match else None


def _urls(text: str) -> tuple[list[str], bool]:
    urls = [_with_scheme(item, "http://") for item in _items(text) or [DEFAULT_URL]]
    return [url for url in urls if url], all(urls)


def _public_url(text: str) -> tuple[str | None, bool]:
    url = text.rstrip("/") if _PATH.fullmatch(text) else _with_scheme(text, "//")
    return url, url is not None or not text


def _token(text: str) -> tuple[str | None, bool]:
    return (text or None, True) if re.fullmatch("[!-~]*", text) else (None, False)


def _timeout_s(text: str) -> tuple[float, bool]:
    match = _DURATION.fullmatch(text)
    seconds = float(match[1]) / (1000 if match[2] == "ms" else 1) if match else 0
    return (seconds, True) if 0 < seconds <= _TIMEOUT_MAX_S else (DEFAULT_TIMEOUT_S, not text)


def _paths(text: str) -> tuple[list[str] | None, bool]:
    items = _items(text)
    paths = [item for item in items if item.startswith(("/", "*"))]
    return paths if items else None, paths == items


_PATHS_RULE = (_paths, "has a path that matches nothing; begin each with / or *")
_RULES: dict[str, tuple[Callable[[str], tuple[Any, bool]], str]] = {
    "TIDINGS_URL": (_urls, "has an address that is not used; write it like http://127.0.0.1:8080"),
    "TIDINGS_PUBLIC_URL": (_public_url, "is ignored; write one URL, like https://live.example.com"),
    "TIDINGS_TOKEN": (_token, "is ignored; set it to one word, from `tidings token add --record`"),
    "TIDINGS_TIMEOUT_S": (_timeout_s, "is ignored; write it like 0.5 or 500ms, up to an hour"),
    "TIDINGS_ROUTES": _PATHS_RULE,
    "TIDINGS_POST_READS": _PATHS_RULE,
}
NAMES = tuple(_RULES)
