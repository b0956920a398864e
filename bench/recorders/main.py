"""What each recorder adds to a request. It needs Linux.

`backends` starts an application with and without its recorder, and `timing` sends the requests.
`PYTHONPATH` must include `tests/support` and `bench/browsing`.
"""

import subprocess
import tempfile
from argparse import ArgumentParser
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

import helpdesk_wsgi
from backends import Backend, django, django_process, server
from deployment import start_tidings
from live import App
from postgres import Postgres, memory_directory
from run import Run, report
from timing import RECORDING, floor_times_ms, times_ms
from usage import cpu_ms

TURNS = 10
REQUESTS_PER_TURN = 50
AIM_RATIO = 1.15
# By default, OPcache ignores a file for two seconds after it was written, as the views are.
PHP_SERVER = "-d opcache.file_update_protection=0 -q -S 127.0.0.1:PORT laravel/index.php"


class Application(NamedTuple):
    name: str
    start: Callable[[dict[str, str]], AbstractContextManager[Backend]]
    connection: str = "persistent"
    warm_up_turns: int = 1
    has_http_library: bool = True
    """False if its recorder writes to sockets itself."""


APPLICATIONS = {
    "django": Application("Django", partial(django, None)),
    "django-reconnecting": Application("Django", partial(django, 0), connection="new"),
    # V8 takes this long to optimise the code that runs once for each request.
    "express": Application(
        "Express", partial(server, "node", "express/app.mjs"), warm_up_turns=120
    ),
    "rails": Application("Rails", partial(server, "rails", "rails/app.rb"), has_http_library=False),
    "laravel": Application("Laravel", partial(server, "laravel", PHP_SERVER)),
}


class Turn(NamedTuple):
    """The median time of a request, and the backend's mean CPU time."""

    time_ms: float
    cpu_ms: float


@contextmanager
def deploy(binary: Path) -> Iterator[dict[str, str]]:
    """Starts Postgres with the help desk's data, and Tidings. Yields a backend's variables."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=memory_directory())))
        postgres = Postgres()
        postgres.start()
        stack.callback(postgres.stop)
        app = App(folder, postgres)
        stack.callback(app.db.close)
        env = {"DATABASE_URL": app.database}
        with django_process(env, None) as (_pid, call):
            call(helpdesk_wsgi.create_data)
        app.sql("analyze")
        stack.callback(app.stop)
        yield env | start_tidings(app, binary)


def take_turn(backend: Backend, *arguments: object) -> Turn:
    started_ms = cpu_ms(backend.pid)
    times = backend.run(*arguments)
    return Turn(median(times), (cpu_ms(backend.pid) - started_ms) / len(times))


def take_turns(run: Run, application: Application, env: dict[str, str]) -> list[list[Turn]]:
    """Each item has these turns: plain, bare calls, recorded, and any calls by an HTTP library."""
    count = run.scaled(REQUESTS_PER_TURN)
    variants = [{}, {"IS_RECORDED": "1"}]
    if application.has_http_library:
        variants.append({"FIXED_RECORDING": RECORDING})
    with ExitStack() as stack:
        plain, *callers = (
            stack.enter_context(application.start(env | variant)) for variant in variants
        )
        # In turns, because a Node.js process is slow again after it has waited for the others.
        for _ in range(application.warm_up_turns):
            for backend in (plain, *callers):
                backend.run(times_ms, count, backend is not plain)
        return [
            [
                take_turn(plain, times_ms, count, False),
                take_turn(plain, floor_times_ms, count, env),
                *(take_turn(backend, times_ms, count, True) for backend in callers),
            ]
            for _ in range(run.scaled(TURNS))
        ]


def measure(run: Run, application: Application, env: dict[str, str]) -> None:
    turns = [turn for _ in run.rounds for turn in take_turns(run, application, env)]
    plain, floor, recorded, *library_floors = (
        Turn(*map(median, zip(*side, strict=True))) for side in zip(*turns, strict=True)
    )
    name = f"{application.name} request, {application.connection} connection"
    report(name, "ms", recorded.time_ms, floor=plain.time_ms, aim=AIM_RATIO * plain.time_ms)
    report(f"{name}, only the two calls", "ms", floor.time_ms, floor=plain.time_ms)
    for library in library_floors:
        report(f"{name}, only the library's calls", "ms", library.time_ms, floor=plain.time_ms)
    report(f"{name}, backend CPU", "ms", recorded.cpu_ms, floor=plain.cpu_ms)


def main() -> None:
    parser = ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--only", choices=APPLICATIONS, action="append")
    parser.add_argument("--quick", action="store_true")
    arguments = parser.parse_args()
    run = Run(arguments.binary, None, arguments.quick)
    names = arguments.only or APPLICATIONS
    if "express" in names:
        build = ["npm", "run", "--silent", "build"]
        subprocess.run(build, cwd=helpdesk_wsgi.ROOT / "clients/js", check=True)
    with deploy(run.binary) as env:
        for name in names:
            measure(run, APPLICATIONS[name], env)


if __name__ == "__main__":
    main()
