"""A database that lacks things: the script of `doctor --sql`, and `dev` without replication."""

import json
import signal
import socket
import subprocess
import uuid
from contextlib import closing

import pytest
import tools
from live import App, Client, only
from pgbouncer import pgbouncer_url  # noqa: F401
from postgres import Postgres, program
from recorder import Recorder, add_token
from test_handles import Backend, rows
from test_recording_routes import start_dev
from waiting import PATIENCE_S, wait_for, wait_or_kill

# It would end a comment, a `DO` block or a name, and has a command for psql and for a terminal.
ODD = '"a""\n\\q $$; \x1b[2J\\"'
SCHEMA = f"""
create table notes (id int primary key, team int);
create table teams (id int primary key);
create view open_notes as select id, team from notes;
create table post_tags (post_id int, tag_id int);
create table unidentified (id int primary key);
alter table unidentified replica identity nothing;
create table {ODD} (id int);
create table events (id int primary key) partition by range (id);
create table events_1 partition of events for values from (0) to (10);
create table logs (id int) partition by range (id);
create table logs_1 partition of logs for values from (0) to (10);
create materialized view totals as select count(*) from notes;
create schema acme;
create table acme.links (id int);
create schema private;
create table private.secrets (id int);
"""
CONFIG = """
[live]
tables = ["acme.*", "public.*"]
[queries.notes]
sql = "select n.id from open_notes n join teams t on t.id = n.team"
key = ["id"]
policy = "true"
"""
STATE = """
select array(select (relname, relreplident, relacl)::text from pg_class
        where oid >= 16384 order by 1),
    array(select (pubname, pubowner)::text from pg_publication) as publications,
    array(select rolname from pg_roles where rolreplication order by 1) as replicators,
    array(select name from pg_file_settings order by 1) as settings
"""
PUBLISHED = "select prrelid::regclass::text as name from pg_publication_rel order by 1"
EMIT = "select oid::regprocedure as name from pg_proc where proname = 'pg_logical_emit_message'"
FALLBACK = "because logical replication is not available"


@pytest.fixture
def unprepared(tmp_path):
    """An application whose Postgres has no logical replication."""
    postgres = Postgres()
    postgres.start("wal_level=minimal", "max_wal_senders=0")
    app = App(tmp_path, postgres)
    app.postgres = postgres
    try:
        yield app
        app.stop()
    finally:
        app.db.close()
        postgres.stop()


def restart(app):
    """Restarts Postgres with the settings of its files."""
    postgres = app.postgres
    app.db.close()
    postgres.process.send_signal(signal.SIGINT)
    wait_or_kill(postgres.process)
    options = ["-D", "data", "-p", str(postgres.port), "-k", "", "-c", "listen_addresses=127.0.0.1"]
    postgres.process = postgres.run([postgres.bin / "postgres", *options, "-c", "fsync=off"])
    wait_for(lambda: postgres.ask("select 1") == "1")
    app.db = app.connect()


def use_role(app, config, role):
    """Has Tidings use `role`, while the application keeps its own."""
    url = app.database
    app.database = url.replace("app@", f"{role}@")
    app.configure(config)
    app.database = url


def create_role(app, attributes=""):
    role = f"role_{uuid.uuid4().hex}"
    app.sql(f"create role {role} login {attributes}")
    return role


def doctor(app):
    """Returns the exit code, and what it reports about the database unless that is fine."""
    app.env |= {f"TIDINGS_SERVE_{name}": "127.0.0.1:0" for name in ["HTTP", "MARK", "ADMIN"]}
    code, output = app.run("doctor", "--json")
    findings = json.loads(output)["findings"]
    own = [finding for finding in findings if finding["subject"] == "database"]
    # Only Postgres 18 has this warning, and no script clears it.
    own = [finding for finding in own if "a virtual generated column" not in finding["text"]]
    return code, [finding["text"] for finding in own if finding["level"] != "ok"]


def script(app):
    code, output = app.run("doctor", "--sql")
    assert code == 0, output
    return output


def psql(app, text, *options):
    command = [program("psql"), "-qX", *options, app.database]
    env = tools.environment("postgres")
    return subprocess.run(
        command, input=text, env=env, capture_output=True, text=True, timeout=PATIENCE_S
    )


def apply(app, text):
    done = psql(app, text, "-v", "ON_ERROR_STOP=1")
    assert done.returncode == 0, done.stderr + text


def test_one_script_prepares_a_database_that_lacks_everything(unprepared):
    app = unprepared
    role = create_role(app)
    app.sql(f"{SCHEMA} revoke temp on database {app.db.info.dbname} from public")
    for row in app.select(EMIT):
        app.sql(f"revoke execute on function {row['name']} from public")
    use_role(app, CONFIG, role)
    before = app.select(STATE)
    code, problems = doctor(app)
    text = script(app)
    assert code == 1 and any("one script" in problem for problem in problems)
    assert app.select(STATE) == before
    assert "RESTART" in text and "\x1b" not in text and "secrets" not in text

    apply(app, text)
    restart(app)
    code, problems = doctor(app)
    assert code == 0 and len(problems) == 1 and "materialized view" in problems[0], problems
    assert "There is no statement to run" in script(app)
    names = {row["name"] for row in app.select(PUBLISHED)}
    assert names == {
        *("notes", "teams", "post_tags", "unidentified", ODD, "events", "logs_1", "acme.links")
    }

    backend = Backend(app)
    app.start()
    client = Client(app, "notes")
    app.sql("insert into teams values (1); insert into notes values (1, 1); delete from logs")
    assert client.settle() == [[{"id": 1}]]
    assert rows(backend.live("select count(*) as tags from post_tags")) == [{"tags": 0}]


@only("postgres")
@pytest.mark.parametrize("is_separate", [False, True], ids=["administrator", "separate role"])
def test_the_scripts_leave_out_what_a_provider_owns(app, is_separate):
    """The administrator is no superuser. The provider has more tables, which come first."""
    administrator = create_role(app, "createdb createrole replication")
    provider = create_role(app)
    app.sql(f"""
        alter database {app.db.info.dbname} owner to {administrator};
        grant create on database {app.db.info.dbname} to {provider};
        create table spatial_ref_sys (srid int primary key);
        grant select on spatial_ref_sys to public;
        create extension citext;
        alter extension citext add table spatial_ref_sys;
        set role {provider};
        create schema auth;
        create table auth.users (id int primary key);
        create table auth.audit (id int);
        create schema vault;
        create table vault.secrets (id int primary key);
        grant usage on schema auth to public;
        grant select on auth.users to public;
        set role {administrator};
        create table notes (id int primary key);
        create table post_tags (id int);
        reset role""")
    role = create_role(app, "replication") if is_separate else administrator
    url = app.database.replace("app@", f"{role}@")
    assert (
        app.run("init", "--site=https://app.example", "--config=etc/t", "--database", url)[0] == 0
    )
    use_role(app, '[recordings]\ntables = ["*"]', role)
    migration = (app.folder / "etc/replica-identity.sql").read_text()
    done = psql(app, f"set role {administrator}; {script(app)}{migration}", "-v", "ON_ERROR_STOP=1")
    assert done.returncode == 0 and "skipped: must be owner of table users" in done.stderr, done
    assert '-- "auth"."users"' in migration
    full = app.select("select relname from pg_class where relreplident = 'f' order by 1")
    assert [row["relname"] for row in full] == ["notes", "post_tags"]

    assert doctor(app) == (0, [])
    assert "seem to belong to your provider" in app.run("doctor")[1]
    recorder = Recorder(app, add_token(app, "--record"))
    app.env["TIDINGS_DATABASE_POLL_INTERVAL"] = "100ms"
    app.start()
    for table in ["notes", "post_tags", "auth.users"]:
        page = recorder.view(f"select id from {table}")
        app.sql(f"insert into {table} values (1)")
        assert page.last_reason() == "changed"

    apply(app, script(app))
    assert {"name": "auth.users"} in app.select(PUBLISHED)


@only("postgres")
def test_a_table_is_not_published_if_its_identity_cannot_be_set(app):
    app.sql("create table post_tags (id int); create table later (id int primary key)")
    use_role(app, '[recordings]\ntables = ["*"]', create_role(app, "replication"))
    text = script(app).replace("'2s'", "'10ms'")
    with closing(app.connect()) as reader:
        reader.execute("begin; select from post_tags")
        assert "lock timeout" in psql(app, text, "-v", "ON_ERROR_ROLLBACK=on").stderr
    assert app.select(PUBLISHED) == [{"name": "later"}]
    apply(app, script(app))
    assert doctor(app) == (0, [])


@only("postgres")
def test_the_script_leaves_to_the_role_what_it_may_do_and_keeps_row_security(app):
    role = create_role(app, "replication")
    app.sql(f"""create table own (id int primary key); alter table own owner to {role};
        create table guarded (id int primary key); alter table guarded enable row level security""")
    use_role(app, '[live]\ntables = ["*"]', role)
    text = script(app)
    assert f'-- ALTER ROLE "{role}" BYPASSRLS;' in text
    apply(app, text)
    assert app.select(PUBLISHED) == [{"name": "guarded"}]
    assert app.select(f"select from pg_roles where rolname = '{role}' and rolbypassrls") == []
    backend = Backend(app)
    app.start()
    assert rows(backend.live("select id from own")) == []

    app.stop()
    app.sql("alter publication tidings set table own where (id > 0), guarded")
    apply(app, script(app))
    assert app.select("select from pg_publication_rel where prqual is not null") == []


def test_polling_needs_no_replication_and_only_dev_falls_back_to_it(unprepared):
    app = unprepared
    app.sql(SCHEMA)
    use_role(app, CONFIG, create_role(app))
    app.env["TIDINGS_DATABASE_CAPTURE"] = "poll"
    text = script(app)
    assert not any(word in text for word in ["REPLICA", "PUBLICATION", "SYSTEM", "emit"]), text
    apply(app, text)
    assert doctor(app) == (0, [])

    app.env["TIDINGS_DATABASE_CAPTURE"] = "stream"
    code, output = app.run("dev")
    assert code != 0 and "wal_level" in output
    del app.env["TIDINGS_DATABASE_CAPTURE"]
    code, output = app.run("serve")
    assert code != 0 and "wal_level" in output
    _, output = app.run("init", "--config", "new.toml", "--database", app.database)
    assert "tidings dev --config" in output

    start_dev(app)
    wait_for(lambda: "tidings doctor --sql" in app.log())
    assert FALLBACK in app.log() and "wal_level" in app.log()
    client = Client(app, "notes")
    app.sql("insert into teams values (1); insert into notes values (1, 1)")
    assert client.settle() == [[{"id": 1}]]
    with (app.folder / "tidings.toml").open("a") as config:
        config.write('[queries.teams]\nsql = "select id from teams"\npolicy = "true"\n')
    wait_for(lambda: app.get("teams").is_success)


@only("sqlite")
@pytest.mark.parametrize("is_port_taken", [False, True])
def test_dev_keeps_its_files_out_of_git(app, is_port_taken):
    if is_port_taken:
        with socket.create_server(("127.0.0.1", 0)) as taken:
            admin = f"--admin=127.0.0.1:{taken.getsockname()[1]}"
            code, output = app.run("dev", admin, "--http=127.0.0.1:0", "--mark=127.0.0.1:0")
        assert code != 0 and "--admin" in output
    else:
        start_dev(app)
    [private] = app.folder.glob("*/.tidings")
    assert (private / ".gitignore").read_text() == "*\n"


@only("postgres")
def test_dev_falls_back_only_if_the_role_cannot_stream(app):
    for role, is_polled in [("app", False), (create_role(app), True)]:
        url = app.database.replace("app@", f"{role}@")
        code, output = app.run("dev", "--check", "--database", url)
        assert (code, FALLBACK in output) == (0, is_polled), output


@pytest.fixture
def database(cluster):
    """The server behind `pgbouncer_url`."""
    return cluster


@pytest.mark.parametrize("pool_mode", ["transaction"])
@only("postgres")
def test_dev_starts_behind_a_pooler(app, pgbouncer_url):  # noqa: F811
    """PgBouncer forwards replication since version 1.23, so only an earlier one is polled."""
    url = pgbouncer_url.removesuffix("postgres") + app.db.info.dbname
    app.sql("create table notes (id int primary key)")
    code, output = app.run("dev", "--check", "--database", url)
    assert code == 0, output
    app.env["TIDINGS_DATABASE_CAPTURE"] = "poll"
    assert app.run("serve", "--check", "--database", url)[0] == 0
