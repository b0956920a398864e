"""Visitors who each open another page of ten statements, and what that costs Postgres.

Run as a program, it prints the CPU time of a view without and with a subscription:

    TIDINGS_BIN=target/release/tidings python tests/support/browsing.py
"""

import statistics
import tempfile
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path
from typing import Any

import psycopg
from live import App
from postgres import Postgres
from recorder import Page, Recorder, Socket

SCHEMA = """
create table users (id int primary key, name text, email text, team int, last_login timestamptz);
create table tasks (id int primary key, team int, owner int, title text, is_done bool, rank int);
create table comments (id int primary key, task int, body text);
create table labels (id int primary key, task int, name text);
create table entries (id int primary key, task int, minutes int);
create table notices (id int primary key, body text);
insert into users select n, 'User ' || n, n || '@example.com', n / 5, now()
    from generate_series(0, 5 * {teams} - 1) n;
insert into tasks select n, n / 20, n / 20 * 5 + n % 5, 'Task ' || n, n % 3 = 0, n * 7 % 20
    from generate_series(0, 20 * {teams} - 1) n;
insert into comments select n, n / 2, 'Comment ' || n from generate_series(0, 40 * {teams} - 1) n;
insert into labels select n, n, 'Label ' || n % 7 from generate_series(0, 20 * {teams} - 1) n;
insert into entries select n, n / 3, n % 60 from generate_series(0, 60 * {teams} - 1) n;
insert into notices select n, 'Notice ' || n from generate_series(1, 5) n;
create index on tasks (team);
create index on comments (task);
create index on labels (task);
create index on entries (task);
analyze;
"""
TEAMS = 2000
VIEWS_PER_RUN = 100
VIEWS_PER_WRITE = 20
RUNS = 5

Statement = tuple[str, list[Any]]


def statements(team: int) -> list[Statement]:
    """A user, a count, a joined list, two prefetches, an N+1 loop, and a list that all share."""
    tasks = list(range(20 * team, 20 * team + 20))
    marks = ", ".join("?" * len(tasks))
    joined = """select t.id, t.title, t.is_done, u.name from tasks t
        join users u on u.id = t.owner where t.team = ? order by t.rank, t.id limit 25"""
    return [
        ("select id, name, email, team, last_login from users where id = ? limit 21", [5 * team]),
        ("select count(*) from tasks where team = ? and not is_done", [team]),
        (joined, [team]),
        (f"select id, task, body from comments where task in ({marks})", tasks),
        (f"select id, task, name from labels where task in ({marks})", tasks),
        *[("select sum(minutes) from entries where task = ?", [task]) for task in tasks[:4]],
        ("select id, body from notices order by id desc limit 5", []),
    ]


class Visitors:
    """Each view is of a team that nobody has seen yet."""

    def __init__(self, app: App, teams: int) -> None:
        app.sql(SCHEMA.format(teams=teams))
        self.app = app
        self.recorder = Recorder.start(app)
        self.socket = Socket(app)
        self.teams: Iterator[int] = count()

    def render(self, team: int) -> None:
        """Runs the statements as Django does: with their values in the text."""
        cursor = psycopg.ClientCursor(self.app.db)
        for sql, params in statements(team):
            cursor.execute(sql.replace("?", "%s"), params).fetchall()

    def view(self, is_rendered: bool = True) -> str:
        """A request whose page does not subscribe. Returns its recording."""
        team = next(self.teams)
        recording_id = self.recorder.post()
        if is_rendered:
            self.render(team)
        recorded = [self.recorder.statement(sql, *params) for sql, params in statements(team)]
        self.recorder.put(recording_id, *recorded)
        return recording_id

    def view_live(self, is_rendered: bool = True) -> Page:
        return Page(self.app, self.view(is_rendered), self.socket)


def cpu_ms(pid: int) -> float:
    """The CPU time of a running process, with its threads and children. It needs Linux."""
    total = 0.0
    for task in Path(f"/proc/{pid}/task").iterdir():
        total += int((task / "schedstat").read_text().split()[0]) / 1e6
        total += sum(cpu_ms(int(child)) for child in (task / "children").read_text().split())
    return total


def measure(visitors: Visitors, view: Callable[[], object], pids: list[int]) -> list[float]:
    """The CPU time of each process for one view, with its share of the writes."""
    before = [cpu_ms(pid) for pid in pids]
    visitors.socket = Socket(visitors.app)
    for number in range(VIEWS_PER_RUN):
        view()
        if number % VIEWS_PER_WRITE == 0:
            visitors.app.sql(f"update tasks set rank = rank + 1 where id = {20 * TEAMS - 1}")
    return [(cpu_ms(pid) - start) / VIEWS_PER_RUN for pid, start in zip(pids, before, strict=True)]


def main() -> None:
    postgres = Postgres()
    postgres.start("shared_buffers=128MB")
    with tempfile.TemporaryDirectory() as folder:
        app = App(Path(folder), postgres)
        try:
            visitors = Visitors(app, TEAMS)
            pids = [postgres.process.pid, app.process.pid]
            measure(visitors, visitors.view_live, pids)
            runs = []
            for _ in range(RUNS):
                plain, _ = measure(visitors, visitors.view, pids)
                live, server = measure(visitors, visitors.view_live, pids)
                runs.append((plain, live, live / plain, server))
        finally:
            app.stop()
            postgres.stop()
    plain, live, ratio, server = map(statistics.median, zip(*runs, strict=True))
    print(f"Postgres: {plain:.2f} ms for a plain view, {live:.2f} ms for a live one ({ratio:.2f}x)")
    print(f"Tidings: {server:.2f} ms")


if __name__ == "__main__":
    main()
