"""How each kind of recorded statement is followed, and what the console says about it.

No test waits for silence. It makes a later write to a marker, waits for that one's signal, and then
looks at what its own page has received.
"""

import time
from datetime import UTC, datetime, timedelta
from itertools import count
from uuid import uuid4

import pytest
from live import App, any_database, only
from recorder import Json, Page, Recorder, add_token
from waiting import wait_for

SCHEMA = """
create table marker (id int primary key, number int);
create table users (id int primary key, name text, visits int);
create table tasks (id int primary key, team int, owner int, rank int, title text, due timestamp);
create table audit (id int primary key, note text);
insert into marker values (1, 0);
insert into users values (1, 'ann', 0), (2, 'bob', 0);
insert into tasks values
    (1, 1, 1, 5, 'a', '2020-01-01 00:00:00'), (2, 1, 2, 5, 'b', '2020-01-01 00:00:00'),
    (3, 1, 1, 9, 'c', '2020-01-01 00:00:00'), (4, 2, 2, 1, 'd', '2020-01-01 00:00:00');
"""
TEAM = "select id, title from tasks where team = ?"
NOT_FOLLOWED = "a recorded statement is not followed"
SECRET = "hunter2"
NUMBERS = count(100)


def rename(task):
    return f"update tasks set title = 't{next(NUMBERS)}' where id = {task}"


class Site:
    """A server, and the pages of an application."""

    def __init__(self, app, config="", schema=""):
        self.app = app
        app.sql(SCHEMA + schema)
        self.console = add_token(app, "--console")
        self.recorder = Recorder.start(app, f"[recordings]\nrefetch_budget = 1000\n{config}")
        self.statement = self.recorder.statement
        self.route = None

    def open(self, *statements, **members):
        """Returns a page whose results were followed before its request."""
        self.route = f"/{next(NUMBERS)}"
        members |= {"name": self.route, "duration_ms": 0}
        self.shown = (statements, members)
        self.first = Page(self.app, self.recorder.record(*statements, **members))
        self.settle()
        return Page(self.app, self.recorder.record(*statements, **members))

    def settle(self):
        """Returns once every commit so far has been judged."""
        page = self.recorder.view("select number from marker", duration_ms=0)
        while True:
            self.app.sql(f"update marker set number = {next(NUMBERS)}")
            if page.reason() != "unsure":
                return page.socket.socket.close()

    def check(self, *statements, quiet=(), loud, **members):
        """Requires no signal after the writes `quiet`, and one after `loud`. Returns findings."""
        page = self.open(*statements, **members)
        for write in quiet:
            self.app.sql(write)
            self.settle()
            # Its acknowledgement waits for the results that the write has made stale.
            Page(self.app, self.recorder.record(*statements, **self.shown[1]))
            self.settle()
            assert page.reasons() == [], write
        self.app.sql(loud)
        assert page.reason() == "changed", loud
        return self.findings()

    def findings(self):
        """The precision and the cause of each finding about the last page."""
        params = {"name": self.route}
        report = self.app.http.get("/v1/console/route", params=params, headers=self.console)
        assert SECRET not in report.text + self.app.log()
        return [f"{found['precision']}: {found['cause']}" for found in report.json()["statements"]]

    def reload(self, config):
        self.app.configure(config)
        code, output = self.app.run("reload", "--admin", self.app.admin.removeprefix("http://"))
        assert code == 0, output


def assert_finding(findings, precision, words):
    assert len(findings) == 1, findings
    assert findings[0].startswith(precision), findings
    assert words in findings[0], findings


@pytest.fixture
def site(app):
    return Site(app)


def test_a_plain_select_signals_only_for_its_rows(site):
    statements = [
        site.statement("begin"),
        site.statement("savepoint s1"),
        site.statement("select 1"),
        site.statement("select count(*) from pg_class" if site.app.is_postgres else "pragma foo"),
        site.statement(f"{TEAM} and title like ?", 1, "a%"),
    ]
    quiet = [rename(4), rename(2), "update tasks set rank = 6 where id = 1"]
    assert site.check(*statements, quiet=quiet, loud=rename(1)) == []


def test_every_tied_row_of_a_limit_signals(site):
    first = site.statement("select title from tasks where team = ? order by rank limit 1", 1)
    for task in [1, 2]:
        findings = site.check(first, quiet=[rename(3), rename(4)], loud=rename(task))
        assert_finding(findings, "touch", "order may not be unique")
    exists = site.statement("select 1 as a from tasks where team = ? limit 1", 1)
    quiet = ["delete from tasks where id = 1"]
    assert site.check(exists, quiet=quiet, loud="delete from tasks where team = 1") == []


def test_a_sort_key_that_ends_a_tie_signals(site):
    titles = site.statement("select title from tasks where team = ? order by rank", 1)
    site.check(titles, loud="update tasks set rank = 6 where id = 2")


def test_a_moving_bound_does_not_hide_newer_rows(site):
    now = datetime.now(UTC).replace(tzinfo=None)
    published = site.statement(f"{TEAM} and due <= ?", 1, str(now))
    later = f"insert into tasks values (5, 1, 1, 1, 'e', '{now + timedelta(seconds=1)}')"
    assert_finding(site.check(published, quiet=[rename(4)], loud=later), "touch", "clock")
    fixed = site.statement(f"{TEAM} and due <= ?", 1, "2021-01-01 00:00:00")
    assert site.check(fixed, quiet=[rename(5)], loud=rename(1)) == []


def test_the_time_of_day_is_a_moving_bound(app):
    site = Site(app, schema="create table shifts (id int primary key, starts time)")
    sql = "select id from shifts where starts <= ?"
    statement = site.statement(sql, f"{datetime.now(UTC):%H:%M:%S.%f}")
    later = "insert into shifts values (1, '23:59:59.9')"
    assert_finding(site.check(statement, loud=later), "touch", "clock")


@only("sqlite", "postgres", "mariadb")
def test_a_clock_in_whole_seconds_refetches_once_more_after_a_recent_write(app: App) -> None:
    site = Site(app, schema="create table events (id int primary key, team int, at bigint)")

    def events(team: int) -> Json:
        sql = "select count(*) from events where team = ? and at < ?"
        return site.statement(sql, team, int(time.time()))

    def view_after_write(team: int) -> Page | None:
        """Returns `None` if the machine was so slow that the request has seen the row."""
        written_at = time.time()
        app.sql(f"insert into events values ({next(NUMBERS)}, {team}, {round(written_at)})")
        site.settle()
        recording_id = site.recorder.record(events(team), duration_ms=0)
        return Page(app, recording_id) if time.time() - written_at < 1.9 else None

    site.open(events(1))
    assert wait_for(lambda: view_after_write(1)).reason() == "unsure"
    refetched = Page(app, site.recorder.record(events(1), duration_ms=0))
    # This signal is due later than one for `refetched` would be.
    assert wait_for(lambda: view_after_write(2)).reason() == "unsure"
    assert refetched.reasons() == []


def test_a_session_signals_when_it_ends(app):
    schema = """
    create table django_session (session_key text primary key, session_data text,
        expire_date timestamp);
    insert into django_session values ('k', '', '2100-01-01 00:00:00')"""
    site = Site(app, schema=schema)
    lookup = "select * from django_session where (expire_date > ? and session_key = ?) limit 21"
    statement = site.statement(lookup, str(datetime.now(UTC).replace(tzinfo=None)), "k")
    renewal = "update django_session set session_data = 'x', expire_date = '2101-01-01 00:00:00'"
    assert site.check(statement, quiet=[renewal], loud="delete from django_session") == []

    app.sql("insert into django_session values ('k', '', '2100-01-01 00:00:00')")
    fill = f"update django_session set session_data = '{'x' * 200}'"
    for ending in ["session_data = 'e30'", "expire_date = '2020-01-01 00:00:00'"]:
        site.check(statement, quiet=[fill], loud=f"update django_session set {ending}")
    page = site.open(statement, {"sql": renewal})
    app.sql("delete from django_session")
    assert page.last_reason() == "changed"


def test_a_session_of_sequelize_signals_only_when_it_changes_or_ends(app):
    schema = """
    create table "Sessions" (sid text primary key, expires timestamptz, data text,
        "updatedAt" timestamptz);
    insert into "Sessions" values ('k', '2100-01-01 00:00:00.000 +00:00', '{}', null)"""
    site = Site(app, schema=schema)
    statement = site.statement('select * from "Sessions" where sid = ?', "k")
    update = 'update "Sessions" set'
    changes = ["data = '[]'", "expires = '2020-01-01 00:00:00.000 +00:00'"]
    for year, change in enumerate(changes, 2101):
        time = f"'{year}-01-01 00:00:00.000 +00:00'"
        renewal = f'{update} expires = {time}, "updatedAt" = {time}'
        site.check(statement, quiet=[renewal], loud=f"{update} {change}")


def test_a_renamed_column_ends_a_page_that_selects_all(site):
    page = site.open(site.statement("select * from users where id = ?", 1))
    site.app.sql("alter table users rename column name to nickname")
    assert page.last_reason() == "expired"


def test_ignored_tables_and_columns_do_not_signal(app):
    site = Site(app, 'ignore = ["audit", "users.visits"]')
    joined = "select name, visits, note from users u left join audit a on a.id = u.id"
    statements = [site.statement("select * from audit"), site.statement(joined)]
    quiet = ["insert into audit values (1, 'x')", "update users set visits = 1"]
    assert site.check(*statements, quiet=quiet, loud="update users set name = 'x'") == []
    captured = (
        "select tablename as name from pg_publication_tables"
        if app.is_postgres
        else "select tbl_name as name from sqlite_schema where type = 'trigger'"
    )
    assert {row["name"] for row in app.select(captured)} & {"audit", "users"} == {"users"}
    filtered = site.statement("select name from users where visits > 1")
    site.check(filtered, loud="update users set visits = 2")


@any_database
def test_a_reload_of_the_lists_expires_pages(site):
    page = site.open(site.statement(TEAM, 1))
    site.reload('[recordings]\nmax_age = "2h"\nrefetch_budget = 1000')
    site.settle()
    assert page.reasons() == []
    site.reload('[recordings]\nignore = ["tasks.title"]\nrefetch_budget = 1000')
    assert page.reason() == "expired"
    site.check(site.statement(TEAM, 1), quiet=[rename(1)], loud="delete from tasks")


def test_unknown_names_in_the_lists_are_reported(app):
    app.expected_warnings += ["recordings.tables", "recordings.ignore"]
    Site(
        app, 'tables = ["*", "task"]\nignore = ["users.visit", "audits", "*.visits", "USERS.Name"]'
    )
    for output in [app.log(), app.doctor()[1]]:
        assert "recordings.tables: unknown table `task`" in output
        assert "recordings.ignore: `users` has no column `visit`" in output
        assert "recordings.ignore: unknown table `audits`" in output
        assert output.count("recordings.ignore") == 2


@any_database
def test_patterns_that_match_nothing_are_reported(app):
    app.expected_warnings += ["live.tables", "recordings.tables", "recordings.ignore"]
    routes = ["reports/*", "/reports/*/", "/reports/**"]
    valid = [f"tasks.title in {route}" for route in ["/reports/*", "/files/*path", "board.all"]]
    ignore = ["audit_*", "audit.*", "*.visit", *(f"users.name in {route}" for route in routes)]
    Site(
        app,
        f'tables = ["*.tasks", "pubilc.*", "two words"]\nignore = {ignore + valid}\n'
        '[live]\ntables = ["*.task"]',
    )
    for output in [app.log(), app.run("check")[1]]:
        assert "live.tables: `*.task` matches nothing; write `TABLE`, `SCHEMA.TABLE`" in output
        assert "recordings.tables: `pubilc.*` matches nothing (the schemas with tables" in output
        assert "recordings.tables: `two words` matches nothing" in output
        assert "`audit_*` matches nothing, because `*` stands only for a whole name" in output
        assert output.count("`TABLE.COLUMN in ROUTE`") == 3
        assert all(f"`{route}` is unlikely to match a route" in output for route in routes)
        assert output.count("recordings.ignore") == len(ignore)


def test_what_cannot_be_planned_goes_by_its_tables(site):
    many = [site.statement(TEAM, team) for team in range(201)]
    for statements, words in [
        ([{"sql": site.statement(TEAM)["sql"]}], "without its values"),
        ([site.statement(f"select nothing from tasks where title = '{SECRET}'")], "cannot plan"),
        ([site.statement(f"select id from tasks where title = '{SECRET}")], "not a plain SELECT"),
        ([site.statement(TEAM, 1, SECRET)], "do not fit"),
        (many, "more than 200"),
    ]:
        quiet = ["update users set visits = visits + 1"]
        assert_finding(site.check(*statements, quiet=quiet, loud=rename(4)), "tables", words)
    assert site.check(tables=["users"], quiet=[rename(1)], loud="delete from users") == []


@any_database
def test_statements_beyond_the_quota_go_by_their_tables(app):
    site = Site(app, "[limits.queries]\nstatements = 3")
    site.settle()
    columns = ["name", "visits", "id"]
    statements = [site.statement(f"select {name} from users where id = 1") for name in columns]
    findings = site.check(*statements, quiet=[rename(1)], loud="delete from users where id = 2")
    assert findings
    assert all(finding.startswith("tables: recordings already use 3") for finding in findings)


@any_database
def test_a_write_of_the_request_damps_signals_for_its_table(site):
    write = {"sql": "update tasks set rank = 1 where id = 1"}
    page = site.open(site.statement(TEAM, 1), write)
    site.app.sql(rename(1))
    assert page.reason() == "unsure"


def test_what_is_not_followed_is_reported(app):
    app.expected_warnings.append(NOT_FOLLOWED)
    site = Site(app, 'tables = ["marker", "tasks"]')
    joined = site.statement("select title, name from tasks join users u on u.id = owner")
    assert_finding(site.check(joined, loud=rename(4)), "unfollowed", "`users` is not in")
    team = site.statement(TEAM, 1)
    elsewhere = site.statement("select name from users", connection=1)
    for extra, members, words in [
        ([site.statement("select * from scratch")], {}, "no table `scratch`"),
        ([], {"tables": ["scratch"]}, "no table `scratch`"),
        ([elsewhere], {"connections": [{}, {"id": "0/0"}]}, "another database"),
    ]:
        assert_finding(site.check(team, *extra, loud=rename(1), **members), "unfollowed", words)


def test_a_table_that_is_newer_than_the_server_is_followed(site):
    site.settle()
    site.app.sql("create table notes (id int primary key)")
    loud = "insert into notes values (1)"
    assert site.check({"sql": "select id from notes where id = $1"}, loud=loud) != []


@only("postgres")
def test_an_open_page_notices_that_its_missing_table_was_created(site):
    site.app.expected_warnings.append(NOT_FOLLOWED)
    page = site.recorder.view("select id from notes")
    site.app.sql("create table notes (id int primary key)")
    assert page.reason() == "expired"


@only("postgres")
def test_a_long_number_is_not_rounded(app):
    site = Site(app, schema="create table accounts (id numeric primary key)")
    statement = site.statement("select id from accounts where id = ?", 10**20 + 1)
    site.check(statement, loud=f"insert into accounts values ({10**20 + 1})")


def test_a_view_that_changes_ends_the_pages_that_go_by_its_tables(app):
    site = Site(app, schema="create view listed as select id from tasks")
    statement = {"sql": "select id from listed where id = $1"}
    site.check(statement, loud=rename(4))
    page = site.open(statement)
    app.migrate("drop view listed; create view listed as select id from users")
    # On SQLite, a migration also interrupts the result for `tasks`, which can signal first.
    assert page.last_reason() in (["expired"] if app.is_postgres else ["changed", "expired"])


@any_database
def test_a_column_can_be_ignored_in_some_routes(app):
    app.expected_warnings.append("a route can ignore only columns")
    entries = ["Tasks.title in /*", "tasks.rank  in /*", "tasks.owner in /other", "tasks in /*"]
    site = Site(app, f"ignore = {entries}")
    statement = site.statement("select * from tasks where id = ? and rank < 9", 1)
    assert site.check(statement, quiet=[rename(1)], loud="update tasks set owner = 2") == []
    page = site.recorder.view("select * from tasks where id = ? and rank < 9", 1, name="admin")
    app.sql(rename(1))
    assert page.last_reason() == "changed"
    site.check(statement, loud="update tasks set rank = 9")
    assert "a route can ignore only columns" in app.log()


@only("postgres")
def test_an_offset_of_zero_keeps_all_rows_also_as_a_string(site):
    sql = "select count(*) from (select id from tasks where team = ? offset ?) sub"
    assert site.check(site.statement(sql, 1, "0"), loud="delete from tasks where id = 1") == []
    findings = site.check(site.statement(sql, 1, "1"), loud="delete from tasks where id = 2")
    assert_finding(findings, "touch", "keeps some of its rows")


@any_database
def test_only_the_renewal_of_a_better_auth_session_is_ignored(app):
    columns = 'id int primary key, token text, "userId" int, "expiresAt" text, team int'
    site = Site(
        app, schema=f"create table session ({columns}); insert into session (id) values (1)"
    )
    statement = site.statement("select * from session where id = ?", 1)
    renewal = """update session set "expiresAt" = 'later'"""
    site.check(statement, quiet=[renewal], loud="update session set team = 2")


@any_database
def test_the_console_lists_a_part_under_its_own_name(site):
    recording_id = site.recorder.record(site.statement(f"{TEAM} and random() > 0", 1, part="a.b:0"))
    Page(site.app, f"{recording_id}/a.b:0")
    Page(site.app, f"{recording_id}/invented:0")
    site.route = "a.b"
    assert_finding(site.findings(), "touch", "random")
    report = site.app.http.get("/v1/console/route?name=invented", headers=site.console)
    assert report.status_code == 404


def test_a_join_in_parentheses_is_followed_exactly(site):
    sql = """select u.name, t.title from users u
        left join (tasks t join audit a on a.id = t.id) on t.owner = u.id where u.id = ?"""
    quiet = ["update users set name = 'x' where id = 2", "update tasks set rank = 7", rename(1)]
    loud = "insert into audit values (1, 'a')"
    assert site.check(site.statement(sql, 1), quiet=quiet, loud=loud) == []


def test_an_approximate_statement_is_followed_on_a_touch(site):
    members = {"connections": [{"approximate": True}]}
    findings = site.check(site.statement(TEAM, 1), quiet=[rename(4)], loud=rename(1), **members)
    assert_finding(findings, "touch", "cannot see the ORM's SQL")


def test_a_changed_connection_is_followed_on_a_touch(site):
    statement = site.statement(f"{TEAM} and title like 'x%'", 1)
    members = {"connections": [{"changed": True}]}
    findings = site.check(statement, quiet=[rename(4)], loud=rename(1), **members)
    assert_finding(findings, "touch", "setting")


@only("sqlite")
def test_functions_of_the_application_are_not_run(site):
    members = {"connections": [{"functions": ["like", "fold"], "collations": ["icu"]}]}
    for rest, name in [
        ("and title like 'äpfel'", "like"),
        ("and fold(title) = 'a'", "fold"),
        ("order by title collate icu", "icu"),
    ]:
        statement = site.statement(f"{TEAM} {rest}", 1)
        findings = site.check(statement, quiet=[rename(4)], loud=rename(1), **members)
        assert_finding(findings, "touch", f"`{name}`")


@only("postgres")
def test_locks_and_side_effects_are_never_run(app):
    app.expected_warnings.append(NOT_FOLLOWED)
    schema = """create sequence numbers;
    create function opaque() returns int language plpgsql as 'begin return 1; end'"""
    site = Site(app, schema=schema)
    for sql, precision, words in [
        (f"{TEAM} for update", "touch", "locks rows"),
        (f"{TEAM} and nextval('numbers') > 0", "touch", "nextval"),
        (f"{TEAM} and opaque() = 1", "unfollowed", "opaque"),
    ]:
        findings = site.check(site.statement(sql, 1), quiet=[rename(4)], loud=rename(1))
        assert_finding(findings, precision, words)
    deletion = site.statement("with gone as (delete from users returning id) select * from tasks")
    assert_finding(site.check(deletion, loud=rename(4)), "tables", "not a plain SELECT")
    assert app.select("select is_called from numbers") == [{"is_called": False}]
    assert len(app.select("select id from users")) == 2
    site.open(site.statement("select opaque()"), site.statement("select pg_advisory_lock(1)"))
    assert_finding(site.findings(), "unfollowed", "opaque")


@only("postgres")
def test_another_time_zone_matters_only_to_times(site):
    members = {"connections": [{"settings": {"timezone": "Asia/Tokyo"}}]}
    assert site.check(site.statement(TEAM, 1), loud=rename(1), **members) == []
    dated = site.statement(f"{TEAM} and due::timestamptz < '2019-12-31 20:00:00Z'", 1)
    assert_finding(site.check(dated, loud=rename(1), **members), "touch", "time zone")


@only("postgres")
def test_dates_are_read_in_the_order_of_the_application(site: Site) -> None:
    members = {"connections": [{"settings": {"datestyle": "ISO, DMY"}}]}
    for task, statement in [
        (1, site.statement(f"{TEAM} and due = '02/03/2020'", 1)),
        (2, site.statement(f"{TEAM} and due = ?", 1, "02/03/2020")),
    ]:
        move = f"update tasks set due = '{{}}' where id = {task}"
        quiet = [move.format("2020-02-03")]
        assert site.check(statement, quiet=quiet, loud=move.format("2020-03-02"), **members) == []


@only("postgres")
def test_a_setting_that_reads_cannot_adopt_has_the_tables_followed(site: Site) -> None:
    usual = {"extra_float_digits": "1", "intervalstyle": "iso_8601", "bytea_output": "hex"}
    members = {"connections": [{"settings": usual}]}
    plain = site.statement(f"{TEAM} and lower(format('%s', title)) <> ''", 1)
    assert site.check(plain, quiet=[rename(4)], loud=rename(1), **members) == []
    # In each case, only the application finds the task 4.
    site.app.sql("update tasks set owner = null where id = 4")
    age = "(due - timestamp '2019-12-31')"
    for name, value, condition in [
        ("bytea_output", "escape", "decode('61', 'hex')::text = 'a'"),
        ("datestyle", "German, DMY", "due::text like '01.01.%'"),
        ("extra_float_digits", "0", "(rank / 3.0)::float8::text = '0.333333333333333'"),
        ("intervalstyle", "iso_8601", f"{age}::text = 'P1D'"),
        ("intervalstyle", "iso_8601", f"'' || {age} = 'P1D'"),
        ("intervalstyle", "iso_8601", f"format('%s', {age}) = 'P1D'"),
        ("lc_monetary", "de_DE.UTF-8", "rank::money::text like '%€'"),
        ("transform_null_equals", "on", "owner = null"),
    ]:
        statement = site.statement(f"{TEAM} and {condition}", 2)
        members = {"connections": [{"settings": {name: value}}]}
        [finding] = site.check(statement, loud=rename(4), **members)
        assert f"`{name}`" in finding


@only("postgres")
def test_the_tables_of_row_policies_are_followed(app):
    role = f"app_{uuid4().hex}"
    schema = f"""create role {role};
    grant select on tasks, users to {role};
    alter table tasks enable row level security;
    create policy own on tasks using (
        owner in (select id from users where name = current_setting('app.user')))"""
    site = Site(app, schema=schema)
    members = {"connections": [{"role": role, "search_path": ["public"]}]}
    for loud in [rename(1), "update users set name = 'x' where id = 1"]:
        findings = site.check(site.statement(TEAM, 1), quiet=[rename(4)], loud=loud, **members)
        assert_finding(findings, "touch", "")


@only("postgres")
def test_the_search_path_chooses_the_table(app):
    schema = "create schema acme; create table acme.tasks (like tasks including all)"
    site = Site(app, schema=schema)
    members = {"connections": [{"search_path": ["acme", "public"]}]}
    for statement in [site.statement(TEAM, 1), {"sql": "select id from tasks where team = $1"}]:
        loud = f"insert into acme.tasks (id, team) values ({next(NUMBERS)}, 1)"
        site.check(statement, quiet=[rename(1)], loud=loud, **members)


@only("postgres")
def test_a_table_that_cannot_be_streamed_leaves_the_others_streamed(app):
    app.env["TIDINGS_DATABASE_POLL_INTERVAL"] = "1h"
    site = Site(app, schema="create materialized view totals as select 1 as team")
    joined = site.statement("select title from tasks join totals using (team)")
    findings = site.check(joined, quiet=[rename(4)], loud=rename(1))
    assert_finding(findings, "polled", "materialized view")


@only("postgres")
def test_a_role_that_neither_owns_a_table_nor_has_the_applications_role(app):
    own, role = (f"{name}_{uuid4().hex}" for name in ["tidings", "app"])
    schema = f"""create role {own} login replication bypassrls password 'secret';
    create role {role};
    grant all on database {app.db.info.dbname} to {own};
    grant select on all tables in schema public to {own}, {role};
    alter table marker owner to {own};
    alter table tasks owner to {own};
    alter table tasks enable row level security;
    create policy all_rows on tasks using (true)"""
    app.database = f"postgres://{own}:secret@{app.database.rpartition('@')[2]}"
    site = Site(app, schema=schema)
    statements = [site.statement(TEAM, 1), site.statement("select name from users")]
    members = {"connections": [{"role": role}]}
    polled, touch = site.check(*statements, quiet=[rename(4)], loud=rename(1), **members)
    assert polled.startswith("polled: it is polled, because `users` cannot be captured")
    assert touch == "touch: row-level security applies to it"
