"""How long pages stay out of date beside a crowd or a lock, on Postgres.

Each scenario opens its pages, and then yields the figures of one round after another.
"""

import asyncio
import signal
from collections.abc import AsyncIterator, Callable
from contextlib import closing
from statistics import median
from typing import NamedTuple

from page import Page
from run import Run, report
from tracker.keys import first_issue
from visitors import Visitors, visit

CACHED_VIEWERS = 1000
UNCACHED_VIEWERS = 100
LOCK_S = 6
LOCKED_PAGES = 40
# A baseline can take a minute for each of these figures.
BASELINE_CAP_S = 10


class Figure(NamedTuple):
    name: str
    unit: str
    value: float
    aim: float | None


Rounds = AsyncIterator[list[Figure]]
Scenario = Callable[[Run, Visitors, float | None], Rounds]


async def cached_crowd(run: Run, visitors: Visitors, cap_s: float | None) -> Rounds:
    other = await visitors.open("/public/2/", None)
    await visitors.open("/public/1/", None)
    crowd = await visitors.open_all([("/public/1/", None)] * run.scaled(CACHED_VIEWERS))
    while True:
        before = {page.headers["Render-Id"] for page in crowd}
        all_s, others = await beside_crowd(visitors, crowd, other, cap_s)
        renders = {page.headers["Render-Id"] for page in crowd} - before
        yield [
            Figure("cached crowd, renders", "renders", len(renders), 3),
            Figure("cached crowd, all current", "s", all_s, 5),
            *(figure._replace(name=f"cached crowd, {figure.name}") for figure in others),
        ]


async def uncached_crowd(run: Run, visitors: Visitors, cap_s: float | None) -> Rounds:
    other = await visitors.open("/projects/2/", 2)
    users = range(1, 1 + run.scaled(UNCACHED_VIEWERS))
    crowd = await visitors.open_all(("/projects/1/", user) for user in users)
    while True:
        all_s, others = await beside_crowd(visitors, crowd, other, cap_s)
        yield [
            Figure("uncached crowd, all current", "s", all_s, None),
            *(figure._replace(name=f"uncached crowd, {figure.name}") for figure in others),
        ]


async def beside_crowd(
    visitors: Visitors, crowd: list[Page], other: Page, cap_s: float | None
) -> tuple[float, list[Figure]]:
    """Changes the crowd's page, and the other one when a tenth of the crowd has that change.

    Returns the time until the whole crowd is current, and the figures of the other page.
    """
    write = visitors.rename_issues(1)
    all_current = asyncio.create_task(write.until_shown(crowd, cap_s))
    while not all_current.done() and sum(map(write.is_shown, crowd)) < len(crowd) // 10:
        await asyncio.sleep(0.05)
    other_write = visitors.rename_issues(2)
    current_s = await other_write.until_shown([other], cap_s)
    signal_s = other_write.signal_delay_s(other)
    return await all_current, [
        Figure("other page signalled", "s", signal_s, 1),
        Figure("other page current", "s", current_s, 1),
    ]


async def after_lock(run: Run, visitors: Visitors, cap_s: float | None) -> Rounds:
    """Ten pages load while their table is locked. Later, they and another project's change."""
    other = await visitors.open("/projects/2/", 2)
    while True:
        with closing(visitors.app.connect()) as migration:
            migration.execute("begin; lock tracker_issue")
            visits = [("/projects/1/", user) for user in range(1, 11)]
            loading = asyncio.create_task(visitors.open_all(visits))
            await asyncio.sleep(1 if run.is_quick else LOCK_S)
        pages = await loading
        write = visitors.rename_issues(1)
        other_write = visitors.rename_issues(2)
        all_s, other_s = await asyncio.gather(
            write.until_shown(pages, cap_s), other_write.until_shown([other], cap_s)
        )
        visitors.close(pages)
        yield [
            Figure("after a lock, its pages current", "s", all_s, None),
            Figure("after a lock, other page current", "s", other_s, 1),
        ]


async def during_lock(_run: Run, visitors: Visitors, cap_s: float | None) -> Rounds:
    """One migration changes the rows of many pages, and the next locks their table at once."""
    other = await visitors.open("/notes/integer/1/", 1)
    projects = range(1, 1 + LOCKED_PAGES)
    pages = await visitors.open_all((f"/issues/{first_issue(user)}/", user) for user in projects)
    while True:
        with closing(visitors.app.connect()) as migration:
            # Otherwise Tidings could read the rows before they are locked.
            visitors.app.process.send_signal(signal.SIGSTOP)
            write = visitors.rename_issues(*projects)
            migration.execute("begin; lock tracker_issue")
            visitors.app.process.send_signal(signal.SIGCONT)
            await asyncio.sleep(0.1)
            other_s = await visitors.rename_notes(1).until_shown([other], cap_s)
        await write.until_shown(pages, cap_s)
        yield [Figure("during a lock, other table current", "s", other_s, 1)]


async def measure(run: Run) -> None:
    async with visit("postgres", run.binary) as visitors:
        for scenario in [cached_crowd, uncached_crowd, after_lock, during_lock]:
            figures = scenario(run, visitors, None)
            rounds = []
            for _ in run.rounds:
                rounds.append(await anext(figures))
                await visitors.rest()
                # The budget's burst refills in a second.
                await asyncio.sleep(1)
            visitors.close_all()
            floors = await baseline_figures(run, scenario)
            for same in zip(*rounds, strict=True):
                name, unit, _, aim = same[0]
                report(name, unit, median(figure.value for figure in same), floors.get(name), aim)


async def baseline_figures(run: Run, scenario: Scenario) -> dict[str, float]:
    """It has one round on a new deployment, since it can take minutes to recover from that."""
    if not run.baseline:
        return {}
    async with visit("postgres", run.baseline) as visitors:
        figures = await anext(scenario(run, visitors, run.scaled(BASELINE_CAP_S)))
    return {figure.name: figure.value for figure in figures}
