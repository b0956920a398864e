"""Recorded pages on MySQL and MariaDB miss nothing, whatever the binary log leaves out."""

import tomllib
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count
from pathlib import Path

import pytest
from live import STREAM_STOPPED, App, only
from mysql_server import FLAVORS, Mysql
from read_counts import reads
from recorder import Page, Recorder, add_token
from test_memory import peak
from test_recorded_statements import NOT_FOLLOWED, Site
from waiting import wait_for

MARKER = "create table marker (id int primary key, number int); insert into marker values (1, 0)"
PASSWORD = "hunter2"
POLLED = "results are polled"
FAILED_READ = "could not run the query"
NUMBERS = count()
# `{n}` makes the names unique, so that tests can share a server.
TABLES = """
create table teams{n} (id int primary key, code int unique);
create table lists{n} (id int primary key, team int, code int,
    foreign key (team) references teams{n} (id) on delete cascade,
    foreign key (code) references teams{n} (code) on update cascade);
create table tasks{n} (id int primary key, list int, title longtext, data json,
    foreign key (list) references lists{n} (id) on delete set null);
create table log{n} (id int) engine = MyISAM;
insert into teams{n} values (1, 1), (2, 2), (3, 3);
insert into lists{n} values (1, 1, 3), (2, 2, 3);
insert into tasks{n} values (1, 1, 'a', '{{"a": "{padding}"}}'), (2, 2, 'b', null);
"""
TASKS = "select id, title, data from tasks{n} where list = 1"
RETITLE = "update tasks{n} set title = 'c' where id = 1"


def log_in(app, grants="replication slave, replication client"):
    """Has Tidings use a new user, with only the privileges that the manual lists."""
    name = f"user{next(NUMBERS)}"
    app.sql(f"create user {name}@'127.0.0.1' identified by '{PASSWORD}'")
    app.sql(f"grant select, show view on {app.database_name}.* to {name}@'127.0.0.1'")
    app.sql(f"grant {grants} on *.* to {name}@'127.0.0.1'")
    app.database = app.database.replace("root@", f"{name}:{PASSWORD}@")
    return name


class MysqlSite(Site):
    def __init__(self, app, poll_interval="1h"):
        self.app = app
        app.sql(MARKER)
        app.env["TIDINGS_DATABASE_POLL_INTERVAL"] = poll_interval
        self.console = add_token(app, "--console")
        self.recorder = Recorder.start(app, "[recordings]\nrefetch_budget = 1000")
        self.statement = self.recorder.statement

    def create(self, schema=TABLES):
        """Creates tables, and returns the function that puts their names into a text."""
        names = {"n": next(NUMBERS), "padding": "x" * 300}
        self.app.sql(schema.format(**names))
        return lambda text: text.format(**names)

    def write(self, script):
        """Runs it in a session of its own."""
        with closing(self.app.connect()) as connection, connection.cursor() as cursor:
            cursor.execute(script)


@pytest.fixture(scope="module", params=FLAVORS)
def site(request, mysql_servers, tmp_path_factory):
    app = App(tmp_path_factory.mktemp("mysql"), mysql=mysql_servers(request.param))
    log_in(app)
    yield MysqlSite(app)
    with closing(app.db):
        app.stop()


TYPES = {
    "tinyint": "-128",
    "mediumint": "-8388608",
    "int unsigned": "4294967295",
    "bigint unsigned": "18446744073709551615",
    "char(70)": "'é '",
    "varchar(9) charset latin1": "'€é'",
    "binary(4)": "x'ff00'",
    "varbinary(300)": "x'00fe'",
    "enum('a', 'b')": "'b'",
    "date": "'2026-02-03'",
    "datetime": "'2026-12-31 23:59:58'",
    "datetime(3)": "'2026-02-03 04:05:06.7'",
    "timestamp(5)": "'2026-02-03 04:05:06.00008'",
    "float": "0.1",
    "double": "0.1",
    "longtext": "'🙂'",
}
UNCAPTURED_TYPES = {
    "decimal(30, 11)": "1.5",
    "time(3)": "'-800:00:00'",
    "year": "2026",
    "bit(9)": "257",
    "set('a', 'b')": "'a,b'",
    "json": "'[1]'",
    "point": "point(1, 2)",
    "varchar(9) charset utf16": "'a'",
}


def test_a_value_from_the_log_equals_the_same_value_from_a_read(site):
    types = dict(TYPES)
    if site.app.mysql.flavor == "mariadb":
        types |= {"uuid": "'123e4567-e89b-12d3-a456-426655440000'"}
    captured = ", ".join(f"c{number}" for number in range(len(types)))
    types |= UNCAPTURED_TYPES
    columns = ", ".join(f"c{number} {name}" for number, name in enumerate(types))
    values = ", ".join(types.values())
    key = ", ".join(f"c{number}" for number in range(13))
    named = site.create(
        f"create table every{{n}} ({columns}, team int, unread int, primary key ({key}));"
        f"insert into every{{n}} values ({values}, 1, 0)"
    )
    sql = named(f"select {captured} from every{{n}} where team = 1")
    page = site.open(site.statement(sql))
    # A page is acknowledged once the pending read of its result has ended.
    site.recorder.view("select number from marker")
    before = reads(site.app)
    site.app.sql(named("update every{n} set unread = 1"))
    site.recorder.view(sql)
    assert reads(site.app) == before > 0, "the row seems to have changed"
    site.app.sql(named("delete from every{n}"))
    assert page.reason() == "changed"


@pytest.mark.parametrize(
    ("column", "param", "own", "other"),
    [
        ("int", 1, "1", "2"),
        ("varchar(9)", "ann", "'ÁNN'", "'bob'"),
        ("binary(2)", {"$bytes": "/wA="}, "x'ff00'", "x'fe00'"),
    ],
)
def test_a_page_refetches_only_for_its_own_rows(site, column, param, own, other):
    named = site.create(f"create table notes{{n}} (id serial primary key, owner {column})")
    insert = named("insert into notes{n} (owner) values ")
    statement = site.statement(named("select id from notes{n} where owner = ?"), param)
    assert site.check(statement, quiet=[f"{insert} ({other})"], loud=f"{insert} ({own})") == []


# Only MySQL runs `/*!80000 … */`, and only MariaDB `/*M! … */`.
WRITES = {
    "a cascade of two steps": "delete from teams{n} where id = 1",
    "a replaced parent": "replace into lists{n} values (1, 1, null)",
    "truncate": "truncate tasks{n}",
    "the statement format": f"set binlog_format = statement; {RETITLE}",
    "a minimal image": f"set binlog_row_image = minimal; {RETITLE}",
    "xa in one phase": f"xa start 'a'; {RETITLE}; xa end 'a'; xa commit 'a' one phase",
    "partial json": """set @a = 1 /*!80000, binlog_row_value_options = partial_json */;
        update tasks{n} set data = json_set(data, '$.a', 'y') where id = 1""",
    "compression": f"""set /*!80000 binlog_transaction_compression */
        /*M! global log_bin_compress */ = on;
        {RETITLE}; set @a = 1 /*M!, global log_bin_compress = 0 */""",
    "a savepoint that cannot be cut from the log": f"""begin; {RETITLE}; savepoint a;
        update tasks{{n}} set title = 'a'; insert log{{n}} values (1); rollback to a; commit""",
    "a rotation": f"flush binary logs; flush binary logs; {RETITLE}",
    "an oversized event": f"""begin; update tasks{{n}} set title = repeat('x', 9e6) where id = 2;
        update tasks{{n}} set title = repeat('y', 9e6) where id = 2; {RETITLE}; commit""",
}


@pytest.mark.parametrize("write", WRITES)
def test_no_kind_of_write_is_missed(site, write):
    named = site.create()
    page = site.open(site.statement(named(TASKS)))
    interruptions = site.app.metric("database_interruptions_total")
    site.write(named(WRITES[write]))
    assert page.reason() == "changed"
    site.settle()
    assert site.app.metric("database_interruptions_total") == interruptions


@only(*FLAVORS)
def test_a_compressed_transaction_is_not_inflated_beyond_the_limit(app, request):
    log_in(app)
    site = MysqlSite(app)
    app.sql("create table files (id int primary key, version int, data longblob)")
    app.sql("insert files values (1, 0, repeat('x', 1e6))")
    update = "update files set version = version + 1;"
    app.sql("set /*!80000 binlog_transaction_compression */ /*M! global log_bin_compress */ = on")
    request.addfinalizer(lambda: app.sql("set @a = 1 /*M!, global log_bin_compress = 0 */"))
    page = site.open(site.statement("select version from files"))
    before = peak(app)
    # Each update logs the data twice, so a few kilobytes of the log hold 80 MB.
    app.sql(f"flush binary logs; begin; {update * 40} commit")
    assert page.reason() == "changed"
    assert peak(app) - before < 30e6

    # One that fits is decoded.
    skips = app.log().count("too large to decode")
    page = site.open(site.statement("select version from files"))
    app.sql(f"begin; {update * 5} commit")
    assert page.reason() == "changed"
    assert app.log().count("too large to decode") == skips


def test_a_changed_key_cascades_to_a_table_behind_a_view(site):
    named = site.create(TABLES + "create view codes{n} as select id, code from lists{n}")
    statement = site.statement(named("select code from codes{n} where id = 1"))
    assert site.check(statement, loud=named("update teams{n} set code = 4 where id = 3")) == []


def test_a_change_to_a_column_that_is_not_captured_counts(site):
    named = site.create(
        "create table prices{n} (id int primary key, team int, price decimal(6, 2));"
        "insert prices{n} values (1, 1, 1)"
    )
    statement = site.statement(named("select id, price from prices{n} where team = 1"))
    for _ in range(2):
        site.check(statement, loud=named("update prices{n} set price = price + 1"))


def test_a_column_that_is_not_captured_is_compared_between_reads(site: MysqlSite) -> None:
    columns = ", ".join(f"c{number} {name}" for number, name in enumerate(UNCAPTURED_TYPES))
    values = ", ".join(UNCAPTURED_TYPES.values())
    named = site.create(
        f"create table users{{n}} (id int primary key, email varchar(9), {columns});"
        f"insert users{{n}} values (1, 'a', {values}), (2, 'b', {values})"
    )
    statement = site.statement(named("select * from users{n} where email = ? limit 1"), "a")
    update = named(
        "set binlog_row_image = minimal; update users{n} set c0 = 2 where id = %d;"
        "set binlog_row_image = full"
    )
    site.check(statement, quiet=[update % 2], loud=update % 1)


def test_the_value_of_one_page_does_not_convert_that_of_another(site: MysqlSite) -> None:
    named = site.create()
    sql = named("select id from tasks{n} where json_extract(data, ?) = ?")
    statements = [site.statement(sql, "$.n", 7), site.statement(sql, "$.k", "a")]
    loud = named("update tasks{n} set data = json_object('k', 'a')")
    assert site.check(*statements, loud=loud) == []


def test_a_text_that_has_lost_a_byte_is_followed_by_tables(site: MysqlSite) -> None:
    named = site.create("create table files{n} (id varbinary(9) primary key)")
    statement = {"sql": named("select id from files{n} where id = '\ufffd'")}
    [finding] = site.check(statement, loud=named("insert files{n} values (x'ff')"))
    assert finding.startswith("tables: ")


@only("mariadb")
def test_a_replica_needs_neither_read_only_nor_a_name_of_its_own(app: App) -> None:
    app.expected_warnings += [NOT_FOLLOWED]
    site = MysqlSite(app)
    statement = site.statement("select id from marker")

    def is_replica(**connection: object) -> bool:
        site.open(statement, connections=[{"search_path": [app.database_name], **connection}])
        return any("it read a replica" in finding for finding in site.findings())

    assert not is_replica()
    assert is_replica(id="other:3306")
    assert is_replica(replica=True)
    site.reload("[recordings]\nassume_replicas = true")
    site.route = "/proxied"
    site.recorder.view("select id from marker", name=site.route)
    assert "it read a replica" in site.findings()[0]


@only(*FLAVORS)
def test_a_foreign_key_that_a_role_hides_is_polled(app: App) -> None:
    name = log_in(app)
    user = f"{name}@'127.0.0.1'"
    app.sql(f"""{TABLES.format(n="", padding="")} create role of_{name};
        grant select (id, title) on tasks to of_{name}; grant of_{name} to {user};
        set default role of_{name} /*!80000 to */ /*M! for */ {user};
        revoke select, show view on {app.database_name}.* from {user};
        {MARKER}; grant select on marker to {user}; drop table marker""")
    site = MysqlSite(app, poll_interval="100ms")
    site.open(site.statement("select id from tasks"))
    assert "a foreign key can cascade to `tasks`" in site.findings()[0]


@only(*FLAVORS)
def test_a_login_succeeds_or_names_its_fix(app: App) -> None:
    user = f"{log_in(app)}@'127.0.0.1'"
    if app.mysql.flavor == "mariadb":
        app.sql("install soname 'auth_ed25519'")
        app.sql(f"alter user {user} identified via ed25519 using password('{PASSWORD}')")
        expected = "0 rows changed"
    else:
        app.sql(f"alter user {user} identified with sha256_password by '{PASSWORD}'")
        expected = "identify the user with `caching_sha2_password`"
    assert expected in app.run("sql", "do 1", "--database", app.database)[1]


@only("mariadb")
def test_an_audit_aborts_no_connection(app: App) -> None:
    name = log_in(app, "usage")
    app.expected_warnings += [POLLED]
    MysqlSite(app, poll_interval="100ms")
    newest = f"select max(id) as id from information_schema.processlist where user = '{name}'"
    seen = set()
    wait_for(lambda: seen.add(app.select(newest)[0]["id"]) or len(seen) > 3)
    assert f"user: '{name}'" not in Path(app.mysql.folder, "log").read_text()


def test_a_prepared_transaction_counts_at_its_commit(site):
    named = site.create()
    page = site.open(site.statement(named(TASKS)))
    with closing(site.app.connect()) as connection:
        with connection.cursor() as cursor:
            cursor.execute(named(f"xa start 'a'; {RETITLE}; xa end 'a'; xa prepare 'a'"))
        site.settle()
        assert page.reasons() == []
        connection.cursor().execute("xa commit 'a'")
    assert page.reason() == "changed"


@pytest.mark.parametrize(
    "definition",
    ["(a int, b int)", "(a int primary key, b int invisible)", "(a decimal primary key, b int)"],
)
def test_a_table_without_a_usable_key_is_followed(site, definition):
    named = site.create(f"create table odd{{n}} {definition}; insert odd{{n}} (a, b) values (1, 1)")
    statement = site.statement(named("select b from odd{n} where a = 1"))
    site.check(statement, loud=named("update odd{n} set b = 2"))


MIGRATIONS = {
    "a new column": f"alter table tasks{{n}} add rank_ int first; {RETITLE}",
    "a swap": """create table new{n} like tasks{n};
        rename table tasks{n} to old{n}, new{n} to tasks{n}""",
    "a new cascade": """alter table teams{n} add foreign key (id) references roots{n} (id)
        on delete cascade; delete from roots{n} where id = 1""",
}


@pytest.mark.parametrize("migration", MIGRATIONS)
def test_no_migration_is_missed(site, migration):
    roots = "create table roots{n} (id int primary key); insert roots{n} select id from teams{n}"
    named = site.create(TABLES + roots)
    page = site.open(site.statement(named(TASKS)))
    site.app.migrate(named(MIGRATIONS[migration]))
    assert page.reason()
    insert = "insert ignore lists{n} (id) values (1); insert tasks{n} (id, list) values (7, 1)"
    site.check(site.statement(named(TASKS)), loud=named(insert))


@only(*FLAVORS)
def test_a_slow_read_gives_way_to_a_migration(app):
    log_in(app)
    # If the migration precedes the page's acknowledgement, the statement is planned again.
    app.expected_warnings += [FAILED_READ, "has no table `slow`"]
    app.env["TIDINGS_DATABASE_TIMEOUT_MS"] = "600000"
    site = MysqlSite(app)
    app.sql("create table slow (id serial primary key); insert slow values " + "(), " * 999 + "()")
    endless = "select sum(a.id ^ b.id ^ c.id ^ d.id) from slow a, slow b, slow c, slow d"
    running = "select id from information_schema.processlist where info like 'select%sum(a.id%'"
    running += " and command <> 'Prepare' and id <> connection_id()"
    with ThreadPoolExecutor() as pool:
        pool.submit(site.recorder.view, endless)
        wait_for(lambda: app.select(running))
        app.sql("set lock_wait_timeout = 30; drop table slow")


@only(*FLAVORS)
def test_without_privileges_it_polls_until_they_are_granted(app):
    name = log_in(app, "usage")
    app.expected_warnings += [POLLED]
    site = MysqlSite(app, poll_interval="100ms")
    named = site.create()
    [finding] = site.check(site.statement(named(TASKS)), loud=named(RETITLE))
    assert finding.startswith("polled: ")
    code, output = app.doctor()
    grant = f"GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO '{name}'@'127.0.0.1';"
    assert code == 0 and grant in output and PASSWORD not in output, output

    app.migrate(grant)
    assert site.check(site.statement(named(TASKS)), loud=named("delete from tasks{n}")) == []
    statement = site.statement(named("select id from log{n}"))
    [finding] = site.check(statement, loud=named("insert into log{n} values (1)"))
    assert finding.startswith("polled: ") and "MyISAM" in finding


@only("mariadb")
def test_a_cascade_that_the_log_cannot_show_is_polled(app):
    other = app.mysql.create_database()
    app.sql(f"""create table {other}.teams (id int primary key); insert {other}.teams values (1);
        create table lists (id int primary key, team int references {other}.teams (id)
            on delete cascade);
        insert lists values (1, 1)""")
    site = MysqlSite(app, poll_interval="100ms")
    [finding] = site.check(
        site.statement("select id from lists"), loud=f"delete from {other}.teams"
    )
    assert "a foreign key can cascade to `lists`" in finding


@pytest.mark.parametrize("site", ["mariadb"], indirect=True)
def test_a_versioned_parent_cascades(site):
    named = site.create(
        TABLES.replace("code int unique)", "code int unique) with system versioning")
    )
    site.check(site.statement(named(TASKS)), loud=named("delete from teams{n} where id = 1"))


@only("mysql")
def test_it_polls_while_commits_cannot_be_confirmed(app):
    app.expected_warnings += [STREAM_STOPPED, FAILED_READ]
    site = MysqlSite(app, poll_interval="100ms")
    named = site.create()
    page = site.open(site.statement(named(TASKS)))
    with closing(app.connect()) as connection:
        # The server counts this session among the commits in flight.
        connection.cursor().execute("set gtid_next = anonymous")
        app.sql(named(RETITLE))
        assert page.last_reason() == "changed"
    assert "does not confirm that its commits are visible" in app.log()


def test_a_failover_is_noticed_although_the_former_server_stays(mysql_servers, tmp_path, request):
    former, promoted = map(mysql_servers, FLAVORS)
    app = App(tmp_path, mysql=former)
    request.addfinalizer(app.stop)
    app.expected_warnings += [STREAM_STOPPED, FAILED_READ]
    link = tmp_path / "socket"
    link.symlink_to(f"{former.folder}/socket")
    app.database += f"?socket={link}"
    site = MysqlSite(app)
    page = site.open(site.statement("select id from marker"))
    # The first use of a table spares the wait for the next check.
    create_fresh = "create table fresh (id int primary key)"
    app.sql(create_fresh)
    with closing(promoted.connect()) as connection, connection.cursor() as cursor:
        name = app.database_name
        cursor.execute(f"create database {name}; use {name}; {MARKER}; update marker set id = 2")
        cursor.execute(create_fresh)
    # Without the link, a check would end the stream for another reason.
    new_link = tmp_path / "new-socket"
    new_link.symlink_to(f"{promoted.folder}/socket")
    new_link.replace(link)
    fresh = site.recorder.record(site.statement("select id from fresh"))
    site.first.socket.send(t="subscribe", id="fresh", scope=f"recording:{fresh}")
    assert page.reason()
    wait_for(lambda: "now leads to another server" in app.log())


def test_a_write_is_noticed_across_a_purged_and_a_disabled_log(tmp_path, request):
    server = Mysql("mariadb")
    server.start()
    request.addfinalizer(server.stop)
    app = App(tmp_path, mysql=server)
    request.addfinalizer(app.stop)
    app.expected_warnings += [STREAM_STOPPED, POLLED, FAILED_READ]
    site = MysqlSite(app, poll_interval="100ms")
    named = site.create()

    page = site.open(site.statement(named(TASKS)))
    site.write(named(f"set sql_log_bin = 0; {RETITLE}"))
    dump = "select id from information_schema.processlist where command like 'Binlog Dump%'"
    app.sql("".join(f"kill {row['id']};" for row in app.select(dump)) + "reset master")
    assert page.reason()

    page = site.open(site.statement(named(TASKS)))
    server.kill()
    server.start("skip-log-bin")
    app.db = app.connect()
    app.sql(named("delete from tasks{n}"))
    assert page.reason()
    assert "add `log_bin` to the server's configuration" in app.doctor()[1]

    server.kill()
    server.start(f"binlog-do-db={app.database_name}")
    app.db = app.connect()
    assert "polled for 30 s after any TRUNCATE" in app.doctor()[1]


def test_a_page_that_reads_a_replica_is_repeated_until_current(mysql_servers, tmp_path, request):
    primary = mysql_servers("mariadb")
    replica = Mysql("mariadb")
    replica.start("server-id=2", "read-only")
    request.addfinalizer(replica.stop)
    with closing(primary.connect()) as connection, connection.cursor() as cursor:
        cursor.execute("show master status")
        file, offset, *_ = cursor.fetchone()
    app = App(tmp_path, mysql=primary)
    request.addfinalizer(app.stop)
    app.expected_warnings += [NOT_FOLLOWED]
    site = MysqlSite(app)
    named = site.create()
    cursor = replica.connect().cursor()
    request.addfinalizer(cursor.connection.close)
    cursor.execute(f"""change master to master_host = '127.0.0.1', master_port = {primary.port},
        master_user = 'root', master_log_file = '{file}', master_log_pos = {offset}""")

    def catch_up():
        [end] = app.select("show master status")
        cursor.execute("start slave")
        cursor.execute("select master_pos_wait(%s, %s)", [end["File"], end["Position"]])
        cursor.execute(f"stop slave; use {app.database_name}")

    def view():
        recording_id = site.recorder.post()
        cursor.execute("select database(), concat(@@hostname, ':', @@port), @@read_only")
        database, server, read_only = cursor.fetchone()
        connection = {"id": server, "search_path": [database], "replica": bool(read_only)}
        cursor.execute(named(TASKS))
        members = {"name": site.route, "connections": [connection], "duration_ms": 0}
        site.recorder.put(recording_id, site.statement(named(TASKS)), **members)
        return Page(app, recording_id), cursor.fetchone()[1]

    site.open(site.statement(named(TASKS)))
    catch_up()
    page, _ = view()
    app.sql(named(RETITLE))
    assert page.last_reason() == "changed"
    for _ in range(2):
        site.settle()
        page, title = view()
        assert (title, page.reason()) == ("a", "unsure")
    catch_up()
    assert view()[1] == "c"
    report = app.http.get("/v1/console/route", params={"name": site.route}, headers=site.console)
    [finding] = report.json()["statements"]
    assert "it read a replica" in finding["cause"] and "database.replicas" not in finding["fix"]


def test_tls_is_used_and_verified(mysql_servers, tmp_path):
    app = App(tmp_path, mysql=mysql_servers("mysql"))
    app.sql(f"alter user {log_in(app)}@'127.0.0.1' require ssl")
    authority = f"{app.mysql.folder}/data/ca.pem"

    def connect(parameters):
        code, output = app.run("sql", "do 1", "--database", f"{app.database}?{parameters}")
        assert PASSWORD not in output
        return output if code else "connected"

    assert connect("charset=utf8mb4") == connect("ssl-mode=REQUIRED") == "connected"
    assert "Access denied" in connect("ssl-mode=DISABLED")
    assert "UnknownIssuer" in connect("ssl-mode=VERIFY_IDENTITY")
    assert "`ssl-ca` in `database.url`" in connect("ssl-ca=missing.pem")
    # The certificate that MySQL generates names no host.
    assert "not valid for name" in connect(f"ssl-mode=VERIFY_IDENTITY&ssl-ca={authority}")


@only("mariadb")
def test_a_server_without_tls_is_refused_only_if_it_is_required(app):
    assert app.run("sql", "do 1", "--database", app.database)[0] == 0
    code, output = app.run("sql", "do 1", "--database", f"{app.database}?sslmode=require")
    assert code and "check the server's TLS" in output


@only(*FLAVORS)
def test_a_script_runs_in_one_transaction(app):
    app.sql(MARKER)
    url = app.database.replace("mysql:", "mysql+pymysql:")
    script = "insert marker values (2, 0);\nselect 1;\nupdate marker set number = 1;\n"
    code, output = app.run("sql", script + "insert marker values (1, 0)", "--database", url)
    assert code and "SQL:4" in output and "Duplicate entry" in output, output
    assert app.run("sql", script, "--database", url) == (0, "3 rows changed\n")
    assert app.select("select sum(number) as total from marker") == [{"total": 2}]


@only("mariadb")
def test_a_first_configuration_records_pages(app):
    app.sql(MARKER)
    assert app.run("init", "--database", app.database)[0] == 0
    written = tomllib.loads((app.folder / "tidings.toml").read_text())
    assert written.popitem() == ("recordings", {})
    assert app.run("check")[0] == 0
