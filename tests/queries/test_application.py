"""The application's database works as it does without Tidings."""

import os
import shutil
import sqlite3
import subprocess

import pytest
import sqlalchemy
from alembic.autogenerate import produce_migrations
from alembic.migration import MigrationContext
from alembic.operations import Operations
from live import STREAM_STOPPED, Client, only
from waiting import PATIENCE_S, wait_for

SCHEMA = """
create table tasks (id integer primary key, title text);
create table other (id integer primary key);
insert into tasks values (1, 'a');
"""
CONFIG = """
[queries.tasks]
sql = "select id, title from tasks order by id"
policy = "true"
[mutations.add]
sql = "insert into tasks (id, title) values (:id, 'new')"
policy = "true"
"""
REBUILD = """
begin;
create table new (id integer primary key, title text, done integer);
insert into new select id, title, 0 from tasks;
drop table tasks;
alter table new rename to tasks;
commit;
"""


def start(app, extra=""):
    app.sql(SCHEMA)
    app.start(CONFIG + extra)


def titles(client):
    return [row["title"] for row in client.settle(is_reconnecting=True)[0]]


def triggers(app):
    sql = "select 1 from sqlite_schema where tbl_name = 'tasks' and type = 'trigger'"
    return len(app.select(sql))


@only("sqlite")
@pytest.mark.parametrize("migration", ["alter table other add x;", REBUILD], ids=["add", "rebuild"])
def test_a_transaction_that_follows_a_migration_can_read_and_then_write(app, migration):
    start(app)
    client = Client(app, "tasks")
    client.settle()
    app.sql(f"{migration} update tasks set title = 'b'; begin; select * from tasks")
    # The server follows the new schema while that transaction is open.
    wait_for(lambda: app.log().count("following the database") > 1)
    assert app.rows("tasks") == [{"id": 1, "title": "b"}]
    app.db.execute("update tasks set title = 'c'")
    app.db.execute("commit")
    assert titles(client) == ["c"]
    wait_for(lambda: triggers(app) == 4)
    app.sql("update tasks set title = 'd'")
    assert titles(client) == ["d"]


@only("sqlite")
def test_a_schema_change_that_keeps_the_triggers_causes_no_write(app):
    start(app)
    version = app.select("pragma data_version")
    app.sql("alter table tasks add done integer")
    wait_for(lambda: app.log().count("following the database") > 1)
    assert app.rows("tasks") == [{"id": 1, "title": "a"}]
    assert app.select("pragma data_version") == version


def alembic_autogenerate(app, **options):
    """Applies what Alembic proposes for models that match the application's tables."""
    engine = sqlalchemy.create_engine(f"sqlite:///{app.folder}/app.db")
    models = sqlalchemy.MetaData()
    models.reflect(engine, only=["tasks", "other"])
    with engine.begin() as connection:
        context = MigrationContext.configure(connection, opts=options)
        for operation in produce_migrations(context, models).upgrade_ops.ops:
            for step in getattr(operation, "ops", [operation]):
                Operations(context).invoke(step)
    engine.dispose()


@only("sqlite")
def test_alembic_cannot_leave_the_application_unable_to_write(app):
    def tables():
        return len(app.select("select 1 from sqlite_schema where name glob '_tidings_[cm][he]*'"))

    start(app)
    app.stop(is_crash=False)
    alembic_autogenerate(app)
    assert tables() == 0
    app.sql("update tasks set title = 'b'")

    app.expected_warnings.append("Alembic's autogenerate drops")
    app.sql("create table alembic_version (version_num text)")
    app.start()
    advice = app.run("doctor")[1].split("include_name=")[1].splitlines()[0]
    alembic_autogenerate(app, include_name=eval(advice))
    assert (tables(), triggers(app)) == (2, 4)

    client = Client(app, "tasks")
    app.expected_warnings.append(STREAM_STOPPED)
    client.settle()
    alembic_autogenerate(app)
    wait_for(lambda: (tables(), triggers(app)) == (2, 4))
    app.sql("update tasks set title = 'c'")
    assert titles(client) == ["c"]

    app.expected_warnings.append("_tidings_changes was dropped")
    for repair in [app.start, lambda: app.run("uninstall")]:
        app.stop()
        alembic_autogenerate(app)
        assert "the application's writes fail" in app.run("doctor")[1]
        repair()
        app.sql("update tasks set title = 'd'")


@only("sqlite")
@pytest.mark.parametrize("directory", [".", "db"])
def test_schema_tools_are_recognised_by_their_files(app, directory):
    app.sql(SCHEMA)
    (app.folder / "db").mkdir()
    app.database = f"sqlite:{shutil.copy(app.folder / 'app.db', app.folder / 'db')}"
    app.configure(CONFIG)
    for name, text, expected in [
        ("drizzle.config.ts", "export default {}", ["drizzle-kit"]),
        ("drizzle.config.ts", 'export default { tablesFilter: ["!_tidings_*"] }', []),
        ("schema.prisma", "", ["Prisma"]),
    ]:
        (app.folder / directory / name).write_text(text)
        output = app.run("doctor")[1]
        assert [tool for tool in ["drizzle-kit", "Prisma"] if tool in output] == expected


@only("sqlite")
def test_doctor_names_the_drivers_that_count_the_rows_of_triggers(app):
    app.sql(SCHEMA)
    app.configure(CONFIG)
    for level in ["OK", "WARN"]:
        lines = app.run("doctor")[1].splitlines()
        assert [line.split()[0] for line in lines if "Bun before 1.4.4" in line] == [level]
        (app.folder / "bun.lock").touch()


@only("sqlite")
def test_a_copy_of_an_idle_database_has_every_commit_and_can_be_copied_back(app):
    def copy_has_row():
        subprocess.run(["cp", "app.db", "old.db"], cwd=app.folder, check=True)
        old = sqlite3.connect(app.folder / "old.db")
        found = old.execute("select 1 from tasks where id = 2").fetchone()
        old.close()
        return found

    start(app)
    client = Client(app, "tasks")
    app.sql("insert into tasks values (2, 'kept')")
    wait_for(copy_has_row)
    app.sql("insert into tasks values (3, 'lost')")
    assert titles(client) == ["a", "kept", "lost"]
    app.expected_warnings.append(STREAM_STOPPED)
    app.db.close()
    shutil.copyfile(app.folder / "old.db", app.folder / "app.db")
    for suffix in ["wal", "shm"]:
        (app.folder / f"app.db-{suffix}").unlink()
    wait_for(lambda: app.log().count("following the database") > 1)
    app.db = app.connect()
    app.sql("insert into tasks values (4, 'b')")
    assert app.mutate("add", {"id": 5}).is_success
    assert titles(client) == ["a", "kept", "b", "new"]
    assert app.select("pragma integrity_check") == [{"integrity_check": "ok"}]


@only("sqlite")
def test_a_file_with_two_names_is_refused_unchanged(app):
    app.sql(SCHEMA)
    app.configure(CONFIG)
    os.link(app.folder / "app.db", app.folder / "link.db")
    code, output = app.run("serve")
    assert code != 0
    assert "hard links" in output
    assert app.select("pragma journal_mode") == [{"journal_mode": "delete"}]


@only("sqlite")
def test_the_wal_files_belong_to_the_databases_group(app):
    groups = [1] if os.geteuid() == 0 else set(os.getgroups()) - {os.getegid()}
    if not groups:
        pytest.skip("the test of file groups: run it as a member of two groups")
    group = min(groups)
    app.sql(SCHEMA)
    os.chown(app.folder / "app.db", -1, group)
    os.chmod(app.folder / "app.db", 0o664)
    if os.geteuid() == 0:
        # As root, SQLite would set the group itself when it creates the files.
        app.sql("pragma journal_mode = wal; update tasks set title = 'b'")
        for suffix in ["wal", "shm"]:
            os.chown(app.folder / f"app.db-{suffix}", -1, 0)
    app.start(CONFIG)
    assert [(app.folder / f"app.db-{name}").stat().st_gid for name in ["wal", "shm"]] == [group] * 2


def test_a_table_that_no_query_reads_can_be_released(app):
    start(app, '[queries.other]\nsql = "select id from other"\npolicy = "true"\n')
    app.stop()
    app.start(CONFIG)
    assert "captured tables: other\n" in app.run("doctor")[1]
    assert app.run("uninstall", "--unused") == (0, "removed\tcapture of other\n")
    assert "captured tables" not in app.run("doctor")[1]
    client = Client(app, "tasks")
    app.sql("update tasks set title = 'b'")
    assert titles(client) == ["b"]


@only("postgres")
def test_the_schema_of_a_prisma_url_is_used(app):
    app.sql("""create schema "App's";""")
    app.sql("""create table "App's".tasks (id int primary key, title text)""")
    app.database += "?schema=App%27s"
    start(app)
    client = Client(app, "tasks")
    app.mutate("add", {"id": 2})
    assert app.run("sql", "insert into tasks values (3, 'script')")[0] == 0
    assert titles(client) == ["new", "script"]
    assert app.select("select id from public.tasks") == [{"id": 1}]


@only("postgres")
def test_sql_is_evaluated_in_the_time_zone_of_the_database_and_printed_in_utc(app):
    app.sql(f"""alter database {app.database.split("/")[-1]} set timezone = 'Asia/Tokyo';
        create table t (id int primary key, at timestamptz);
        insert into t values (1, '2026-01-01 20:00:00.25Z')""")
    config = """
[queries.plain]
sql = "select id, at from t order by at"
policy = "true"
[queries.days]
sql = "select id, at::date as day from t order by id"
policy = "true"
"""
    app.start(config)
    client = Client(app, "plain", "days")
    client.settle()
    app.sql("insert into t values (2, '1880-01-01 20:00Z')")
    plain, days = client.settle()
    assert [row["at"] for row in plain] == ["1880-01-01 20:00:00+00", "2026-01-01 20:00:00.25+00"]
    assert [row["day"] for row in days] == ["2026-01-02", "1880-01-02"]

    app.expected_warnings.append("the database's time zone has changed")
    app.migrate(f"alter database {app.db.info.dbname} set timezone = 'America/Chicago'")
    assert [row["day"] for row in client.settle()[1]] == ["2026-01-01", "1880-01-01"]
    app.stop()

    owner = f"owner_{app.db.info.dbname}"
    app.sql(f"""create role {owner}; alter role {owner} set timezone = 'Asia/Tokyo';
        alter table t owner to {owner}""")
    code, output = app.run("serve", "--check")
    assert code != 0 and 'database.time_zone = "Asia/Tokyo"' in output
    app.env["TIDINGS_DATABASE_TIME_ZONE"] = "Asia/Tokyo"
    app.start()
    assert app.rows("days")[0]["day"] == "2026-01-02"


@only("postgres")
def test_a_lock_or_a_refused_connection_does_not_fail_a_write(app, cluster):
    def code():
        return app.mutate("add", {"id": 2}).json()["error"]["code"]

    app.env["TIDINGS_DATABASE_TIMEOUT_MS"] = "3000"
    start(app)
    app.sql("begin; lock table tasks")
    assert code() == "database-unavailable"
    app.sql("rollback")
    name = app.database.split("/")[-1]
    app.expected_warnings.append(STREAM_STOPPED)
    cluster.ask(f"alter database {name} allow_connections false")
    app.sql(f"""select pg_terminate_backend(pid, {PATIENCE_S * 1000}) from pg_stat_activity
        where datname = current_database() and pid <> pg_backend_pid()""")
    assert [code(), code()] == ["database-unavailable"] * 2


def test_a_script_runs_completely_or_not_at_all(app):
    def run(data):
        (app.folder / "script.sql").write_bytes(data)
        return app.run("sql", "--file", "script.sql")

    def rows():
        return [row["id"] for row in app.select("select id from other order by id")]

    app.sql(SCHEMA)
    app.configure(CONFIG)
    first = "-- é;\ninsert into other values (1);\n\n"
    for script, line, message in [
        (f"{first}insert into other values ());".encode(), 4, "syntax error"),
        (f"{first}insert into other values (1);".encode(), 4, ""),
        (f"{first}\0insert into other values (2);".encode(), 4, "NUL"),
        (first.encode("utf-16"), 1, "UTF-16; save the file as UTF-8"),
        (first.encode("cp1252"), 1, "save the file as UTF-8"),
    ]:
        code, output = run(script)
        assert code != 0
        assert f"script.sql:{line}: " in output
        assert message in output
        assert rows() == []
    for number, script in enumerate(
        [
            "-- a\rinsert into other values (N);\r",
            "\ufeff-- a\r\ninsert into other\r\nvalues (N)",
            "select 1; begin; insert into other values (N); commit; -- end",
            "insert into other values (N); begin; commit;",
        ]
    ):
        code, output = run(script.replace("(N)", f"({number})").encode())
        assert (code, output.splitlines()[0]) == (0, "1 row changed")
    assert rows() == [0, 1, 2, 3]
