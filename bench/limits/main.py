"""What a greedy caller does to the server and to another tenant, and how long a failover takes.

It needs Linux. `PYTHONPATH` must include `tests/support` and `bench/browsing`.
"""

import multiprocessing
import os
import tempfile
import time
from argparse import ArgumentParser
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from multiprocessing.connection import Connection
from pathlib import Path
from statistics import quantiles

import greedy
import httpx
from failover import Pair
from greedy import MIB, Site
from live import TLS, App, Client
from postgres import Postgres
from run import Run, report
from usage import peak_memory_mib
from waiting import PATIENCE_S, wait_for

BUDGET_BYTES = 384 * MIB
PAUSE_S = 0.01
IDLE_S = 2

type Greed = Callable[[Site, ExitStack], None]

CALLERS: dict[str, Greed] = {
    "many rows": greedy.many_rows,
    "large rows": greedy.large_rows,
    "growing joins": greedy.growing_joins,
    "growing lists": greedy.growing_lists,
    "shapes": greedy.shapes,
    "finite streams": greedy.finite_streams,
    "held streams": greedy.held_streams,
    "channels": greedy.channels,
    "event log": greedy.event_log,
    "documents": greedy.documents,
}


def use_ordinarily(site: Site, control: Connection) -> None:
    """Until each message on `control`, it makes requests, and then sends their times."""
    site.app.http = httpx.Client(base_url=site.app.url, timeout=PATIENCE_S, verify=TLS)
    while True:
        times_ms, refusals = [], 0
        while not control.poll(PAUSE_S):
            for use in [site.read, site.subscribe, site.mutate]:
                began = time.monotonic()
                try:
                    use()
                except Exception:  # noqa: BLE001
                    refusals += 1
                times_ms.append(1000 * (time.monotonic() - began))
        control.recv()
        control.send((quantiles(times_ms, n=100, method="inclusive")[-1], refusals))


@contextmanager
def ordinary_caller(site: Site) -> Iterator[Callable[[], tuple[float, int]]]:
    """Yields a function that returns the p99 and the refusals since its last call."""
    own, other = multiprocessing.Pipe()
    process = multiprocessing.get_context("fork").Process(target=use_ordinarily, args=(site, other))
    process.start()

    def take_figures() -> tuple[float, int]:
        own.send(None)
        return own.recv()

    try:
        yield take_figures
    finally:
        process.kill()
        process.join()


def measure_caller(run: Run, name: str, postgres: Postgres) -> None:
    with ExitStack() as stack:
        app = App(Path(stack.enter_context(tempfile.TemporaryDirectory())), postgres)
        stack.callback(app.db.close)
        site = Site(app, BUDGET_BYTES, run.scaled(BUDGET_BYTES * 5 // 4))
        stack.callback(app.process.wait)
        stack.callback(app.process.kill)
        with ordinary_caller(site) as take_figures, ExitStack() as held:
            time.sleep(IDLE_S)
            idle_ms, _ = take_figures()
            CALLERS[name](site, held)
            time.sleep(IDLE_S / 2)
            p99_ms, refusals = take_figures()
        left_at = time.monotonic()
        wait_for(lambda: app.get("pages?after=0").is_success)
        report(f"{name}, recovery", "s", time.monotonic() - left_at, aim=10)
        peak = peak_memory_mib(app.process.pid) * MIB / BUDGET_BYTES
        report(f"{name}, peak", "×", peak, aim=1.15)
        report(f"{name}, refusals", "", refusals, aim=0)
        report(f"{name}, p99", "ms", p99_ms, floor=idle_ms, aim=10 * idle_ms)


def fail_over() -> float:
    """The seconds from a promotion until a result is current, with a read in flight before it."""
    with ExitStack() as stack:
        pair = Pair(Path(stack.enter_context(tempfile.TemporaryDirectory())), stack)
        pair.app.start()
        stack.callback(pair.app.process.wait)
        stack.callback(pair.app.process.kill)
        stack.enter_context(Client(pair.app, "items").socket)
        readers = stack.enter_context(ThreadPoolExecutor())
        with pair.frozen_primary():
            readers.submit(pair.app.get, "items")
            pair.promote()
            promoted_at = time.monotonic()
            wait_for(pair.is_current)
            return time.monotonic() - promoted_at


def main() -> None:
    parser = ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--only", choices=[*CALLERS, "failover"], action="append")
    parser.add_argument("--quick", action="store_true")
    arguments = parser.parse_args()
    run = Run(arguments.binary, None, arguments.quick)
    os.environ["TIDINGS_BIN"] = str(run.binary.absolute())
    names = arguments.only or [*CALLERS, "failover"]
    with ExitStack() as stack:
        postgres = Postgres()
        postgres.start()
        stack.callback(postgres.stop)
        for name in filter(CALLERS.__contains__, names):
            measure_caller(run, name, postgres)
    if "failover" in names:
        report("failover, longest", "s", max(fail_over() for _ in run.rounds), aim=20)


if __name__ == "__main__":
    main()
