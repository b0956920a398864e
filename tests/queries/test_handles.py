"""`POST /v1/live`: what a backend can post, and who can use the handle for how long."""

import pytest
from live import Client, only, token
from waiting import wait_for

SCHEMA = """
create table tasks (id integer primary key, team integer, title text);
create table members (team integer, name text, primary key (team, name));
create table secrets (id integer primary key, body text);
create view leak as select * from secrets;
insert into tasks values (1, 1, 'a'), (2, 2, '7');
insert into members values (1, 'ann');
"""
LIVE = '[live]\ntables = ["tasks", "members"]\n'
TASKS = "select id, title from tasks where team = $1 order by id"


class Backend:
    def __init__(self, app):
        self.app = app
        self.token = self.add_token("--sql", "--label", "backend")

    def add_token(self, *flags):
        code, output = self.app.run("token", "add", *flags)
        assert code == 0, output
        return output.split()[0]

    def post(self, sql, *params, bearer=None, **options):
        body = {"sql": sql, "params": params, "user": "ann"} | options
        if self.app.is_postgres:
            body.setdefault("connection", {})
        headers = {"Authorization": f"Bearer {bearer or self.token}"}
        return self.app.http.post("/v1/live", json=body, headers=headers)

    def live(self, sql, *params, **options):
        response = self.post(sql, *params, **options)
        assert response.is_success, (sql, response.text)
        return response.json()

    def reload(self, config):
        self.app.configure(config)
        code, output = self.app.run("reload", "--admin", self.app.admin.removeprefix("http://"))
        assert code == 0, output
        return output


@pytest.fixture
def backend(app):
    app.sql(SCHEMA)
    app.configure(LIVE)
    backend = Backend(app)
    app.start()
    return backend


def rows(query):
    return [entry["row"] for entry in query["rows"]]


def page(app, query, **claims):
    """A client that has the rows of `query`, and subscribes from its cursor."""
    client = Client(app, **claims)
    scope = f"live:{query['handle']}"
    client.states[scope] = []
    client.apply(query | {"t": "snapshot", "scope": scope})
    client.subscribe(scope)
    return client


def test_a_page_continues_from_the_first_rows_through_a_migration_and_a_crash(app, backend):
    sql = "select t.id, t.title from tasks t join members m using (team) where name = $1 order by 1"
    query = backend.live(sql, "ann")
    assert rows(query) == [{"id": 1, "title": "a"}]
    app.sql("insert into tasks values (3, 1, 'c')")
    client = page(app, query, sub="ann")
    assert client.next("ack")["resumed"]
    client.next("patch")

    for write in [
        "alter table tasks add due text",
        "insert into members values (2, 'ann')",
        "delete from members where team = 1",
    ]:
        app.sql(write)
        assert client.settle() == [app.select(sql.replace("$1", "'ann'"))]
    assert rows(backend.live("select due from tasks where id = 1")) == [{"due": None}]

    app.stop()
    app.sql("update tasks set title = 'b'")
    app.start()
    client.connect()
    assert client.settle() == [[{"id": 2, "title": "b"}]]
    app.expected_warnings += ["a posted statement no longer fits", "could not run the query"]
    app.sql("alter table tasks drop title")
    error = client.next("error")
    assert error["code"] == "query-failed" and "title" not in str(error)


def test_equal_statements_share_a_result_that_includes_the_last_write(app, backend):
    ids = set()
    for number in range(20):
        app.sql(f"update tasks set title = '{number}'")
        query = backend.live(TASKS, 1, user=number % 2)
        assert rows(query) == [{"id": 1, "title": str(number)}]
        ids.add(query["id"])
    assert len(ids) == 2
    assert app.metric("queries_statements") == app.metric("queries_reads_total") == 1
    assert backend.live("select title from tasks")["rows"][0]["key"] != ["1"]
    twins = backend.live("select a.id, b.id from tasks a, tasks b", key=[0, "id_2"])
    assert [column["name"] for column in twins["columns"]] == ["id", "id_2"]


def test_the_first_rows_follow_a_migration_that_writes_no_captured_table(app, backend):
    for team in [1, 2, 1, 2]:
        view = f"create view own as select id from tasks where team = {team}"
        app.sql(f"begin; drop view if exists own; {view}; commit")
        assert rows(backend.live("select id from own")) == [{"id": team}]


def test_a_view_that_is_redefined_to_read_a_forbidden_table_shows_none_of_it(app, backend):
    app.sql("insert into secrets values (7, 'hidden')")
    app.sql("create view titles as select id, title from tasks")
    sql = "select title from titles where id = $1"
    assert rows(backend.live(sql, 1)) == [{"title": "a"}]
    view = "create view titles as select id, body as title from secrets"
    app.expected_warnings.append("a posted statement no longer fits")
    app.sql(f"begin; drop view titles; {view}; commit")
    response = backend.post(sql, 7)
    assert response.is_client_error and "reads `secrets`" in response.text, response.text


def test_a_default_that_changes_by_itself_does_not_affect_a_read(app, backend):
    app.sql("""create table notes (id integer primary key, luck float default (random()),
        written text default current_timestamp, day text default CURRENT_DATE)""")
    app.sql("insert into notes (id) values (1)")
    app.expected_warnings.append("unknown table `taks`")
    assert "warning: live.tables" in backend.reload('[live]\ntables = ["notes", "taks"]\n')
    assert len(rows(backend.live("select * from notes"))) == 1
    for condition in ["luck < RANDOM()", "written < cast(current_timestamp as text)"]:
        refusal = backend.post(f"select * from notes where {condition}")
        assert "without a write" in refusal.text, refusal.text


@only("postgres")
def test_a_table_in_the_wrong_case_is_named_in_the_right_one(app, backend):
    app.sql('create table "Note" (id integer primary key)')
    app.expected_warnings.append("unknown table `note`")
    assert "did you mean `Note`?" in backend.reload('[live]\ntables = ["note"]\n')


def test_parameters_mean_what_they_mean_to_a_driver(app, backend):
    cases = [
        ("team = $1", [("1", "'1'"), (None, "null"), ({"$int": "2"}, "2")]),
        ("title = $1", [(7, "'7'"), ("claims.sub", "'claims.sub'")]),
        ("$1 is null or team = $1", [(None, "null"), (2, "2")]),
        ("true order by id limit $1", [(1, "1"), (0, "0"), (10**9, "9")]),
        ("true order by id limit 5 offset $1", [(0, "0"), (1, "1")]),
    ]
    if app.is_postgres:
        cases += [
            ("team = any($1)", [([2, 3], "'{2,3}'"), ([], "'{}'"), ('{2,"3"}', "'{2,3}'")]),
            ("team = any($1::int[])", [([2], "'{2}'"), ("{1}", "'{1}'")]),
            ("title::bytea = any($1::bytea[])", [([{"$bytes": "YQ=="}], "'{a}'")]),
            ("team::float8 < $1", [("Infinity", "'Infinity'")]),
            ("to_jsonb(team) <@ $1", [("[1]", "'[1]'"), ([2], "'[2]'")]),
            ("title::bytea = $1", [({"$bytes": "YQ=="}, "'a'")]),
            ("true order by id limit $1", [(None, "null")]),
        ]
    else:
        cases += [
            ("team < $1", [(1.5, "1.5"), ("x", "'x'"), (2.0, "2.0")]),
            ("team + 0 = $1", [("1", "'1'"), (True, "1")]),
            ("cast(title as blob) = $1", [({"$bytes": "YQ=="}, "x'61'")]),
            ("true order by id limit $1", [(-1, "-1")]),
        ]
    for write in ["select 1", "insert into tasks values (3, 2, 'a'), (4, 1, '7'), (5, null, '')"]:
        app.sql(write)
        for condition, values in cases:
            sql = f"select id from tasks where {condition}"
            for value, literal in values:
                assert rows(backend.live(sql, value)) == app.select(sql.replace("$1", literal)), sql


def test_a_refusal_names_its_reason(app, backend):
    cases = {
        "delete from tasks": "must be a SELECT",
        "with gone as (delete from tasks returning id) select * from gone": "must be a SELECT",
        "select 1; delete from tasks": "one statement",
        "select * from secrets": "reads `secrets`",
        "select id from tasks where exists (select 1 from leak)": "reads `secrets`",
        "select titel from tasks": "`title`",
        "select random()": "random()",
        "select current_timestamp": "refresh",
        "select $1": "has no value",
    }
    if app.is_postgres:
        app.sql("""
            create function atomic() returns text stable return (select max(body) from secrets);
            create function opaque() returns text stable language sql as 'select body from secrets';
            create function liar() returns text immutable language sql
                as 'select body from (select) nothing, secrets';
            create unlogged table drafts (id integer primary key);
            alter table members enable row level security""")
        cases |= {
            "select * from drafts": "reads `drafts`",
            "select atomic()": "reads `secrets`",
            "select opaque()": "cannot see",
            "select liar()": "IMMUTABLE",
            "select query_to_xml('select * from secrets', true, true, '')": "query_to_xml",
            "select table_to_xml('secrets', true, true, '')": "table_to_xml",
            "select * from pg_class": "application's tables",
            "select * from members": "row-level security",
        }
    else:
        cases |= {
            "select * from sqlite_master": "application's tables",
            "select * from pragma_table_info('secrets')": "pragma_table_info",
        }
    for sql, reason in cases.items():
        response = backend.post(sql)
        assert response.is_client_error and reason in response.text, (sql, response.text)
    error = backend.post("select random()").json()["error"]
    assert "change the statement" in error["fix"]
    assert "live endpoint" in error["detail"]
    for options, reason in [
        ({"user": None}, "either `user`"),
        ({"public": True}, "either `user`"),
        ({"ttl_s": 86401}, "1 to 86400"),
        ({"claims": {}}, "`role`"),
        ({"params": [1, 2]}, "has 2 values"),
        ({"params": ["1" * 20000]}, "limit is 16000"),
        ({"bearer": token(sub="ann", sql=True)}, "--sql"),
        ({"bearer": backend.add_token("--read", "/**", "--publish", "/**")}, "--sql"),
    ]:
        response = backend.post(TASKS, 1, **options)
        assert response.is_client_error and reason in response.text, response.text
    assert len(app.select("select * from tasks")) == 2


@only("sqlite")
def test_a_handle_serves_its_user_until_it_expires_or_is_withdrawn(app, backend):
    def subscribed(query):
        client = page(app, query, sub="ann")
        client.next("ack")
        return client

    query = backend.live(TASKS, 1)
    for claims in [{}, {"sub": "bob"}]:
        assert page(app, query, **claims).next("error")["code"] == "not-permitted"
    altered = query | {"handle": query["handle"].swapcase()}
    assert page(app, altered, sub="ann").next("error")["code"] == "handle-expired"
    assert page(app, backend.live(TASKS, 1, user=None, public=True)).settle() == [rows(query)]

    client = subscribed(query)
    client.send(t="token", token=token(sub="bob"))
    assert client.next("error")["code"] == "not-permitted"

    client = page(app, backend.live(TASKS, 1, ttl_s=1), sub="ann")

    def ending():
        app.sql("update tasks set title = title || '.'")
        return client.next("patch", "error").get("code")

    assert wait_for(ending) == "handle-expired"

    members = backend.live("select * from members")
    client = subscribed(members)
    unaffected = subscribed(query)
    backend.reload('[live]\ntables = ["tasks"]')
    assert client.next("error")["code"] == "not-permitted"
    assert page(app, members, sub="ann").next("error")["code"] == "not-permitted"
    assert unaffected.settle() == [app.select(TASKS.replace("$1", "1"))]

    assert app.run("token", "revoke", "backend")[0] == 0
    assert unaffected.next("error")["code"] == "not-permitted"


@only("sqlite")
def test_a_secret_is_rotated_in_two_steps(app, backend):
    backend.reload(f"{LIVE}secret = '{'1' * 32}'")
    query = backend.live(TASKS, 1)
    backend.reload(f"{LIVE}secret = '{'2' * 32}'\nprevious_secret = '{'1' * 32}'")
    client = page(app, query, sub="ann")
    assert client.settle() == [rows(query)]
    backend.reload(f"{LIVE}secret = '{'2' * 32}'")
    assert client.next("error")["retry"]
    assert page(app, query, sub="ann").next("error")["code"] == "handle-expired"
    backend.reload("")
    assert "live.tables" in backend.post(TASKS, 1).text


@only("sqlite")
def test_only_statements_without_subscribers_are_evicted(app, backend):
    app.stop()
    app.start(f"{LIVE}[limits.queries]\nstatements = 3")
    queries = [backend.live(f"select {number} as n from members") for number in range(8)]
    assert app.metric("queries_statements") <= 3
    clients = []
    for query in queries[:3]:
        clients.append(page(app, query, sub="ann"))
        assert clients[-1].settle() == [rows(query)]
    assert "limits.queries.statements" in backend.post(TASKS, 1).text
    app.sql("delete from members")
    assert [client.settle() for client in clients] == 3 * [[[]]]


@only("postgres")
def test_tables_are_found_on_the_search_path_of_the_application(app, backend):
    app.sql("create schema acme; create table acme.tasks (like tasks including all)")
    sql = "select tasks.id, name from tasks join members using (team)"
    path = ["acme", "public"]
    assert "reads `acme.tasks`" in backend.post(sql, schema=path).text
    backend.reload('[live]\ntables = ["*.tasks", "public.members"]')
    client = page(app, backend.live(sql, schema=path), sub="ann")
    app.sql("insert into acme.tasks values (9, 1, 'z')")
    assert client.settle() == [[{"id": 9, "name": "ann"}]]
    assert rows(backend.live(sql)) == [{"id": 1, "name": "ann"}]
    assert "unknown table `members`" in backend.post(sql, schema="acme").text
