"""A setting without a value is NULL, as in Postgres, and is refused only if it can grant rows."""

import re

import pytest
from live import DISABLED, Client, only
from test_connection import IDS, connect, ids, live, role, start
from test_handles import rows
from test_notify_delivery import pgbouncer_url

__all__ = ["pgbouncer_url", "role"]

pytestmark = only("postgres")

SUB = "current_setting('request.jwt.claim.sub', true)"
WHO = "current_setting('app.who', true)"
ORG = "current_setting('request.jwt.claim.org', true)"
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


def test_a_setting_that_can_grant_stops_a_rollout_but_not_a_restart(app, role):
    config, names = declare(app, role, GRANTING)
    app.configure(config)
    code, output = app.run(*SERVE)
    assert code != 0
    assert set(re.findall(r"queries\.(\w+)\.\w+: .*`app.who`", output)) == names

    start(app)
    app.stop()
    app.expected_warnings.append(DISABLED)
    app.start(config)
    assert {app.get(name, sub="a").status_code for name in names} == {500}
    app.stop()
    # Version 0.3 left the file empty, and 0.2 had none.
    [marker] = app.folder.rglob("settings-checked")
    marker.write_text("")
    assert app.run(*SERVE)[0] != 0
    marker.unlink()
    assert app.run(*SERVE)[0] != 0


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
        f"coalesce(tenant = {ORG}, true)",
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


def test_a_compared_claim_that_may_grant_rows_gets_a_warning_with_the_fix(app, role):
    app.sql(f"create policy own on notes using ((tenant = {ORG}) is not false)")
    config = f'[queries.notes]\nsql = "{IDS}"\nrow_security = "{role}"\n'
    fix = '"request.jwt.claim.org" = "claims.org"'
    app.configure(config)
    code, output = app.run("check")
    assert (code, fix in output) == (0, True), output
    start(app, config, f"settings = {{ {fix} }}")
    assert app.get("notes", sub="ann").status_code == 403


@pytest.mark.parametrize(
    ("condition", "settings"),
    [
        (f"(tenant = {ORG}) is not false", ""),
        (f"coalesce(tenant = {ORG}, true)", '"request.jwt.claim.org" = ""'),
    ],
)
def test_an_admitted_caller_without_a_claim_gets_the_rows_of_null(app, role, condition, settings):
    app.sql(f"create policy own on notes using ({condition})")
    app.expected_warnings.append("cannot rule out")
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


def test_a_computed_name_of_a_setting_gets_a_warning(app, role):
    names = ["'app.' || 'who'", "concat('app.who')", "'request.jwt.claim.' || 'sub'", "'app.who'"]
    cases = [("text", f"return current_setting({name}, true)", "tenant = f()") for name in names]
    app.configure(declare(app, role, cases)[0])
    code, output = app.run("check")
    assert (code, set(re.findall(r"`(\w+)\(\)` computes", output))) == (0, {"f0", "f1"}), output


def test_a_configured_setting_is_filled_for_a_function_that_computes_its_name(app, role):
    case = ("text", "return current_setting('app.' || 'org', true)", "f() is null or tenant = f()")
    config, names = declare(app, role, [case])
    app.expected_warnings.append("computes the name of a setting")
    start(app, config, 'settings = { "app.org" = "claims.org", "app.plan" = "claims.plan" }')
    for name in names:
        assert [ids(app.rows(name, sub="ann", org=org)) for org in "ab"] == [[1], [2]], name
