"""The CPU time of views, and of pages that stay open."""

import asyncio
from contextlib import AsyncExitStack
from statistics import median
from time import monotonic
from typing import NamedTuple

from run import Run, report
from usage import cpu_ms
from visitors import WARM_UP_PAGES, Visitors, own_page, visit

VIEWS_PER_WRITE = 20
VIEWS_PER_TURN = 80
IDLE_PAGES = (300, 3000)
# The default of `limits.web.heartbeat_ms`, so that each window has every page's heartbeat.
IDLE_WINDOW_S = 15


class Cost(NamedTuple):
    """Milliseconds of CPU time."""

    database: float
    server: float

    @classmethod
    def so_far(cls, visitors: Visitors) -> Cost:
        server = visitors.app.process
        return cls(cpu_ms(visitors.deployment.database_pid), cpu_ms(server.pid) if server else 0)

    def per(self, start: Cost, count: float) -> Cost:
        return Cost((self.database - start.database) / count, (self.server - start.server) / count)


def median_cost(costs: list[Cost]) -> Cost:
    return Cost(*map(median, zip(*costs, strict=True)))


async def view_costs(run: Run, sides: list[Visitors], views_per_turn: int) -> list[Cost]:
    """The deployments take turns. Returns the cost of a view on each."""
    count = VIEWS_PER_WRITE if run.is_quick else views_per_turn
    turns: dict[Visitors, list[Cost]] = {visitors: [] for visitors in sides}
    for number in run.rounds:
        first = 1 + WARM_UP_PAGES + number * count
        for visitors, costs in turns.items():
            costs.append(await browse(visitors, range(first, first + count)))
    return list(map(median_cost, turns.values()))


async def browse(visitors: Visitors, projects: range) -> Cost:
    """Views a page of each project. Each write changes an open page, and then all are closed."""
    start = Cost.so_far(visitors)
    for offset in range(0, len(projects), VIEWS_PER_WRITE):
        group = projects[offset:][:VIEWS_PER_WRITE]
        pages = [await visitors.open(*own_page(project)) for project in group]
        write = visitors.rename_issues(group[0])
        if visitors.followers:
            await write.until_shown(pages[:1])
            await pages[0].until(lambda page: page.is_resting)
        visitors.close(pages)
    await visitors.rest()
    return Cost.so_far(visitors).per(start, len(projects))


async def empty_view_cost(run: Run, visitors: Visitors) -> Cost:
    """The floor of a view: the recorder's calls and the page's socket, with nothing to follow."""
    groups = 1 if run.is_quick else VIEWS_PER_TURN // VIEWS_PER_WRITE
    costs = []
    for _round in run.rounds:
        start = Cost.so_far(visitors)
        for _group in range(groups):
            visitors.close([await visitors.open("/about/", None) for _ in range(VIEWS_PER_WRITE)])
        await visitors.rest()
        costs.append(Cost.so_far(visitors).per(start, groups * VIEWS_PER_WRITE))
    return median_cost(costs)


async def views(run: Run) -> None:
    binaries = [None, run.binary, run.baseline] if run.baseline else [None, run.binary]
    async with AsyncExitStack() as stack:
        sides = [await stack.enter_async_context(visit("postgres", binary)) for binary in binaries]
        plain, live, *earlier = await view_costs(run, sides, VIEWS_PER_TURN)
        empty = await empty_view_cost(run, sides[1])
    report("view without statements, server CPU", "ms", empty.server)
    report("view, Postgres CPU", "ms", live.database, floor=plain.database)
    ratio = live.database / plain.database
    if earlier:
        [old] = earlier
        report("view, Postgres CPU ratio", "×", ratio, floor=old.database / plain.database, aim=1.6)
        report("view, server CPU", "ms", live.server, floor=old.server, aim=old.server / 2)
    else:
        report("view, Postgres CPU ratio", "×", ratio, aim=1.6)
        report("view, server CPU", "ms", live.server)


async def idle_pages(run: Run) -> None:
    """Each number of pages has its own deployment, and both are idle at the same time."""
    async with AsyncExitStack() as stack:
        windows: dict[Visitors, list[Cost]] = {}
        for size in map(run.scaled, IDLE_PAGES):
            visitors = await stack.enter_async_context(visit("postgres", run.binary, size))
            await visitors.open_all(map(own_page, range(1, 1 + size)))
            windows[visitors] = []
        for _ in run.rounds:
            started_at = monotonic()
            starts = list(map(Cost.so_far, windows))
            await asyncio.sleep(run.scaled(IDLE_WINDOW_S))
            for (visitors, costs), start in zip(windows.items(), starts, strict=True):
                costs.append(Cost.so_far(visitors).per(start, monotonic() - started_at))
        for visitors in windows:
            await check_sample(visitors)
    few, many = (median_cost(costs).server for costs in windows.values())
    for size, server_ms in zip(IDLE_PAGES, (few, many), strict=True):
        report(f"{size} idle pages, server CPU per second", "ms", server_ms)
    report("idle pages, server CPU ratio", "×", many / few, aim=1.5)


async def check_sample(visitors: Visitors) -> None:
    """Fails unless the pages are still live."""
    pages = list(visitors.followers)[::100]
    await visitors.rename_issues(*(page.user or 0 for page in pages)).until_shown(pages)
