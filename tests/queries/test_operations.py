"""The server gives way to migrations, checkpoints and resets, and starts on a full disk."""

import shutil
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
from live import OUTDATED_QUERY, STREAM_STOPPED, Client, only, seq
from pgbouncer import pgbouncer_url  # noqa: F401
from read_counts import assert_no_repairs
from test_scheduling import SlowReads, start
from waiting import PATIENCE_S, wait_for, wait_or_kill

SCHEMA = """
create table notes (id integer primary key, author text);
insert into notes values (1, 'ann')
"""
NOTES = """
[queries.notes]
sql = "select id, author from notes order by id"
policy = "true"
"""
DEV = "[serve]\ndev = true\n"
# The connection of a dev server that makes DROP DATABASE wait.
DATABASE_LOCKS = """
select backend_xid, backend_xmin from pg_locks join pg_stat_activity using (pid)
where classid = 'pg_database'::regclass and mode = 'AccessShareLock'
    and datname = current_database() and state = 'idle in transaction'
"""


@pytest.fixture
def database(cluster):
    return cluster


@only("postgres")
@pytest.mark.parametrize("pool_mode", ["direct", "transaction"])
def test_a_slow_read_gives_way_to_a_migration_and_is_repeated(app, request, pool_mode):
    if pool_mode != "direct":
        app.env["TIDINGS_DATABASE_REPLICATION_URL"] = app.database
        pooler = request.getfixturevalue("pgbouncer_url").rpartition("/")[0]
        # The pooler would otherwise stop first, which the server reports.
        request.addfinalizer(app.stop)
        app.env["TIDINGS_DATABASE_URL"] = f"{pooler}/{app.database.rpartition('/')[2]}"
    start(app, database_connections=2)
    app.sql(f"set lock_timeout = '{PATIENCE_S}s'")
    old = Client(app, *(f"slow?id={task}" for task in [1, 2, 3]))
    old.settle()
    slow = SlowReads(app)
    new = Client(app, "slow?id=4")
    # No read ends by itself, so each of these would wait for ever.
    for migration in [
        "begin; lock table labels; update labels set name = 'new'; commit",
        "create index concurrently on labels (name)",
        "alter table labels add color text",
    ]:
        wait_for(slow.running)
        app.sql(migration)
    slow.finish_all()
    assert old.settle() + new.settle() == [[{"id": task, "name": "new"}] for task in [1, 2, 3, 4]]
    assert_no_repairs(app)


@only("sqlite")
def test_a_slow_read_does_not_keep_the_wal_file_growing(app):
    def checkpoint_after_write():
        app.sql("insert into files values (null, 'x')")
        _, frames, checkpointed = app.db.execute("pragma wal_checkpoint(passive)").fetchone()
        return frames, checkpointed

    def is_held_back():
        frames, checkpointed = checkpoint_after_write()
        return frames - checkpointed > 100

    app.env["TIDINGS_DATABASE_TIMEOUT_MS"] = str(PATIENCE_S * 2000)
    app.sql(f"""pragma synchronous = off; {SCHEMA};
        create table files (id integer primary key, data);
        create table sizes (id integer primary key, size); insert into sizes values (1, 1)""")
    app.start(f"""{NOTES}
        [queries.report]
        sql = '''with recursive numbers (number) as (
            select 1 union all select number + 1 from numbers, sizes where number < size)
            select count(*) as total from numbers'''
        policy = "true"
        """)
    client = Client(app, "report")
    client.settle()
    app.sql("update sizes set size = 1e15")
    wait_for(is_held_back)
    app.sql("insert into files values (null, zeroblob(257 << 20)); update sizes set size = 2")
    assert app.rows("notes") == app.select("select * from notes")
    assert client.settle() == [[{"total": 2}]]
    wait_for(lambda: 0 < checkpoint_after_write()[0] < 1000)
    app.sql("drop table files")
    app.stop()
    for path in app.folder.glob("app.db*"):
        path.unlink()


@only("postgres")
@pytest.mark.parametrize("capture", ["stream", "poll"])
def test_a_dev_server_lets_the_database_be_reset(app, cluster, capture):
    def shows_new_rows():
        client.subscribe("query:notes")
        client.next("ack", "error")
        return client.states["query:notes"][-1] == [{"id": 1, "author": "bob"}]

    app.env |= {"TIDINGS_DATABASE_CAPTURE": capture, "TIDINGS_DATABASE_POLL_INTERVAL": "100ms"}
    app.expected_warnings += [STREAM_STOPPED, *OUTDATED_QUERY]
    app.sql(SCHEMA)
    app.start(DEV + NOTES)
    client = Client(app, "notes")
    client.settle()
    name = app.database.rpartition("/")[2]
    assert wait_for(lambda: app.db.execute(DATABASE_LOCKS).fetchall()) == [(None, None)]
    app.db.close()
    with psycopg.connect(cluster.url, autocommit=True) as admin:
        admin.execute(f"drop database {name}")
        admin.execute(f"create database {name}")
    app.db = app.connect()
    app.sql(SCHEMA.replace("ann", "bob"))
    wait_for(shows_new_rows)
    wait_for(lambda: app.db.execute(DATABASE_LOCKS).rowcount)


@only("postgres")
def test_a_production_server_keeps_no_transaction_open(app):
    app.sql(SCHEMA)
    app.start(NOTES)
    Client(app, "notes").settle()
    assert not app.db.execute(DATABASE_LOCKS).rowcount


@pytest.fixture
def lasting_disk(app):
    """A tmpfs at `disk` that outlasts a server, in the namespaces of another process."""
    (app.folder / "disk").mkdir()
    script = "mount -t tmpfs -o size=32m tmpfs disk && echo && read _"
    if not shutil.which("unshare"):
        pytest.skip("the test of a full disk: allow unprivileged user namespaces on Linux")
    command = ["unshare", "--map-root-user", "--mount", "sh", "-c", script]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, cwd=app.folder, **pipes) as holder:
        if not holder.stdout.readline():
            pytest.skip("the test of a full disk: allow unprivileged user namespaces on Linux")
        app.wrapper = ["nsenter", f"--target={holder.pid}", "--user", "--mount", "--wd"]
        app.wrapper.append("--preserve-credentials")
        yield Path(f"/proc/{holder.pid}/cwd/disk")
        holder.stdin.close()
        wait_or_kill(holder)


def start_on_full_disk(app, disk, lost):
    """Without the files that match `lost`, the resume file needs space to be opened."""
    app.expected_warnings += ["the disk is full", "No space left", "cannot store resume data"]
    for path in disk.glob(f".tidings/{lost}"):
        path.unlink()
    (disk / "ballast").write_bytes(bytes(shutil.disk_usage(disk).free))
    app.start()
    assert "cannot store resume data" in app.log()


@only("postgres")
@pytest.mark.parametrize("lost", ["resume.db-shm", "resume.db*"])
def test_a_server_starts_on_a_full_disk(app, lasting_disk, lost):
    app.sql(SCHEMA)
    app.start(f'[serve]\ndata = "disk"\n{NOTES}')
    client = Client(app, "notes")
    client.settle()
    app.stop()
    start_on_full_disk(app, lasting_disk, lost)
    app.sql("insert into notes values (2, 'bob')")
    client.connect()
    assert client.settle() == [app.select("select * from notes order by id")]

    (lasting_disk / "ballast").unlink()
    app.sql("insert into notes values (3, 'eve')")
    assert client.settle() == [app.select("select * from notes order by id")]
    app.stop(is_crash=False)
    for path in lasting_disk.glob(".tidings/resume.db*"):
        shutil.copy(path, app.folder)
    with closing(sqlite3.connect(app.folder / "resume.db")) as stored:
        [(watermark,)] = stored.execute("select max(watermark) from state, entries")
    assert watermark >= seq(client.cursors["query:notes"])
