"""What refetches do to the application's data and workers, on Postgres.

Each scenario has one round on a new deployment.
"""

import asyncio
import os
import random
from collections.abc import Awaitable, Callable
from pathlib import Path

from delays import Figure
from deployment import reload_if_supported
from page import REFETCH_INTERVAL_S
from run import Run, report
from tracker.keys import SLOW_PROJECT
from visitors import WARM_UP_PAGES, Visitors, Write, visit
from waiting import PATIENCE_S

REFETCH_BUDGET = 2
# Enough for an overrun of the budget to show.
WORKERS = 8
TICKETS = 20
EDITS_PER_TICKET = 10
EDIT_INTERVAL_S = 0.1
NOTICES = 2
SLOW_PAGES = 30
# One worker needs a minute for them.
SLOW_CAP_S = 180
QUICK_VIEWS = 20
TABS = 1000
HIDDEN_SHARE = 0.7
SWITCHED_PAGES = 100
# The second window includes the fifth retry of a failing page, which is due after 23 to 31 s.
SWITCH_WINDOW_S = 15
# Nothing shows that no refetch will come. This exceeds a page's delay after a first doubt.
SETTLE_S = 2

QUICK_PROJECT = 2
FAILING_PROJECT = 3
OFF_SWITCH = '[[recordings.routes]]\nname = "*"\nmode = "off"'

Scenario = Callable[[Run, Visitors], Awaitable[list[Figure]]]


def dashboards(project: int, count: int) -> list[tuple[str, None]]:
    return [(f"/dashboards/{project}/", None)] * count


def rename_project(visitors: Visitors, project: int) -> Write:
    return visitors.write(f"update tracker_project set name = {{}} where id = {project}")


async def writing_views(_run: Run, visitors: Visitors) -> list[Figure]:
    return [*await lost_edits(visitors), await drafts(visitors)]


async def lost_edits(visitors: Visitors) -> list[Figure]:
    """Each edit appends one character to a ticket's status."""
    visitors.app.sql(
        "insert into tracker_ticket (id, title, status, views) "
        f"select n, '', '', 0 from numbers where n < {TICKETS}"
    )
    pages = [await visitors.open(f"/tickets/{ticket}/", 1) for ticket in range(TICKETS)]
    await asyncio.sleep(SETTLE_S)

    async def edit(ticket: int) -> None:
        visitors.write(f"update tracker_ticket set title = {{}} where id = {ticket}")
        for _ in range(EDITS_PER_TICKET):
            await asyncio.sleep(EDIT_INTERVAL_S)
            append = f"update tracker_ticket set status = status || 'x' where id = {ticket}"
            await asyncio.to_thread(visitors.app.sql, append)

    await asyncio.gather(*map(edit, range(TICKETS)))
    await asyncio.sleep(SETTLE_S)
    assert all(page.signal_times for page in pages), "a ticket's page was never signalled"
    visitors.close_all()
    rows = visitors.app.select("select status, views from tracker_ticket")
    return [
        Figure("edits lost", "", sum(EDITS_PER_TICKET - len(row["status"]) for row in rows), 0),
        Figure("rows saved by refetches", "", sum(row["views"] - 1 for row in rows), 0),
    ]


async def drafts(visitors: Visitors) -> Figure:
    page = await visitors.open("/editor/", 1)
    for _ in range(NOTICES):
        visitors.write("insert into tracker_notice (body) values ({})")
        await asyncio.sleep(SETTLE_S)
    assert page.signal_times, "the editor was never signalled"
    return Figure("drafts created", "", len(visitors.app.select("select id from tracker_draft")), 1)


async def slow_tenant(run: Run, visitors: Visitors) -> list[Figure]:
    """The route's latest requests are quick when the pages of its one slow tenant change."""
    count = WORKERS if run.is_quick else SLOW_PAGES
    pages = await visitors.open_all(dashboards(SLOW_PROJECT, count))
    visitors.close(await visitors.open_all(dashboards(QUICK_PROJECT, QUICK_VIEWS)))
    all_s = await rename_project(visitors, SLOW_PROJECT).until_shown(pages, SLOW_CAP_S)
    assert all_s < SLOW_CAP_S, "a slow page is still stale"
    spans = [tuple(map(float, page.headers["Render-Span"].split())) for page in pages]
    peak = max(sum(start <= moment < end for start, end in spans) for moment, _ in spans)
    return [
        Figure("slow tenant, peak workers", "", peak, 3),
        Figure("slow tenant, all current", "s", all_s, None),
    ]


async def hidden_tabs(run: Run, visitors: Visitors) -> list[Figure]:
    async def until_current_s(hidden_share: float, sends_reports: bool) -> float:
        pages = await visitors.open_all(dashboards(QUICK_PROJECT, run.scaled(TABS)))
        for page in random.Random(0).sample(pages, round(hidden_share * len(pages))):
            page.is_hidden = True
            page.sends_reports = sends_reports
        # The budget's burst refills in a second.
        await asyncio.sleep(1)
        visible = [page for page in pages if not page.is_hidden]
        current_s = await rename_project(visitors, QUICK_PROJECT).until_shown(visible)
        visitors.close_all()
        return current_s

    all_s = await until_current_s(0, sends_reports=True)
    declining_s = await until_current_s(HIDDEN_SHARE, sends_reports=True)
    silent_s = await until_current_s(HIDDEN_SHARE, sends_reports=False)
    return [
        Figure("no hidden tabs, all current", "s", all_s, None),
        Figure("hidden tabs that decline, time ratio", "×", declining_s / all_s, 0.4),
        Figure("silent hidden tabs, time ratio", "×", silent_s / all_s, None),
    ]


async def off_switch(run: Run, visitors: Visitors) -> list[Figure]:
    """Half of the pages change every second, and the others keep retrying a failed refetch."""

    async def count_requests() -> int:
        before = visitors.requests()
        for _ in range(3 if run.is_quick else SWITCH_WINDOW_S):
            rename_project(visitors, QUICK_PROJECT)
            await asyncio.sleep(1)
        return visitors.requests() - before

    count = run.scaled(SWITCHED_PAGES) // 2
    await visitors.open_all(dashboards(QUICK_PROJECT, count))
    failing = await visitors.open_all(dashboards(FAILING_PROJECT, count))
    visitors.app.sql(
        f"update tracker_project set name = 'unavailable' where id = {FAILING_PROJECT}"
    )
    async with asyncio.timeout(PATIENCE_S):
        for page in failing:
            await page.until(lambda page: not page.is_resting)
    figures = [Figure("off switch, requests before", "", await count_requests(), None)]
    if await asyncio.to_thread(reload_if_supported, visitors.app, OFF_SWITCH):
        # A page that has had its last signal learns the mode after one more refetch.
        await asyncio.sleep(REFETCH_INTERVAL_S + SETTLE_S)
        figures.append(Figure("off switch, requests after", "", await count_requests(), 0))
    return figures


async def run_scenario(run: Run, scenario: Scenario, binary: Path) -> list[Figure]:
    async with visit("postgres", binary, WARM_UP_PAGES, WORKERS) as visitors:
        return await scenario(run, visitors)


async def measure(run: Run) -> None:
    os.environ["TIDINGS_RECORDINGS_REFETCH_BUDGET"] = str(REFETCH_BUDGET)
    for scenario in [writing_views, slow_tenant, hidden_tabs, off_switch]:
        figures = await run_scenario(run, scenario, run.binary)
        baseline = await run_scenario(run, scenario, run.baseline) if run.baseline else []
        floors = {figure.name: figure.value for figure in baseline}
        for name, unit, value, aim in figures:
            report(name, unit, value, floors.get(name), aim)
