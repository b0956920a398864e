"""Follows a request into gevent's greenlets, and reports the jobs that cannot be followed."""

from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from contextvars import Context
from functools import partial
from importlib import import_module
from multiprocessing.pool import Pool
from typing import Any

from .context import INTERPRETER_POOL, call_for, current
from .effects import note_effect, observe_effects
from .hooks import hook, imported
from .visit import Visit
from .writes import note_uncertain_write


def observe_workers() -> None:
    """Each request calls this, because an application can import gevent late."""
    if gevent := imported("gevent"):
        gevent.Greenlet.add_spawn_callback(_pass_to_greenlet)
        # gevent itself imports this only for the first job.
        hook(import_module("gevent.threadpool").ThreadPool, "spawn", _spawn_in_thread)
    hook(ProcessPoolExecutor, "submit", _report_job)
    hook(Pool, "_check_running", _report_job)
    if INTERPRETER_POOL:
        hook(INTERPRETER_POOL, "submit", _report_job)
    observe_effects()


def _pass_to_greenlet(greenlet: Any) -> None:
    if (request := current.get()) is not None and greenlet.gr_context is None:
        context = Context()
        context.run(current.set, request)
        greenlet.gr_context = context


def _spawn_in_thread(
    spawn: Callable[..., Any], pool: Any, /, func: Any, *args: Any, **kwargs: Any
) -> Any:
    return spawn(pool, partial(call_for, current.get(), func), *args, **kwargs)


def _report_job(submit: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    note_effect("worker")
    note_uncertain_write()
    if isinstance(visit := current.get(), Visit) and not visit.is_over:
        visit.warn(
            "statements in a pool of processes or interpreters are not followed; run them in a "
            "ThreadPoolExecutor, or name their tables with `follow`"
        )
    return submit(*args, **kwargs)
