"""A policy has one meaning, in the server and in the database, and rows disclose nothing else."""

import itertools
import json
import random

from live import Client, bearer, only

NOTES = """
create table notes (id integer primary key, owner text, team integer);
create table bans (name text primary key);
insert into notes values (1, 'acme', 1), (2, 'acme labs', 2), (3, null, null);
"""


def query(name, sql, policy):
    return f"[queries.{name}]\nsql = {json.dumps(sql)}\npolicy = {json.dumps(policy)}\n"


def ids(response):
    if not response.is_success:
        return response.status_code
    return sorted(entry["row"]["id"] for entry in response.json()["rows"])


def random_policy(rng, depth):
    """Refers to the integer {a} and the string {b}."""
    if depth > 0:
        left, right = (random_policy(rng, rng.randrange(depth)) for _ in range(2))
        return rng.choice(["not ({})", "({} and {})", "({} or {})"]).format(left, right)
    equality = rng.choice(["==", "!="])
    comparison = rng.choice([equality, "<", ">="])
    return rng.choice(
        [
            f"claims.n {comparison} {{a}}",
            f"{{a}} {comparison} 2",
            f"claims.s {equality} {{b}}",
            f"{{b}} {equality} 'x'",
            f"{{a}} {equality} null",
            "claims.list contains {a}",
            "claims.s contains {b}",
            "claims.flag",
        ]
    )


def test_a_policy_gives_the_same_verdict_on_parameters_and_on_columns(app):
    rng = random.Random(1)
    values = list(itertools.product([None, 1, 2], [None, "x", "y"]))
    app.sql("create table t (id integer primary key, a integer, b text)")
    for row in enumerate(values):
        app.sql(f"insert into t values {(row[0], *row[1])}".replace("None", "null"))
    policies = [random_policy(rng, 3) for _ in range(24)]
    filtered = "select id from t where (:a is null or a = :a) and (:b is null or b = :b)"
    config = ""
    for number, policy in enumerate(policies):
        config += query(f"p{number}", filtered, policy.format(a="params.a", b="params.b"))
        config += query(f"c{number}", "select id from t", policy.format(a="a", b="b"))
    app.start(config)
    callers = [
        {},
        {"sub": "u"},
        {"n": 1, "s": "x", "list": [2, None], "flag": True},
        {"n": 2, "s": "y x", "list": [], "flag": False},
    ]
    verdicts = []
    for (number, policy), claims in itertools.product(enumerate(policies), callers):
        by_database = ids(app.get(f"c{number}", **claims))
        by_server = []
        for row, (a, b) in enumerate(values):
            params = {name: value for name, value in [("a", a), ("b", b)] if value}
            response = app.http.get(f"/v1/queries/p{number}", params=params, headers=bearer(claims))
            assert response.status_code in (200, 403), response.text
            by_server += [row] if response.is_success else []
        assert by_server == ([] if by_database == 403 else by_database), (policy, claims)
        verdicts.append(len(by_server))
    assert 0.2 < sum(verdicts) / len(verdicts) / len(values) < 0.8


def test_a_caller_without_a_claim_passes_no_comparison_of_it(app):
    app.sql(NOTES)
    optional = "select id from notes where (:owner is null or owner = :owner)"
    policies = [
        "not claims.banned",
        "claims.role != 'guest'",
        "not (claims.hidden contains id)",
        "not exists (select 1 from bans where name = claims.sub)",
        "claims.sub not in (select name from bans)",
        "not (claims.sub in (select name from bans))",
    ]
    config = query("own", optional, "claims.sub == params.owner")
    config += query("team", optional, "claims.team = params.owner")
    config += query("guests", "select id from notes", "claims.sub == null")
    for number, policy in enumerate(policies):
        config += query(f"q{number}", "select id from notes", policy)
    config += """
[mutations.clear]
sql = "delete from notes where (:owner is null or owner = :owner)"
policy = "claims.sub == params.owner"
[entities.notes]
shape = "not claims.banned"
[channels.room]
policy = "claims.team == claims.group or not claims.banned"
"""
    app.start(config)
    assert ids(app.get("own")) == ids(app.get("team", sub="acme")) == 403
    assert ids(app.get("own?owner=acme", sub="acme")) == [1]
    assert ids(app.get("guests")) == [1, 2, 3]
    for number, policy in enumerate(policies):
        # A policy that names a column filters rows, and any other refuses the request.
        denied = [] if "contains id" in policy else 403
        assert ids(app.get(f"q{number}")) == denied, policy
        expected = [1, 2, 3] if policy == "not claims.banned" else denied
        assert ids(app.get(f"q{number}", other=1)) == expected, policy
        claims = {"sub": "acme", "role": "editor", "hidden": []}
        assert ids(app.get(f"q{number}", **claims)) == [1, 2, 3], policy
    assert app.mutate("clear", {}).status_code == 403
    for path in ["/v1/shape?table=notes&offset=-1", "/v1/watch?scope=channel:room"]:
        for claims, status in [({}, 403), ({"sub": "acme"}, 200)]:
            with app.http.stream("GET", path, headers=bearer(claims)) as response:
                assert response.status_code == status, path


@only("postgres")
def test_a_policy_judges_the_value_that_postgres_reads(app):
    app.sql("""
        create table readings (id int primary key, day date, at timestamptz, cost numeric);
        insert into readings values (1, '2025-12-31', '2025-12-31 12:00Z', 1),
            (2, '2026-02-01', '2026-02-01 12:00Z', 2)""")
    select = "select id from readings where "
    config = query("day", select + "day >= :since", "params.since >= '2026-01-01'")
    config += query("at", select + "at >= :since", "params.since >= claims.since")
    config += query("cost", select + "cost = :cost", "not (params.cost == 1)")
    config += """
[mutations.clear]
sql = "delete from readings where at >= :since"
policy = "params.since >= '2026-01-01'"
"""
    app.start(config)
    for target, expected in [
        ("day?since=2026-01-01", [2]),
        ("day?since=1999-01-01", 403),
        ("day?since=epoch", 400),
        ("day?since=Jan 1 1999", 400),
        ("at?since=2026-01-01T00:00:00Z", [2]),
        ("at?since=2026-01-01T00:00:00%2B14:00", []),
        ("at?since=2027-01-01 BC", []),
        ("cost?cost=2", [2]),
        ("cost?cost=1.00", []),
    ]:
        assert ids(app.get(target, since="2026-01-01")) == expected, target
    assert app.mutate("clear", {"since": "2027-01-01 BC"}).status_code == 403
    assert app.mutate("clear", {"since": "2026-01-15"}).status_code == 200


@only("sqlite")
def test_a_policy_is_not_passed_by_a_number_written_as_text(app):
    app.sql("create table t (id integer primary key, day date); insert into t values (1, '2020-')")
    app.start(query("day", "select id from t where day >= :since", "params.since >= '2026-01-01'"))
    statuses = [ids(app.get(f"day?since={since}")) for since in ["2027", "2027.00", "2027-01-01"]]
    assert statuses == [403, 400, []]


def test_a_claim_is_not_read_as_another_identity(app):
    app.sql(NOTES)
    config = query("team", "select id from notes", "team = claims.sub")
    config += query("orgs", "select id from notes", "claims.orgs contains owner")
    config += query("admin", "select id from notes", "claims.groups contains 'Admins'")
    config += query("scope", "select id from notes", "claims.scope contains 'read'")
    claims = {"orgs": "acme labs", "groups": "Former Admins", "scope": "read write"}
    app.start(config)
    for sub, expected in [("1", [1]), (1, [1]), ("true", 403), ("01", 403), ("+1", 403)]:
        assert ids(app.get("team", sub=sub)) == expected, sub
    results = [ids(app.get(name, **claims)) for name in ["orgs", "admin", "scope"]]
    assert results == [[2], 403, [1, 2, 3]]
    for value, is_accepted in [("false", True), ("true", False)]:
        app.env["TIDINGS_AUTH_SPLIT_CLAIMS"] = value
        code, output = app.run("check")
        assert (code == 0, "auth.split_claims" not in output) == (is_accepted, is_accepted), output


def test_a_key_that_is_not_selected_is_hidden(app):
    app.sql("""create table sessions (token text primary key, who text);
        insert into sessions values ('secret-1', 'ada')""")
    config = query("who", "select who from sessions order by who", "true")
    config += """
[entities.sessions]
columns = ["who"]
[mutations.rename]
sql = "update sessions set who = :who"
policy = "true"
"""
    app.start(config)
    first = app.get("who").json()["rows"]
    assert "secret" not in json.dumps(first)
    app.stop()
    app.start()
    assert app.get("who").json()["rows"][0]["key"] == first[0]["key"]
    app.stop()
    app.env["TIDINGS_DATABASE_KEY_SECRET"] = "0123456789abcdef" * 4
    app.start()
    assert app.get("who").json()["rows"][0]["key"] != first[0]["key"]
    client = Client(app, "who")
    client.settle()
    [record] = app.mutate("rename", {"who": "bob"}).json()["records"]["sessions"]
    app.sql("insert into sessions values ('secret-2', 'eve')")
    assert client.settle() == [[{"who": "bob"}, {"who": "eve"}]]
    assert client.entries["query:who"][0][0] == record["key"]
    assert "secret" not in json.dumps(client.entries) + app.get("who").text


@only("sqlite")
def test_check_reports_a_changed_policy(app):
    app.sql(NOTES)
    config = query("all", "select id from notes", "POLICY")
    config += '[channels.room]\npolicy = "POLICY"\n[entities.notes]\nshape = "POLICY"\n'
    config += '[events.policy]\nread = "POLICY"\n'
    app.configure(config.replace("POLICY", "claims.sub != null"))
    (app.folder / "old.json").write_text(app.run("check", "--json")[1].splitlines()[0])
    for policy, changes in [("claims.admin", 4), ("claims.sub  != null", 0), ("true", 0)]:
        app.configure(config.replace("POLICY", policy))
        code, output = app.run("check", "--against", "old.json")
        assert (code, output.count("changed from")) == (min(changes, 1), changes), output
