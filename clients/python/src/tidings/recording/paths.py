"""Decides which requests can be recorded."""

import re
from collections.abc import Callable, Iterable
from fnmatch import fnmatchcase

from .configuration import read, variable
from .guard import is_lookup
from .visit import has_our_headers

SKIPPED_HEADER = "Tidings-Skipped"
"""It needs no `Vary`, since it is true for every client that a cache gives it to."""


def is_read(method: str | None, header: Callable[[str], str]) -> bool:
    """A POST without the header is a write, even on a path that also takes reads."""
    return method == "GET" or method == "POST" and bool(header("tidings-record"))


class Paths:
    """The settings `routes` and `post_reads`. One that is None comes from the environment."""

    def __init__(self, routes: Iterable[str] | None, post_reads: Iterable[str] | None) -> None:
        self._routes = _patterns("routes", routes, default=["*"])
        self._post_reads = _patterns("post_reads", post_reads, default=[])

    def excluding_setting(self, method: str, path: str) -> str | None:
        """Returns the name of the setting that lacks the path of this read."""
        if method == "POST" and not _matches(self._post_reads, path):
            return "post_reads"
        return None if _matches(self._routes, path) else "routes"

    def records(self, method: str, path: str, header: Callable[[str], str]) -> bool:
        """True if this request can be recorded."""
        is_listed = not self.excluding_setting(method, path)
        return is_read(method, header) and is_listed and not is_lookup(header)

    def guards(self, method: str, path: str, header: Callable[[str], str]) -> bool:
        """True if this request is read-only.

        Anyone can claim that. On another POST, it would keep a failed login from being counted.
        """
        is_listed_post = method == "POST" and not self.excluding_setting(method, path)
        is_claimed = header("tidings-refetch") == "1" or is_lookup(header)
        return is_claimed and (method in ("GET", "HEAD") or is_listed_post)

    def skipping_setting(self, method: str, path: str, header: Callable[[str], str]) -> str | None:
        """Returns the value of `Tidings-Skipped`, if the response needs one."""
        is_asked = is_read(method, header) and has_our_headers(header)
        return self.excluding_setting(method, path) if is_asked else None

    def reports_writes(self, method: str, path: str) -> bool:
        """On other paths, the owner has not accepted that a client learns whether it wrote."""
        return method not in ("GET", "HEAD", "OPTIONS") and not self.excluding_setting("POST", path)


def _patterns(setting: str, paths: Iterable[str] | None, default: list[str]) -> list[str]:
    name = f"TIDINGS_{setting.upper()}"
    if paths is None:
        paths = variable(name)
    if isinstance(paths, str):
        listed: list[str] | None = read(name, paths)
        paths = default if listed is None else listed
    patterns = []
    for path in paths:
        if not (isinstance(path, str) and path.startswith(("/", "*"))):
            raise ValueError(
                f"a path in `{setting}` or {name} must begin with / or *, found {path!r}"
            )
        # Only `*` is special.
        patterns.append(re.sub(r"[?\[]", r"[\g<0>]", path))
    return patterns


def _matches(patterns: list[str], path: str) -> bool:
    return any(fnmatchcase(path or "/", pattern) for pattern in patterns)
