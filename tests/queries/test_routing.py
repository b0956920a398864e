"""A commit causes reads of the results that it can change, and of no others."""

import re
from dataclasses import astuple

import pytest
from live import Client, only, seq
from query_cases import Case, assert_none, declare
from read_counts import assert_no_repairs, counters, reads
from routing_rules import COMMON, LABELLED, POSTGRES, SQLITE, TABLES, Rule
from server_log import REPAIR
from waiting import wait_for

MEMBERS = ["ann", "bob", "cat", "dan", "eve"]
SCHEMA = f"""{";".join(TABLES.values())};
create table members (team integer, login text, primary key (team, login));
insert into members values {", ".join(f"(1, '{login}')" for login in MEMBERS)}
"""
GATE = "t.team in (select team from members where login = claims.sub)"
CONFIG = f"""
[queries.board]
sql = "select t.id, l.name {LABELLED} order by t.id"
policy = "{GATE}"
[queries.total]
sql = "select count(*) as total {LABELLED}"
policy = "{GATE}"
[queries.scores]
sql = "select id, score from tasks where team = :team"
policy = "true"
[queries.best]
sql = "select max(score) as best from tasks where team = :team"
policy = "true"
"""
BOARD = "board?team=1"
TOTAL = "total?team=1"
OPEN = [[{"id": 1, "name": "a"}, {"id": 2, "name": "b"}], [{"total": 2}]]
CLOSED = [[], [{"total": 0}]]
REVOKE = "delete from members where login = 'ann'"
GRANT = "insert into members values (1, 'ann')"


@pytest.fixture
def team(app):
    app.sql(SCHEMA)
    app.start(CONFIG)
    yield app
    assert_no_repairs(app)


def install(app, rule, number):
    """Creates tables for one rule, and returns the rule with their names."""

    def rename(sql):
        return sql and re.sub(rf"\b({'|'.join(TABLES)})\b", rf"\1_{number}", sql)

    tables = [sql for name, sql in TABLES.items() if name in rule.sql + rule.policy]
    app.sql(rename(";".join(["begin", *tables, rule.setup, "commit"])))
    return Rule(*map(rename, astuple(rule)))


def violations(app, rule, case, number):
    client = Client(app, case.target(number))
    client.settle()
    for writes, is_followed in [(rule.ignored, False), (rule.followed, True)]:
        for write in map(str.strip, writes.splitlines()):
            rows_before = case.expected(app)
            reads_before = None if is_followed else reads(app)
            app.sql(write)
            [rows] = client.settle()
            expected = case.expected(app)
            assert (expected != rows_before) == is_followed, f"wrong test: {case.sql}; {write}"
            if rows != expected:
                yield f"received {rows}, expected {expected}, after: {write}"
            elif not is_followed and reads(app) > reads_before:
                yield f"needless read after: {write}"
    client.socket.close()


def test_each_rule_follows_relevant_writes_and_ignores_the_others(app):
    named = COMMON | (POSTGRES if app.is_postgres else SQLITE)
    rules = [install(app, rule, number) for number, rule in enumerate(named.values())]
    cases = [
        Case(rule.sql, {"team": 1} if ":team" in rule.sql else {}, rule.policy, rule.reference)
        for rule in rules
    ]
    app.start(declare(cases))
    failures = [
        f"{name}: {violation}"
        for number, name in enumerate(named)
        for violation in violations(app, rules[number], cases[number], number)
    ]
    assert_none(failures)
    assert_no_repairs(app)


def test_members_share_one_read(team):
    clients = [Client(team, BOARD, sub=login) for login in [*MEMBERS, "outsider"]]
    for client in clients:
        client.settle()
    before = reads(team)
    team.sql("insert into labels values (7, 'g', 0)")
    assert [len(client.settle()[0]) for client in clients] == [3] * len(MEMBERS) + [0]
    assert reads(team) - before <= 1


def test_a_row_that_is_written_with_a_revocation_is_never_shown(team):
    ann, bob = (Client(team, BOARD, TOTAL, sub=login) for login in MEMBERS[:2])
    secret = "insert into labels values (7, 'secret', 0)"
    for writes in [f"{REVOKE}; {secret}", f"{secret}; {REVOKE}"] * 3:
        assert ann.settle() == OPEN
        team.sql(f"begin; {writes}; commit")
        assert bob.settle()[1] == [{"total": 3}]
        assert ann.settle() == CLOSED
        assert team.rows(TOTAL, sub="ann") == [{"total": 0}]
        team.sql(f"begin; {GRANT}; delete from labels where id = 7; commit")
    assert ann.settle() == OPEN
    for states, *allowed in zip(ann.states.values(), OPEN, CLOSED, strict=True):
        assert all(state in allowed for state in states), states


def test_a_resumed_cursor_follows_a_membership_that_changed_offline(team):
    ann, bob = (Client(team, BOARD, TOTAL, sub=login) for login in MEMBERS[:2])
    assert ann.settle() == bob.settle() == OPEN
    for outage in [None, "restart", "crash"]:
        for write, expected in [(REVOKE, CLOSED), (GRANT, OPEN)]:
            ann.socket.close()
            bob.socket.close()
            if outage:
                team.stop(is_crash=outage == "crash")
            team.sql(write)
            if outage:
                team.start()
            bob.connect()
            assert bob.settle() == OPEN
            ann.connect()
            assert ann.settle() == expected, (outage, write)


def test_a_read_after_a_commit_to_several_results_is_followed_by_all_positions(app):
    # Only the commit can cause a `beat`.
    app.env["TIDINGS_LIMITS_WEB_HEARTBEAT_MS"] = "100000"
    app.env["TIDINGS_LIMITS_WEB_IDLE_TIMEOUT_MS"] = "400000"
    app.sql(SCHEMA)
    app.start(CONFIG)
    client = Client(app, "scores?team=1", "best?team=1", "best?team=2")
    client.settle()

    def wait_for_position(position):
        while min(map(seq, client.cursors.values())) < position:
            assert client.next("beat", "patch")["t"] == "beat"

    # The second write leaves the maximum as it is.
    for task, score, patch_count in [(1, 50, 2), (2, 21, 1)]:
        app.sql(f"update tasks set score = {score} where id = {task}")
        patches = [client.next("patch") for _ in range(patch_count)]
        assert all(patch.get("grouped") for patch in patches), patches
        wait_for_position(max(seq(patch["cursor"]) for patch in patches))


@only("postgres")
def test_only_dirty_roots_and_groups_are_evaluated(app):
    app.sql(f"""{SCHEMA}; create function evaluated_at(bigint) returns text immutable
        language plpgsql as 'begin return clock_timestamp(); end'""")
    queries = [
        f"select t.id, l.name, evaluated_at(t.id) {LABELLED} order by t.id",
        f"select t.label, max(l.name), evaluated_at(count(*)) {LABELLED} "
        "group by t.label order by t.label",
    ]
    app.start(declare([Case(sql) for sql in queries]))
    client = Client(app, "q0?team=1", "q1?team=1")

    def unchanged_rows():
        before = client.settle()
        app.sql("update labels set name = name || 'x' where id = 2")
        pairs = zip(sum(before, []), sum(client.settle(), []), strict=True)
        return [old == new for old, new in pairs]

    # The periodic check evaluates every row, and can coincide with an attempt.
    assert [True, False, True, False] in [unchanged_rows() for _ in range(3)]


@only("postgres")
def test_a_missed_dependency_is_repaired_counted_and_logged(app):
    app.sql(f"""{SCHEMA}; create function label_name(integer) returns text immutable
        language plpgsql as 'begin return (select name from labels where id = $1); end'""")
    app.env["TIDINGS_DATABASE_CHECK_INTERVAL"] = "1s"
    app.start(declare([Case("select label_name(label) as name from tasks where id = :id")]))
    client = Client(app, "q0?id=1")
    assert client.settle() == [[{"name": "a"}]]
    assert "repairs" in counters(app)
    app.expected_warnings.append(REPAIR)
    app.sql("update labels set name = 'new'; insert into tasks (id) values (8)")
    client.next("patch", "snapshot")
    assert client.settle() == [[{"name": "new"}]]
    wait_for(lambda: counters(app)["repairs"] == 1)
    assert counters(app)["checks"] >= 1
    wait_for(lambda: re.search(r"WARN.*\bq0\b", app.log()))


def test_a_gate_compares_text_as_the_policy_does(app):
    if app.is_postgres:
        member_type, team, test = "char(4)", "a ", "not in (select team"
    else:
        member_type, team, test = "text collate nocase", "A", "in (select cast(team as text)"
    app.sql(f"""
        create table docs (id integer primary key, team varchar(9));
        create table members (login text primary key, team {member_type});
        insert into docs values (1, '{team}'); insert into members values ('u1', 'a')""")
    app.start(f"""
        [queries.total]
        sql = "select count(*) as n from docs where team = :team"
        policy = "team {test} from members where login = claims.sub)"
    """)
    assert app.rows(f"total?team={team.replace(' ', '%20')}", sub="u1") == [{"n": 0}]
