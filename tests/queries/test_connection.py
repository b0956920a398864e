"""A statement means what it means on the application's connection, or it is refused."""

import os
import shutil
import time
import uuid

import pytest
import sqlalchemy as sa
import tidings
from live import DISABLED, Client, only
from test_handles import Backend, page, rows
from tidings import sqlalchemy as adapter

LIVE = '[live]\ntables = ["*"]\n'
NOTES = """
create table notes (id int primary key, tenant text);
insert into notes values (1, 'a'), (2, 'b');
"""
IDS = "select id from notes order by id"


@pytest.fixture
def role(app):
    """A role that can log in and read `notes`, which has row-level security."""
    role = f"user_{uuid.uuid4().hex}"
    app.sql(f"""{NOTES} create role {role} login; grant select on notes to {role};
        alter table notes enable row level security""")
    return role


def start(app, config="", database=""):
    app.configure(LIVE + config)
    with (app.folder / "tidings.toml").open("a") as file:
        file.write(database)
    backend = Backend(app)
    app.start()
    return backend


def connect(url):
    url = url.replace("postgres:", "postgresql+psycopg:").replace("sqlite:", "sqlite:///")
    return sa.create_engine(url, poolclass=sa.NullPool).connect()


def live(backend, connection, sql, **options):
    """Posts `sql` through an adapter. It starts with `select id from`."""
    source = sa.text(sql.removeprefix("select id from "))
    statement = sa.select(sa.column("id", sa.Integer)).select_from(source)
    with tidings.Client(backend.app.url, backend.token) as client:
        return adapter.live(statement, connection, client=client, user="ann", **options)


def ids(records):
    return [record["id"] for record in records]


def assert_same_rows(backend, connection, sql, expected):
    assert list(connection.scalars(sa.text(sql))) == expected
    query = live(backend, connection, sql)
    assert ids(rows(query)) == expected
    return query


def refusal(response):
    assert response.status_code in (400, 403), response.text
    return response.json()["error"]["detail"]


@only("postgres")
def test_operators_functions_and_settings_are_those_of_the_connection(app):
    app.sql("""
        create schema extensions; create schema tenant;
        create extension citext schema extensions; create extension pg_trgm schema extensions;
        create table people (id int primary key, email extensions.citext, bio text);
        insert into people values (1, 'Ann@x.test', 'the running'), (2, 'bob@x.test', 'runs');
        create function public.cap() returns int immutable return 2;
        create function tenant.cap() returns int immutable return 1""")
    backend = start(app)
    people = "select id from people where {} order by id"
    others = people.format("email <> 'ann@x.test'")
    with connect(app.database) as connection:
        assert_same_rows(backend, connection, others, [1, 2])
        connection.exec_driver_sql("""
            set search_path = tenant, public, extensions; set pg_trgm.similarity_threshold = 0.1;
            set default_text_search_config = simple""")
        client = page(app, assert_same_rows(backend, connection, others, [2]), sub="ann")
        for condition, expected in [
            ("id <= cap()", [1]),
            ("bio operator(extensions.%) 'run'", [1, 2]),
            ("to_tsvector(bio) @@ to_tsquery('the')", [1]),
        ]:
            assert_same_rows(backend, connection, people.format(condition), expected)
    app.sql("insert into people values (3, 'ANN@x.test'), (4, 'eve@x.test')")
    assert ids(client.settle()[0]) == [2, 4]
    query = backend.live(people.format("id <= cap()"), schema=["tenant", "public"])
    assert ids(rows(query)) == [1]


@only("postgres")
def test_a_schema_in_the_url_adds_to_the_search_path(app):
    app.sql(f"""
        create schema extensions; create extension citext schema extensions;
        alter database {app.db.info.dbname} set search_path = public, extensions;
        create table people (id int primary key, email extensions.citext);
        insert into people values (1, 'Ann')""")
    app.database += "?schema=public"
    app.start("[queries.ann]\nsql = \"select id from people where email = 'ann'\"\npolicy = 'true'")
    assert app.rows("ann") == [{"id": 1}]


@only("postgres")
def test_a_schema_that_tidings_may_not_use_is_named(app):
    login = f"login_{uuid.uuid4().hex}"
    app.sql(f"""
        create schema extensions; create extension citext schema extensions;
        create role {login} login replication;
        grant create on database {app.db.info.dbname} to {login};
        create table people (id int primary key, email extensions.citext);
        alter table people owner to {login}""")
    app.database = app.database.replace("app@", f"{login}@")
    backend = start(app)
    path = ["public", "extensions"]
    assert rows(backend.live("select id from people", schema=path)) == []
    response = backend.post("select id from people where email = 'ann'", schema=path)
    assert "GRANT USAGE ON SCHEMA extensions" in refusal(response)


@only("postgres")
@pytest.mark.parametrize("pattern", ["*.note", "*"])
def test_a_table_in_a_schema_without_usage_gets_its_grant_and_stays_published(app, pattern):
    login = f"login_{uuid.uuid4().hex}"
    app.sql(f"""
        create schema acme; create table acme.note (id int primary key);
        create role {login} login replication; create publication tidings for table acme.note;
        grant create on database {app.db.info.dbname} to {login}""")
    app.database = app.database.replace("app@", f"{login}@")
    app.configure(f'[live]\ntables = ["{pattern}"]\n')
    backend = Backend(app)
    app.start()
    grant = 'GRANT USAGE ON SCHEMA "acme"'
    assert grant in refusal(backend.post("select id from note", schema="acme"))
    assert grant in refusal(backend.post("select id from acme.note"))
    _, output = app.doctor()
    assert output.count(grant) == 1 and "except for 1 of the tables" in output, output
    assert "--unused" not in output
    assert app.run("uninstall", "--unused") == (0, "Every captured table is in use.\n")

    app.sql(f"grant usage on schema acme to {login}; grant select on acme.note to {login}")
    assert rows(backend.live("select id from note", schema="acme")) == []
    assert "except for" not in app.doctor()[1]


@only("postgres")
def test_a_table_outside_the_search_path_is_suggested_with_a_wildcard(app):
    app.sql("create schema acme; create table acme.note (id int primary key)")
    app.configure('[live]\ntables = ["note"]\n')
    assert 'write "*.note"' in app.run("check")[1]


def test_another_database_is_refused(app, caplog):
    app.sql(NOTES)
    backend = start(app)
    with connect(app.database) as connection:
        assert_same_rows(backend, connection, IDS, [1, 2])
    if app.is_postgres:
        own = app.select("""select oid, extract(epoch from pg_postmaster_start_time()) as start
            from pg_database where datname = current_database()""")[0]
        assert backend.post(IDS, connection={"id": f"{own['oid']}/"}).is_success, "a standby"
        clone = {"id": f"{own['oid']}/{own['start'] + 1}"}
        assert "not to the database" in refusal(backend.post(IDS, connection=clone))
        backend.reload(LIVE + "accept_other_databases = true")
        assert backend.post(IDS, connection=clone).is_success
        return
    copy = app.folder / "b" / "app.db"
    copy.parent.mkdir()
    app.sql("pragma wal_checkpoint")
    shutil.copy(app.folder / "app.db", copy)
    with connect(f"sqlite:{copy}") as connection:
        connection.exec_driver_sql("delete from notes where id = 1")
        connection.commit()
        query = live(backend, connection, IDS)
        assert (query["stale"], rows(query)) == (True, [{"value": {"id": 2}}])
        assert "both are named 'app.db'; use the" in caplog.text
        backend.reload(LIVE + "accept_other_databases = true")
        assert ids(rows(live(backend, connection, IDS))) == [1, 2]


@only("postgres")
def test_the_connection_must_be_described_and_its_settings_reproducible(app, caplog):
    app.sql("""create table files (id int primary key, data bytea, size float8, due date);
        insert into files values (1, 'a', 0.1::float8 + 0.2, '2026-02-01')""")
    backend = start(app)
    files = "select id from files"
    assert '`"connection": {}`' in refusal(backend.post(files, connection=None))
    for setting, condition, is_reproduced in [
        ("datestyle = 'ISO, DMY'", "due = '01/02/2026'", True),
        ("datestyle = German", "due::text = '01.02.2026'", False),
        ("bytea_output = escape", "data = 'a'", True),
        ("bytea_output = escape", "data::text = 'a'", False),
        ("extra_float_digits = 0", "size > 0", True),
        ("extra_float_digits = 0", "size::text = '0.3'", False),
        ("intervalstyle = iso_8601", "(id * interval '1 day')::text = 'P1D'", False),
        ("transform_null_equals = on", "not (due = null)", False),
    ]:
        with connect(app.database) as connection:
            connection.exec_driver_sql(f"set {setting}")
            query = live(backend, connection, f"{files} where {condition}")
        expected = {"id": 1} if is_reproduced else {"value": {"id": 1}}
        assert rows(query) == [expected], (setting, condition)
        assert is_reproduced or f"its `{setting.split()[0]}` is" in caplog.text


def test_a_temporary_table_that_hides_a_table_stops_updates(app, caplog):
    tidings.live.warn_once.cache_clear()
    app.sql(NOTES)
    backend = start(app)
    with connect(app.database) as connection:
        connection.exec_driver_sql("create temp table drafts (id int)")
        connection.commit()
        assert_same_rows(backend, connection, IDS, [1, 2])
        connection.exec_driver_sql("create temp table notes as select 7 as id")
        connection.commit()
        query = live(backend, connection, IDS)
    assert (query["stale"], rows(query)) == (True, [{"value": {"id": 7}}])
    assert "temporary table `notes` hides" in caplog.text


@only("sqlite")
def test_another_local_time_is_refused_where_it_is_used(app, caplog):
    app.sql(
        NOTES + "create view days as select id, date(id, 'unixepoch', 'localtime') d from notes"
    )
    is_tokyo = time.localtime().tm_gmtoff == 9 * 3600
    app.env = os.environ | {"TZ": "UTC0" if is_tokyo else "JST-9"}
    backend = start(app)
    with connect(app.database) as connection:
        assert_same_rows(backend, connection, "select id from notes where tenant = 'utc'", [])
        assert live(backend, connection, "select id from days where d > '1970'")["stale"]
        assert "same TZ" in caplog.text


@only("postgres")
def test_the_connections_role_decides_about_row_security(app, role):
    owner = f"{role}_owner"
    app.sql(f"""create role {owner} login; alter table notes owner to {owner};
        create table secrets (id int primary key, body text); grant select (id) on secrets to {role}
        """)
    backend = start(app)
    assert "row-level security" in refusal(backend.post(IDS))
    assert ids(rows(backend.live(IDS, role=owner))) == [1, 2], "there is no policy to bypass"
    with connect(app.database.replace("app@", f"{role}@")) as connection:
        assert_same_rows(backend, connection, IDS, [])
        assert_same_rows(backend, connection, "select id from secrets", [])
        with pytest.raises(tidings.ApiError, match=r"cannot read secrets\.body"):
            live(backend, connection, "select id from secrets where body = ''")
    app.migrate("create policy first on notes using (id = 1)")
    assert "do not apply" in refusal(backend.post(IDS, role=owner))
    for login in ["app", owner]:
        with connect(app.database.replace("app@", f"{login}@")) as connection:
            query = assert_same_rows(backend, connection, IDS, [1, 2])
            assert query["plan"] == "incremental"
            with pytest.raises(tidings.ApiError, match="need a `role`"):
                live(backend, connection, IDS, claims={"sub": "ann"})
    app.migrate("alter table notes force row level security")
    assert ids(page(app, query, sub="ann").settle(is_reconnecting=True)[0]) == [1]


@only("postgres")
def test_a_read_only_role_needs_no_membership_in_the_connections_role(app, role):
    login = f"{role}_tidings"
    writer = f"{role}_writer"
    app.sql(f"""create role {login} login replication bypassrls in role {role};
        create role {writer} login; grant all on notes to {writer};
        create policy own on notes using (tenant = current_setting('app.tenant', true));
        create publication tidings for table notes;
        grant create on database {app.db.info.dbname} to {login}""")
    url = app.database
    app.database = url.replace("app@", f"{login}@")
    backend = start(app)
    with connect(url.replace("app@", f"{writer}@")) as connection:
        connection.exec_driver_sql("set app.tenant = b")
        assert ids(rows(live(backend, connection, IDS, role=role))) == [2]


@only("postgres")
def test_every_claim_has_its_setting(app, role):
    app.sql("""create policy guests on notes using (id = 1
        or current_setting('request.jwt.claim.is_guest', true) is distinct from 'true')""")
    backend = start(app, f'[queries.notes]\nsql = "{IDS}"\nrow_security = "{role}"\n')
    guest = {"sub": "ann", "is_guest": True, "IS_GUEST": False, "https://a.test/b": 1}
    assert ids(app.rows("notes", **guest)) == [1]
    assert ids(app.rows("notes", sub="bob")) == [1, 2]
    assert ids(rows(backend.live(IDS, role=role, claims=guest))) == [1]
    with connect(app.database) as connection:
        connection.exec_driver_sql(f"set role {role}; set request.jwt.claim.is_guest = 'true'")
        assert_same_rows(backend, connection, IDS, [1])
        connection.exec_driver_sql("""set request.jwt.claims = '{"sub": "ann"}'""")
        assert_same_rows(backend, connection, IDS, [1])


@only("postgres")
@pytest.mark.parametrize("name", ["app.staff", "request.jwt.claim.staff"])
def test_an_unset_setting_is_not_taken_for_the_empty_one_that_another_caller_left(app, role, name):
    setting = f"current_setting('{name}', true)"
    app.sql(f"""create table safe (like notes including all); insert into safe table notes;
        grant select on safe to {role}; alter table safe enable row level security;
        create policy staff on notes using ({setting} is not null);
        create policy staff on safe using (nullif({setting}, '') is not null
            or tenant = {setting} or tenant::varchar = {setting} or {setting} = 'on')""")
    backend = start(app)
    safe = "select id from safe order by id"
    with connect(app.database) as connection:
        connection.exec_driver_sql(f"set role {role}; set {name} = yes")
        assert_same_rows(backend, connection, IDS, [1, 2])
        assert_same_rows(backend, connection, safe, [1, 2])
    with connect(app.database) as connection:
        connection.exec_driver_sql(f"set role {role}")
        assert_same_rows(backend, connection, safe, [])
        assert_same_rows(backend, connection, IDS, [])
        if name.startswith("request."):
            assert rows(backend.live(IDS, role=role, claims={"sub": "ann"})) == []
            return
        connection.commit()
        app.migrate(f"alter policy staff on notes using ({setting} is null)")
        with pytest.raises(tidings.ApiError, match="nullif"):
            live(backend, connection, IDS)
    assert name in refusal(backend.post(IDS, role=role, claims={"sub": "ann"}))


TENANT_FUNCTIONS = {
    "expression": "language sql stable return nullif(current_setting('app.tenant', true), '')",
    "source": """language plpgsql immutable as
        $$ begin return nullif(current_setting('app.tenant', true), ''); end $$""",
}


@only("postgres")
@pytest.mark.parametrize("body", TENANT_FUNCTIONS)
def test_a_setting_of_the_application_has_the_callers_value_or_is_named(app, role, body):
    app.sql(f"""create function tenant() returns text {TENANT_FUNCTIONS[body]};
        create policy own on notes using (tenant() is null or tenant = tenant())""")
    declared = f'[queries.notes]\nsql = "{IDS}"\nrow_security = "{role}"\n'
    app.expected_warnings.append(DISABLED)
    backend = start(app, declared if body == "expression" else "")
    if body == "expression":
        assert app.get("notes", sub="ann").status_code == 500
        assert "`app.tenant`" in app.log()
    else:
        # A function whose unset setting can grant rows prevents a start.
        app.configure(LIVE + declared)
        code, output = app.run("check")
        assert (code, "`app.tenant`" in output) == (2, True), output
    assert "`app.tenant`" in refusal(backend.post(IDS, role=role))
    pages = []
    with connect(app.database) as connection:
        with pytest.raises(tidings.ApiError, match=r"app\.tenant"):
            live(backend, connection, IDS, role=role)
        for tenant, expected in [("a", [1]), ("b", [2])]:
            connection.exec_driver_sql(f"set role {role}; set app.tenant = {tenant}")
            pages.append(page(app, assert_same_rows(backend, connection, IDS, expected), sub="ann"))
    app.sql("insert into notes values (3, 'b')")
    assert [ids(client.settle()[0]) for client in pages] == [[1], [2, 3]]

    app.stop()
    app.expected_warnings.clear()
    with (app.folder / "tidings.toml").open("a") as file:
        file.write('settings = { "app.tenant" = "claims.org.name" }')
    app.start()
    clients = [Client(app, "notes", sub="ann", org={"name": name}) for name in "ab"]
    app.sql("insert into notes values (4, 'a')")
    assert [ids(client.settle()[0]) for client in clients] == [[1, 4], [2, 3]]
    assert ids(rows(backend.live(IDS, role=role, claims={"org": {"name": "b"}}))) == [2, 3]
    assert "claims.org.name" in refusal(app.get("notes", sub="ann"))
    assert "claims.org.name" in refusal(backend.post(IDS, role=role))


def declare_with_function(app, role, expression):
    app.sql(f"""create function grants(tenant text) returns bool language plpgsql immutable as
            $$ begin return {expression}; end $$;
        create policy own on notes using (grants(tenant) or id = 1)""")
    return f'[queries.notes]\nsql = "{IDS}"\nrow_security = "{role}"\n'


@only("postgres")
@pytest.mark.parametrize(
    "expression",
    [
        "current_setting('app.admin', true) = 'on'",
        "coalesce(current_setting('app.admin', true)::bool, false)",
        "coalesce(current_setting('app.admin', true), '') = 'root'",
    ],
)
def test_a_test_that_an_unset_setting_fails_keeps_working_with_a_warning(app, role, expression):
    app.expected_warnings.append("`app.admin`")
    start(app, declare_with_function(app, role, expression))
    assert ids(app.rows("notes", sub="ann")) == [1]
    assert "`app.admin`" in app.log()


@only("postgres")
def test_a_handle_does_not_move_to_another_function(app):
    app.sql(f"""{NOTES} create schema acme;
        create function acme.cap() returns int immutable return 1;
        create function public.cap() returns int immutable return 2""")
    app.expected_warnings.append("search path")
    query = start(app).live("select id from notes where id <= cap()", schema=["acme", "public"])
    client = page(app, query, sub="ann")
    assert client.settle() == [[{"id": 1}]]
    app.sql("drop schema acme cascade")
    assert client.next("error", "patch", "snapshot").get("code") == "query-failed"


@only("postgres")
def test_a_statement_cannot_select_a_setting(app, role):
    backend = start(app)
    response = backend.post("select current_setting('app.jwt_secret', true) as id", role=role)
    assert "only a row policy" in refusal(response)


@only("postgres")
@pytest.mark.parametrize(
    "migration",
    [
        "drop schema acme cascade",
        "alter schema acme rename to other",
        "alter table acme.notes rename to other",
    ],
)
def test_a_handle_does_not_move_to_another_table(app, migration):
    app.sql(NOTES + "create schema acme; create table acme.notes (like notes including all)")
    backend = start(app)
    query = backend.live(IDS, schema=["acme", "public"])
    client = page(app, query, sub="ann")
    assert client.settle() == [[]]
    app.expected_warnings.append("now finds another table")
    app.sql(migration)
    assert client.next("error", "patch", "snapshot").get("code") == "query-failed"
    assert ids(rows(backend.live(IDS, schema=["acme", "public"]))) == [1, 2]
    assert page(app, query, sub="ann").next("error", "ack").get("code") == "query-failed"
    assert app.log().count("now finds another table") == 1


@only("postgres")
def test_a_handle_survives_a_rebuilt_table_but_not_a_new_schema_of_the_same_name(app):
    create = "create table acme.notes (id int primary key); insert into acme.notes values ({})"
    app.sql(f"{NOTES} create schema acme; {create.format(7)}")
    query = start(app).live(IDS, schema="acme")
    client = page(app, query, sub="ann")
    app.migrate(f"drop table acme.notes; {create.format(8)}")
    assert client.settle() == [[{"id": 8}]]
    app.expected_warnings.append("now finds another table")
    app.sql(f"drop schema acme cascade; create schema acme; {create.format(9)}")
    assert client.next("error", "patch", "snapshot").get("code") == "query-failed"
    assert page(app, query, sub="ann").next("error", "ack").get("code") == "query-failed"


@only("postgres")
def test_a_partition_has_the_row_security_of_its_parent(app):
    app.sql("""create table parts (id int primary key) partition by range (id);
        create table part partition of parts default;
        alter table parts enable row level security""")
    assert "row-level security" in refusal(start(app).post("select id from part"))


@only("postgres")
@pytest.mark.parametrize("separator", ["", "commit;"])
@pytest.mark.parametrize("table", ["notes", "parent"])
def test_no_row_is_delivered_after_row_security_is_enabled(app, separator, table):
    app.sql(NOTES)
    if table == "parent":
        app.sql("""create table parent (like notes including all) partition by range (id);
            alter table parent attach partition notes default""")
    app.expected_warnings.append("a posted statement no longer fits")
    client = page(app, start(app).live(IDS), sub="ann")
    app.sql("insert into notes values (3, 'a')")
    assert ids(client.settle()[0]) == [1, 2, 3]
    app.sql(f"""begin; alter table {table} enable row level security; {separator}
        insert into notes values (4, 'b'); commit""")
    assert client.next("error", "patch").get("code") == "query-failed"
