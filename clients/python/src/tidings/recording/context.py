"""The request that the running code works for.

Tasks and asgiref's threads inherit context variables, but other threads do not. A statement that a
view runs in one of those would belong to no request, and its page would miss changes.
"""

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache, partial, wraps
from types import MethodType
from typing import Any

current: ContextVar[object] = ContextVar("tidings.request", default=None)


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
            thread.run = MethodType(lambda _thread: call_for(request, run), thread)
        start(thread)

    @wraps(submit)
    def submit_for_request(
        pool: ThreadPoolExecutor, job: Callable[..., Any], /, *args: Any, **kwargs: Any
    ) -> Future[Any]:
        if (request := current.get()) is None:
            return submit(pool, job, *args, **kwargs)
        # A worker that this call starts will also run the jobs of other requests.
        with working_for(None):
            return submit(pool, partial(call_for, request, job), *args, **kwargs)

    threading.Thread.start = start_for_request  # type: ignore[method-assign,assignment]
    ThreadPoolExecutor.submit = submit_for_request  # type: ignore[method-assign,assignment]


def call_for(request: object, job: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    with working_for(request):
        return job(*args, **kwargs)
