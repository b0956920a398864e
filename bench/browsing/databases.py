"""The same pages and writes on Postgres, MySQL and MariaDB."""

import asyncio
from contextlib import closing
from copy import copy
from itertools import cycle
from math import ceil
from time import monotonic

from costs import view_costs
from page import Page
from run import Run, report
from tracker.keys import TENANTS, tenant_slug, tenant_uuid
from usage import peak_memory_mib
from visitors import Visitors, own_page, visit
from waiting import PATIENCE_S

# The first is the floor of the others.
DATABASES = {"postgres": "Postgres", "mysql": "MySQL", "mariadb": "MariaDB"}
PAGES = 100
VIEWS_PER_TURN = 40
COMMITS = 120
# Longer than a render, so that no signal waits for the default `refetch_budget`.
COMMIT_INTERVAL_S = 0.1
BULK_ROWS = 1_000_000
WATCHED_TENANTS = range(1, 11)
# Nothing shows that Tidings has found a write irrelevant. A relevant one takes a hundredth of this.
SETTLE_S = 1


class Figures:
    """Reports the figures of one database after another."""

    def __init__(self) -> None:
        self.database = ""
        self._floors: dict[str, float] = {}

    def add(self, name: str, unit: str, value: float, aim: float | None = None) -> None:
        report(f"{self.database}, {name}", unit, value, self._floors.get(name), aim)
        self._floors.setdefault(name, value)


async def measure(run: Run) -> None:
    figures = Figures()
    for database, name in DATABASES.items():
        figures.database = name
        async with visit(database, run.binary) as visitors:
            async with visit(database, None) as without_tidings:
                repeating = copy(without_tidings)
                repeating.query_string = "?twice"
                sides = [without_tidings, repeating, visitors]
                plain, twice, live = await view_costs(run, sides, VIEWS_PER_TURN)
            figures.add("view, database CPU", "ms", live.database)
            figures.add("view, database CPU ratio", "×", live.database / plain.database, aim=1.7)
            figures.add("statements run twice, CPU ratio", "×", twice.database / plain.database)
            await other_tenants(visitors, figures)
            pages = await visitors.open_all(map(own_page, range(1, PAGES + 1)))
            await latency(run, visitors, pages, figures)
            await bulk_insert(run, visitors, pages, figures)


async def change(visitors: Visitors, page: Page) -> tuple[float, float]:
    """Returns the seconds until the page is signalled, and until it is current."""
    assert page.user
    write = visitors.rename_issues(page.user)
    current_s = await write.until_shown([page])
    return write.signal_delay_s(page), current_s


async def latency(run: Run, visitors: Visitors, pages: list[Page], figures: Figures) -> None:
    """Each commit changes the response of one page."""
    requests = visitors.requests()
    changes = []
    for number in range(run.scaled(COMMITS)):
        changes.append(asyncio.create_task(change(visitors, pages[number % len(pages)])))
        await asyncio.sleep(COMMIT_INTERVAL_S)
    delays_ms = sorted(1000 * signal_s for signal_s, _ in await asyncio.gather(*changes))
    await visitors.rest()
    figures.add("commit to refetch, p50", "ms", delays_ms[len(delays_ms) // 2])
    figures.add("commit to refetch, p99", "ms", delays_ms[ceil(0.99 * len(delays_ms)) - 1], aim=25)
    requests = visitors.requests() - requests
    figures.add("requests per changed response", "", requests / len(changes), aim=1.2)


async def other_tenants(visitors: Visitors, figures: Figures) -> None:
    async def open_notes(kind: str, keys: list[object]) -> list[Page]:
        return await visitors.open_all((f"/notes/{kind}/{key}/", 1) for key in keys)

    # The other kinds of key say nothing about a deleted tenant, so their pages open later.
    pages = {"integer": await open_notes("integer", [*WATCHED_TENANTS])}
    figures.add("reads for a cascade", "", await cascade_reads(visitors), aim=0)
    pages["UUID"] = await open_notes("UUID", [*map(tenant_uuid, WATCHED_TENANTS)])
    pages["text"] = await open_notes("text", [*map(tenant_slug, WATCHED_TENANTS)])
    requests = {page: page.requests for page in visitors.followers}
    reads = visitors.app.metric("recordings_reads_total")
    for tenant in range(TENANTS // 2, TENANTS // 2 + 10):
        visitors.write(
            "insert into tracker_note (tenant_id, tenant_uuid, tenant_slug, title) values "
            f"({tenant}, '{tenant_uuid(tenant).hex}', '{tenant_slug(tenant)}', {{}})"
        )
        visitors.rename_notes(tenant)
        visitors.app.sql(f"delete from tracker_note where tenant_id = {tenant}")
        await asyncio.sleep(COMMIT_INTERVAL_S)
    await asyncio.sleep(SETTLE_S)
    await visitors.rest()
    reads = visitors.app.metric("recordings_reads_total") - reads
    figures.add("reads for other tenants", "", reads)
    for kind, watching in pages.items():
        refetches = sum(page.requests - requests[page] for page in watching)
        figures.add(f"refetches for other tenants, {kind} keys", "", refetches, aim=0)
    await check_notes(visitors)


async def cascade_reads(visitors: Visitors) -> int:
    """Deletes ten tenants whose notes no page shows."""
    reads = visitors.app.metric("recordings_reads_total")
    for tenant in range(TENANTS - 10, TENANTS):
        visitors.app.sql(f"delete from tracker_tenant where id = {tenant}")
        await asyncio.sleep(COMMIT_INTERVAL_S)
    await asyncio.sleep(SETTLE_S)
    return int(visitors.app.metric("recordings_reads_total") - reads)


async def check_notes(visitors: Visitors) -> None:
    """Fails unless every page shows a write to its own notes, and then its tenant's deletion."""
    pages = list(visitors.followers)
    last = WATCHED_TENANTS[-1]
    write = visitors.write(f"update tracker_note set title = {{}} where tenant_id <= {last}")
    await write.until_shown(pages)
    await visitors.rest()
    visitors.app.sql(f"delete from tracker_tenant where id <= {last}")
    async with asyncio.timeout(PATIENCE_S):
        for page in pages:
            await page.until(lambda page: "No notes" in page.body)
    visitors.close(pages)


async def bulk_insert(run: Run, visitors: Visitors, pages: list[Page], figures: Figures) -> None:
    """Pages change one after another during one large insert, and for three seconds after it."""

    def insert() -> None:
        with closing(visitors.app.connect()) as connection:
            connection.cursor().execute(
                "insert into tracker_archive (body) select repeat('x', 100) "
                f"from numbers a cross join numbers b where a.n < {run.scaled(BULK_ROWS) // 1000}"
            )

    figures.add("peak server memory before", "MiB", peak_memory_mib(visitors.app.process.pid))
    inserting = asyncio.create_task(asyncio.to_thread(insert))
    changes = []
    running_at = monotonic()
    for page in cycle(pages):
        changes.append(asyncio.create_task(change(visitors, page)))
        await asyncio.sleep(COMMIT_INTERVAL_S)
        if not inserting.done():
            running_at = monotonic()
        elif monotonic() > running_at + 3:
            break
    await inserting
    longest_s = max(current_s for _, current_s in await asyncio.gather(*changes))
    figures.add("bulk insert, longest delay", "s", longest_s, aim=7)
    figures.add("bulk insert, peak server memory", "MiB", peak_memory_mib(visitors.app.process.pid))
