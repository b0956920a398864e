"""Requests on MySQL and MariaDB that write, or that pass rows from one statement to the next."""

from contextlib import closing

import pytest
from live import App
from mysql_server import FLAVORS
from test_mysql import MysqlSite, log_in
from test_recorded_statements import NOT_FOLLOWED
from test_refetches import COUNT_VISIT, LOG_VISIT, USER, Tab, open_tabs

SCHEMA = """
create table users (id int primary key, name text, visits int);
create table audit (id int primary key, note text);
create table tasks (id int primary key, number int);
insert into users values (1, 'ann', 0);
insert into tasks values (1, 0);
"""
UPSERT = "insert into users values (1, '', 0) on duplicate key update visits = visits + 1"


@pytest.fixture(scope="module", params=FLAVORS)
def site(request, mysql_servers, tmp_path_factory):
    app = App(tmp_path_factory.mktemp("mysql"), mysql=mysql_servers(request.param))
    app.expected_warnings.append(NOT_FOLLOWED)
    log_in(app)
    app.sql(SCHEMA)
    yield MysqlSite(app)
    with closing(app.db):
        app.stop()


@pytest.mark.parametrize(
    ("read", "write"),
    [
        (USER, COUNT_VISIT),
        ("select visits from users where id = ?", UPSERT),
        ("select count(*) from audit where id <> -?", LOG_VISIT),
    ],
    ids=["counter", "upsert", "log"],
)
def test_a_page_whose_refetch_writes_rests(site, read, write):
    first, second = open_tabs(site, 2, read=read, write=write)
    reader = first.settle()
    first.load()
    assert reader.reason() == "changed"
    assert (first.page.reasons(), second.page.reasons()) == ([], [])
    Tab(site, read, write).load(is_refetch=False)
    assert (first.page.reason(), second.page.reason()) == ("changed", "changed")


@pytest.mark.parametrize("site", ["mariadb"], indirect=True)
@pytest.mark.parametrize(
    "sql",
    [
        "set @total = (select sum(number) from tasks)",
        "select sum(number) into @total from tasks",
        "do @total := (select sum(number) from tasks)",
        "create temporary table totals (total int(9)) select sum(number) total from tasks",
        "insert into totals select sum(number) from tasks",
        "update totals, tasks set total = number",
    ],
)
def test_the_tables_behind_a_variable_or_a_temporary_table_are_followed(site, sql):
    [finding] = site.check({"sql": sql, "rows": 1}, loud="update tasks set number = number + 1")
    assert finding.startswith("tables: ")


@pytest.mark.parametrize("site", ["mariadb"], indirect=True)
@pytest.mark.parametrize("sql", ["set @total = total()", "do @total := total()", "call total()"])
def test_a_routine_whose_tables_are_unknown_is_reported(site, sql):
    site.open({"sql": sql})
    [finding] = site.findings()
    assert finding.startswith("unfollowed: ")
