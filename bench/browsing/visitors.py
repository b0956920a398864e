"""The pages that are open on a deployment, and the writes that they must come to show."""

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from time import monotonic

from deployment import WORKERS, Deployment, deploy
from page import Page
from tracker.keys import first_issue
from waiting import PATIENCE_S

# Pages are at rest once none has been signalled for this long.
QUIET_S = 0.3
WARM_UP_PAGES = 6 * WORKERS
PROJECTS = 400


@dataclass(frozen=True)
class Write:
    """A commit that has put the text "revision N" into some rows."""

    revision: int
    sent_at: float

    def is_shown(self, page: Page) -> bool:
        return page.revision >= self.revision

    async def until_shown(self, pages: Iterable[Page], cap_s: float | None = None) -> float:
        """Returns the seconds until the last page shows it, up to `cap_s`.

        Without a cap, a page that stays stale fails the run.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout_at(self.sent_at + (cap_s or PATIENCE_S)):
                for page in pages:
                    await page.until(self.is_shown)
                return monotonic() - self.sent_at
        assert cap_s, f"{page.path} is still stale after {PATIENCE_S} s"
        return cap_s

    def signal_delay_s(self, page: Page) -> float:
        """The time until the page's next signal, or until now if it has had none."""
        times = (time for time in page.signal_times if time > self.sent_at)
        return next(times, monotonic()) - self.sent_at


class Visitors:
    def __init__(self, deployment: Deployment, tasks: asyncio.TaskGroup) -> None:
        self.deployment = deployment
        self.app = deployment.app
        self.followers: dict[Page, asyncio.Task[None]] = {}
        # It is added to every path.
        self.query_string = ""
        self._tasks = tasks
        self._revisions = count(1)
        self._openings = asyncio.Semaphore(2 * WORKERS)

    async def open(self, path: str, user: int | None, loading_s: float = 0) -> Page:
        """Loads a page. With Tidings, it subscribes after `loading_s`, and awaits the reply."""
        page = Page(self.deployment.port, path + self.query_string, user)
        async with self._openings, asyncio.timeout(PATIENCE_S):
            await page.load()
            if self.app.process:
                await asyncio.sleep(loading_s)
                self.followers[page] = self._tasks.create_task(page.follow(self.app.url))
                await page.until(lambda page: page.is_resting or bool(page.signal_times))
        return page

    async def open_all(self, visits: Iterable[tuple[str, int | None]]) -> list[Page]:
        """Takes the path and the user of each page, and returns the pages when they rest."""
        pages = await asyncio.gather(*(self.open(path, user) for path, user in visits))
        await self.rest()
        return pages

    async def warm_up(self) -> None:
        """Has the statements planned and their tables published, and starts every worker."""
        await self.open_all(map(own_page, range(1, 1 + WARM_UP_PAGES)))
        self.close_all()

    def close_all(self) -> None:
        self.close(list(self.followers))

    def close(self, pages: Iterable[Page]) -> None:
        for page in pages:
            if follower := self.followers.pop(page, None):
                follower.cancel()

    async def rest(self) -> None:
        async with asyncio.timeout(PATIENCE_S):
            while True:
                for page in self.followers:
                    await page.until(lambda page: page.is_resting)
                requests = self.requests()
                await asyncio.sleep(QUIET_S)
                if self.requests() == requests and all(page.is_resting for page in self.followers):
                    return

    def requests(self) -> int:
        return sum(page.requests for page in self.followers)

    def rename_issues(self, *projects: int) -> Write:
        """Changes an issue that every page of each project shows."""
        issues = ", ".join(str(first_issue(project)) for project in projects)
        return self.write(f"update tracker_issue set title = {{}} where id in ({issues})")

    def rename_notes(self, tenant: int) -> Write:
        return self.write(f"update tracker_note set title = {{}} where tenant_id = {tenant}")

    def write(self, sql: str) -> Write:
        """Runs a statement in which `{}` stands for the text of a new revision."""
        write = Write(next(self._revisions), monotonic())
        self.app.sql(sql.format(f"'revision {write.revision}'"))
        return write


def own_page(project: int) -> tuple[str, int]:
    """The list, an issue or the report of a project, in turns, and the user of that project."""
    paths = [f"/projects/{project}/", f"/issues/{first_issue(project)}/", f"/reports/{project}/"]
    return paths[project % len(paths)], project


@asynccontextmanager
async def visit(
    database: str, binary: Path | None, projects: int = PROJECTS, workers: int = WORKERS
) -> AsyncIterator[Visitors]:
    """Starts a deployment, and warms it up. A page that fails ends the run."""
    with deploy(database, binary, projects, workers) as deployment:
        async with asyncio.TaskGroup() as tasks:
            visitors = Visitors(deployment, tasks)
            await visitors.warm_up()
            yield visitors
            visitors.close_all()
