"""A setting without a value is NULL, as in Postgres, and is refused only if it can grant rows."""

import re
import uuid
from contextlib import ExitStack

import psycopg
import pytest
from live import App, Client, only
from pgbouncer import pgbouncer_url
from ports import free_port
from shape_clients import Log
from test_connection import IDS, connect, ids, live, role, start
from test_handles import rows
from waiting import wait_for

__all__ = ["pgbouncer_url", "role"]

pytestmark = only("postgres")

SUB = "current_setting('request.jwt.claim.sub', true)"
WHO = "current_setting('app.who', true)"
ORG = "current_setting('request.jwt.claim.org', true)"
EQUIVALENT = [f"(tenant = {ORG}) is not false", f"coalesce(tenant = {ORG}, true)"]
SERVE = ["serve", *(f"--{name}=127.0.0.1:0" for name in ["http", "mark", "admin"])]

# The result type and the body of `f()`, and a condition that calls it.
HARMLESS = [
    ("text", f"return coalesce(nullif({WHO}, ''), {SUB})", "tenant = (select f())"),
    (
        "text",
        "return coalesce(nullif(current_setting('app.locale', true), ''), 'a')",
        "tenant = f()",
    ),
    ("text", f"return {WHO}", f"tenant = f() or tenant = {SUB}"),
    (
        "bool",
        f"if {SUB} is null then return false; end if; return {WHO} = 'admin'",
        "f() or id = 1",
    ),
    ("text", f"-- wasn't current_setting('app.old')\nreturn /* now() */ {SUB}", "tenant = f()"),
]
GRANTING = [
    ("text", f"return {WHO}", "f() is null or tenant = f()"),
    ("text", f"return coalesce({WHO}, 'b')", "tenant = f()"),
    ("bool", f"return coalesce({WHO}, '') = ''", "f() or id = 1"),
    ("bool", f"-- True if it is null\nreturn coalesce({WHO} = 'b', true)", "f()"),
    ("bool", f"return coalesce({WHO}, 'b') like 'b%'", "f() and id = 2"),
    ("text", f"return coalesce({WHO}, {ORG})", "coalesce(tenant = f(), true)"),
    ("bool", f"-- Callers set app.who\nreturn {WHO} is null", "f()"),
    ("bool", f"return '--' <> E'\\'--' and $q$--$q$ <> '' and {WHO} is null", "f()"),
]


@pytest.fixture
def database(cluster):
    """The server behind `pgbouncer_url`."""
    return cluster


def declare(app, role, cases):
    """Uses each condition in a row policy, in a view and in a query's own policy."""
    queries = {}
    for number, (kind, body, condition) in enumerate(cases):
        condition = condition.replace("f()", f"f{number}()")
        app.sql(f"""
            create function f{number}() returns {kind} language plpgsql stable as
                $$ begin {body}; end $$;
            create table t{number} (like notes including all); insert into t{number} table notes;
            create table u{number} (like notes including all); insert into u{number} table notes;
            create view v{number} as select id from u{number} where {condition};
            grant select on t{number}, u{number}, v{number} to {role};
            alter table t{number} enable row level security;
            create policy own on t{number} using ({condition})""")
        queries |= {f"t{number}": "true", f"u{number}": condition, f"v{number}": "true"}
    config = "".join(
        f'[queries.{name}]\nsql = "select id from {name} order by id"\npolicy = "{policy}"\n'
        f'row_security = "{role}"\nreads = []\n'
        for name, policy in queries.items()
    )
    return config, set(queries)


def test_a_function_whose_setting_grants_nothing_is_served_with_a_warning(app, role):
    config, names = declare(app, role, HARMLESS)
    config += (
        '[queries.shown]\nsql = "select id, f1(), f2() from u1"\npolicy = "true"\nreads = []\n'
    )
    app.expected_warnings += ["`app.who`", "`app.locale`"]
    app.start(config)
    for name in names:
        assert ids(app.rows(name, sub="a")) == [1], name
    assert {"id": 1, "f1": "a", "f2": None} in app.rows("shown")
    assert "`app.who`" in app.log()


def test_a_setting_that_can_grant_prevents_every_start(app, role):
    start(app)
    app.stop()
    config, names = declare(app, role, GRANTING)
    app.configure(config)
    code, output = app.run(*SERVE)
    assert code != 0
    assert set(re.findall(r"queries\.(\w+)\.\w+: .*`app.who`", output)) == names


@pytest.mark.parametrize("pool_mode", [None, "transaction"])
def test_a_missing_claim_is_null_whoever_has_read_before(app, role, pool_mode, request):
    if pool_mode:
        app.env["TIDINGS_DATABASE_REPLICATION_URL"] = app.database
        pooler = request.getfixturevalue("pgbouncer_url")
        # Otherwise the pooler stops first, and the server warns of that.
        request.addfinalizer(app.stop)
        app.database = pooler.removesuffix("postgres") + app.db.info.dbname
    app.sql("""insert into notes values (3, ''), (4, 'staff');
        create policy own on notes using (id = 1
            or tenant = coalesce(current_setting('request.jwt.claim.org', true),
                current_setting('request.jwt.claims', true)::json ->> 'org')
            or id = 4 and current_setting('request.jwt.claim.level', true)::int is not null)""")
    config = f'[queries.notes]\nsql = "{IDS}"\nrow_security = "{role}"\n'
    backend = start(app, config, "connections = 1")
    users = [({"org": "b", "level": 1}, [2, 4]), ({"org": "b"}, [2]), ({"level": 1}, [4]), ({}, [])]
    clients = [Client(app, "notes", sub="ann", **claims) for claims, _ in users]
    for write, public in [("select 1", [1]), ("delete from notes where id = 1", [])]:
        app.sql(write)
        for client, (claims, own) in zip(clients, users, strict=True):
            assert ids(client.settle()[0]) == public + own
            assert ids(rows(backend.live(IDS, role=role, claims=claims))) == public + own


@pytest.mark.parametrize(
    "condition",
    [
        f"{ORG} is null or tenant = {ORG}",
        f"tenant like coalesce({ORG}, '%')",
        *EQUIVALENT,
    ],
)
def test_a_missing_claim_that_can_grant_rows_is_refused_with_a_warning(app, role, condition):
    app.sql(f"create policy own on notes using (id > 0 and ({condition}))")
    warning = "callers without `claims.org` are refused"
    app.expected_warnings.append(warning)
    start(app, f'[queries.notes]\nsql = "{IDS}"\nrow_security = "{role}"\n')
    assert warning in app.run("check")[1]
    assert ids(app.rows("notes", sub="ann", org="b")) == [2]
    assert app.get("notes", sub="ann").status_code == 403


@pytest.mark.parametrize("condition", EQUIVALENT)
def test_an_admitted_caller_without_a_claim_gets_the_rows_of_null(app, role, condition):
    app.sql(f"create policy own on notes using (id > 0 and {condition})")
    settings = '"request.jwt.claim.org" = ""'
    config = f'[queries.notes]\nsql = "{IDS}"\nrow_security = "{role}"\n'
    start(app, config, f"connections = 1\nsettings = {{ {settings} }}")
    assert ids(app.rows("notes", sub="bob", org="b")) == [2]
    assert ids(app.rows("notes", sub="ann")) == [1, 2]


def test_a_subject_in_place_of_a_setting_is_required_if_its_absence_can_grant(app, role):
    case = ("text", f"return coalesce({WHO}, {SUB})", "tenant like concat(f(), '%')")
    config, names = declare(app, role, [case])
    app.expected_warnings.append("`app.who`")
    app.start(config)
    for name in names:
        assert ids(app.rows(name, sub="a")) == [1]
        assert app.get(name, plan="free").status_code == 403


@pytest.mark.parametrize("name", ["app.org", "request.jwt.claim.org"])
@pytest.mark.parametrize(
    "condition", ["tenant = S", "not (tenant = S)", "S = tenant or nullif(S, '') is not null"]
)
def test_a_missing_setting_is_not_compared_as_an_empty_one(app, role, name, condition):
    condition = condition.replace("S", f"current_setting('{name}', true)")
    app.sql(f"insert into notes values (3, ''); create policy own on notes using ({condition})")
    is_claim = name.startswith("request.")
    config = f'[queries.notes]\nsql = "{IDS}"\nrow_security = "{role}"\n'
    backend = start(app, config if is_claim else "", "connections = 1")
    for value in ["a", None]:
        with connect(app.database) as connection:
            connection.exec_driver_sql(f"set role {role}")
            if value:
                connection.exec_driver_sql(f"set {name} = {value}")
            assert bool(rows(live(backend, connection, IDS))) == bool(value)
        assert not is_claim or bool(app.rows("notes", sub="ann", org=value)) == bool(value)


def test_a_function_that_computes_the_name_of_a_setting_is_refused(app, role):
    names = ["'app.' || 'who'", "concat('app.who')", "'request.jwt.claim.' || 'sub'", "'app.who'"]
    cases = [("text", f"return current_setting({name}, true)", "tenant = f()") for name in names]
    app.configure(declare(app, role, cases)[0])
    code, output = app.run("check")
    refused = re.findall(r"settings that `(\w+)\(\)` reads.*`reads_settings = ", output)
    assert (code, set(refused)) == (2, {"f0", "f1"}), output


def test_a_listed_setting_is_required_for_a_function_that_computes_its_name(app, role):
    case = ("text", "return current_setting('app.' || 'org', true)", "f() is null or tenant = f()")
    config, names = declare(app, role, [case])
    config = config.replace("reads = []", 'reads = []\nreads_settings = ["app.org"]')
    start(app, config, 'settings = { "app.org" = "claims.org", "app.plan" = "claims.plan" }')
    for name in names:
        assert [ids(app.rows(name, sub="ann", org=org)) for org in "ab"] == [[1], [2]], name
        assert app.get(name, sub="ann").status_code == 403, name


def declare_policies(app: App, role: str, conditions: list[str]) -> str:
    """Returns the queries `t0`, `t1` and so on, which each read a table under one condition."""
    config = ""
    for number, condition in enumerate(conditions):
        app.sql(f"""create table t{number} (like notes including all);
            insert into t{number} table notes; grant select on t{number} to {role};
            alter table t{number} enable row level security;
            create policy own on t{number} using ({condition})""")
        config += f'[queries.t{number}]\nsql = "select id from t{number} order by id"\n'
        config += f'row_security = "{role}"\nreads = []\n'
    return config


def test_a_negated_comparison_does_not_admit_a_caller_without_the_claim(
    app: App, role: str
) -> None:
    conditions = [
        f"{ORG} not in (select 'banned')",
        f"not ({ORG} = 'guest')",
        f"({ORG} = 'staff') is false",
        f"{ORG} = '' or {ORG} = 'b'",
        f"nullif({ORG}, 'guest') is not null",
        "not is_on()",
        "claim('org') is not null",
    ]
    app.sql(f"""
        create function is_on() returns bool language plpgsql stable as
            $$ begin return {ORG} = 'on'; end $$;
        create function claim(name text) returns text language plpgsql stable as
            $$ begin return current_setting('request.jwt.claim.' || name, true); end $$""")
    app.expected_warnings.append("cannot rule out")
    start(app, declare_policies(app, role, conditions), "connections = 1")
    for number, condition in enumerate(conditions):
        assert ids(app.rows(f"t{number}", sub="bob", org="b")) == [1, 2], condition
        if f"`t{number}`: callers without `claims.org` are refused" in app.log():
            assert app.get(f"t{number}", sub="ann").status_code == 403, condition
        else:
            assert app.rows(f"t{number}", sub="ann") == [], condition
    assert app.rows("t1", sub="ann") == []


def start_showing_backends(app: App, role: str, condition: str) -> None:
    """The query `notes` always has the row 0, and shows the process that has read it."""
    app.sql(f"""insert into notes values (0, 'all'), (3, 'c');
        create policy own on notes using (id = 0 or {condition});
        create function pid() returns int language plpgsql stable as
            $$ begin return pg_backend_pid(); end $$""")
    sql = "select id, pid() from notes order by id"
    config = f'[queries.notes]\nsql = "{sql}"\nrow_security = "{role}"\nreads = []\n'
    start(app, config, "connections = 1")


def test_each_set_of_missing_claims_has_a_connection_up_to_a_limit(app: App, role: str) -> None:
    keys = {"a": 1, "b": 2, "c": 3}
    tests = [
        f"id = {key} and current_setting('request.jwt.claim.{name}', true) <> 'no'"
        for name, key in keys.items()
    ]
    start_showing_backends(app, role, " or ".join(tests))

    def read(names: str) -> int:
        received = app.rows("notes", sub=uuid.uuid4().hex, **dict.fromkeys(names, "yes"))
        assert ids(received) == [0, *(keys[name] for name in names)]
        return received[0]["pid"]

    first = [read(names) for names in ["abc", "a", "b"]]
    assert len(set(first)) == 3
    assert [read(names) for names in ["abc", "a", "b"]] == first
    pids = (*first, *(read(names) for names in ["", "c", "ab", "ac", "bc", "a"]))
    wait_for(lambda: len(app.select(f"select from pg_stat_activity where pid in {pids}")) == 3)


def test_a_setting_that_the_database_defines_as_empty_stays_so(app: App, role: str) -> None:
    app.sql(f"alter database {app.db.info.dbname} set request.jwt.claim.org = ''")
    start_showing_backends(app, role, f"{ORG} is not null")
    own = app.rows("notes", sub="bob", org="b")
    assert ids(app.rows("notes", sub="ann")) == [0, 1, 2, 3]
    assert app.rows("notes", sub="eve") == own, "no spare connection is needed again"


@pytest.mark.parametrize("pool_mode", ["transaction"])
def test_a_pooler_without_a_direct_address_serves_only_what_does_not_need_null(
    app: App, role: str, pgbouncer_url: str, request: pytest.FixtureRequest
) -> None:
    served = [
        f"tenant = nullif({ORG}, '')",
        "tenant = org()",
        f"tenant = {ORG}",
        f"{ORG} in ('b', 'c') and id = 2",
        f"id in (select 2 where tenant = {ORG})",
    ]
    app.sql(f"""insert into notes values (3, '');
        create function org() returns text language plpgsql stable as
            $$ begin return nullif({ORG}, ''); end $$""")
    refused = [f"not (tenant = {ORG})", "current_setting('app.org', true) is not null"]
    config = declare_policies(app, role, [*served, *refused])
    app.database = pgbouncer_url.removesuffix("postgres") + app.db.info.dbname
    # The application has used more of the pooler's backends than Tidings needs.
    with ExitStack() as stack:
        for _ in range(10):
            connection = stack.enter_context(psycopg.connect(app.database))
            connection.execute("set local request.jwt.claim.org = 'a'; set local app.org = 'a'")
    request.addfinalizer(app.stop)
    app.expected_warnings.append("`database.replication_url`")
    start(app, config, 'capture = "poll"\nconnections = 1\nsettings = { "app.org" = "" }')
    for number, condition in enumerate(served):
        assert ids(app.rows(f"t{number}", sub="bob", org="b")) == [2], condition
        assert app.rows(f"t{number}", sub="ann") == [], condition
    for number, condition in enumerate(refused, len(served)):
        assert app.get(f"t{number}", sub="ann").status_code == 500, condition
    assert "a caller lacks `request.jwt.claim.org`" in app.log()


def test_a_policy_without_a_role_does_not_see_what_another_caller_has_left(
    app: App, role: str
) -> None:
    app.sql(f"""create function has_org() returns bool language plpgsql immutable as
        $$ begin return {ORG} is not null; end $$""")
    config = f"""{declare_policies(app, role, ["true"])}
        [entities.notes]
        shape = "id = 1 or has_org()"
        bypass_row_security = true
        [channels.staff]
        policy = "exists (select 1 from notes where has_org())"
        [mutations.notify]
        action = "http://127.0.0.1:{free_port()}/"
        policy = "exists (select 1 from notes where has_org())"
        """
    app.expected_warnings.append("`request.jwt.claim.org`")
    start(app, config, "connections = 1")
    assert app.rows("t0", sub="bob", org="b")
    shape = Log(app, {"sub": "ann"}, table="notes")
    assert shape.ids() == [1]
    assert shape.ids(subset__where="id > 0") == [1]
    client = Client(app, sub="ann")
    client.subscribe("channel:staff")
    assert client.next("ack", "error").get("code") == "not-permitted"
    assert app.mutate("notify", {}, sub="ann").status_code == 403


@pytest.mark.parametrize("pool_mode", ["transaction"])
def test_a_direct_address_that_cannot_read_is_not_needed_where_a_pooler_will_do(
    app: App, role: str, pgbouncer_url: str, request: pytest.FixtureRequest
) -> None:
    app.sql(f"create role {role}_streamer login replication; insert into notes values (3, '')")
    config = f"""{declare_policies(app, role, [f"tenant = {ORG}"])}
        [mutations.notify]
        action = "http://127.0.0.1:{free_port()}/"
        policy = "exists (select 1 from notes where id = 9)"
        """
    app.env["TIDINGS_DATABASE_REPLICATION_URL"] = f"{app.database}?user={role}_streamer"
    app.database = pgbouncer_url.removesuffix("postgres") + app.db.info.dbname
    with ExitStack() as stack:
        for _ in range(10):
            connection = stack.enter_context(psycopg.connect(app.database))
            connection.execute("set local request.jwt.claim.org = 'a'")
    request.addfinalizer(app.stop)
    start(app, config, "connections = 1")
    assert ids(app.rows("t0", sub="bob", org="b")) == [2]
    assert app.mutate("notify", {}, sub="ann").status_code == 403
    assert app.rows("t0", sub="ann") == []


def test_idle_connections_give_way_at_the_limit_of_the_role(app, role):
    names = [f"request.jwt.claim.{name}" for name in "abc"]
    tests = [f"coalesce(current_setting('{name}', true) = 'yes', true)" for name in names]
    login = f"{role}_login"
    app.sql(f"""create policy own on notes using ({" and ".join(tests)});
        create role {login} login bypassrls connection limit 6 in role {role}""")
    app.env["TIDINGS_DATABASE_URL"] = app.database.replace("app@", f"{login}@")
    app.env["TIDINGS_DATABASE_CAPTURE"] = "poll"
    warning = "Postgres admits 6 connections of this role"
    app.expected_warnings.append(warning)
    settings = ", ".join(f'"{name}" = ""' for name in names)
    config = f'[queries.notes]\nsql = "{IDS}"\nrow_security = "{role}"\n'
    app.sql(f"grant create on database {app.db.info.dbname} to {login}")
    start(app, config, f"settings = {{ {settings} }}")
    assert warning in app.log()
    for present in ["abc", "ab", "ac", "bc", "a", "b", "c", ""]:
        assert ids(app.rows("notes", sub="ann", **dict.fromkeys(present, "yes"))) == [1, 2]
    wait_for(lambda: app.metric("database_logins_total") >= 8)
