"""Pages on MySQL and MariaDB rest until a write concerns them, also while tables are polled."""

import pytest
from live import App, only
from mysql_server import FLAVORS
from recorder import Page
from test_mysql import MARKER, TYPES, UNCAPTURED_TYPES, MysqlSite, log_in
from waiting import wait_for

pytestmark = only(*FLAVORS)

POSTS = """
create table posts (id int primary key, team int, slug varchar(9) not null unique,
    code int unique, price decimal(5, 2), score float, body text);
insert into posts values
    (1, 1, 'a', null, 1, 1000001, repeat('x', 20000)), (2, 2, 'b', null, 2, 0, '');
"""


def open_at_rest(site: MysqlSite, sql: str) -> Page:
    """Returns a page that has got no signal from several polls."""

    def wait_for_polls() -> None:
        results = site.app.metric("recordings_results")
        target = site.app.metric("recordings_reads_total") + 3 * results
        wait_for(lambda: site.app.metric("recordings_reads_total") > target)

    # Each keeps the result followed for the next.
    pages = []

    def rests() -> bool:
        pages.append(site.recorder.view(sql, duration_ms=0))
        wait_for_polls()
        return not pages[-1].reasons()

    wait_for(rests)
    return pages[-1]


def test_found_rows_count_beyond_the_limit_and_a_unique_index_breaks_ties(app: App) -> None:
    app.sql(POSTS)
    site = MysqlSite(app)
    counted = "select sql_calc_found_rows id from posts where team = 1 order by id limit 1"
    site.check(
        site.statement(counted),
        quiet=["update posts set team = 3 where id = 2", "update posts set price = 7"],
        loud="update posts set team = 1",
    )
    # The trace lacks the long body, so only the row itself shows that it is the same.
    first = site.statement("select * from posts where slug = ? limit 1", "a")
    unlisted = "set binlog_row_image = minimal; update posts set price = 8 where id = 2"
    assert site.check(first, quiet=[unlisted], loud="update posts set price = 9") == []
    site.open(site.statement("select id from posts order by code limit 1"))
    assert "may not be unique" in site.findings()[0]


@pytest.mark.parametrize("capture", ["stream", "poll"])
def test_a_polled_page_rests_although_no_trace_has_its_values(app: App, capture: str) -> None:
    app.env["TIDINGS_DATABASE_CAPTURE"] = capture
    types = TYPES | UNCAPTURED_TYPES
    columns = ", ".join(f"c{number} {name}" for number, name in enumerate(types))
    app.sql(f"""{POSTS} alter table posts engine = MyISAM, add fulltext (body);
        create table every ({columns}) engine = MyISAM;
        insert into every values ({", ".join(types.values())})""")
    site = MysqlSite(app, poll_interval="100ms")
    for sql, write in {
        "select * from posts where match (body) against ('a')": "posts set score = 1000002 limit 1",
        "select body from posts where id = 1 for update": "posts set body = concat(body, 'y')",
        "select @a := c0 from every": "every set c0 = null",
    }.items():
        page = open_at_rest(site, sql)
        app.sql(f"update {write}")
        assert page.reason() == "unsure", sql


def test_a_checksum_does_not_hide_a_column_that_is_not_granted(app: App) -> None:
    user = f"{log_in(app)}@'127.0.0.1'"
    app.sql(f"""{POSTS} grant select (id) on posts to {user};
        revoke select, show view on {app.database_name}.* from {user};
        {MARKER}; grant select on marker to {user}; drop table marker""")
    site = MysqlSite(app, poll_interval="100ms")
    pages = []
    for _ in range(3):
        pages.append(site.recorder.view("select @a := team from posts", duration_ms=0))
        app.sql("update posts set team = team + 1")
        assert pages[-1].reason() == "unsure"
