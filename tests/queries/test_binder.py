"""The planner reads names, calls and parameters as the database does."""

from live import Client, only
from query_cases import FALLBACK, Case, assert_live, assert_refused, declare
from waiting import wait_for

ROOMS = """
create table rooms (id int primary key, pinned bool, rank int, floor int, price int, btrim int,
    int4 int, "case" int, label text);
insert into rooms select n, false, 10 * n, n, 10 * n, n, n, n, 'r' || n from generate_series(1, 6) n
"""
PINNED = "case when pinned then 0 else rank end"


@only("postgres")
def test_order_by_sees_the_name_that_postgres_gives_an_expression(app):
    app.sql(ROOMS)
    items = [
        (PINNED, "rank"),
        (f"({PINNED})::bigint", "rank"),
        ("case when pinned then 0 else 1 end", '"case"'),
        ("floor(price)::int", "floor"),
        ("trim(label)", "btrim"),
        ("(price + 1)::integer", "int4"),
        (f"price as {'n' * 70}", "n" * 70),
    ]
    cases = [
        Case(f"select id, {item} from rooms order by {name}, id {limit}")
        for item, name in items
        for limit in ["", "limit 3"]
    ]
    inner = f"select {PINNED} from rooms where id = 5"
    cases.append(Case(f"select id from rooms where rank = (select rank + 10 from ({inner}) r)"))
    writes = ["update rooms set pinned = true, price = 0, label = 'a' where id = 5"]
    assert_live(app, cases, writes)
    assert FALLBACK not in app.log()


@only("postgres")
def test_a_name_that_postgres_describes_differently_gives_the_table_wide_plan(app):
    app.sql(f"{ROOMS}; alter table rooms add float4 int; update rooms set float4 = id")
    select = "select id, (price + 1)::float(10) from rooms order by"
    cases = [Case(f"{select} float4, id limit 2"), Case(f"{select} id limit 2")]
    assert_live(app, cases, ["update rooms set price = 0 where id = 5"])
    assert f"`q0` {FALLBACK}" in app.log()
    assert f"`q1` {FALLBACK}" not in app.log()


def test_order_by_a_merged_column_follows_the_rules_of_each_database(app):
    app.sql("""
        create table a (k integer primary key, g integer);
        create table b (k integer primary key, v text);
        insert into a values (1, 1), (2, 1), (3, 1), (4, 1), (6, 1);
        insert into b values (1, 'a'), (2, 'b'), (3, 'c'), (4, 'd'), (6, 'f')""")
    rest = "where a.g = :g order by k"
    cases = [
        Case(f"select {items} from a left join b using (k) {rest}", {"g": 1})
        for items in ["b.k, b.v", "(b.k), b.v", "b.k as k, b.v", "k, b.v"]
    ]
    listed = "(select k, v from b) b"
    cases.append(Case(f"select b.* from a left join {listed} using (k) {rest}", {"g": 1}))
    assert_live(app, cases, ["delete from b where k = 2"])


@only("postgres")
def test_a_call_within_group_is_an_aggregate(app):
    app.sql("""
        create table t (id int primary key, g int);
        create table u (id int primary key, t int, v int);
        insert into t select n, 1 from generate_series(1, 5) n""")
    cases = [
        Case(
            f"select t.id, {call}(5) within group (order by u.v) as r from t "
            "left join u on u.t = t.id where t.g = :g group by t.id order by r desc, t.id limit 2",
            {"g": 1},
        )
        for call in ["rank", "dense_rank", "percent_rank", "cume_dist"]
    ]
    cases.append(Case("select rank(5) within group (order by v) from u"))
    assert_live(app, cases, ["insert into u values (1, 4, 1), (2, 4, 2), (3, 4, 3)"])


@only("postgres")
def test_a_parameter_is_compared_in_the_type_that_postgres_gives_it(app):
    app.sql("""
        create table a (id int primary key, code char(4), size real);
        create table b (id int primary key, code varchar, size float8);
        insert into a values (1, 'AB', 0.1)""")
    pairs = "select a.id, b.id as bid from a, b where"
    cases = [
        Case(
            f"{pairs} a.code = :c and b.code = :c",
            {"c": "AB"},
            reference=f"{pairs} b.code = 'AB'::bpchar",
        ),
        Case(
            f"{pairs} a.code = any(:c) and b.code = any(:c)",
            {"c": "AB"},
            reference=f"{pairs} b.code = 'AB'::bpchar",
        ),
        Case(
            f"{pairs} a.size = :s and b.size = :s",
            {"s": 0.1},
            reference=f"{pairs} b.size = 0.1::real",
        ),
    ]
    subscriber = assert_live(app, cases, ["insert into b values (1, 'AB ', 0.1::real)"])
    assert all(subscriber.results())


@only("postgres")
def test_a_cast_of_text_to_a_domain_can_read_the_clock(app):
    app.sql("""
        create schema app;
        create domain app.moment as timestamptz;
        create domain word as text;
        create table t (id int primary key, due timestamptz)""")
    due = "select id from t where due <"
    assert_refused(app, [(Case(f"{due} 'now'::text::app.moment"), "`refresh`")])
    app.stop()
    app.start(declare([Case(f"{due} :t::text::app.moment"), Case("select 'now'::text::word")]))
    targets = ["q0?t=now", "q0?t=2026-01-01", "q1"]
    assert [app.get(target).status_code for target in targets] == [400, 200, 200]


SEARCH = "alter text search configuration app alter mapping for asciiword with {}"
CAST = "create cast (mood as int) with function {}(mood)"
COLLATION = "create collation natural_order (provider = icu, locale = '{}')"
# Each query, and a change of a definition that alters its rows.
REDEFINITIONS = [
    ("to_tsvector('app', body) @@ 'run'", SEARCH.format("english_stem")),
    ("to_tsvector(config::regconfig, body) @@ 'run'", SEARCH.format("simple")),
    ("words(body) @@ 'run'", SEARCH.format("english_stem")),
    (
        "cardinality(ts_lexize('plain', 'the')) = 0",
        "alter text search dictionary plain (stopwords = english)",
    ),
    ("mood::int = 2", f"drop cast (mood as int); {CAST.format('two')}"),
    ("'1.5'::numeric::amount = 1.5", "drop domain amount; create domain amount as numeric"),
    (
        "'a10' > 'a9' collate natural_order",
        f"drop collation natural_order; {COLLATION.format('und-u-kn')}",
    ),
]


@only("postgres")
def test_redefined_searches_casts_domains_and_collations_update_subscribers(app):
    app.sql(f"""
        create text search configuration app (copy = simple);
        create text search dictionary plain (template = simple);
        create function words(text) returns tsvector immutable return to_tsvector('app', $1);
        create type mood as enum ('sad');
        create function one(mood) returns int immutable return 1;
        create function two(mood) returns int immutable return 2;
        {CAST.format("one")}; {COLLATION.format("und")};
        create domain amount as int;
        create table notes (id int primary key, body text, config text, mood mood);
        insert into notes values (1, 'running', 'app', 'sad')""")
    for condition, change in REDEFINITIONS:
        case = Case(f"select id from notes where {condition}")
        app.start(declare([case]))
        client = Client(app, "q0")
        [before] = client.settle()
        app.migrate(change)
        assert case.expected(app) != before, condition
        wait_for(lambda client=client, before=before: client.settle() != [before])
        app.stop()
