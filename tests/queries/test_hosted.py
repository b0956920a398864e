"""What hosted Postgres services do differently, reproduced on a local server."""

import re
import shutil
import subprocess
import uuid
from pathlib import Path

import pytest
from cancel_key_proxy import behind_proxy
from live import STREAM_STOPPED, App, Client, only
from postgres import Postgres
from test_handles import Backend, rows
from test_scheduling import SlowReads, start
from waiting import PATIENCE_S, wait_for

SCHEMA = "create table notes (id int primary key, n int); insert into notes values (1, 1)"
CONFIG = """
[live]
tables = ["*"]
[queries.notes]
sql = "select id, n from notes order by id"
policy = "true"
[queries.private]
sql = "select id from notes"
policy = "claims.admin == true"
[entities.notes]
shape = "true"
[mutations.add]
sql = "insert into notes (id) values (:id)"
policy = "true"
"""
NOTES = "select id, n from notes order by id"
EMIT = """select oid::regprocedure::text as name from pg_proc
    where proname = 'pg_logical_emit_message' and proargtypes[2] = 'text'::regtype"""


def component(app, name):
    return app.http.get(f"{app.admin}/readyz/{name}", headers={"Connection": "close"})


def migrate_and_compare(app, client):
    interruptions = app.metric("database_interruptions_total")
    app.sql(f"alter table notes add c{interruptions} int default 7")
    wait_for(lambda: app.metric("database_interruptions_total") > interruptions)
    app.sql("update notes set n = n + 1")
    assert client.settle(is_reconnecting=True) == [app.select(NOTES)]


@only("postgres")
def test_an_idle_server_disconnects_and_misses_nothing(app):
    def is_disconnected():
        sessions = """select from pg_stat_activity
            where datname = current_database() and application_name = 'tidings'"""
        return app.metric("database_asleep") and not app.db.execute(sessions).rowcount

    def sleep_through(script):
        wait_for(is_disconnected)
        app.sql(script)

    app.sql(SCHEMA)
    app.configure(CONFIG)
    backend = Backend(app)
    app.start()
    app.stop(is_crash=False)
    app.env["TIDINGS_DATABASE_SLEEP_AFTER_MS"] = "100"
    app.start(is_connected=False)

    sleep_through("insert into notes values (2, 2)")
    assert app.select("select from pg_replication_slots where database = current_database()") == []
    assert app.http.get("/readyz").status_code == 200
    assert component(app, "database").json()["asleep"]
    assert app.get("private").status_code == 403
    assert is_disconnected()
    assert app.rows("notes") == app.select(NOTES)

    client = Client(app, "notes")
    client.settle()
    client.socket.close()
    sleep_through("update notes set n = 5 where id = 1")
    client.connect()
    client.next("patch")
    assert client.settle() == [app.select(NOTES)]
    client.socket.close()

    sleep_through("alter table notes add body text default 'new'")
    assert app.rows("notes") == app.select(NOTES)
    sleep_through("alter table notes alter id type text")
    assert app.mutate("add", {"id": "three"}).json()["cursor"]
    sleep_through("create table later (id int primary key); insert into later values (1)")
    assert rows(backend.live("select id from later")) == [{"id": 1}]
    sleep_through("alter table notes drop body")
    shape = app.http.get("/v1/shape?table=notes&offset=-1").json()
    assert [sorted(entry["value"]) for entry in shape if "value" in entry] == [["id", "n"]] * 3
    assert app.metric("database_interruptions_total") == 0


@only("postgres")
def test_a_database_that_does_not_wake_is_an_outage(app, cluster):
    app.sql(SCHEMA)
    app.env["TIDINGS_DATABASE_SLEEP_AFTER_MS"] = "100"
    app.start(CONFIG, is_connected=False)
    wait_for(lambda: app.metric("database_asleep"))
    allow = f"alter database {app.db.info.dbname} allow_connections"
    app.expected_warnings.append(STREAM_STOPPED)
    cluster.ask(f"{allow} false")
    assert app.mutate("add", {"id": 2}).json()["error"]["code"] == "database-unavailable"
    assert "not currently accepting connections" in component(app, "database").json()["problem"]
    cluster.ask(f"{allow} true")
    wait_for(lambda: app.metric("database_asleep"))
    assert component(app, "database").status_code == 200

    app.env["TIDINGS_BUS_URL"] = "nats://127.0.0.1:0"
    code, output = app.run("serve", "--print-config")
    assert code and "database.sleep_after_ms cannot be combined with bus.url" in output


@only("postgres")
def test_the_position_of_a_logical_message_is_not_relied_on(app):
    app.sql(SCHEMA)
    [function] = app.select(EMIT)
    app.sql(f"""alter function {function["name"]} rename to emit;
        create function pg_catalog.pg_logical_emit_message(bool, text, text) returns pg_lsn
        language sql as $$ select emit($1, $2, $3); select 'FFFF/0'::pg_lsn $$""")
    app.start(CONFIG)
    migrate_and_compare(app, Client(app, "notes"))


@only("postgres")
def test_a_role_that_may_not_emit_messages_works_and_is_told_the_grant(app):
    role = f"role_{uuid.uuid4().hex}"
    [function] = app.select(EMIT)
    app.sql(f"""{SCHEMA}; create role {role} login replication; alter table notes owner to {role};
        grant create on database {app.db.info.dbname} to {role};
        revoke execute on function {function["name"]} from public""")
    app.expected_warnings.append("may not call pg_logical_emit_message")
    with app.connect() as writer, writer.transaction():
        app.database = app.database.replace("app@", f"{role}@")
        app.start(CONFIG)
        writer.execute("insert into notes values (2, 2)")
        assert app.rows("notes") == [{"id": 1, "n": 1}]
    migrate_and_compare(app, Client(app, "notes"))
    grant = f"GRANT EXECUTE ON FUNCTION {function['name']} TO {role};"
    assert grant in app.log()
    assert grant in app.doctor()[1]
    app.sql(grant)
    assert "GRANT" not in app.doctor()[1]


@only("postgres")
def test_membership_in_the_tables_owner_replaces_bypassrls(app):
    login, owner, user = (f"{name}_{uuid.uuid4().hex}" for name in ["login", "owner", "user"])
    app.sql(f"""{SCHEMA}; insert into notes values (2, 2);
        create role {owner}; create role {user}; create role {login} login replication;
        grant {user} to {login}; grant create on database {app.db.info.dbname} to {login};
        alter table notes owner to {owner}, enable row level security, force row level security;
        grant select on notes to {user}; create policy odd on notes using (n % 2 = 1)""")
    app.database = app.database.replace("app@", f"{login}@")
    app.configure(f'[queries.notes]\nsql = "{NOTES}"\nrow_security = "{user}"\n')
    grant = f'GRANT "{owner}" TO "{login}";'
    assert "a member of the table's owner" in app.run("check")[1]
    script = app.run("doctor", "--sql")[1]
    assert "which has FORCE ROW LEVEL SECURITY" in script and grant not in script
    app.sql("alter table notes no force row level security")
    assert f"-- {grant}" in app.run("doctor", "--sql")[1]

    app.sql(grant)
    app.start()
    client = Client(app, "notes", sub="ann")
    assert client.settle() == [[{"id": 1, "n": 1}]]
    app.sql("update notes set n = n + 1")
    assert client.settle() == [[{"id": 2, "n": 3}]]


@only("postgres")
def test_statements_are_prepared_and_cancelled_behind_a_proxy_that_invents_the_cancel_key(app):
    with behind_proxy(app) as sent:
        start(app, database_always_prepare="true", database_connections=1)
        for task in range(1, 9):
            assert app.rows(f"title?id={task}") == [{"title": f"TASK {task}"}]
        # A Parse message has the statement's name directly before its text.
        parsed = re.findall(rb"(tidings_\w+)?\0select upper\(title\)", b"".join(sent))
        assert any(parsed)
        assert not any(re.search(rb"'row_security', E'off', false", data) for data in sent)

        slow = SlowReads(app)
        client = Client(app, "slow?id=1")
        wait_for(slow.running)
        app.sql(f"set lock_timeout = '{PATIENCE_S}s'")
        app.sql("begin; lock table labels; update labels set name = 'new'; commit")
        slow.finish_all()
        assert client.settle() == [[{"id": 1, "name": "new"}]]


@only("postgres")
def test_a_full_database_disk_is_storage_full(app):
    app.sql(f"""{SCHEMA};
        create function refuse() returns trigger language plpgsql as
            $$ begin raise disk_full using message = 'could not extend file'; end $$;
        create trigger refuse before insert on notes for each row when (new.id = 2)
            execute function refuse()""")
    app.start(CONFIG)
    app.expected_warnings.append("the database has no space left")
    refused = app.mutate("add", {"id": 2})
    assert (refused.status_code, refused.json()["error"]["code"]) == (507, "storage-full")
    assert "could not extend file" in component(app, "storage").json()["problem"]
    assert app.mutate("add", {"id": 3}).status_code == 200
    assert component(app, "storage").status_code == 200


@pytest.fixture(scope="module")
def small_server():
    """One slot, one sender, and a certificate that has only a Common Name."""
    postgres = Postgres()
    key = "-nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
    for arguments in [
        "-subj /CN=root -keyout root.key -out root.crt",
        "-subj /CN=*.db.example -keyout server.key -out server.crt -CA root.crt -CAkey root.key "
        "-addext basicConstraints=CA:FALSE",
    ]:
        command = [*postgres.user, *f"openssl req -x509 {key} {arguments}".split()]
        subprocess.run(command, cwd=postgres.folder, check=True, capture_output=True)
    postgres.start(
        "max_replication_slots=1",
        "max_wal_senders=1",
        "ssl=on",
        "ssl_cert_file=../server.crt",
        "ssl_key_file=../server.key",
    )
    yield postgres
    postgres.stop()


@pytest.fixture
def small_app(small_server, tmp_path):
    app = App(tmp_path, small_server)
    yield app
    app.stop()
    app.db.close()


def test_the_last_slot_and_sender_are_kept_through_migrations(small_app):
    app = small_app
    app.sql(SCHEMA)
    app.start(CONFIG)
    slot = app.select("select slot_name from pg_replication_slots")
    client = Client(app, "notes")
    migrate_and_compare(app, client)
    assert app.select("select slot_name from pg_replication_slots") == slot
    assert "exhausted" not in app.doctor()[1]

    app.migrate(f"begin; drop table notes; {SCHEMA}; commit")
    assert client.settle() == [app.select(NOTES)]
    assert app.select("select slot_name from pg_replication_slots") == slot

    # The slot lacks the changes of a table while it was not published, so it is replaced. The
    # function has a name in use, which makes this a schema change.
    app.sql("""
        begin;
        alter publication tidings drop table notes;
        create function notes() returns integer return 1;
        commit;
    """)
    wait_for(lambda: app.select("select slot_name from pg_replication_slots") not in ([], slot))
    migrate_and_compare(app, client)


def test_the_default_root_and_the_common_name_verify_a_server(small_app, small_server):
    def connects(host, mode):
        url = f"{small_app.database}?host={host}&hostaddr=127.0.0.1&sslmode={mode}"
        return small_app.run("sql", "--database", url, "select 1")[0] == 0

    small_app.env["HOME"] = str(small_app.folder)
    assert not connects("a.db.example", "verify-ca")
    assert connects("a.db.example", "require")
    root = small_app.folder / ".postgresql/root.crt"
    root.parent.mkdir()
    create_root = "openssl req -new -x509 -nodes -subj /CN=other -newkey ed25519 -keyout /dev/null"
    subprocess.run([*create_root.split(), "-out", root], check=True, capture_output=True)
    assert not connects("a.db.example", "require")
    shutil.copy(Path(small_server.folder, "root.crt"), root)
    assert connects("other.example", "require")
    assert connects("other.example", "verify-ca")
    assert connects("a.DB.example", "verify-full")
    for host in ["db.example", "a.b.db.example", "a.other.example", "127.0.0.1"]:
        assert not connects(host, "verify-full"), host
