"""The request that the running code works for.

Tasks and asgiref's threads inherit context variables, but other threads do not. A statement that a
view runs in one of those would belong to no request, and its page would miss changes.
"""

import concurrent.futures
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import cache, partial, wraps
from types import MethodType
from typing import Any

current: ContextVar[object] = ContextVar("tidings.request", default=None)

INTERPRETER_POOL: Any = getattr(concurrent.futures, "InterpreterPoolExecutor", None)
"""It extends `ThreadPoolExecutor`, but its jobs share no objects. Some builds lack it."""


class WriteStopped(Exception):
    """Raised in place of a write that a refetch may not make. The recorder handles it."""


@contextmanager
def working_for(request: object) -> Iterator[None]:
    """Sets `current` until the block ends."""
    token = current.set(request)
    try:
        yield
    finally:
        current.reset(token)


@cache
def propagate_to_threads() -> None:
    """Passes `current`, and no other variable, to new threads and to the jobs of thread pools."""
    start = threading.Thread.start
    submit: Callable[..., Future[Any]] = ThreadPoolExecutor.submit

    @wraps(start)
    def start_for_request(thread: Any) -> None:
        if (request := current.get()) is not None:
            run = thread.run
            # Tracing libraries wrap `run` too, and expect a method.
            thread.run = MethodType(lambda _thread: _run_thread(request, run), thread)
        start(thread)

    @wraps(submit)
    def submit_for_request(
        pool: ThreadPoolExecutor, job: Callable[..., Any], /, *args: Any, **kwargs: Any
    ) -> Future[Any]:
        if (request := current.get()) is None:
            return submit(pool, job, *args, **kwargs)
        if not (INTERPRETER_POOL and isinstance(pool, INTERPRETER_POOL)):
            job = partial(call_for, request, job)
        # A worker that this call starts will also run the jobs of other requests.
        with working_for(None):
            return submit(pool, job, *args, **kwargs)

    threading.Thread.start = start_for_request  # type: ignore[method-assign,assignment]
    ThreadPoolExecutor.submit = submit_for_request  # type: ignore[method-assign,assignment]


def call_for(request: object, job: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    with working_for(request):
        return job(*args, **kwargs)


def _run_thread(request: object, run: Callable[[], object]) -> None:
    with working_for(request), suppress(WriteStopped):
        run()
