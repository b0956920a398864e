"""Visitors who each open another page of ten statements."""

from collections.abc import Iterator
from itertools import count
from typing import Any

from live import App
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

    def view_live(self) -> Page:
        """Records the statements without running them, and subscribes."""
        team = next(self.teams)
        recorded = [self.recorder.statement(sql, *params) for sql, params in statements(team)]
        return Page(self.app, self.recorder.record(*recorded), self.socket)
