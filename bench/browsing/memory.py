"""The server's memory over many views with varied statements, which a bare recorder reports."""

import random
from collections import deque
from statistics import median

from deployment import deploy
from recorder import Json, Page, Recorder, add_token
from run import Run, report
from tracker.keys import first_issue
from usage import anonymous_memory_mib
from visitors import PROJECTS
from waiting import wait_for

VIEWS = 100_000
VIEWS_PER_WRITE = 20
VIEWS_PER_NEW_FORM = 50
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


async def measure(run: Run) -> None:
    choices = random.Random(0)
    views_per_tenth = run.scaled(VIEWS) // 10
    with deploy("postgres", run.binary, PROJECTS, workers=1) as deployment:
        app = deployment.app
        recorder = Recorder(app, add_token(app, "--record"))
        wait_for(lambda: app.http.post("/v1/recordings", headers=recorder.headers).is_success)
        pages: deque[Page] = deque()
        medians = []
        for tenth in range(10):
            samples = []
            for view in range(tenth * views_per_tenth, (tenth + 1) * views_per_tenth):
                project = choices.randint(1, PROJECTS)
                recording = recorder.record(*statements(recorder, view, project, choices))
                pages.append(Page(app, recording))
                if len(pages) > OPEN_PAGES:
                    pages.popleft().socket.socket.close()
                if view % VIEWS_PER_WRITE == 0:
                    app.sql(f"update tracker_project set name = 'v{view}' where id = {project}")
                    assert pages[-1].last_reason() == "changed"
                    samples.append(anonymous_memory_mib(app.process.pid))
            medians.append(median(samples))
            report(f"memory, {(tenth + 1) * views_per_tenth} views", "MiB", medians[-1])
        for page in pages:
            page.socket.socket.close()
    report("memory, growth in the second half", "%", 100 * (medians[9] / medians[4] - 1), aim=5)
