"""Recorded pages on Postgres and SQLite are never left stale, under seeded writes."""

import random

from live import App
from read_counts import assert_no_repairs
from recorded_tabs import COMPARISONS, SEED, Browser, Tab

SCHEMA = """
create table users (name text primary key, score integer);
create table tasks (id integer primary key, team integer, owner text, price numeric, due date);
create view cheap_tasks as select id, team from tasks where price < 3;
"""
TEAMS = [1, 2, 3]
NAMES = ["ann", "Ann", "bob"]
QUERIES = {
    "select * from tasks where team = ? order by id": TEAMS,
    "select id from tasks where team = ? order by due desc, id limit 2": TEAMS,
    "select count(*), sum(price) from tasks where owner = ?": NAMES,
    "select id from tasks where lower(owner) = ? order by id": ["ann"],
    "select id from tasks where due >= ? order by id": ["2020-01-03"],
    "select id from tasks where price > ? order by id": [2, 2.5, "3"],
    "select id from cheap_tasks where team = ? order by id": TEAMS,
    "select id, owner from tasks where team = ? order by id, random()": TEAMS,
    """select t.id, u.score from tasks t left join users u on u.name = t.owner
        where t.team = ? order by t.id""": TEAMS,
    """select name from users where not exists
        (select 1 from tasks where owner = name and team = ?) order by name""": TEAMS,
}
# Each with its weight.
WRITES = {
    """insert into tasks values ({task}, {team}, '{name}', {small}.5, '2020-01-0{small}')
        on conflict do nothing""": 6,
    "update tasks set team = {team} where id = {task}": 3,
    "update tasks set owner = nullif('{name}', owner) where id = {task}": 2,
    "update tasks set price = {small}, due = '2020-01-0{small}' where id = {task}": 3,
    "delete from tasks where id = {task}": 2,
    "insert into users values ('{name}', 0) on conflict (name) do update set score = {small}": 3,
    "delete from users where name = '{name}'": 1,
}


def write(app: App, rng: random.Random) -> None:
    statements = [
        template.format(
            task=rng.randint(1, 9),
            team=rng.choice(TEAMS),
            name=rng.choice(NAMES),
            small=rng.randint(1, 5),
        )
        for template in rng.choices(list(WRITES), list(WRITES.values()), k=rng.randint(1, 3))
    ]
    app.sql(";".join(["begin" if app.is_postgres else "begin immediate", *statements, "commit"]))


class RacingBrowser(Browser):
    """Some of its requests are overtaken by a write, between their reads and their subscription."""

    def __init__(self, app: App) -> None:
        super().__init__(app)
        self.rng = random.Random(SEED)
        self.is_overtaken = False

    def query(self, tabs: list[Tab]) -> list:
        results = super().query(tabs)
        if self.is_overtaken:
            self.is_overtaken = False
            write(self.app, self.rng)
        return results


def test_no_page_is_left_stale(app: App) -> None:
    app.sql(SCHEMA)
    browser = RacingBrowser(app)
    browser.open([Tab(sql, [param]) for sql, params in QUERIES.items() for param in params])
    counts = browser.counts
    while counts["compared"] < COMPARISONS:
        write(app, browser.rng)
        browser.compare()
        browser.refetch_signalled()
        if browser.rng.random() < 0.25:
            browser.is_overtaken = True
            browser.fetch(browser.tabs)
            browser.compare()
            browser.refetch_signalled()
    print(f"{dict(counts)} with the seed {SEED}")
    assert counts["changed"] > counts["compared"] * 0.05
    assert all(tab.has_had_rows for tab in browser.tabs)
    assert_no_repairs(app)
