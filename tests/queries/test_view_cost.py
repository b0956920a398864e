"""What a view costs the database, and what does not concern a page."""

import re
import signal
from contextlib import closing
from pathlib import Path

from browsing import Visitors
from live import only
from recorder import Page
from test_recorded_statements import TEAM, Site, rename
from waiting import wait_for

LOCKED = "is locked by the Postgres process"
TENANT = """create schema {0}; create table {0}.tasks (like tasks including all);
    insert into {0}.tasks select * from tasks;"""


@only("postgres")
def test_a_view_of_ten_statements_runs_eight_on_the_tables_and_none_on_the_catalog(app, cluster):
    app.sql(f"alter database {app.db.info.dbname} set log_statement = 'all'")
    visitors = Visitors(app, teams=10)
    log = Path(cluster.folder, "log")

    def logged_view():
        start = log.stat().st_size
        visitors.view_live()
        text = log.read_bytes()[start:].decode()
        return re.findall(r"LOG:  execute \S+ (.*(?:\n\t.*)*)", text)

    # The first views plan the statements, and the monitor's own can fall into any.
    statements = min((logged_view() for _ in range(10)), key=len)
    tables = r'from ("public"\.)?"?(users|tasks|comments|labels|entries|notices)'
    reads = [sql for sql in statements if re.search(tables, sql, re.IGNORECASE)]
    # The shared list is not read again, the loop has one trace, and the join one for each table.
    assert len(reads) == 8, reads
    assert not [sql for sql in statements if "pg_class" in sql]


def test_a_result_that_was_read_only_once_keeps_its_precision(app):
    site = Site(app, 'ignore = ["tasks.due"]')
    due = "update tasks set due = '2021-01-01 00:00:00'"
    swap = "update tasks set team = 3 - team, rank = 5 where id in (1, 4)"
    for sql, quiet, loud in [
        ("select * from tasks where team = ? order by id limit 2", [due, rename(3)], rename(2)),
        ("select * from tasks where id = ?", [rename(2)], rename(1)),
        (
            "select count(*), sum(rank) from tasks where team = ? and rank > 2",
            [rename(1), swap],
            "update tasks set rank = 6 where id = 2",
        ),
        (
            "select sum(cast(rank as bigint)), count(distinct owner) from tasks where team = ?",
            [rename(2)],
            "delete from tasks where id = 2",
        ),
    ]:
        statement = site.statement(sql, 1)
        assert site.check(statement, quiet=quiet, loud=loud) == []


@only("postgres")
def test_a_sum_of_big_integers_equals_that_of_the_database(app):
    site = Site(app, schema="alter table tasks alter rank type bigint")
    total = site.statement("select sum(rank) from tasks where team = ?", 1)
    swap = "update tasks set rank = 14 - rank where id in (2, 3)"
    site.check(total, quiet=[swap], loud="delete from tasks where id = 1")


@only("postgres")
def test_a_page_on_another_table_passes_those_that_wait_for_a_lock(app):
    app.expected_warnings.append(LOCKED)
    site = Site(app)
    app.sql("insert into tasks (id, team) select n, n from generate_series(100, 249) n")
    teams = [site.statement(TEAM, team) for team in range(100, 250)]
    user = site.statement("select name from users where id = ?", 1)
    # One route reads both first, so that they share its turns.
    site.open(*teams, user)
    waiting, other = site.open(*teams), site.open(user)
    with closing(app.connect()) as migration:
        # Otherwise Tidings could read the rows before they are locked.
        app.process.send_signal(signal.SIGSTOP)
        migration.execute("update tasks set title = 'new'; commit; begin; lock tasks")
        app.process.send_signal(signal.SIGCONT)
        wait_for(lambda: LOCKED in app.log())
        app.sql("update users set name = 'new'")
        assert other.reason() == "changed"
        assert waiting.reasons() == []
        migration.execute("commit")
    assert waiting.reason() == "changed"


@only("postgres")
def test_tenants_share_the_quota_of_statements_and_ignore_the_migrations_of_others(app):
    names = ["acme", "bolt", "cork", "dune"]
    schema = "".join(map(TENANT.format, names)) + "create schema eden"
    site = Site(app, "[limits.queries]\nstatements = 3", schema)

    def open_page(*search_path) -> Page:
        connection = {"search_path": [*search_path, "public"], "changed": True}
        page = site.open(site.statement(TEAM, 1), connections=[connection])
        assert [found for found in site.findings() if not found.startswith("touch")] == []
        return page

    pages = {name: open_page(name) for name in names}
    fallback = open_page("eden")
    app.migrate(TENANT.format("fern") + "alter table acme.tasks add note text")
    assert pages.pop("acme").reason() == "changed"
    site.settle()
    assert [page.reasons() for page in [*pages.values(), fallback]] == [[]] * 4

    app.migrate("create table eden.tasks (like tasks including all)")
    assert fallback.reason() == "expired"
    for name, page in pages.items():
        assert page.reasons() == []
        app.sql(f"delete from {name}.tasks")
        assert page.reason() == "changed"
