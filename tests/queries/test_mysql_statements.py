"""How recorded statements in MySQL's dialect are followed, on MySQL and on MariaDB.

The server is the truth: a page must be signalled if a write changes its statement's rows there.
"""

import base64
from itertools import count

import pytest
from live import only
from mysql_server import FLAVORS
from read_counts import assert_no_repairs, reads
from recorder import Page, Recorder, Socket, add_token

pytestmark = only(*FLAVORS)

BIG = 2**53 + 1
UUID = "0b8f6e1c-1111-4222-8333-00000000000"
SCHEMA = f"""
create table marker (id int primary key, number int);
create table orgs (slug varchar(20) primary key, name text);
create table members (id char(36) primary key, org varchar(20), name varchar(20), key (org));
create table codes (code varchar(9) collate utf8mb4_bin primary key, team int);
create table uses (id int primary key, code varchar(9) collate utf8mb4_bin, note text);
create table tasks (
    id bigint unsigned primary key, team bigint, author char(36), title varchar(20), done bool,
    state enum('open', 'shut'), token binary(2), due datetime, price decimal(5, 2), meta json,
    seen timestamp(3) null, key by_team (team), fulltext (title));
create view open_tasks as select id, team, title from tasks where state = 'open';
create view liked as select id from uses where code = '👍';
create function task_count() returns int deterministic no sql return (select count(*) from tasks);
insert into marker values (1, 0);
insert into orgs values ('acme', 'A'), ('other', 'O');
insert into members values ('{UUID}1', 'Acme', 'ann'), ('{UUID}2', 'other', 'bob');
insert into codes values ('a', 1), ('A', 1), ('b', 2);
insert into uses values (1, 'a', ''), (2, 'A', ''), (3, 'b', '');
insert into tasks values
    (1, 1, '{UUID}1', 'it''s', 0, 'open', 'ab', '2020-01-01', 1, '{{"a": 1}}', '2020-01-01'),
    (2, 1, upper('{UUID}1'), 'b\\\\', 1, 'shut', 'ab', '2020-01-03', 2, null, null),
    (3, 2, '{UUID}2', 'c', 0, 'open', 'cd', '2020-01-01', 3, null, null),
    (4, {BIG}, '{UUID}2', 'd', 0, 'open', 'cd', '2020-01-01', 3, null, null);
"""
TASKS = "select id, title from tasks"
EXACT = [
    ("select `tasks`.* from `tasks` where `tasks`.`team` = ? order by `id` limit 5", "1"),
    ("select `DB`.`tasks`.`price` from `DB`.`tasks` where `DB`.`tasks`.`team` = ?", 1),
    (f"{TASKS} force index (by_team) where team = '1' order by id limit 1, 2 # it's",),
    (f"{TASKS} where team in (?, ?, ?) order by due desc, id limit ? offset ?", 1, 7, 8, 1, 0),
    (f"{TASKS} where team = 1 and (title = \"it's\" || title = 'b\\\\') and id <> 5--1",),
    (f"{TASKS} where team <=> ? and title like binary ? and done = false", 1, "i%"),
    (f"{TASKS} where team = 1 and done = ? and due >= ?", True, "2020-01-02 00:00:00.000000"),
    (f"{TASKS} where token = _binary'ab' and token in (x'6162', x'00')",),
    (f"{TASKS} where token = ?", {"$bytes": base64.b64encode(b"ab").decode()}),
    (f"{TASKS} where team = ?", str(BIG - 1)),
    (f"{TASKS} where author = ? and state = 'OPEN'", f"{UUID}1".upper()),
    ("select state, count(*), sum(price) from tasks where team = ? group by state", 1),
    ("select json_extract(meta, ?) from tasks where team = 1 and seen is not null", "$.a"),
    ("select exists(select * from open_tasks where team = ? and title = 'b') as `exists`", 1),
    ("select /*! straight_join */ sql_calc_found_rows title from tasks where team = 1",),
    ("select count(*) from tasks where team = 1 order by due",),
    ("select * from members where id = ? limit 1", f"{UUID}1"),
    ("select o.name, m.name from orgs o join members m on m.org = o.slug where slug = ?", "ACME"),
    (
        "select m.name, t.title from members m left join tasks t on t.author = m.id "
        "where m.org = ? order by m.id, t.id limit 5",
        "acme",
    ),
    ("select u.id, u.note from codes c join uses u using (code) where c.team = ? order by id", 1),
]
OTHER_TENANT = f"""
update tasks set title = 'x', price = 9, done = 1 where id in (3, 4);
insert into tasks (id, team, author, token) values (9, 2, '{UUID}2', 'cd');
insert into members values ('{UUID}3', 'OTHER', 'cy');
update members set name = 'x' where org = 'other';
update orgs set name = 'x' where slug = 'other';
update uses set note = 'x' where id = 3;
delete from tasks where id = 9;
"""
WRITES = [
    "update tasks set price = 5 where id = 1",
    """update tasks set meta = '{"a": 2}' where id = 1""",
    "update tasks set title = 'IT''S', due = '2020-01-04' where id = 1",
    "update tasks set title = 'B', state = 'open', done = 0 where id = 2",
    f"update tasks set team = 1, token = 'ab', author = upper('{UUID}1') where id = 3",
    f"insert into tasks (id, team, title) values ({2**64 - 1}, {BIG - 1}, 'e')",
    f"delete from tasks where id in (2, {2**64 - 1})",
    "update uses set note = 'y' where id = 2",
    "delete from uses where id = 1",
    f"insert into members values ('{UUID}4', 'aCME', 'di')",
    f"insert into members values ('{UUID}5', 'ácme', 'ed')",
    f"update members set name = 'x' where id = '{UUID}5'",
    "update orgs set slug = 'acmé' where slug = 'acme'",
    f"delete from members where id = '{UUID}1'",
]
NUMBERS = count(100)
NOT_FOLLOWED = "a recorded statement is not followed"


class Site:
    """A server, and a page for each statement that a test shows."""

    def __init__(self, app):
        self.app = app
        app.sql(SCHEMA)
        self.console = add_token(app, "--console")
        self.recorder = Recorder.start(app, "[recordings]\nrefetch_budget = 1000\n")
        self.socket = Socket(app)
        self.views = []

    def show(self, sql, *params, settings="", **connection):
        """Opens a page whose connection has run `settings`. Returns its findings."""
        view = View(self, sql.replace("DB", self.app.database_name), params, settings, connection)
        self.views.append(view)
        view.follow()
        report = self.app.http.get(
            "/v1/console/route", params={"name": view.route}, headers=self.console
        )
        found = report.json()["statements"]
        view.is_exact = not found
        return [f"{finding['precision']}: {finding['cause']}" for finding in found]

    def wait_for_results(self):
        """A page with every statement is acknowledged once their results are current."""
        statements = [
            self.recorder.statement(view.sql, *view.params, connection=index)
            for index, view in enumerate(self.views)
        ]
        connections = [view.connection for view in self.views]
        recording = self.recorder.record(*statements, connections=connections, duration_ms=0)
        Page(self.app, recording).socket.socket.close()

    def settle(self):
        """Returns once every signal has been sent."""
        self.wait_for_results()
        page = self.recorder.view("select number from marker", duration_ms=0)
        while True:
            self.app.sql(f"update marker set number = {next(NUMBERS)}")
            if page.reason() != "unsure":
                return page.socket.socket.close()

    def check(self, writes):
        """Requires a signal after each change of a page's rows, and no other if it is exact."""
        self.settle()
        for view in self.views:
            view.open()
        changed = set()
        for write in writes:
            self.app.sql(write)
            self.settle()
            for view in self.views:
                if view.rows() != view.shown:
                    assert view.page.reason() == "changed", (view.sql, write)
                    changed.add(view)
                    view.open()
                elif view.page.reasons():
                    assert not view.is_exact, (view.sql, write)
                    view.open()
        assert [view.sql for view in self.views if view not in changed] == []
        assert_no_repairs(self.app)


class View:
    """One statement on a connection of its own."""

    def __init__(self, site, sql, params, settings, connection):
        self.site, self.sql, self.params = site, sql, params
        self.route = f"/{next(NUMBERS)}"
        self.cursor = site.app.connect().cursor()
        self.cursor.execute(settings or "do 0")
        self.cursor.execute(
            "select database(), concat(@@hostname, ':', @@port), "
            "@@sql_mode, @@time_zone, @@collation_connection"
        )
        database, server, *values = self.cursor.fetchone()
        names = ["sql_mode", "time_zone", "collation_connection"]
        described = dict(zip(names, values, strict=True))
        self.connection = {"id": server, "search_path": [database], "settings": described}
        self.connection |= connection
        self.page = self.shown = None

    def open(self):
        """Replaces its page with one that shows the current rows."""
        self.shown = self.rows()
        self.follow()

    def follow(self):
        if self.page:
            self.site.socket.request("unsubscribe", scope=self.page.scope)
        recorder = self.site.recorder
        statement = recorder.statement(self.sql, *self.params)
        members = {"name": self.route, "duration_ms": 0, "connections": [self.connection]}
        self.page = Page(self.site.app, recorder.record(statement, **members), self.site.socket)

    def rows(self):
        """Its rows, from a statement that the server prepares as PDO has it do."""
        self.cursor.execute("prepare statement from %s", [self.sql])
        for index, value in enumerate(self.params):
            decoded = base64.b64decode(value["$bytes"]) if isinstance(value, dict) else value
            self.cursor.execute(f"set @v{index} = %s", [decoded])
        variables = ", ".join(f"@v{index}" for index in range(len(self.params)))
        self.cursor.execute(f"execute statement {variables and 'using'} {variables}")
        return self.cursor.fetchall()


@pytest.fixture
def site(app):
    return Site(app)


def assert_finding(findings, precision, words):
    assert len(findings) == 1, findings
    assert findings[0].startswith(precision), findings
    assert words in findings[0], findings


def test_what_orms_write_is_followed_exactly(site):
    for statement in EXACT:
        assert site.show(*statement) == [], statement
    site.wait_for_results()
    count_before = reads(site.app)
    site.app.sql(OTHER_TENANT)
    site.wait_for_results()
    assert reads(site.app) == count_before > 0
    site.check(WRITES)


def test_a_large_tenant_is_listed_in_pages(site):
    digits = " union ".join(f"select {digit}" for digit in range(23))
    site.app.sql(
        "create table hits (org varchar(9), a varchar(9), b varchar(9), primary key (org, a, b));"
        f"insert into hits with d (n) as ({digits}) "
        "select 'acme', d.n, concat(e.n, '-', f.n) from d, d e, d f"
    )
    assert site.show("select count(*) from hits where org = ?", "acme") == []
    site.check(["insert into hits values ('other', '', '')", "delete from hits where b = '9-9'"])


def test_what_is_in_doubt_is_followed_more_widely(site):
    for sql, precision, words in [
        (f"{TASKS} where team = 1 for update", "touch", "locks rows"),
        (f"{TASKS} where team = 1 lock in share mode", "touch", "locks rows"),
        (f"{TASKS} where title = 0", "touch", "another type"),
        (f"{TASKS} where team = '1st'", "tables", "does not fit"),
        (f"{TASKS} where team = 2 /*!50000 or team = 1 */", "tables", "executable comment"),
        (f"{TASKS} where match (title) against ('third')", "tables", "full-text"),
        ("select sql_calc_found_rows title from tasks limit 1", "touch", "SQL_CALC_FOUND_ROWS"),
        ("select @a := title from tasks", "tables", "variable"),
    ]:
        assert_finding(site.show(sql), precision, words)
    site.check(["update tasks set title = 'third' where id = 1"])


def test_a_name_or_a_literal_that_only_the_server_knows_is_not_routed(site):
    site.show("select id from liked")
    if site.app.mysql.flavor == "mysql":
        site.show("with Uses as (select id from marker) select id from uses")
    site.check(["insert into uses values (4, '👍', '')"])


def test_a_function_with_an_effect_is_never_run(site):
    site.app.expected_warnings.append(NOT_FOLLOWED)
    locking = site.show("select get_lock(database(), 0) from tasks where id = 1")
    assert_finding(locking, "touch", "get_lock")
    assert_finding(site.show(f"{TASKS} where sleep(1000)"), "touch", "sleep")
    assert_finding(site.show("select task_count()"), "unfollowed", "task_count")
    length = site.show("select left(title, get_lock(database(), 0)) from tasks")
    assert_finding(length, "touch", "get_lock")
    assert site.app.select("select is_free_lock(database()) as free") == [{"free": 1}]
    for harmless in ["show full fields from tasks", "set names utf8mb4", "select 1 from dual"]:
        assert site.show(harmless) == []
    assert site.show("select table_name from information_schema.tables") == []


def test_a_connection_differs_only_where_it_can_matter(site):
    team = f"{TASKS} where team = 1"
    for settings in [
        "set names utf8mb4 collate utf8mb4_unicode_ci",
        "set sql_mode = 'TRADITIONAL,ONLY_FULL_GROUP_BY,NO_AUTO_VALUE_ON_ZERO'",
        "set sql_mode = 'ANSI', time_zone = '+02:00'",
    ]:
        assert site.show(f"{team} and due < '2020-01-02'", settings=settings) == []
    for sql, settings, precision in [
        ('select "title" from "tasks"', "set sql_mode = 'ANSI_QUOTES'", "tables"),
        (f"{TASKS} where title || 'x' = 'ax'", "set sql_mode = 'PIPES_AS_CONCAT'", "tables"),
    ]:
        assert_finding(site.show(sql, settings=settings), precision, "")
    for sql, settings in [
        (f"{team} and seen > '2020-01-01 01:00'", "set time_zone = '+02:00'"),
        (f"{team} and cast(title as char) = 'a'", "set collation_connection = utf8mb4_bin"),
    ]:
        assert site.show(sql, settings=settings) == []
    qualified = site.show("select title from DB.tasks", settings="use mysql")
    assert_finding(qualified, "tables", "another current database")
    site.check(["update tasks set title = 'a' where id = 1"])


def test_a_statement_is_read_in_the_mode_of_its_connection(site: Site) -> None:
    dated = "select count(cast(title as date)) from tasks"
    for mode in ["", "TRADITIONAL"]:
        assert site.show(dated, settings=f"set sql_mode = '{mode}'") == []
    for mode in ["", "NO_BACKSLASH_ESCAPES"]:
        matching = "select id from tasks where title like ?"
        assert site.show(matching, "a\\_%", settings=f"set sql_mode = '{mode}'") == []
    signed = "set sql_mode = 'NO_UNSIGNED_SUBTRACTION'"
    assert site.show("select id from tasks where id - 2 < 0 and done", settings=signed) == []
    # A recorder that does not describe its connection gets the server's mode.
    assert site.show(f"{dated} where team = 1") == []
    site.views[-1].connection = {}
    titles = ["1990-00-00", "1990-01-01", "a_b", "a\\\\bc"]
    writes = [f"update tasks set title = '{title}' where id = 1" for title in titles]
    site.check([*writes, "update tasks set done = 1 where id = 1"])


def test_everything_but_recordings_is_refused(app):
    app.sql("create table tasks (id int primary key)")
    for declaration in [
        '[queries.all]\nsql = "select id from tasks"\npolicy = "true"',
        '[mutations.clear]\nsql = "delete from tasks"\npolicy = "true"',
        '[entities.tasks]\nshape = "true"',
        '[channels.room]\npolicy = "claims.sub in (select id from tasks)"',
    ]:
        app.configure(declaration)
        code, output = app.run("check")
        assert code != 0, output
        assert "use a live endpoint" in output, output
    app.configure("[recordings]")
    headers = add_token(app, "--sql")
    app.start()
    posted = app.http.post("/v1/live", json={"sql": "select 1", "public": True}, headers=headers)
    shape = app.http.get("/v1/shape", params={"table": "tasks", "offset": "-1"})
    for response in [posted, shape]:
        assert response.status_code == 404, response.text
        assert "use a live endpoint" in response.text
