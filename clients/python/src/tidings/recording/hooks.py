"""Wraps the functions of other libraries, and reports those that a version lacks."""

import sys
from collections.abc import Callable
from functools import wraps
from inspect import iscoroutinefunction
from typing import Any

missing: set[str] = set()
"""A warning for each hook that could not attach. Every recording has them."""

_attached: set[tuple[object, str]] = set()


def hook(owner: Any, name: str, around: Callable[..., Any]) -> None:
    """Makes `owner.name(…)` call `around(original, …)`. A second call does nothing."""
    if (owner, name) in _attached:
        return
    _attached.add((owner, name))
    original = getattr(owner, name, None)
    if original is None:
        report_missing(f"{owner.__name__}.{name}")
        return

    def call(*args: Any, **kwargs: Any) -> Any:
        return around(original, *args, **kwargs)

    async def call_async(*args: Any, **kwargs: Any) -> Any:
        return await around(original, *args, **kwargs)

    setattr(owner, name, wraps(original)(call_async if iscoroutinefunction(original) else call))


def hook_if_imported(module_name: str, path: str, around: Callable[..., Any]) -> None:
    """Hooks a function or `Class.method` of an optional library. Each request can call this."""
    if (module := imported(module_name)) is None:
        return
    class_name, _dot, name = path.rpartition(".")
    if owner := getattr(module, class_name, None) if class_name else module:
        hook(owner, name, around)
    else:
        report_missing(f"{module_name}.{class_name}")


def imported(module_name: str) -> Any:
    """Returns None unless the application has finished importing this module."""
    module = sys.modules.get(module_name)
    return None if getattr(getattr(module, "__spec__", None), "_initializing", False) else module


def report_missing(name: str) -> None:
    missing.add(
        f"the recorder cannot attach to `{name}`, so it can miss statements; upgrade the "
        "package `tidings`, or use an earlier version of that library"
    )
