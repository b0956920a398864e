"""The server's memory over many views with varied statements, which a bare recorder reports."""

import asyncio
import json
import random
from collections import deque
from statistics import median
from time import monotonic

from deployment import deploy
from page import send
from recorder import Json, Recorder, add_token
from run import Run, report
from tracker.keys import first_issue
from usage import anonymous_memory_mib
from visitors import PROJECTS
from waiting import PATIENCE_S, wait_for
from websockets.asyncio.client import ClientConnection, connect

VIEWS = 100_000
# A closed page is followed for another minute, so memory rises with the rate.
VIEWS_PER_S = 60
# A longer delay is not made up for, because that would raise the rate.
DELAY_MAX_S = 3
VIEWS_PER_WRITE = 20
# This fills the cache of 2,000 plans in the first fifth, so that both halves evict plans.
VIEWS_PER_NEW_FORM = 10
OPEN_PAGES = 50
COLUMNS = ["id", "title", "priority", "is_done", "assignee_id"]


def statements(recorder: Recorder, view: int, project: int, choices: random.Random) -> list[Json]:
    """Parameters, literals and lists vary with each view, and new forms keep appearing."""
    columns = ", ".join(choices.sample(COLUMNS, 2))
    issues = [first_issue(project) + offset for offset in range(choices.randint(1, 10))]
    placeholders = ", ".join("?" * len(issues))
    return [
        recorder.statement(
            f"select {columns} from tracker_issue where project_id = ? and title <> 'v{view}'",
            project,
        ),
        recorder.statement(
            f"select name as name_{view // VIEWS_PER_NEW_FORM} from tracker_project where id = ?",
            project,
        ),
        recorder.statement(
            f"select count(*) from tracker_comment where issue_id in ({placeholders})", *issues
        ),
    ]


async def receive_until(socket: ClientConnection, word: str) -> None:
    async with asyncio.timeout(PATIENCE_S):
        while json.dumps(word) not in (frame := await socket.recv(decode=True)):
            assert json.loads(frame)["t"] != "error", frame


class Viewers:
    def __init__(self, recorder: Recorder) -> None:
        self.recorder = recorder
        self.choices = random.Random(0)
        self.sockets: deque[ClientConnection] = deque()

    async def view(self, number: int) -> None:
        app = self.recorder.app
        project = self.choices.randint(1, PROJECTS)
        recording = self.recorder.record(*statements(self.recorder, number, project, self.choices))
        url = f"{app.url.replace('http', 'ws')}/v1/socket?only=recordings"
        socket = await connect(url, proxy=None, ping_interval=None, open_timeout=PATIENCE_S)
        await socket.send(json.dumps({"t": "hello", "v": 1}))
        await send(socket, "subscribe", f"recording:{recording}")
        await receive_until(socket, "ack")
        if number % VIEWS_PER_WRITE == 0:
            app.sql(f"update tracker_project set name = 'v{number}' where id = {project}")
            await receive_until(socket, "changed")
        self.sockets.append(socket)
        if len(self.sockets) > OPEN_PAGES:
            await self.sockets.popleft().close()


async def measure(run: Run) -> None:
    views_per_tenth = run.scaled(VIEWS) // 10
    with deploy("postgres", run.binary, PROJECTS, workers=1) as deployment:
        app = deployment.app
        recorder = Recorder(app, add_token(app, "--record"))
        wait_for(lambda: app.http.post("/v1/recordings", headers=recorder.headers).is_success)
        viewers = Viewers(recorder)
        medians = []
        due_at = monotonic()
        for tenth in range(10):
            started_at = monotonic()
            samples = []
            end = (tenth + 1) * views_per_tenth
            for first in range(end - views_per_tenth, end, VIEWS_PER_WRITE):
                await asyncio.gather(*map(viewers.view, range(first, first + VIEWS_PER_WRITE)))
                samples.append(anonymous_memory_mib(app.process.pid))
                due_at = max(due_at + VIEWS_PER_WRITE / VIEWS_PER_S, monotonic() - DELAY_MAX_S)
                await asyncio.sleep(due_at - monotonic())
            medians.append(median(samples))
            report(f"memory, {end} views", "MiB", medians[-1])
            report(f"rate, {end} views", "/s", views_per_tenth / (monotonic() - started_at))
        await asyncio.gather(*(socket.close() for socket in viewers.sockets))
    report("memory, growth in the second half", "%", 100 * (medians[9] / medians[4] - 1), aim=5)
