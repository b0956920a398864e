"""Migrations, dumps and restores on Postgres have the same outcome with and without Tidings."""

import re
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import psycopg
import pytest
import tools
from live import OUTDATED_QUERY, STREAM_STOPPED, App, Client, only
from matrix import further
from postgres import Postgres
from recorder import Page, Recorder, add_token
from test_setup import PUBLISHED, apply, create_role, doctor, script, use_role
from waiting import PATIENCE_S, wait_for

pytestmark = only("postgres")

HERE = Path(__file__).parent
GUIDE = (HERE.parents[1] / "docs/operations/migrations.md").read_text()
TRIGGER_V1 = (HERE.parents[1] / "crates/server/testdata/event-trigger-v1.sql").read_text()
BEFORE, AFTER = re.findall(r"```sql\n(.*?)```", GUIDE, re.DOTALL)
SCHEMA = """
create table notes (id int primary key, n int not null, body text);
create table orders (id int primary key, n int not null);
create table drafts (id int primary key, n int not null);
create table tags (id int, n int not null);
alter table tags replica identity full;
insert into notes values (1, 1); insert into orders values (1, 1); insert into tags values (1, 1);
create publication tidings_of_the_application for table notes;
"""
KEPT_TABLES = ["notes", "orders", "tags"]
CONFIG = "[recordings]\nrefetch_budget = 1000\n"
UNPUBLISHING = "unpublishing a table that lost its replica identity"
each_role = pytest.mark.parametrize("role", ["shared", "separate"])


class Migration(NamedTuple):
    """A tool's command, and its outcome without Tidings."""

    command: list[str | Path]
    output: str
    contents: str


class Shop:
    """An application that owns its database, and is no superuser."""

    def __init__(self, app: App) -> None:
        self.app = app
        self.owner = create_role(app, "replication createdb")
        self.name = app.db.info.dbname
        self.url = app.database.replace("app@", f"{self.owner}@")
        self.has_virtual_columns = app.db.info.server_version >= 180000
        app.sql(f"alter database {self.name} owner to {self.owner}")
        self.sql(SCHEMA)

    def sql(self, *transactions: str) -> None:
        with psycopg.connect(self.url, autocommit=True) as connection:
            for transaction in transactions:
                connection.execute(transaction)

    def run(self, *command: str | Path) -> str:
        """Runs a program as the application, and returns its output without random keys."""
        env = tools.environment("postgres") | {
            "PGHOST": "127.0.0.1",
            "PGPORT": str(self.app.db.info.port),
            "PGUSER": self.owner,
            "PGDATABASE": self.name,
            "DATABASE_URL": self.url,
            "BEFORE": BEFORE,
            "AFTER": AFTER,
        }
        folder = self.app.folder
        done = subprocess.run(
            command, cwd=folder, env=env, capture_output=True, text=True, timeout=PATIENCE_S
        )
        assert done.returncode == 0, done.stderr
        return re.sub(r"\\(un)?restrict \w+", "", done.stdout)

    def contents(self, *options: str) -> str:
        """The definitions and rows of its tables."""
        return self.run("pg_dump", "-Ox", "--table=(notes|orders|tags|drafts)", *options)

    def configure(self, kind: str, config: str = CONFIG) -> str:
        """Gives Tidings a role of this kind, and returns its name."""
        attributes = f"in role {self.owner}" if kind == "member" else ""
        role = create_role(self.app, f"replication {attributes}")
        if kind == "shared":
            role = self.owner
        elif kind == "creator":
            self.app.sql(f"grant create on database {self.name} to {role}")
        use_role(self.app, config, role)
        return role

    def start(self, kind: str, config: str = CONFIG) -> None:
        self.configure(kind, config)
        if kind in ["separate", "creator"]:
            apply(self.app, script(self.app))
        self.serve()

    def serve(self) -> None:
        self.recorder = Recorder(self.app, add_token(self.app, "--record"))
        self.app.env["TIDINGS_DATABASE_POLL_INTERVAL"] = "200ms"
        self.app.start()

    def view(self, table: str) -> Page:
        return self.recorder.view(f"select n from {table}", duration_ms=0)

    def published(self) -> set[str]:
        sql = "select tablename from pg_publication_tables where pubname = 'tidings'"
        return {row["tablename"] for row in self.app.select(sql)}

    def open_pages(self, *tables: str) -> None:
        self.pages = [self.view(table) for table in tables]
        wait_for(lambda: self.published() >= set(tables))

    def assert_live(self, table: str, is_published: bool = True) -> None:
        """Refetches as a page does, until a write is reported as a change."""

        def sees_a_write() -> bool:
            self.app.position()
            page = self.view(table)
            with closing(page.socket.socket):
                self.sql(f"update {table} set n = n + 1")
                if (reason := page.reason()) == "unsure":
                    self.sql(f"update {table} set n = n + 1")
                    reason = page.reason()
            return reason == "changed" and (table in self.published()) == is_published

        wait_for(sees_a_write)


@pytest.fixture
def shop(app: App) -> Shop:
    return Shop(app)


@pytest.fixture
def control(cluster: Postgres, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    """The same application without Tidings."""
    app = App(tmp_path_factory.mktemp("control"), cluster)
    with closing(app.db):
        yield Shop(app)


@pytest.fixture(scope="module", params=["django.py", "alembic.py", "rails.rb", "prisma.mjs"])
def migration(
    request: pytest.FixtureRequest, cluster: Postgres, tmp_path_factory: pytest.TempPathFactory
) -> Migration:
    command = [sys.executable]
    if request.param == "rails.rb":
        command = [tools.need("rails")]
    elif request.param == "prisma.mjs":
        request.getfixturevalue("js_client")
        command = ["node", "--liftoff-only"]
    command.append(HERE / f"migration_tools/with_{request.param}")
    control = Shop(App(tmp_path_factory.mktemp("control"), cluster))
    with closing(control.app.db):
        expected = Migration(command, control.run(*command), control.contents())
    assert "orders" in expected.output and "doubled" in expected.contents
    assert ("tidings_of_the_application" in expected.output) == (request.param == "rails.rb")
    return expected


@pytest.mark.parametrize("role", ["shared", *further("separate")])
def test_a_tool_migrates_and_describes_the_schema_as_without_tidings(
    shop: Shop, role: str, migration: Migration
) -> None:
    shop.app.expected_warnings += [STREAM_STOPPED, *OUTDATED_QUERY, "not followed"]
    shop.start(role)
    shop.open_pages(*KEPT_TABLES, "drafts")
    assert shop.run(*migration.command) == migration.output
    assert shop.contents() == migration.contents
    for table in KEPT_TABLES:
        shop.assert_live(table)


@each_role
def test_the_remedy_lasts_through_separate_migrations(shop: Shop, control: Shop, role: str) -> None:
    changes = [
        "drop constraint orders_pkey",
        "add primary key (id) deferrable",
        "set unlogged",
        "set logged, drop constraint orders_pkey, add primary key (id)",
    ]
    if shop.has_virtual_columns:
        changes += ["add v int generated always as (n)", "alter v set expression as (n + 1)"]
    migrations = [f"alter table orders {change}; update orders set n = 0" for change in changes]
    control.sql(BEFORE, *migrations, AFTER)
    shop.start(role)
    shop.open_pages("orders")
    shop.sql(BEFORE, BEFORE)
    shop.assert_live("orders", is_published=False)
    shop.sql(*migrations, AFTER)
    assert shop.contents() == control.contents()
    shop.assert_live("orders")


@each_role
def test_the_trigger_lets_a_migration_drop_a_key_and_update(shop: Shop, role: str) -> None:
    app = shop.app
    app.expected_warnings += [STREAM_STOPPED]
    shop.sql("""create table codes (n int not null); create unique index code on codes (n);
        alter table codes replica identity using index code;
        create table parted (n int primary key) partition by range (n);
        create table part partition of parted default""")
    shop.configure(role)
    if role == "shared":
        apply(app, TRIGGER_V1)
    apply(app, script(app))
    assert "EVENT TRIGGER" not in script(app)
    shop.serve()
    shop.open_pages("orders", "codes", "part", "tags")
    changes = {
        "orders": "alter table orders drop constraint orders_pkey",
        "codes": "drop index code",
        "part": "alter table part replica identity nothing",
    }
    if shop.has_virtual_columns:
        changes["tags"] = "alter table tags add v int generated always as (n) virtual"
    shop.sql(*(f"{change}; update {table} set n = 2" for table, change in changes.items()))
    assert shop.published().isdisjoint(changes)
    shop.sql("alter table orders add primary key (id)")
    shop.assert_live("orders")

    app.stop()
    app.sql("""create function refuse() returns event_trigger language plpgsql
            as $$ begin raise 'refused'; end $$;
        create event trigger refuse on ddl_command_start when tag in ('ALTER PUBLICATION')
            execute function refuse()""")
    shop.sql("alter table orders drop constraint orders_pkey")
    assert "orders" in shop.published()

    with pytest.raises(psycopg.errors.ObjectInUse):
        shop.sql("select _tidings_drop_trigger_v1()")
    assert app.run("uninstall", "--database", shop.url)[0] == 0
    assert app.select("select from pg_proc where proname ~ '^_tidings'") == []
    assert app.select("select evtname from pg_event_trigger") == [{"evtname": "refuse"}]


@each_role
def test_updates_recover_from_a_migration_without_the_remedy(shop: Shop, role: str) -> None:
    shop.app.expected_warnings += [UNPUBLISHING, STREAM_STOPPED]
    shop.start(role)
    if role == "separate":
        shop.app.sql("alter event trigger _tidings_unpublish_v1 disable")
    shop.open_pages("orders", "tags")
    report = shop.app.doctor()[1]
    assert "drops a primary key" in report
    assert bool(re.search("WARN.*virtual generated.*: tags", report)) == shop.has_virtual_columns
    changes = {"orders": "drop constraint orders_pkey"}
    if shop.has_virtual_columns:
        changes["tags"] = "add v int generated always as (n) virtual"
    shop.sql(*(f"alter table {table} {change}" for table, change in changes.items()))
    wait_for(lambda: shop.published().isdisjoint(changes))
    shop.sql("update orders set n = 2; update tags set n = 2")
    shop.sql("alter table orders add primary key (id)")
    shop.assert_live("orders")


@each_role
def test_the_last_server_to_stop_unpublishes_and_the_next_misses_nothing(
    shop: Shop, role: str
) -> None:
    app = shop.app
    shop.start(role, CONFIG + '[queries.notes]\nsql = "select id, n from notes"\npolicy = "true"\n')
    shop.open_pages("orders")
    other = "tidings_0123456789abcdef"
    with closing(app.connect()) as connection:
        connection.execute(
            f"select pg_create_logical_replication_slot('{other}', 'pgoutput', true)"
        )
        app.stop(is_crash=False)
        assert shop.published() >= {"notes", "orders"}
    wait_for(
        lambda: not app.select("select from pg_replication_slots where database = current_catalog")
    )

    app.start()
    client = Client(app, "notes")
    client.settle()
    app.stop(is_crash=False)
    assert shop.published() == set()
    assert "ADD TABLE" not in script(app)
    shop.sql("alter table orders set unlogged; update notes set n = 2")
    app.start()
    client.connect()
    assert client.settle() == [[{"id": 1, "n": 2}]]
    shop.assert_live("notes")
    assert client.settle() == [app.select("select id, n from notes")]


@pytest.mark.parametrize(("role", "is_first_use_at_start"), [("shared", False), ("separate", True)])
def test_publishing_does_not_wait_for_an_index_build(
    shop: Shop, role: str, is_first_use_at_start: bool
) -> None:
    app = shop.app
    query = '[queries.both]\nsql = "select o.n from orders o join notes using (id)"\n'
    query += 'policy = "true"\nkey = ["n"]\n'
    shop.configure(role, CONFIG + query * is_first_use_at_start)
    if role == "separate":
        apply(app, script(app))
        shop.sql("alter publication tidings drop table orders, notes")
    if not is_first_use_at_start:
        shop.serve()
    with ThreadPoolExecutor(1) as pool, closing(app.connect()) as writer:
        # The build waits for this lock, which has no transaction ID to delay the stream's start.
        writer.execute("begin; lock orders in row exclusive mode")
        build = pool.submit(shop.sql, "create index concurrently on orders (n)")
        wait_for(lambda: app.select("select from pg_locks where not granted"))
        if is_first_use_at_start:
            shop.serve()
        else:
            with (app.folder / "tidings.toml").open("a") as config:
                config.write(query)
            code, output = app.run("reload", "--admin", app.admin.removeprefix("http://"))
            assert code == 0, output
        client = Client(app, "both")
        client.until_lagging()
        shop.assert_live("orders", is_published=False)
        assert client.settle() == [app.select("select n from orders")]
        assert "notes" in shop.published()
        assert app.select("select from pg_locks where not granted and relation > 0") == []
        wait_for(lambda: re.search('"orders"` must wait for the open transaction', app.log()))
        writer.execute("update orders set n = -1; commit")
        build.result()
    client.until_lagging(False)
    assert client.settle() == [[{"n": -1}]]
    shop.assert_live("orders")
    assert client.settle() == [app.select("select n from orders")]
    assert app.metric("database_interruptions_total") == 0


def test_a_table_that_loses_its_key_at_the_last_moment_is_not_published(shop: Shop) -> None:
    app = shop.app
    shop.start("shared")
    app.sql("""create function hold() returns event_trigger language plpgsql set lock_timeout = 0
            as $$ begin perform pg_advisory_xact_lock(1); end $$;
        create event trigger hold on ddl_command_start when tag in ('ALTER PUBLICATION')
            execute function hold();
        select pg_advisory_lock(1)""")
    with ThreadPoolExecutor(1) as pool:
        view = pool.submit(shop.view, "orders")
        wait_for(lambda: app.select("select from pg_locks where objid = 1 and not granted"))
        shop.sql("alter table orders drop constraint orders_pkey")
        app.sql("select pg_advisory_unlock(1); select pg_advisory_lock(1)")
        shop.sql("update orders set n = 2")
        app.sql("select pg_advisory_unlock(1)")
        view.result()
    shop.assert_live("orders", is_published=False)


def dump_and_restore(shop: Shop) -> list[str]:
    """Returns the contents after each way to restore."""
    copy = f"{shop.name}_copy"
    shop.run("pg_dump", "--format=custom", "--file=dump")
    shop.sql(f"create database {copy}")
    shop.run("pg_restore", "--single-transaction", f"--dbname={copy}", "dump")
    contents = [shop.contents(copy)]
    for option in ["--single-transaction", "--no-owner"]:
        shop.sql("delete from notes")
        shop.run("pg_restore", "--clean", option, f"--dbname={shop.name}", "dump")
        contents.append(shop.contents())
    return contents


@pytest.fixture(scope="module")
def restored(cluster: Postgres, tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    """The outcome without Tidings."""
    control = Shop(App(tmp_path_factory.mktemp("control"), cluster))
    with closing(control.app.db):
        return dump_and_restore(control)


@pytest.mark.parametrize("role", ["shared", "separate", "creator", "member"])
def test_the_owner_dumps_and_restores_as_without_tidings(
    shop: Shop, restored: list[str], role: str
) -> None:
    # A restore without a transaction lacks any table or grant for a while.
    shop.app.expected_warnings += [STREAM_STOPPED, " WARN "]
    shop.start(role)
    shop.open_pages(*KEPT_TABLES)
    assert dump_and_restore(shop) == restored
    shop.assert_live("notes")
    wait_for(lambda: shop.app.mutate("nothing", {}, key="restored", sub="ann").is_success)


def test_nothing_is_created_during_a_restore(shop: Shop) -> None:
    shop.app.expected_warnings += [STREAM_STOPPED]
    shop.start("shared")
    with psycopg.connect(shop.url, autocommit=True, application_name="pg_restore") as restore:
        restore.execute("drop publication tidings")
        wait_for(lambda: "pg_restore is running" in shop.app.log())
        restore.execute("create publication tidings")
        shop.assert_live("orders", is_published=False)
    shop.assert_live("orders")


@pytest.mark.parametrize("is_owned_by_tidings", [False, True])
def test_an_earlier_installation_works_and_the_script_repairs_it(
    shop: Shop, is_owned_by_tidings: bool
) -> None:
    app = shop.app
    role = shop.configure("creator" if is_owned_by_tidings else "separate")
    app.sql(f"""grant select on all tables in schema public to {role};
        set role {role if is_owned_by_tidings else "app"};
        create publication tidings;
        create schema _tidings;
        create table _tidings.receipts_v1 (key_sha256 bytea primary key, digest text not null,
            response text not null, expires_at timestamptz not null);
        reset role;
        grant usage on schema _tidings to {role};
        grant select, insert, update, delete on _tidings.receipts_v1 to {role};
        alter publication tidings add table notes, orders, drafts, tags""")
    assert "cannot dump or restore" in str(doctor(app))
    generate = "alter table tags add {} int generated always as (n) stored; update tags set n = 2"
    app.expected_warnings += [STREAM_STOPPED]
    shop.serve()
    shop.assert_live("notes")
    if is_owned_by_tidings:
        shop.run("pg_dump")
        shop.sql(generate.format("first"))

    apply(app, script(app))
    assert "There is no statement to run" in script(app)
    assert "restore this database" not in app.doctor()[1]
    shop.assert_live("notes")
    wait_for(lambda: app.mutate("nothing", {}, key="repaired", sub="ann").is_success)
    app.stop()
    shop.sql(generate.format("second"))
    assert set(dump_and_restore(shop)) == {shop.contents()}


def test_a_separate_role_publishes_only_what_it_reads_and_cannot_break_updates(shop: Shop) -> None:
    app = shop.app
    role = shop.configure("separate")
    apply(app, script(app))
    other_role = create_role(app, "in role pg_read_all_data")
    shop.sql(f"""create table secrets (id int primary key);
        create table keyless (id int); grant select on keyless to {role}""")
    before = app.select(PUBLISHED)
    for caller, table, message in [
        (role, "secrets", "cannot read"),
        (role, "keyless", "no replica identity"),
        (other_role, "secrets", "permission denied for function"),
    ]:
        url = app.database.replace("app@", f"{caller}@")
        with psycopg.connect(url) as connection, pytest.raises(psycopg.Error, match=message):
            connection.execute("select _tidings.set_published_v1(%s, true)", [table])
    assert app.select(PUBLISHED) == before
    assert app.run("uninstall", "--database", shop.url)[0] == 0
    assert "_tidings" not in shop.run("pg_dump")
