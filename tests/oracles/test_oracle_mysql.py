"""Recorded pages on MySQL and MariaDB are never left stale, under concurrent writers and restarts.

In each round, a browser refetches the pages that are signalled, before or while writers commit.
Then each page must equal the database, or have a signal on its way.

A second test generates the statements, with their types, values, sessions and drivers.
"""

import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from itertools import cycle
from pathlib import Path

import mysql_samples as samples
import pymysql
import pytest
from live import STREAM_STOPPED, App
from mysql_server import FLAVORS, Mysql
from read_counts import assert_no_repairs
from recorded_tabs import COMPARISONS, SEED, Browser, Tab
from waiting import wait_for

COMPARISONS_PER_RESTART = min(COMPARISONS // 2, 10_000)
TEXTS_PER_GENERATION = 15
WRITES_PER_GENERATION = 8
LOCAL_TIME = "default-time-zone=+02:00"
WRITERS = 3
WRITES_PER_ROUND = 2
SCHEMA = """
create table teams (id int primary key, name varchar(9));
create table users (name varchar(9) primary key, team int, score int,
    foreign key (team) references teams (id) on delete set null on update set null);
create table tasks (id int primary key, team int, owner varchar(9), state enum('open', 'done'),
    due datetime(3), price decimal(6, 2), unique (team, id),
    foreign key (team) references teams (id) on delete cascade on update cascade);
create table steps (id int primary key, team int, task int,
    foreign key (team, task) references tasks (team, id) on delete cascade on update cascade);
create table posts (id int primary key, author varchar(9), parent int,
    foreign key (author) references users (name) on delete set null on update cascade,
    foreign key (parent) references posts (id) on delete set null);
create table votes (id int primary key, task int,
    foreign key (task) references tasks (id) on delete cascade on update cascade);
create table tags (task int, tag varchar(9));
create view open_tasks as select id, team, owner from tasks where state = 'open';
insert into teams values (1, 'a'), (2, 'b'), (3, 'c'), (4, 'd');
insert into users values ('ann', 1, 0), ('bob', 2, 0), ('cy', 2, 0);
insert into tasks (id, team, owner, state) select id, id, 'ann', 'open' from teams;
insert into steps select id, team, id from tasks;
insert into posts values (1, 'ANN', null), (2, 'bob', 1), (3, 'cy', 1);
insert into votes select id, id from tasks;
insert into tags select id, 'a' from tasks;
"""
TEAMS = [1, 2, 3, 4]
# Most are equal to another one in the default collations.
NAMES = ["ann", "ANN", "ánn", "bob", "Bob", "cy"]
QUERIES = {
    "select id, owner, price from tasks where team = ? order by id": TEAMS,
    "select id, due from tasks where team = ? order by due desc, id limit 2": TEAMS,
    "select count(*), sum(price) from tasks where owner = ?": NAMES[::2],
    "select id from tasks where due >= ? and state = 'done' order by id": ["2026-01-03"],
    """select t.id, u.score from tasks t join users u on u.name = t.owner
        where t.team = ? order by t.id""": TEAMS,
    """select u.name, m.name from users u left join teams m on m.id = u.team
        where u.name = ?""": NAMES[1::2],
    """select o.id from open_tasks o where o.team = ?
        and exists (select 1 from tags g where g.task = o.id) order by o.id""": TEAMS,
    """select m.name, count(t.id) from teams m left join tasks t on t.team = m.id
        where m.id = ? group by m.id, m.name""": TEAMS,
    "select id, task from steps where team = ? order by id": TEAMS,
    "select id, author from posts where author = ? order by id": NAMES[::2],
    "select id from posts where author is null or parent = ? order by id": [1],
    """select p.id, p.parent from users u join posts p on p.author = u.name
        where u.team = ? order by p.id""": TEAMS[:2],
    """select v.id, v.task from tasks t join votes v on v.task = t.id
        where t.team = ? order by v.id""": TEAMS[:2],
}
# Each with its weight.
WRITES = {
    "replace tasks values ({task}, {team}, '{name}', 'open', '2026-01-0{small}', {small})": 8,
    "update tasks set team = {team} where id = {task}": 4,
    "update tasks set owner = '{name}' where id = {task}": 4,
    "update tasks set state = if(state = 'open', 'done', 'open') where id = {task}": 4,
    "update tasks set price = price + 1, due = '2026-01-0{small} 1:2:3.4' where id = {task}": 4,
    "update tasks set id = {other_task} where id = {task}": 1,
    "delete from tasks where id = {task}": 2,
    "replace users values ('{name}', {team}, {small})": 4,
    "update users set score = score + 1 where name = '{name}'": 4,
    "delete from users where name = '{name}'": 1,
    "update users set name = '{name}' where team = {team} limit 1": 2,
    "replace steps select {task}, team, id from tasks where team = {team} limit 1": 4,
    "replace posts values ({task} % 8, '{name}', null)": 3,
    "update posts set parent = {small} where id = {task} % 8": 2,
    "replace votes select {task}, id from tasks where team = {team} limit 1": 3,
    "update teams set name = '{name}' where id = {team}": 2,
    "replace teams values ({team}, '{name}')": 0.5,
    "delete from teams where id = {team}": 0.5,
    "update teams set id = {small} where id = {team}": 1.5,
    "insert teams values ({team}, '{name}')": 4,
    "insert tags values ({task}, '{name}')": 2,
    "delete from tags where task = {task}": 1,
    "truncate tags": 0.1,
    "flush binary logs": 0.1,
}


class MysqlBrowser(Browser):
    def query(self, tabs):
        """Needs only one round trip."""
        script = ";".join(tab.sql.replace("?", "%s") for tab in tabs)
        with self.app.db.cursor() as cursor:
            cursor.execute(script, [param for tab in tabs for param in tab.params])
            results = [cursor.fetchall()]
            while cursor.nextset():
                results.append(cursor.fetchall())
        return results


class PdoBrowser(Browser):
    def __init__(self, app: App, pdo: samples.Pdo) -> None:
        super().__init__(app)
        self.pdo = pdo
        self.connections = [pdo.describe(session) for session in samples.SESSIONS]

    def query(self, tabs: list[Tab]) -> list:
        calls = [(tab.session, tab.driver == "prepared", tab.sql, tab.params) for tab in tabs]
        return self.pdo.run(calls)

    def open_generated(self, rng: random.Random, table: str) -> None:
        """Each text is prepared, sent as text, and recorded with literals, in any session."""
        tabs = []
        for _ in range(TEXTS_PER_GENERATION):
            sql, [prepared, emulated, literals] = samples.statement(rng, table, 3)
            text = self.app.db.cursor().mogrify(sql.replace("?", "%s"), literals)
            sessions = rng.choices(samples.SESSIONS, k=3)
            tabs += [
                Tab(sql, prepared, sessions[0], "prepared"),
                Tab(sql, emulated, sessions[1], "emulated"),
                Tab(text, [], sessions[2], "literals"),
            ]
        results = zip(tabs, self.query(tabs), strict=True)
        self.open([tab for tab, rows in results if rows is not None])


def write(connection, rng):
    """Commits a few transactions. Conflicts and constraints make some statements fail."""
    for _ in range(WRITES_PER_ROUND):
        connection.begin()
        for template in rng.choices(list(WRITES), list(WRITES.values()), k=rng.randint(1, 2)):
            sql = template.format(
                task=rng.randint(1, 24),
                other_task=rng.randint(1, 24),
                team=rng.choice(TEAMS),
                name=rng.choice(NAMES),
                small=rng.randint(1, 5),
            )
            with suppress(pymysql.IntegrityError, pymysql.OperationalError):
                connection.cursor().execute(sql)
        (connection.rollback if rng.random() < 0.1 else connection.commit)()


def run_rounds(browser, rngs):
    connections = [browser.app.connect() for _ in rngs]
    for connection in connections:
        # The server does not detect a deadlock between row locks and the lock of a TRUNCATE.
        connection.cursor().execute("set innodb_lock_wait_timeout = 1")
    with ThreadPoolExecutor(WRITERS) as pool:
        for number in range(-(-COMPARISONS_PER_RESTART // len(browser.tabs))):
            # A write during a request causes signals that could hide a later miss.
            if number % 2:
                browser.refetch_signalled()
            writers = [pool.submit(write, *pair) for pair in zip(connections, rngs, strict=True)]
            browser.refetch_signalled()
            for writer in writers:
                writer.result()
            browser.compare()
    for connection in connections:
        connection.close()


def restart(app, rng, settings):
    """Crashes the database, and writes before Tidings can have reconnected."""
    interruptions = app.metric("database_interruptions_total")
    app.mysql.kill()
    app.mysql.start(LOCAL_TIME, *settings)
    app.db = app.connect()
    with closing(app.connect()) as connection:
        write(connection, rng)
    wait_for(lambda: app.metric("database_interruptions_total") > interruptions)
    wait_for(lambda: app.metric("database_connected"))


@pytest.fixture(params=FLAVORS)
def app(tmp_path: Path, request: pytest.FixtureRequest) -> App:
    server = Mysql(request.param)
    server.start(LOCAL_TIME)
    request.addfinalizer(server.stop)
    app = App(tmp_path, mysql=server)
    request.addfinalizer(app.stop)
    app.env["TIDINGS_DATABASE_POLL_INTERVAL"] = "1h"
    return app


def test_no_page_is_left_stale(app):
    flavor = app.mysql.flavor
    app.expected_warnings += [STREAM_STOPPED, "could not run the query"]
    app.sql(SCHEMA)
    browser = MysqlBrowser(app)
    browser.open([Tab(sql, [param]) for sql, params in QUERIES.items() for param in params])
    rngs = [random.Random(f"{SEED}/{number}") for number in range(WRITERS)]
    # MySQL has GTIDs after every other restart.
    settings = []
    counts = browser.counts
    run_rounds(browser, rngs)
    while counts["compared"] < COMPARISONS:
        has_gtids = flavor == "mysql" and not settings
        settings = ["gtid-mode=ON", "enforce-gtid-consistency=ON"] if has_gtids else []
        browser.refetch_signalled()
        restart(app, rngs[0], settings)
        browser.compare()
        run_rounds(browser, rngs)
    print(f"{flavor}: {dict(counts)} with the seed {SEED}")
    assert counts["changed"] > counts["compared"] * 0.05
    assert sum(tab.has_had_rows for tab in browser.tabs) > len(browser.tabs) * 0.75
    assert "polled" not in app.log()
    assert_no_repairs(app)


def test_no_type_session_or_driver_hides_a_change(app: App) -> None:
    app.env["TIDINGS_LIMITS_QUERIES_STATEMENTS"] = "100000"
    # Each connection then serves more sessions and types in turn, and prepares less.
    app.env["TIDINGS_DATABASE_CONNECTIONS"] = "2"
    app.sql(samples.SCHEMA)
    tables = cycle(samples.TABLES)
    rng = random.Random(SEED)
    with closing(samples.Pdo(app)) as pdo:
        browser = PdoBrowser(app, pdo)
        counts = browser.counts
        while counts["compared"] < COMPARISONS:
            table = next(tables)
            browser.open_generated(rng, table)
            for _ in range(WRITES_PER_GENERATION):
                row = [rng.randint(1, 3), *samples.row(rng)]
                app.db.cursor().execute(f"replace {table} values %s", [row])
                counts.update(tab.driver for tab in browser.compare())
                browser.refetch_signalled()
            print(f"{app.mysql.flavor}: {dict(counts)} with the seed {SEED}")
    assert counts["changed"] > counts["compared"] * 0.1
    assert_no_repairs(app)
