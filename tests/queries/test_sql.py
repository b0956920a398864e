"""SQL that the database accepts is either kept live, or refused with the reason."""

import pytest
from live import OUTDATED_QUERY, Client, only
from query_cases import (
    CLAIMS,
    FAILED,
    FALLBACK,
    Case,
    Subscriber,
    assert_live,
    assert_none,
    assert_refused,
    declare,
)
from shape_clients import Log
from waiting import wait_for

SCHEMA = """
create table docs (id integer primary key, team integer, title text, due timestamp, day date);
create table members (id integer primary key, team integer, login text);
create table teams (id integer primary key, boss text);
insert into docs values (1, 1, 'now', '2020-01-01', '2020-01-01'), (2, 2, 'secret', null, null);
insert into members values (1, 1, 'ann'), (2, 2, 'bob');
insert into teams values (1, 'ann'), (2, 'bob');
"""
WRITES = [
    "insert into docs (id, team, title) values (3, 1, 'today'), (4, 3, null)",
    "insert into members values (3, 3, 'ann'), (4, 1, 'eve')",
    "update docs set team = 3, title = 'tea' where id = 1",
    "delete from members where id = 1",
]
IDS = "select id from docs"
MEMBER = "team in (select team from members where login = claims.sub)"
ANNS_TEAMS = "team in (select team from members where login = 'ann')"

FUNCTIONS = """
create extension tablefunc;
create function headcount(int) returns int stable language sql
    as 'select count(*)::int from members where team = $1';
create function readers(docs) returns int stable language sql as 'select headcount($1.team)';
create function add_heads(int, int) returns int stable language plpgsql
    as 'begin return $1 + headcount($2); end';
create operator ### (leftarg = int, rightarg = int, function = add_heads);
create cast (docs as int) with function readers(docs);
create aggregate total(int) (sfunc = add_heads, stype = int, initcond = 0);
create view sizes as select id, headcount(team) from docs;
create function wrapper(int) returns int stable return headcount($1);
create function returned(int) returns bigint stable
    return (select count(*) from members where team = $1);
create function logins(int) returns setof text stable
    begin atomic select login from members where team = $1; end;
create function audience(docs) returns bigint stable return returned($1.team);
"""
# Each query, and the function through which it reads `members`.
HIDDEN_READS = {
    "select headcount(team) from docs order by id": "headcount",
    "select d.id, d.readers from docs d order by id": "readers",
    "select id ### team as n from docs order by id": "add_heads",
    "select cast(d as int) as n from docs d order by id": "readers",
    "select total(team) from docs": "add_heads",
    "select id, headcount from sizes order by id": "headcount",
    "select wrapper(team) from docs order by id": "headcount",
    "select n from rows from (headcount(1)) as t(n)": "headcount",
    "select login, a, b from crosstab('select login, id, team from members order by 1, 2') "
    "as t(login text, a int, b int)": "crosstab",
}


@pytest.fixture(autouse=True)
def schema(app):
    app.sql(SCHEMA)


def where(condition, **params):
    return Case(f"{IDS} where {condition} order by id", params)


def test_a_policy_cannot_use_an_outer_column_or_an_alias_by_accident(app):
    policies = {
        "team in (select team from teams where boss = claims.sub)": "docs.team",
        "exists (select 1 from teams where team = docs.team and boss = claims.sub)": "docs.team",
        "exists (select 1 from teams where id = docs.team and title = claims.sub)": "docs.title",
        "team in (select id from teams union select team from teams)": "docs.team",
        "exists (select 1 from members where exists "
        "(select 1 from teams where login = claims.sub))": "members.login",
    }
    refusals = [(Case(IDS, policy=policy), name) for policy, name in policies.items()]
    refusals += [
        (Case("select id from docs d", policy="team in (select team from teams)"), "d.team"),
        (Case("select id, 'ann' as owner from docs", policy="owner = claims.sub"), "owner"),
    ]
    assert_refused(app, refusals)


@only("postgres")
def test_a_policy_is_not_disturbed_by_keywords_as_names_or_by_skipped_errors(app):
    app.sql('alter table docs add "as" int, add delete int')
    union = "select max(title) from docs d {0} group by d.as union select title from docs {0} "
    union += "order by 1"
    skipped = "claims.sub == 'ann' or team = split_part(claims.sub, ':', 1)::int"
    cases = [
        Case(union.format(""), policy=MEMBER, reference=union.format(f"where {ANNS_TEAMS}")),
        Case("select id, delete from docs order by id", policy=skipped),
        Case(f"{IDS} where id == 1", reference=f"{IDS} where id = 1"),
    ]
    assert_live(app, cases, WRITES)


def test_a_query_cannot_change_what_its_policy_refers_to(app):
    visible = f"from docs where {ANNS_TEAMS} order by id"
    correlated = "exists (select 1 from members where team = docs.team and login = claims.sub)"
    queries = {
        IDS: "id",
        f"with members as (select 2 as team, 'ann' as login) {IDS}": "id",
        f"with MEMBERS(team, login) as (select 2, 'ann') {IDS}, members m where m.team = 2": "id",
        "select id, 1 as team, 'ann' as login from docs": "id, 1 as team, 'ann' as login",
    }
    cases = [
        Case(f"{sql} order by id", policy=policy, reference=f"select {columns} {visible}")
        for sql, columns in queries.items()
        for policy in [f"docs.{MEMBER}", correlated]
    ]
    for sql, columns in [(f"{IDS} members", "id"), ("select 1 as team from docs", "1 as team")]:
        cases.append(Case(sql, policy=MEMBER, reference=f"select {columns} {visible}"))
    assert_live(app, cases, WRITES)


def test_a_renamed_column_does_not_open_a_policy(app):
    queries = ["select id, title from docs", "select lower(title) as title from docs order by id"]
    cases = [Case(sql, policy=MEMBER) for sql in queries]
    app.start(f"""{declare(cases)}
[entities.docs]
shape = "{MEMBER}"
[mutations.remove]
sql = "delete from docs where id = :id"
policy = "params.id in ({IDS} where {MEMBER})"
""")
    subscriber = Subscriber(app, cases)
    assert FAILED not in subscriber.results()
    shape = Log(app, CLAIMS, table="docs")
    assert len(shape.read()) == 1
    assert app.mutate("remove", {"id": 2}, **CLAIMS).status_code == 403

    def is_disabled():
        # Each of these runs the policy, perhaps before the server has noticed the migration.
        app.sql("""insert into members select max(id) + 1, max(id) + 1, 'ann' from members;
                   update docs set title = title || '!'""")
        assert not app.mutate("remove", {"id": 2}, **CLAIMS).is_success
        assert '"now' not in app.get("q0", sub="bob").text
        assert '"now' not in Log(app, {"sub": "bob"}, table="docs").request().text
        assert "secret" not in shape.request().text
        results = subscriber.results()
        assert "secret" not in str(subscriber.states)
        return results == [FAILED, FAILED]

    app.expected_warnings += [*OUTDATED_QUERY, 'the mutation failed name="remove"']
    app.sql("alter table members rename column team to team_id")
    wait_for(is_disabled)
    assert is_disabled()
    assert not Log(app, CLAIMS, table="docs").request().is_success
    assert app.select(f"{IDS} where id = 2")
    app.sql("alter table members rename column team_id to team")
    wait_for(lambda: FAILED not in subscriber.results())
    assert "secret" not in str(subscriber.states)


def test_a_result_that_can_change_without_a_write_is_refused(app):
    clocks = ["due < current_timestamp", "day = current_date", "id in (select id from overdue)"]
    unstable = ["random() > 0", "random() isnull"]
    if app.is_postgres:
        app.sql(f"""create view overdue as {IDS} where due < now();
                    create function present() returns timestamptz stable return now();
                    create function given(t date default current_date) returns date immutable
                        return t""")
        clocks += ["day = given()", "day in (select x::date from unnest(array['today']) x)"]
        clocks += [
            *["due < now()", "due < pg_catalog.now()", "due < localtimestamp", "due < present()"],
            *["due < statement_timestamp()", "age(due) > interval '1 day'", "due < ' NOW '"],
            *["coalesce(due, 'now') > day", "day in ('today', 'tomorrow')", "due < 'today 12:00'"],
            *["day = date 'yesterday'", "day = any('{today}')", "due < 'now'::text::timestamp"],
            *["due between symmetric day and now()", "due between symmetric day and 'now'"],
        ]
        unstable += ["gen_random_uuid() is null", "id = pg_backend_pid()"]
    else:
        app.sql(f'create view overdue as {IDS} where unixepoch(due) < unixepoch("now")')
        clocks += [
            *["day = date()", "day = date('NOW')", "id < strftime('%s')", "id < unixepoch()"],
            *["julianday(coalesce(due, 'now')) > 0", "title not glob 'a' and day = date('now')"],
            "date(case when due is null then 'now' else due end) = day",
        ]
        unstable += ["id = last_insert_rowid()", "id = changes()"]
    refusals = [(where(condition), "`refresh`") for condition in clocks]
    refusals += [(where(condition), "without a write") for condition in unstable]
    refusals += [
        (Case(IDS, policy="due <= current_timestamp"), "`refresh`"),
        (Case("select random() as n", options='refresh = "1s"'), "without a write"),
    ]
    for case, _ in refusals:
        case.expected(app)
    assert_refused(app, refusals)


def test_words_for_the_present_are_accepted_only_as_text(app):
    conditions = ["unixepoch(due) <= unixepoch(:t)", "julianday(coalesce(due, :t)) > 0"]
    words = ["now", "NOW"]
    if app.is_postgres:
        conditions = ["due <= :t", "day = :t", "due < cast(:t as timestamptz)", "day = any(:t)"]
        words += ["today", "today 12:00", " Tomorrow", "yesterday"]
    cases = [where(condition, t="2020-01-01") for condition in conditions]
    cases[-1].reference = cases[-1].sql.replace("any(:t)", ":t")
    cases += [
        where("title = 'now'"),
        where("coalesce(title, 'now') in ('now', 'today')"),
        where("title = :t", t="now"),
        where("title = :t and date(due) = '2020-01-01'", t="now"),
        Case(
            "select case when date(due) = day then 'today' else 'now' end as label "
            "from docs order by id"
        ),
        Case(f"{IDS} order by case when :sort = 'title' then title end, id", {"sort": "title"}),
    ]
    assert_live(app, cases, WRITES)
    assert_none(
        [
            (condition, word, response.text)
            for number, condition in enumerate(conditions)
            for word in words
            if (response := app.get(f"q{number}?t={word}")).status_code != 400
        ]
    )


def test_refresh_advances_the_clock_without_a_write(app):
    now = "now()" if app.is_postgres else "datetime('now')"
    soon = "now() + interval '1 s'" if app.is_postgres else "datetime('now', '+2 seconds')"
    refresh = 'refresh = "1s"'
    cases = [
        Case(f"{IDS} where due <= {now} order by id", options=refresh),
        Case(f"{IDS} order by id", policy=f"due <= {now}", options=refresh),
        Case("select current_timestamp as moment", options=refresh),
    ]
    app.sql("update docs set due = '2999-01-01' where id = 2")
    app.start(declare(cases))
    client = Client(app, "q0", "q1", "q2")
    assert client.settle()[:2] == [[{"id": 1}]] * 2
    app.sql(f"insert into docs (id, due) values (3, {soon})")
    moment = client.settle()[2]

    def has_advanced():
        client.next("patch", "snapshot")
        by_sql, by_policy, clock = (states[-1] for states in client.states.values())
        return by_sql == by_policy == [{"id": 1}, {"id": 3}] and clock != moment

    wait_for(has_advanced)


@only("postgres")
def test_a_function_that_may_read_tables_is_refused(app):
    app.sql(FUNCTIONS)
    refusals = [(Case(sql), function, "`reads`") for sql, function in HIDDEN_READS.items()]
    refusals += [
        (Case(IDS, policy="headcount(team) > 1"), "headcount", "`reads`"),
        (Case("select headcount(1)", options='refresh = "1s"'), "headcount", "`reads`"),
        (Case("select headcount(1)", options='reads = ["membres"]'), "membres"),
    ]
    assert_refused(app, refusals)


@only("postgres")
def test_a_function_is_live_if_its_tables_are_known(app):
    app.sql(f"""{FUNCTIONS} create schema other;
        create function other.round(float8, int) returns int language sql as 'select 1';
        create function lower(int) returns int language sql as 'select 1'""")
    reads = 'reads = ["members"]'
    cases = [Case(sql, options=reads) for sql in HIDDEN_READS]
    cases += [
        Case(
            IDS,
            policy="headcount(team) > 1",
            reference=where("headcount(team) > 1").sql,
            options=reads,
        ),
        # The function reads rows that the query's own condition excludes.
        Case("select headcount(1) from members where id = 2", options=reads),
        Case("select returned(1) from members where id = 2"),
        Case("select id, login from docs, logins(team) login order by 1, 2"),
        Case("select d.audience from docs d order by id"),
        Case("select round(avg(team), 1)::text as mean, min(lower(title)) from docs"),
    ]
    assert_live(app, cases, WRITES)


@only("postgres")
def test_redefined_functions_and_types_update_subscribers(app):
    app.sql(f"""{FUNCTIONS}
        create function scaled(int) returns int immutable language sql as 'select $1 * 2';
        create type mood as enum ('sad');
        create type kind as enum ('flat');
        create type address as (a text, kinds kind[]);
        create type contact as (home address);
        create table people (id int primary key, contact contact);
        insert into people values (1, row(row('High St', array['flat'::kind])))""")
    cases = [
        Case("select scaled(id) from docs order by id"),
        Case("select d.audience from docs d order by id"),
        Case("select unnest(enum_range(null::mood)) as mood"),
        Case("select id, to_json(contact) from people"),
        Case("select id, contact from people"),
    ]
    subscriber = assert_live(app, cases, [])
    for change in [
        "create or replace function scaled(int) returns int immutable language sql as 'select 7'",
        "create or replace function returned(int) returns bigint stable "
        "return (select count(*) from teams)",
        "insert into teams values (3, 'eve')",
        "alter type mood add value 'glad'",
        "alter type address rename attribute a to street",
        "alter type kind rename value 'flat' to 'house'",
    ]:
        print(change)
        (app.sql if change.startswith("insert") else app.migrate)(change)
        wait_for(lambda: not subscriber.differences())
    app.expected_warnings += OUTDATED_QUERY
    redefine = "create or replace function returned(int) returns bigint stable"
    app.migrate(f"{redefine} language sql as 'select 1'")
    wait_for(lambda: subscriber.results()[1] == FAILED)
    app.sql(f"{redefine} return 2")
    wait_for(lambda: not subscriber.differences())


def rare_syntax(app):
    """Returns queries with the columns `id` and `team`, to which a WHERE clause can be added."""
    frame = (
        "sum(id) over (order by id rows between 1 preceding and 1 following exclude current row)"
    )
    expressions = ["title isnull", frame]
    if app.is_postgres:
        expressions += [
            *["id between symmetric 3 and 2", "(array[1, 2, 3])[1:id]::text"],
            *["concat_ws(',', variadic array[id, team])", "xmlelement(name p, title)::text"],
            "count(*) over (order by due "
            "range between interval '7 days' preceding and current row)",
        ]
        for version, expression in [
            (16, "json_object('a': id)"),
            (17, "json_value(to_jsonb(title), '$.a' default 'none' on empty)"),
            (17, "json_query(to_jsonb(id), '$' with wrapper)"),
            (17, "(due at local) is null"),
        ]:
            if app.db.info.server_version >= version * 10_000:
                expressions.append(expression)
        queries = [
            "select id, team, n from docs, rows from (abs(team)) as t(n)",
            "select id, team, (json_each_text(json_build_object('a', title))).value from docs",
            "select id, team from "
            "(select id, team from docs order by team fetch first 1 rows with ties) t",
            "with recursive t as (select id, team from docs union all select id, team from t) "
            "cycle id set is_cycle using path select id, team from t",
        ]
    else:
        expressions.append("title not glob 't*'")
        queries = [
            "with t as materialized (select id, team from docs) select id, team from t",
            "select docs.id, team, boss from docs cross join teams on teams.id = team",
        ]
    return queries + [f"select id, team, {expression} as n from docs" for expression in expressions]


def test_rare_syntax_is_live_in_queries_and_views(app):
    policy = "claims.teams contains params.team"
    cases = []
    for number, sql in enumerate(rare_syntax(app)):
        app.sql(f"create view rare{number} as {sql}")
        described = app.db.execute(f"select * from rare{number}").description
        columns = ", ".join(f'"{name}"' for name, *_ in described)
        view = f"select {columns} from rare{number}"
        cases += [
            Case(
                f"{sql} where team = :team /* :a */ and ':b' <> '' order by 1", {"team": 1}, policy
            ),
            Case(
                f"{view} order by 1",
                policy=MEMBER,
                reference=f"{view} where {ANNS_TEAMS} order by 1",
            ),
        ]
        if "fetch first" in sql or "with recursive" in sql:
            for case in cases[-2:]:
                case.options = 'unfiltered_tables = ["docs"]'
    assert_live(app, cases, WRITES, teams=[1])
    assert_none(
        [
            case
            for number, case in enumerate(cases)
            if case.params and app.get(f"q{number}?team=2", teams=[1]).status_code != 403
        ]
    )


def test_sql_that_is_not_parsed_is_logged_and_cannot_have_a_row_policy(app):
    sql = "select sum(id) over (order by id rows 1 preceding exclude current row) as n from docs"
    policies = [MEMBER, "title = claims.sub", "claims.sub in (select login from members)"]
    assert_refused(app, [(Case(sql, policy=policy), "view") for policy in policies])
    app.stop()
    assert_live(app, [Case(sql), where("true")], [])
    lines = [line for line in app.log().splitlines() if FALLBACK in line]
    assert lines
    assert all("INFO" in line and "q0" in line for line in lines), lines


def test_ordinary_and_repeated_names_work_with_a_row_policy(app):
    app.sql("""alter table docs add interval integer; alter table docs add top integer""")
    queries = [
        "select id, interval from docs where true",
        "select id from docs where interval is null",
        "select top, id from docs where true",
        "select id member from docs where true",
        "select id, id, team as id from docs where true",
        "select docs.id, title, teams.id, boss from docs join teams on teams.id = team "
        "where due is null",
        *(
            f"select {alias}.id from docs {alias} where true"
            for alias in ["settings", "open", "format", "output", "top", "member", "sample"]
        ),
    ]
    cases = [
        Case(
            f"{sql} order by 1, title",
            policy=f"docs.{MEMBER}" if "join" in sql else MEMBER,
            reference=f"{sql} and {ANNS_TEAMS} order by 1, title",
        )
        for sql in queries
    ]
    assert_live(app, cases, [*WRITES, "update docs set interval = id, top = -id"])
    assert list(app.rows("q4", **CLAIMS)[0]) == ["id", "id_2", "id_3"]
