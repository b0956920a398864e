"""The few operations that differ between the blocking client and the asyncio client.

Everything else is written once, as coroutines. In the `Threads` runtime, each operation blocks
instead of suspending, so `run` completes such a coroutine in one step, without an event loop.
"""

import asyncio
import socket
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator
from contextlib import suppress
from functools import wraps
from typing import Any, Concatenate, cast

import httpx

Abort = Callable[[], None]


class Threads:
    """Blocks the calling thread, and reads each stream in a thread of its own."""

    Connection = httpx.Client

    class Monitor(threading.Condition):
        async def until(self, is_done: Callable[[], object], timeout: float | None = None) -> None:
            self.wait_for(is_done, timeout)

    async def send(self, connection: Any, request: httpx.Request) -> httpx.Response:
        return cast(httpx.Response, connection.send(request, stream=True))

    def body(self, response: httpx.Response) -> Callable[[], Awaitable[bytes]]:
        """Returns a function that reads the next chunk, which is empty at the end."""
        chunks = response.iter_bytes()

        async def read() -> bytes:
            return next(chunks, b"")

        return read

    async def close(self, resource: Any) -> None:
        resource.close()

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def spawn(self, reader: Coroutine[Any, Any, None], response: httpx.Response) -> Abort:
        """Starts the reader of a response. Any thread may call the result to interrupt it."""
        connection = response.extensions["network_stream"].get_extra_info("socket")
        threading.Thread(target=run, args=(reader,), name="tidings", daemon=True).start()

        def abort() -> None:
            # Closing would not wake the reader, and `SSLSocket.shutdown` would discard the TLS
            # state that it is using.
            with suppress(OSError):
                socket.socket.shutdown(connection, socket.SHUT_RDWR)

        return abort

    async def join_aborted(self) -> None:
        """Does not wait, because daemon threads end by themselves."""


class Tasks:
    """The same operations in asyncio."""

    Connection = httpx.AsyncClient

    class Monitor:
        """A condition variable that needs no lock, because tasks switch only at an `await`."""

        def __init__(self) -> None:
            self._changed = asyncio.Event()

        def __enter__(self) -> None: ...

        def __exit__(self, *exception: object) -> None: ...

        def notify_all(self) -> None:
            self._changed.set()
            self._changed.clear()

        async def until(self, is_done: Callable[[], object], timeout: float | None = None) -> None:
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout):
                    while not is_done():
                        await self._changed.wait()

    def __init__(self) -> None:
        # The event loop holds tasks only weakly. The value is true once a task was aborted.
        self._readers: dict[asyncio.Task[None], bool] = {}

    async def send(self, connection: Any, request: httpx.Request) -> httpx.Response:
        return cast(httpx.Response, await connection.send(request, stream=True))

    def body(self, response: httpx.Response) -> Callable[[], Awaitable[bytes]]:
        chunks = response.aiter_bytes()
        return lambda: anext(chunks, b"")

    async def close(self, resource: Any) -> None:
        if not resource.is_closed:
            await asyncio.shield(resource.aclose())

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def spawn(self, reader: Coroutine[Any, Any, None], response: httpx.Response) -> Abort:
        task = asyncio.create_task(reader, name="tidings")
        self._readers[task] = False
        task.add_done_callback(self._readers.pop)

        def abort() -> None:
            if not task.done() and not task.get_loop().is_closed():
                self._readers[task] = True
                # A task that is cancelled before its first step would not close its stream.
                task.get_loop().call_soon_threadsafe(task.cancel)

        return abort

    async def join_aborted(self) -> None:
        if aborted := [task for task, is_aborted in self._readers.items() if is_aborted]:
            await asyncio.wait(aborted)


Runtime = Threads | Tasks


def run(coroutine: Any) -> Any:
    """Returns the result of an awaitable that uses the `Threads` runtime."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return stop.value
    raise RuntimeError("the blocking client cannot suspend")


def iterate[T](items: AsyncIterator[T]) -> Iterator[T]:
    """Yields the items of an iterator that uses the `Threads` runtime."""
    with suppress(StopAsyncIteration):
        while True:
            yield run(anext(items))


def delegate[**P, T, U](
    method: Callable[Concatenate[Any, P], T], finish: Callable[[T], U]
) -> Callable[Concatenate[Any, P], U]:
    """Makes a method that calls `method` on `self._async`, and passes its result to `finish`."""

    @wraps(method)
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> U:
        return finish(method(self._async, *args, **kwargs))

    return call


def blocking[**P, T](
    method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], T]:
    """Makes the blocking form of an `async` method."""
    return delegate(method, run)
