"""Starts the process of an application, and signs in."""

import os
import re
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing, contextmanager
from multiprocessing import get_context
from pathlib import Path
from typing import Any, NamedTuple

import helpdesk_wsgi
import tools
from ports import free_port, is_open
from postgres import memory_directory
from timing import Connection
from waiting import wait_for, wait_or_kill

HERE = Path(__file__).resolve().parent


class Backend(NamedTuple):
    pid: int
    run: Callable[..., list[float]]
    """Calls a function of `timing` with the request for the page, and the further arguments."""


@contextmanager
def django_process(
    env: dict[str, str], connection_age_max_s: int | None
) -> Iterator[tuple[int, Callable[..., Any]]]:
    """Yields its ID, and a function that calls another there."""
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:

        def call(function: Callable[..., Any], *arguments: object) -> Any:
            return pool.submit(function, *arguments).result()

        yield call(helpdesk_wsgi.set_up, env, connection_age_max_s), call


@contextmanager
def django(connection_age_max_s: int | None, env: dict[str, str]) -> Iterator[Backend]:
    with django_process(env, connection_age_max_s) as (pid, call):
        call(helpdesk_wsgi.sign_in)
        yield Backend(pid, lambda timer, *rest: call(timer, helpdesk_wsgi.request, *rest))


@contextmanager
def server(tool: str, command: str, env: dict[str, str]) -> Iterator[Backend]:
    """`tool` is a name in the tests' catalogue. `command` serves on `PORT`."""
    port = free_port()
    arguments = [tools.need(tool), *command.replace("PORT", str(port)).split()]
    with tempfile.TemporaryDirectory(dir=memory_directory()) as folder:
        env = os.environ | env | {"PORT": str(port), "TMPDIR": folder}
        log = Path(folder, "log")
        with log.open("w") as output:
            process = subprocess.Popen(arguments, cwd=HERE, env=env, stdout=output, stderr=output)
        try:
            wait_for(lambda: process.poll() is not None or is_open(port))
            with closing(Connection(f"http://127.0.0.1:{port}")) as connection:
                yield _signed_in(process.pid, connection)
        except Exception as error:
            error.add_note(log.read_text()[-5000:])
            raise
        finally:
            process.kill()
            wait_or_kill(process)


def _signed_in(pid: int, connection: Connection) -> Backend:
    connection.send("GET /login", "Accept: text/html")
    cookies = "; ".join(re.findall(r"(?i)set-cookie: ([^;\r]+)", connection.receive()[0]))

    def request() -> str | None:
        connection.send("GET /", f"Accept: text/html\r\nCookie: {cookies}")
        headers, body = connection.receive()
        assert body.count(b"ann, 3 comments") == helpdesk_wsgi.TICKETS, body
        recording = re.search(r"(?i)\ntidings-recording: (\S+)", headers)
        return recording[1] if recording else None

    def run(timer: Callable[..., list[float]], *rest: object) -> list[float]:
        # A server closes a connection that is idle during the turns of the others.
        with closing(connection):
            return timer(request, *rest)

    return Backend(pid, run)
