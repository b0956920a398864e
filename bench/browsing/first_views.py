"""Renders for each first view while other tenants write, and the WAL that prevents the second."""

import asyncio
from itertools import count
from time import monotonic
from typing import NamedTuple

from costs import check_sample
from live import App
from run import Run, report
from tracker.keys import ISSUES_PER_PROJECT, first_issue
from visitors import PROJECTS, WARM_UP_PAGES, Visitors, own_page, visit

VIEWS = 120
# From the response until the browser has run the script.
LOADING_S = 0.3
WRITES_PER_SECOND = 20
WAL_UPDATES = 1000
# No page shows the last 50 projects.
OTHER_ISSUES = range(first_issue(PROJECTS) - 50 * ISSUES_PER_PROJECT, first_issue(PROJECTS))


class Counts(NamedTuple):
    renders_per_view: float
    wal_bytes_per_update: float


def update_other_tenant(app: App, number: int) -> None:
    issue = OTHER_ISSUES[number % len(OTHER_ISSUES)]
    app.sql(f"update tracker_issue set is_done = not is_done where id = {issue}")


async def keep_writing(app: App) -> None:
    started_at = monotonic()
    for number in count():
        await asyncio.sleep(started_at + number / WRITES_PER_SECOND - monotonic())
        update_other_tenant(app, number)


async def renders_per_view(visitors: Visitors, views: int) -> float:
    async with asyncio.TaskGroup() as tasks:
        writer = tasks.create_task(keep_writing(visitors.app))
        for number in range(views):
            await visitors.open(*own_page(1 + WARM_UP_PAGES + number), LOADING_S)
        await visitors.rest()
        writer.cancel()
    renders = visitors.requests()
    await check_sample(visitors)
    return renders / views


def wal_bytes_per_update(app: App) -> float:
    position = "select (pg_current_wal_insert_lsn() - '0/0')::int8 as bytes"
    [before] = app.select(position)
    for number in range(WAL_UPDATES):
        update_other_tenant(app, number)
    [after] = app.select(position)
    return (after["bytes"] - before["bytes"]) / WAL_UPDATES


def run_production_migration(app: App) -> None:
    flags = ["--site=https://app.example", "--config=etc/tidings.toml"]
    code, output = app.run("init", *flags, "--database", app.database)
    assert code == 0, output
    app.sql((app.folder / "etc/replica-identity.sql").read_text())


async def take_counts(run: Run, is_migrated: bool) -> Counts:
    async with visit("postgres", run.binary) as visitors:
        if is_migrated:
            run_production_migration(visitors.app)
            await visitors.warm_up()
        wal_bytes = wal_bytes_per_update(visitors.app)
        return Counts(await renders_per_view(visitors, run.scaled(VIEWS)), wal_bytes)


async def measure(run: Run) -> None:
    default = await take_counts(run, is_migrated=False)
    full = await take_counts(run, is_migrated=True)
    report("first view, renders", "", full.renders_per_view, default.renders_per_view, aim=1.05)
    report("WAL bytes per update", "", full.wal_bytes_per_update, default.wal_bytes_per_update)
