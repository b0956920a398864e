"""Posted statements that differ only in their literals or lists share a plan, and stay right."""

import random
import re
import uuid
from pathlib import Path

import pytest
from live import any_database, only
from matrix import further
from read_counts import assert_no_repairs, reads
from test_handles import Backend, page, rows

SCHEMA = """
create table items (
    id integer primary key, org integer, big bigint, name text, code varchar(9), day date,
    weight double precision, price numeric, token uuid, done boolean
);
create index on_open on items (org) where name = 'open';
create table orgs (id integer primary key, name text);
insert into orgs values (1, 'a'), (2, 'b'), (3, 'c');
"""
VALUES = {
    "org": [1, 2, 3, -4],
    "big": [0, 7, 2**40, -(2**40)],
    "name": ["open", "it's", "a\\b", "é", "7"],
    "code": ["x", "y", ""],
    "day": ["2026-01-01", "2026-01-02", "2026-02-01"],
    "weight": [1, 2, 3],
    "price": [1.5, 2.25, 10.75],
    "token": [str(uuid.UUID(int=number << 90)) for number in range(10, 13)],
}
# `{org}` is a value of that column, `{*org}` a list, and `{*org name}` a list of rows.
CONDITIONS = [
    "i.org = {org} and i.name <> {name}",
    "i.org in ({*org}) and i.code not in ({*code})",
    "i.name in ({*name}) or {weight} < i.weight",
    "i.day in ({*day}) and i.price >= {price}",
    "i.day between {day} and {day} or i.weight = {weight}",
    "i.token in ({*token}) and lower(i.name) like lower({name})",
    "(i.org, i.name) in ({*org name})",
    "(i.org, i.day) not in ({*org day})",
    "({|org code})",
    "not ({|org token})",
    "i.org in (select id from orgs where id in ({*org})) and i.token = {token}",
]
POSTGRES_CONDITIONS = [
    "i.name = any (array[{*name}]) and i.day > {day}::date",
    "(i.code, i.name) in (values {*code name})",
]
SQLITE_CONDITIONS = ["(i.org, i.name) in (values {*org name})"]
SELECTS = [
    "select i.id, i.name from items i where CONDITION order by i.id limit {limit}",
    "select i.id, o.name from items i join orgs o on o.id = i.org where CONDITION order by i.id",
]


@pytest.fixture
def backend(app):
    app.sql(SCHEMA)
    app.configure('[live]\ntables = ["*"]\n')
    backend = Backend(app)
    app.start()
    return backend


def literal(value):
    if value is None:
        return "null"
    return "'" + value.replace("'", "''") + "'" if isinstance(value, str) else str(value)


def fill(template, rng, is_bound):
    """Returns a statement with random values, its parameters, and the same with literals."""
    values = []

    def value(column):
        values.append(rng.randint(2, 9) if column == "limit" else rng.choice(VALUES[column]))
        return f"${len(values)}"

    def expand(found):
        columns = found[2].split()
        if not found[1]:
            return value(*columns)
        items = range(rng.randint(2, 5))
        if found[1] == "|":
            keys = [" and ".join(f"i.{name} = {value(name)}" for name in columns) for _ in items]
            return " or ".join(keys)
        brackets = "({})" if len(columns) > 1 else "{}"
        return ", ".join(brackets.format(", ".join(map(value, columns))) for _ in items)

    sql = re.sub(r"{([*|]?)([\w ]+)}", expand, template)
    inlined = re.sub(r"\$(\d+)", lambda found: literal(values[int(found[1]) - 1]), sql)
    return (sql, values, inlined) if is_bound else (inlined, [], inlined)


def write_item(app, rng, item):
    values = [rng.choice([*choices, *choices, None]) for choices in VALUES.values()]
    fields = ", ".join(map(literal, values))
    if rng.random() < 0.5:
        app.sql(f"update items set ({', '.join(VALUES)}) = ({fields}) where id = {item}")
    else:
        app.sql(f"delete from items where id = {item}")
    if rng.random() < 0.8:
        insert = f"insert into items (id, {', '.join(VALUES)}) values ({item}, {fields})"
        app.sql(f"{insert} on conflict do nothing")


def open_pages(app, queries):
    client = page(app, queries[0], sub="ann")
    for query in queries[1:]:
        scope = f"live:{query['handle']}"
        client.states[scope] = []
        client.apply(query | {"t": "snapshot", "scope": scope})
        client.subscribe(scope)
    return client


@pytest.mark.parametrize(
    ("app", "is_bound"),
    [("sqlite", True), ("postgres", False), *further(("sqlite", False), ("postgres", True))],
    indirect=["app"],
)
def test_each_text_of_a_form_has_the_rows_of_the_database(app, backend, is_bound):
    rng = random.Random(1)
    conditions = CONDITIONS + (POSTGRES_CONDITIONS if app.is_postgres else SQLITE_CONDITIONS)
    forms = [select.replace("CONDITION", test) for select in SELECTS for test in conditions]
    for item in range(40):
        write_item(app, rng, item)
    texts = [fill(form, rng, is_bound) for form in forms for _ in range(3)]
    client = open_pages(app, [backend.live(sql, *params) for sql, params, _ in texts])
    # SQLite has one form for a list of rows, with or without VALUES.
    assert app.metric("queries_statements") == len(forms) - (0 if app.is_postgres else 2)

    had_rows = set()
    for _ in range(12):
        for item in rng.sample(range(40), 5):
            write_item(app, rng, item)
        for number, (shown, (_, _, sql)) in enumerate(zip(client.settle(), texts, strict=True)):
            assert shown == app.select(sql), sql
            had_rows |= {number // 3} if shown else set()
    assert len(had_rows) == len(forms)
    assert_no_repairs(app)


def test_long_lists_are_live_and_routed(app, backend):
    app.sql("insert into items (id, org, name) values (2, 1, 'a'), (3, 1, 'b')")
    ids = random.Random(1).sample(range(2, 10_002, 2), 5000)
    keys = [(item, item % 3 + 1) for item in range(2, 2002, 2)]
    tests = [
        ("i.id in ({})", ", ", "{}", [(item,) for item in ids]),
        ("(i.id, i.org) in ({})", ", ", "({}, {})", keys),
        # SQLite's own limit is 1,000 levels.
        ("({})", " or ", "(i.id = {} and i.org = {})", keys[: 1000 if app.is_postgres else 900]),
    ]
    texts, queries = [], []
    for select in SELECTS:
        for condition, separator, item, items in tests:
            numbers = iter(range(1, 5001))
            bound = [item.format(*(f"${next(numbers)}" for _ in values)) for values in items]
            inlined = [item.format(*values) for values in items]
            params = [value for values in items for value in values]
            for list_items, values in [(bound, params), (inlined, [])]:
                test = condition.format(separator.join(list_items))
                sql = select.format(limit=9).replace("CONDITION", test)
                queries.append(backend.live(sql, *values))
            texts += [sql, sql]
    client = open_pages(app, queries)

    for write in [
        "update items set org = 3 where id = 2",
        "insert into items (id, org, name) values (1800, 1, 'c'), (10000, 2, 'd')",
        "delete from items where id = 2",
    ]:
        app.sql(write)
        shown = client.settle()
        assert shown == [app.select(sql) for sql in texts] and all(shown)
    before = reads(app)
    app.sql(
        "insert into items (id, org) values (1801, 1); update items set name = 'c' where id = 3"
    )
    client.settle()
    assert reads(app) == before
    assert_no_repairs(app)


@any_database
def test_the_error_says_what_a_list_exceeds(backend):
    rng = random.Random(1)
    for values, problem in [
        ([str(uuid.UUID(int=rng.getrandbits(128))) for _ in range(2000)], "the handle would have"),
        ([1] * 10_001, "a list has 10001 items"),
    ]:
        placeholders = ",".join(f"${number + 1}" for number in range(len(values)))
        response = backend.post(f"select id from items where name in ({placeholders})", *values)
        assert response.status_code == 413 and problem in response.text, response.text


@only("postgres")
def test_another_text_of_a_form_runs_as_written_and_is_not_analysed(app, backend, cluster):
    app.stop()
    app.sql(f"alter database {app.db.info.dbname} set log_statement = 'all'")
    app.start()
    log = Path(cluster.folder) / "log"

    def logged(sql, *params):
        start = log.stat().st_size
        backend.live(sql, *params)
        return log.read_bytes()[start:].decode().replace(" ", "")

    sql = "select count(*) as n from items where org in ({}) and name = '{}' and big in ({})"
    # The monitor's queries have the bare name among their parameters.
    probe = "pg_temp._tidings_probe"
    assert probe in logged(sql.format("$1", "closed", "1"), 1)
    statements = logged(sql.format("$1, $2", "open", "1, -2"), 1, 2)
    assert "orgin($1,$2)andname='open'andbigin(1,-2)" in statements
    assert probe not in statements


@only("postgres")
def test_a_literal_keeps_its_type_and_its_errors(app, backend):
    app.sql("insert into items (id, org, done) values (1, 2, true)")
    for test, count in [
        ("org = 2.0", 1),
        ("org = 2.5", 0),
        ("org < 5000000000", 1),
        ("org in (2, 5000000000)", 1),
        ("org = '2'", 1),
        ("org = ' 2'", 1),
        ("done = 'yes'", 1),
        ("done = 't'", 1),
        ("done = false", 0),
    ]:
        assert len(rows(backend.live(f"select id from items where {test}"))) == count, test
    app.expected_warnings.append("could not run the query")
    for test, params, code, problem in [
        ("name = 7", [], "bad-body", "text = integer"),
        ("day = 'soon'", [], "bad-body", "invalid input syntax for type date"),
        ("day = 'today'", [], "bad-body", "reads the clock"),
        ("id in ($1, $2) and org = $3", [1, 2, "x"], "bad-parameter", "`$3` must be an integer"),
        ("org = 1 and day = $1", ["soon"], "bad-parameter", "`$1` is invalid"),
    ]:
        response = backend.post(f"select id from items where {test}", *params)
        error = response.json()["error"]
        assert error["code"] == code and problem in response.text, response.text


def test_a_column_keeps_its_name_and_a_group_its_expression(app, backend):
    app.sql("insert into items (id, org) values (1, 1), (2, 2)")
    for sql in [
        "select org = 1 from items where id = 1",
        "select org = 1 as own, count(*) as n from items where id > 0 group by org = 1 order by 1",
    ]:
        assert rows(backend.live(sql)) == app.select(sql)


@any_database
def test_a_name_is_one_short_line(backend):
    assert backend.post("select id from items", name="GET /items").is_success
    for name in ["", "a\nb", "a" * 201]:
        assert "`name` must be" in backend.post("select id from items", name=name).text
