"""What Tidings reports about Postgres's log: slots that retain it, and tables without old rows."""

import re
from collections.abc import Iterator

import nats_server
import pytest
from live import App, only
from postgres import Postgres
from waiting import wait_for

pytestmark = only("postgres")

SLOT = "tidings_cluster_0123456789abcdef"
ABANDONED = f"no node reads the replication slot {SLOT}"
TABLES = """
create table "busy $" (id int primary key);
create table quiet (id int primary key);
create table computed (id int primary key, twice int generated always as (2 * id) stored);
create table parted (id int primary key) partition by range (id);
create table part partition of parted default;
insert into "busy $" select generate_series(1, 2000);
delete from "busy $";
select pg_stat_force_next_flush();
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Postgres]:
    """These tests change the whole server's log and settings."""
    postgres = Postgres()
    postgres.start()
    yield postgres
    postgres.stop()


def doctor(app: App) -> str:
    app.admin = "127.0.0.1:0"
    return app.doctor()[1]


def test_one_server_reports_the_slot_of_an_earlier_cluster(app: App) -> None:
    app.sql(f"select pg_create_logical_replication_slot('{SLOT}', 'pgoutput')")
    for _segment in range(5):
        app.sql("select pg_logical_emit_message(false, 'test', ''), pg_switch_wal()")
    app.expected_warnings.append(ABANDONED)
    for capture in ["stream", "poll"]:
        app.env["TIDINGS_DATABASE_CAPTURE"] = capture
        app.start("[recordings]")
        wait_for(lambda: app.metric("database_retained_wal_bytes") >= 64 << 20)
        wait_for(lambda: ABANDONED in app.log())
        app.stop()


def test_a_cluster_creates_no_slot_that_could_fill_the_disk(app: App) -> None:
    def configure_postgres(*statements: str) -> None:
        before = app.select("show max_slot_wal_keep_size")
        for sql in statements:
            app.sql(sql)
        wait_for(lambda: app.select("show max_slot_wal_keep_size") != before)

    def slots() -> list[object]:
        return app.select("select from pg_replication_slots where database = current_catalog")

    unlimit = ["alter system set max_slot_wal_keep_size = -1", "select pg_reload_conf()"]
    configure_postgres(*unlimit)
    app.configure("[recordings]")
    assert app.run("serve", "--check")[0] == 0
    app.configure('[serve]\ndev = true\n[holds]\npublish_listen = "off"\n[recordings]')
    with nats_server.running(app.folder) as url:
        app.env["TIDINGS_BUS_URL"] = url
        assert "allow_unlimited_wal = true" in doctor(app)
        code, refusal = app.run("serve", "--admin=127.0.0.1:0")
        assert code != 0 and "allow_unlimited_wal = true" in refusal and slots() == []
        configure_postgres(*re.findall("`([A-Z][^`]*;)`", refusal)[-2:])
        app.start()

        # A running cluster does not replace its slot either.
        app.expected_warnings.append(" WARN ")
        configure_postgres(*unlimit)
        wait_for(lambda: app.run("uninstall")[0] == 0)
        wait_for(lambda: "allow_unlimited_wal = true" in app.log())
        assert slots() == []
        app.stop()

        app.env["TIDINGS_DATABASE_ALLOW_UNLIMITED_WAL"] = "true"
        app.start()
        wait_for(slots)
        app.stop()


def test_doctor_names_a_busy_table_until_the_migration_has_run(app: App) -> None:
    app.sql(TABLES)
    app.configure("[recordings]")
    findings = doctor(app)
    assert 'ALTER TABLE "public"."busy $" REPLICA IDENTITY FULL;' in findings
    assert findings.count("rendered twice") == 1

    flags = ["--site=https://app.example", "--config=etc/tidings.toml"]
    assert app.run("init", *flags, "--database", app.database)[0] == 0
    altered = "select relname from pg_class where relreplident = 'f' order by 1"
    assert app.select(altered) == []
    app.sql((app.folder / "etc/replica-identity.sql").read_text())
    assert [row["relname"] for row in app.select(altered)] == ["busy $", "part", "quiet"]
    assert "rendered twice" not in doctor(app)
