"""Values, keys and types are exact, and common conditions have an incremental plan."""

import json

from jsonschema import Draft202012Validator
from live import only
from query_cases import Case, Subscriber, assert_live, assert_none, declare, describe, type_errors

# A column's type, a value as Postgres reads it, and that value as it is sent.
POSTGRES_VALUES = [
    ("int[]", "{}", []),
    ("int[]", "{{1,2},{null,4}}", [[1, 2], [None, 4]]),
    ("int[]", "[-1:0]={7,8}", [7, 8]),
    (
        "text[]",
        r'{"a,b","\"","\\","NULL",NULL,"","{é}",1}',
        ["a,b", '"', "\\", "NULL", None, "", "{é}", "1"],
    ),
    ("bool[]", "{t,f}", [True, False]),
    ("bigint[]", "{1,9007199254740993}", [1, "9007199254740993"]),
    ("float8[]", "{1.5,NaN}", [1.5, "NaN"]),
    ("numeric[]", "{1.50}", ["1.50"]),
    ("jsonb[]", r'{"{\"a\": 1}",2}', [{"a": 1}, 2]),
    ("mood[]", "{glad}", ["glad"]),
    ("box[]", "{(1,1),(0,0);(2,2),(0,0)}", "{(1,1),(0,0);(2,2),(0,0)}"),
    ("timestamptz[]", '{"2026-01-02 03:04:05Z"}', ["2026-01-02T03:04:05Z"]),
    ("timestamptz", "2026-01-02 05:04:05.5+02", "2026-01-02T03:04:05.5Z"),
    ("timestamp", "2026-01-02 03:04:05.5", "2026-01-02T03:04:05.5Z"),
    ("timestamp", "infinity", "infinity"),
    ("date", "2026-01-02", "2026-01-02"),
    ("text", "{1,2}", "{1,2}"),
    ("text", "2026-01-02 03:04:05", "2026-01-02 03:04:05"),
]


def differences(source, row, expected):
    """Compares as JSON, in which `true` is not 1."""
    return [
        f"{source}: {name} is {row.get(name)!r}, expected {value!r}"
        for name, value in expected.items()
        if json.dumps(row.get(name)) != json.dumps(value)
    ]


def assert_values(app, table, write):
    """After `write`, each case has its list of values in the column `c`."""
    cases = [case for case, _ in table]
    app.start(declare(cases))
    subscriber = Subscriber(app, cases)
    subscriber.results()
    app.sql(write)
    queries = describe(app)
    failures = []
    for source, client in [("patch", subscriber), ("snapshot", Subscriber(app, cases))]:
        for number, rows in enumerate(client.results()):
            case, values = table[number]
            if json.dumps(rows) != json.dumps([{"c": value} for value in values]):
                failures.append(f"{case}\n  {source} has {rows}, expected {values}")
            else:
                failures += type_errors(queries[f"q{number}"]["columns"], rows)
    assert_none(failures)


@only("postgres")
def test_arrays_and_timestamps_can_be_sent_as_json(app):
    columns = ", ".join(f"c{number} {kind}" for number, (kind, *_) in enumerate(POSTGRES_VALUES))
    literals = ", ".join(f"'{literal}'" for _, literal, _ in POSTGRES_VALUES)
    expected = {f"c{number}": value for number, (*_, value) in enumerate(POSTGRES_VALUES)}
    app.sql(f"""create type mood as enum ('glad'); create table t (id int primary key, {columns});
                insert into t values (1, {literals})""")
    names = ", ".join(["id", *expected])
    cases = [
        Case(f"select {names} from t{rest}") for rest in ["", " where abs(id) > 0 order by id"]
    ]
    insert = json.dumps(f"insert into t values (2, {literals}) returning {names}")
    app.env["TIDINGS_DATABASE_VALUES"] = "json"
    app.start(f'{declare(cases)}[mutations.add]\nsql = {insert}\npolicy = "true"')
    subscriber = Subscriber(app, cases)
    subscriber.results()
    [record] = app.mutate("add", {}).json()["records"]["t"]
    failures = differences("mutation", record["row"], expected)
    for query, rows in zip(describe(app).values(), subscriber.results(), strict=True):
        for source, row in zip(["snapshot", "patch"], rows, strict=True):
            failures += differences(f"{query['plan']} {source}", row, expected)
        # As in ORMs, a type leaves out further dimensions, NULL elements and extreme numbers.
        unusual = ["c1", "c3", "c5", "c6"]
        failures += type_errors(
            [column for column in query["columns"] if column["name"] not in unusual], rows
        )
    assert_none(failures)


@only("postgres")
def test_values_are_sent_as_postgres_prints_them_by_default(app):
    app.sql("create table t (id int primary key, tags text[], due timestamptz, body text)")
    table = [
        (Case("select tags as c from t"), ["{a,b}"]),
        (Case("select due as c from t"), ["2026-01-02 00:00:00+00"]),
        (Case("select interval(2) '1.234 s' as c"), ["00:00:01.23"]),
        (Case("select interval(2) '1.234 s' as c from t", policy="id > 0"), ["00:00:01.23"]),
        (Case("select body as c from t", options='types = { c = "json" }'), [[1]]),
    ]
    assert_values(app, table, "insert into t values (1, '{a,b}', '2026-01-02Z', '[1]')")


@only("sqlite")
def test_computed_json_and_comparisons_can_be_sent_as_json(app):
    app.sql("""create table t (id integer primary key, body text);
               create view parsed as select json(body) as c from t""")
    expressions = {
        "json(body)": [1],
        "body -> '$'": [1],
        "json_object('id', id)": {"id": 1},
        "json_group_array(id)": [1],
        "json_group_object('a', id)": {"a": 1},
        "(select json_group_array(json_object('id', id)) from t)": [{"id": 1}],
        "(select c from parsed)": [1],
        "coalesce(json(body), json_array())": [1],
        "id > 0": True,
        "body is null": False,
        "id in (2, 3) or body like 'a%'": False,
        "exists (select 1 from t)": True,
        "id > null": None,
        "(id > 0) + 0": 1,
        "body": "[1]",
        "body ->> '$'": "[1]",
        "json(body) || ''": "[1]",
        "json_type('true')": "true",
    }
    table = [(Case(f"select {sql} as c from t"), [value]) for sql, value in expressions.items()]
    app.env["TIDINGS_DATABASE_VALUES"] = "json"
    assert_values(app, table, "insert into t values (1, '[1]')")


@only("sqlite")
def test_a_value_is_converted_only_by_a_type_declared_for_it(app):
    app.sql("""create table t (id integer primary key, done boolean, meta json, title text);
               create view mixed as select done as c from t union all select id from t""")
    as_json = 'types = { c = "json" }'
    as_bool = 'types = { c = "bool" }'
    table = [
        (Case("select json_array(id) as c from t"), ["[1]"]),
        (Case("select json_array(id) as c from t", options=as_json), [[1]]),
        (Case("select title as c from t", options=as_json), [42]),
        (Case("select id > 0 as c from t"), [1]),
        (Case("select id > 0 as c from t", options=as_bool), [True]),
        (Case("select done as c from t union all select id from t"), [0, 1]),
        (Case("select id as c from t union all select done from t"), [1, 0]),
        (Case("select c from mixed"), [0, 1]),
        (Case("select meta as c from t union all select title from t"), ["[]", "42"]),
        (Case("select done as c from t union all select done from t"), [False, False]),
    ]
    assert_values(app, table, "insert into t values (1, false, '[]', '42')")


@only("sqlite")
def test_keys_and_parameters_are_compared_as_sqlite_compares_them(app):
    app.sql("""
        create table agents (id integer primary key, email text collate nocase);
        create table replies (id integer primary key, email text);
        create table named (k text primary key, v integer);
        create table untyped (k primary key, v integer);
        create table t (id integer primary key, year integer, at text, meta json);
        insert into agents values (1, 'ada@x');
        insert into named values (null, 1);
        insert into untyped values (1, 1)""")
    by_zip = "select id from t where meta ->> 'zip'"
    either_type = f"{by_zip} in (10115, '10115')"
    cases = [
        Case(
            "select replies.id from agents join replies using (email) where email = :e",
            {"e": "ada@x"},
        ),
        Case("select year, id, at as year from t order by year desc, id limit 1"),
        Case("select id from t where coalesce(meta ->> 'a', '1') >= :x", {"x": "2027"}),
        Case("select k, v from named order by v"),
        Case("select k, v from untyped order by v"),
        Case(
            "select * from (select id, strftime('%Y', at) as year from t) where year = :y",
            {"y": "2024"},
        ),
        Case("select * from (select avg(year) as year from t) where year > :y", {"y": 2.5}),
        Case(f"{by_zip} = any(:zips)", {"zips": "10115,20095"}, reference=either_type),
        *(
            Case(f"{by_zip} {test}", {"zip": 10115}, reference=either_type)
            for test in ["= :zip", "= coalesce(:zip, '')", "is :zip", "in (:zip, 'x')"]
        ),
    ]
    writes = [
        "insert into replies values (1, 'ADA@x')",
        "insert into named values ('', 2); insert into untyped values ('1', 2)",
        "insert into named values (null, 3); update untyped set v = 0 where k = '1'",
        "delete from named where v = 1; delete from untyped where k = 1",
        """insert into t values (1, 3, '2024-05-01', '{"zip":"10115"}'),
           (2, 4, '2025-05-01', '{"zip":10115}'), (3, 4, null, '{"zip":"1"}')""",
    ]
    assert_live(app, cases, writes)


@only("sqlite")
def test_a_policy_compares_a_parameter_in_the_collation_of_its_column(app):
    app.sql("""create table users (id integer primary key, name text collate nocase);
               insert into users values (1, 'admin'), (2, 'ann')""")
    users = "select id from users"
    not_admin = "params.name != 'admin'"
    cases = [
        Case(f"{users} where name = :name", policy=not_admin),
        Case(f"{users} where name = coalesce(:name, '')", policy=not_admin),
        Case(f"{users} where lower(name) collate nocase = :name", policy=not_admin),
        Case(f"{users} where name = any(:name)", policy="not (params.name contains 'admin')"),
        Case(users, policy=f"{not_admin} and name = params.name"),
    ]
    app.start(declare(cases))
    for number, case in enumerate(cases):
        assert app.rows(f"q{number}?name=ANN") == [{"id": 2}], case
        assert app.get(f"q{number}?name=admin").status_code == 403, case
        assert app.rows(f"q{number}?name=ADMIN") == [], case


def test_contains_ignores_elements_of_another_type(app):
    app.sql("""create table t (id integer primary key, team integer);
               insert into t values (1, 7), (2, 0), (3, 1), (4, null)""")
    reference = "select id from t where team = 7 order by id"
    cases = [
        Case(sql, policy="claims.teams contains team", reference=reference)
        for sql in ["select id from t", "select distinct id from t order by id"]
    ]
    assert_live(app, cases, ["insert into t values (5, 7), (6, 0)"], teams=[7, "x", "true", 0.5])


def test_a_large_subquery_does_not_count_towards_the_size_of_the_result(app):
    app.sql("""
        create table users (id integer primary key, active boolean);
        create table posts (id integer primary key, author integer);
        with recursive ids(n) as (select 1 union all select n + 1 from ids where n < 12000)
        insert into users select n, n <= 10000 from ids;
        insert into posts values (1, 1), (2, 10000), (3, 10001), (4, 12000), (5, 12001)""")
    app.env["TIDINGS_LIMITS_QUERIES_RESULT_BYTES"] = "16384"
    cases = [
        Case(f"select id from posts where author {test} order by id desc limit 5")
        for test in [
            "in (select id from users where active)",
            "not in (select id from users where active)",
            "in (select id from users)",
        ]
    ]
    writes = [
        "update users set active = true where id = 10001",
        "update users set active = true where id > 11900",
        "insert into posts values (6, 11999), (7, 11000)",
        "update users set active = false where id < 200",
        "insert into posts values (8, 11998), (9, 2)",
    ]
    assert_live(app, cases, writes)


def test_times_and_keyset_pagination_are_incremental(app):
    plain, zoned = ("timestamp", "timestamptz") if app.is_postgres else ("datetime", "datetime")
    app.sql(f"""create table t (id integer primary key, a integer, done boolean, day date,
                                due {plain}, sent {zoned})""")
    noon = "2026-01-02 12:00:00"
    conditions = [
        *["done is true", "done is not true", "a is distinct from 1"],
        *["day = :day", "day > '2026-01-01'", "due <= :t"],
        *["due = :t", ":t < sent", "sent <> :t", "due >= '2026-01-02'", "sent < :zoned"],
        *["due < :zoned", "due between '2026-01-01' and :t", "(a, id) < (:a, :id)"],
        *["(a, id) >= (:a, :id)", "not ((a, id) < (:a, :id))", "a < :a or (a = :a and id < :id)"],
        *["(sent, id) < (:t, :id)", "sent < :t or (sent = :t and id < :id)"],
    ]
    if app.is_postgres:
        conditions += [
            *["sent < cast(:t as timestamptz) + interval '1 day'", "id = cast(:id as integer)"],
            *["day = cast(:day as date) - 1", "due < 'infinity'", "due > timestamp 'Jan 2 2026'"],
        ]
    values = {"t": noon, "zoned": "2026-01-02T14:00:00+02:00", "day": "2026-01-02", "a": 1, "id": 4}
    cases = [
        Case(
            f"select id from t where {condition} order by a desc, id desc limit 20",
            {name: value for name, value in values.items() if f":{name}" in condition},
        )
        for condition in conditions
    ]
    times = [
        noon,
        f"{noon}.5",
        "2026-01-02",
        "2026-01-01 23:59:59.999999",
        noon,
        "2026-01-03 12:00:00",
    ]
    times += ["2026-01-02T13:00:00+02:00", "2027-01-01 BC", "10000-01-01", "infinity", "-infinity"]
    rows = [
        f"({number}, {number % 3}, {number % 2 == 0}, '{time}', '{time}', '{time}')"
        for number, time in enumerate(times)
    ]
    writes = [
        f"insert into t values {', '.join(rows)}",
        "insert into t (id) values (-1), (20)",
        "update t set a = 1, done = not done, due = sent where id > 2",
        "update t set a = null, sent = null, day = null where id < 2",
        "delete from t where id = 4",
    ]
    if app.is_postgres:
        app.sql("set timezone = 'UTC'")
    cases.append(Case("select id from t order by id limit cast(:n as integer)", {"n": 2}))
    assert_live(app, cases, writes)
    assert app.get(f"q{len(cases) - 1}?n=1000000").status_code == 400
    queries = describe(app)
    assert_none(
        [
            case
            for number, case in enumerate(cases)
            if queries[f"q{number}"]["plan"] != "incremental"
        ]
    )


def test_columns_are_described_as_narrowly_as_sql_allows(app):
    app.sql("create table t (id integer primary key, title text not null, rank integer)")
    pair = "select a.title, b.id from t a {} join t b on a.rank = b.id"
    nullable = {
        pair.format("inner"): [False, False],
        pair.format("left"): [False, True],
        pair.format("right"): [True, False],
        pair.format("full"): [True, True],
        "select id + 1 as a, rank + 1 as b, coalesce(rank, 0) as c from t": [False, True, False],
        "select count(*) as a, max(id) as b from t": [False, True],
        "select (select count(*) from t) as a, (select id from t) as b": [False, True],
        "select id, id as b from t union select id, rank from t": [False, True],
        "select case when id > 0 then 1 else 0 end as a, case when id > 0 then 1 end as b from t": [
            False,
            True,
        ],
    }
    nested = "json_agg(json_build_object" if app.is_postgres else "json_group_array(json_object"
    # An expression, a value that its schema allows, and one that it does not.
    schemas = [
        ("count(*)", 1, True),
        ("title", "a", 1),
        ("id > 0", True, 1),
        (f"{nested}('title', title))", [{"title": "a"}], [{"title": 1}]),
    ]
    if app.is_postgres:
        app.sql("create type mood as enum ('glad'); alter table t add mood mood, add tags text[]")
        schemas += [("mood", "glad", "gald"), ("tags", ["a"], [1])]
    statements = [*nullable, *(f"select {expression} as c from t" for expression, *_ in schemas)]
    app.env["TIDINGS_DATABASE_VALUES"] = "json"
    app.start(declare(map(Case, statements)))
    queries = describe(app)
    failures = []
    for number, (sql, expected) in enumerate(nullable.items()):
        actual = [column["nullable"] for column in queries[f"q{number}"]["columns"]]
        if actual != expected:
            failures.append(f"{sql}: nullable is {actual}")
    for number, (expression, valid, invalid) in enumerate(schemas, len(nullable)):
        [column] = queries[f"q{number}"]["columns"]
        validator = Draft202012Validator(column["schema"])
        if not validator.is_valid(valid) or validator.is_valid(invalid):
            failures.append(f"{expression}: {column}")
    assert_none(failures)
