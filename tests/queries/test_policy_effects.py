"""A policy admits nobody by accident, and the rows that it denies have no effect on a caller."""

import json

import pytest
from live import OUTDATED_QUERY, Client, only, seq
from query_cases import CLAIMS, FAILED, Case, Subscriber, assert_live, declare
from test_row_security import role  # noqa: F401
from waiting import wait_for

FOLDERS = """
create table folders (id integer primary key);
create table docs (id integer primary key, folder integer, owner text, team_id integer);
create table members (id integer primary key, team integer, who text);
insert into folders values (1);
insert into docs values (1, 1, 'ann', 1), (2, 1, 'bob', 2);
insert into members values (1, 1, 'ann'), (2, 2, 'bob');
"""
MEMBER = "exists (select 1 from members m where m.team = docs.team_id and m.who = claims.sub)"


@only("postgres")
def test_a_policy_does_not_open_a_row_security_query_to_anonymous_callers(app, role):  # noqa: F811
    callers = [{}, {"role": "anon"}, {"role": "service"}, {"sub": "ann", "role": "user"}]
    admitted = {
        "id > 0": "---u",
        "params.n <= 100": "---u",
        "not claims.banned": "---u",
        "claims.role != 'guest'": "---u",
        "team = 1 or owner = claims.sub": "---u",
        "claims.role == 'service' or id > 0": "---u",
        "claims.role == 'service'": "--s-",
        "true": "nasu",
        "claims.sub == null or id > 0": "nasu",
        "claims.sub is not null or id > 0": "nasu",
    }
    options = f'row_security = "{role}"'
    sql = "select id from teams limit :n"
    app.start(declare([Case(sql, policy=policy, options=options) for policy in admitted]))
    for number, (policy, expected) in enumerate(admitted.items()):
        statuses = [app.get(f"q{number}?n=1", **claims).status_code for claims in callers]
        assert statuses == [403 if letter == "-" else 200 for letter in expected], policy


def test_a_name_that_a_migration_could_move_to_another_table_is_refused(app):
    app.sql(FOLDERS)
    ids = "select id from docs"
    join = "select d.id from docs d join folders f on f.id = d.folder"
    outer = MEMBER.replace("docs.", "")
    cte = f"with mine as (select team from members where who = claims.sub) {ids}"
    cases = {
        "write `d.owner`": [
            Case(join, policy="owner = claims.sub"),
            Case(f"{join} where owner = claims.sub"),
        ],
        "write `docs.team_id`": [Case(ids, policy=outer), Case(f"{ids} where {outer}")],
        "reads the CTE `mine`": [Case(cte, policy="team_id in (select team from mine)")],
    }
    if app.is_postgres:
        beside_function = "team_id in (select team_id from folders, unnest(array[1]))"
        cases["write `unnest.team_id`"] = [Case(ids, policy=beside_function)]
    else:
        aliased = Case("select id, owner as author from docs", policy="author = claims.sub")
        cases["is an alias in the select list"] = [aliased]
    app.configure(f"""{declare([case for group in cases.values() for case in group])}
[entities.docs]
shape = "{outer}"
[mutations.touch]
sql = "update docs set folder = 1 where id = :id"
policy = "params.id in ({join} where owner = claims.sub)"
""")
    status, output = app.run("check")
    expected = {message: len(group) for message, group in cases.items()}
    expected["write `d.owner`"] += 1
    expected["write `docs.team_id`"] += 1
    assert (status, {message: output.count(message) for message in cases}) == (2, expected), output


@pytest.mark.parametrize("is_running", [True, False])
def test_a_name_does_not_follow_a_column_to_the_outer_row(app, is_running):
    app.sql(FOLDERS)
    member = "team_id in (select team from members where who = claims.sub)"
    cases = [
        Case("select id from docs", policy=member),
        Case(f"select id from docs where {member}"),
    ]
    app.expected_warnings += OUTDATED_QUERY
    app.start(declare(cases))
    subscriber = Subscriber(app, cases)
    assert subscriber.results() == [[{"id": 1}]] * 2
    migration = """begin;
        alter table members rename column who to login;
        alter table docs add column who text default 'ann';
        commit"""
    if is_running:
        app.migrate(migration)
        assert [subscriber.next("error")["code"] for _ in cases] == [FAILED] * 2
        assert "'id': 2" not in str(subscriber.states)
        assert Subscriber(app, cases).results() == [FAILED] * 2
    else:
        app.stop(is_crash=False)
        app.sql(migration)
    status, output = app.run("check")
    assert (status, output.count("write `docs.who`")) == (2, 2), output


def test_forms_that_only_mislead_work_with_a_warning(app):
    app.sql(FOLDERS)
    ids = "select id from docs"
    warnings = {
        "sorts by a constant": [Case(f"{ids} order by :sort", {"sort": "a"}, reference=ids)],
    }
    if not app.is_postgres:
        warnings |= {
            "no `LIMIT ALL`": [Case(f"{ids} order by id limit all", reference=ids)],
            "no OFFSET before LIMIT": [
                Case(
                    f"{ids} order by id offset {offset} limit 1",
                    {"n": 1},
                    reference=f"{ids} limit 1, 1",
                )
                for offset in [":n", "2 * :n - 1"]
            ],
        }
    app.expected_warnings += warnings
    cases = [case for cases in warnings.values() for case in cases]
    assert_live(app, cases, ["insert into members values (3, 2, 'ann')"])
    status, output = app.run("check")
    assert status == 0
    assert all(warning in output and warning in app.log() for warning in warnings), output


@only("postgres")
def test_check_prints_the_line_for_a_read_that_escapes_the_policy(app):
    app.sql(f"""{FOLDERS}
        create view latest as select id, owner, (select max(id) from docs) as last from docs;
        create function last_id() returns int stable return (select max(id) from docs)""")
    lateral = "select d.id, o.id as last from docs d, lateral (select id from docs where {}) o"
    queries = [
        lateral.format("id > d.id"),
        "select d.id, d.last from latest d",
        "select d.id, last_id() as last from docs d",
    ]
    policy = "d.owner = claims.sub"
    line = 'unfiltered_tables = ["docs"]'
    confined = Case(lateral.format("docs.owner = d.owner"), policy=policy)
    app.configure(declare([*(Case(sql, policy=policy) for sql in queries), confined]))
    status, output = app.run("check")
    assert (status, output.count(f"or add `{line}`")) == (2, len(queries)), output
    app.start(declare([Case(sql, policy=policy, options=line) for sql in queries]))
    for number in range(len(queries)):
        assert app.rows(f"q{number}", **CLAIMS) == [{"id": 1, "last": 2}]


def create_issues(app):
    json_type = "jsonb" if app.is_postgres else "text"
    app.sql(f"""
        create table members (id integer primary key, team integer, login text);
        create table issues (id integer primary key, team integer, title text, meta {json_type});
        create table sizes (id integer primary key, label text);
        insert into members values (1, 1, 'bob'), (2, 2, 'ann');
        insert into sizes values (3, 'medium'), (5, 'large');
        insert into issues values (1, 2, 'tea', '{{"points": 3, "tags": [1]}}')""")


TEAM = "i.team in (select team from members where login = claims.sub)"


def test_a_row_that_the_policy_denies_cannot_fail_the_query(app):
    create_issues(app)
    points = "cast(i.meta ->> 'points' as integer)"
    tags = (
        "jsonb_array_elements(i.meta -> 'tags')"
        if app.is_postgres
        else "json_each(i.meta, '$.tags')"
    )
    broken = json.dumps({"points": "n/a", "tags": 1}) if app.is_postgres else "not JSON"
    app.sql(f"create view scored as select id, team, {points} as points from issues i")
    large = f"from issues i where {points} > :d"
    sized = f"join sizes s on s.id = {points} and s.id > :d"
    queries = [
        f"select id {large} order by id",
        f"select count(*) as n {large}",
        f"select count(*) as n {large} and team + 0 = 2 and team <= 2",
        f"select id {large} union select -id {large} order by 1",
        "select id from scored i where points > :d order by id",
        f"select i.id from issues i {sized} order by i.id",
        f"select i.title, max(s.label) from issues i left {sized} group by i.id order by i.id",
        f"select i.id from issues i join members using (team) where {points} > :d order by i.id",
        f"select i.id from issues i, {tags} t where i.id > :d order by i.id",
        f"select id from issues i where :d < (select id from sizes where id = {points}) order by 1",
    ]
    cases = [Case(sql, {"d": 0}, policy=TEAM) for sql in queries]
    app.start(declare(cases))
    subscriber = Subscriber(app, cases)
    before = subscriber.results()
    assert all(before) and FAILED not in before

    app.sql(f"insert into issues values (2, 1, 'hidden', '{broken}')")
    assert subscriber.results() == before
    app.sql("""insert into issues values (3, 2, 'milk', '{"points": 5, "tags": [1]}')""")
    after = subscriber.results()
    assert all(FAILED != new != old for new, old in zip(after, before, strict=True))
    app.expected_warnings.append("could not run the query")
    assert app.get("q0?d=0", sub="bob").status_code == 500
    assert app.rows("q0?d=1", **CLAIMS) == [{"id": 1}, {"id": 3}]
    app.sql("delete from issues where id = 2")
    assert subscriber.results() == after


def test_a_hidden_row_cannot_fail_the_result_behind_a_gate(app):
    create_issues(app)
    broken = json.dumps({"points": "n/a"}) if app.is_postgres else "not JSON"
    # Both databases test a row's own conditions before they join it.
    sql = """select count(*) as n from issues i join members m on m.team = i.team
        where m.id = :member and cast(i.meta ->> 'points' as integer) > 0"""
    cases = [Case(sql, {"member": 2}, policy="m.login = claims.sub")]
    app.start(declare(cases))
    assert "gate" in app.run("query", "explain", "q0")[1]
    ann, bob = (Subscriber(app, cases, sub=user) for user in ["ann", "bob"])
    assert [ann.results(), bob.results()] == [[[{"n": 1}]], [[{"n": 0}]]]
    app.sql(
        f"""insert into issues values (2, 1, 'hidden', '{broken}'),
            (3, 2, 'milk', '{{"points": 5}}')"""
    )
    assert [ann.results(), bob.results()] == [[[{"n": 2}]], [[{"n": 0}]]]
    app.expected_warnings.append("could not run the query")
    app.sql("update issues set team = 2 where id = 2")
    wait_for(lambda: ann.results() == [FAILED])
    assert bob.results() == [[{"n": 0}]]


def test_a_write_to_a_hidden_row_sends_no_frame(app):
    app.env["TIDINGS_LIMITS_WEB_HEARTBEAT_MS"] = "100000"
    app.env["TIDINGS_LIMITS_WEB_IDLE_TIMEOUT_MS"] = "400000"
    create_issues(app)
    policy = TEAM.replace("i.team", "i.team + 0")
    selects = ["count(*) as n", "max(id) as last"]
    cases = [
        Case(f"select {item} from issues i where title = :t", {"t": "tea"}, policy=policy)
        for item in selects
    ]
    app.start(declare(cases))
    client = Client(app, "q0?t=tea", "q1?t=tea", **CLAIMS)
    client.settle()
    for row in range(10, 13):
        app.sql(f"insert into issues (id, team, title) values ({row}, 1, 'tea')")
        for scope in client.states:
            assert app.get(scope.removeprefix("query:"), **CLAIMS).is_success
    # It changes only the count, so the page waits for the position of the maximum.
    app.sql("insert into issues (id, team, title) values (0, 2, 'tea')")
    patch = client.next("beat", "patch")
    assert patch["t"] == "patch"
    while min(map(seq, client.cursors.values())) < seq(patch["cursor"]):
        client.next("beat")
