"""Generated queries whose names shadow each other equal the database, also through migrations."""

import json
import os
import random
import re
import sqlite3
from dataclasses import dataclass, replace

import psycopg
from live import OUTDATED_QUERY
from psycopg.types.string import TextLoader
from query_cases import (
    FAILED,
    FALLBACK,
    Case,
    Subscriber,
    assert_none,
    declare,
    describe,
    type_errors,
)
from waiting import wait_for

SEED = int(os.environ.get("TIDINGS_TEST_SEED", "1"))
QUERY_COUNT = int(os.environ.get("TIDINGS_TEST_QUERIES", "30"))
VIEW = "select id as id, team as score, label as label from docs where id > 1"
SCHEMA = f"""
create table docs (id integer primary key, team integer not null, score integer, label text);
create table team (id integer primary key, docs integer, label text not null);
create table members (id integer primary key, team integer, login text not null);
create view recent as {VIEW};
create table migrations (id integer primary key);
create view schema_version as select 0 as version;
"""
TABLES = {
    "docs": {"id": int, "team": int, "score": int, "label": str},
    "team": {"id": int, "docs": int, "label": str},
    "members": {"id": int, "team": int, "login": str},
}
VIEWS = {"recent": {"id": int, "score": int, "label": str}}
RELATION_NAMES = [*TABLES, *VIEWS, "score"]
COLUMN_NAMES = ["id", "team", "docs", "score", "label", "login"]

# Each migration, and the one that restores the schema.
MIGRATIONS = [
    ("alter table team add team integer", "alter table team drop column team"),
    ("alter table members add score integer", "alter table members drop column score"),
    ("alter table docs drop column score", "alter table docs add score integer"),
    ("alter table members rename team to docs", "alter table members rename docs to team"),
    ("alter table team rename label to login", "alter table team rename login to label"),
    (
        "drop view recent; create view recent as select m.id as id, t.id as score, "
        "m.login as label from team t left join members m on m.id = t.docs",
        f"drop view recent; create view recent as {VIEW}",
    ),
]

# Each policy, and its meaning in SQL whose names no query can capture.
POLICIES = [
    ("true", "true"),
    ("claims.teams contains {column}", "{column} in (1, 2)"),
    (
        "{column} in (select team from members where login = claims.sub)",
        "{column} in (select own.team from {schema}.members own where own.login = claims.sub)",
    ),
    (
        "exists (select 1 from team own where docs = {column} and label = claims.sub)",
        "exists (select 1 from {schema}.team own "
        "where own.docs = {column} and own.label = claims.sub)",
    ),
]


@dataclass
class Source:
    """An item of a FROM clause. Its first column is an integer."""

    relation: str
    alias: str
    columns: dict

    def __str__(self):
        return self.alias if self.relation == self.alias else f"{self.relation} as {self.alias}"

    def first_column(self):
        return f"{self.alias}.{next(iter(self.columns))}"


class Generator:
    """Writes one query, which the database may reject. A scope is a list of visible sources."""

    def __init__(self, rng, is_postgres):
        self.rng = rng
        self.is_postgres = is_postgres
        self.relations = TABLES | VIEWS
        self.params = {}

    def one_of(self, *options):
        return self.rng.choice(options)()

    def column(self, scope, kind=int):
        columns = [
            (source.alias, name)
            for source in scope
            for name in source.columns
            if source.columns[name] is kind
        ]
        if not columns:
            return "lower('ANN')"
        alias, name = self.rng.choice(columns)
        is_unique = sum(name in source.columns for source in scope) == 1
        return name if self.rng.random() < (0.7 if is_unique else 0.2) else f"{alias}.{name}"

    def parameter(self):
        name = f"p{len(self.params)}"
        self.params[name] = self.rng.randrange(4)
        return f":{name}"

    def subquery(self, outer, depth, select):
        """A correlated subquery. `select` gives its select list from its source."""
        source = self.source([], 0)
        scope = [source, *(other for other in outer if other.alias != source.alias)]
        condition = f"{self.column([source])} = {self.column(outer)}"
        if self.rng.random() < 0.4:
            condition += f" or {self.condition(scope, depth - 1)}"
        return f"(select {select(source)} from {source} where {condition})"

    def condition(self, scope, depth):
        negation = self.rng.choice(["", "", "not "])
        operator = self.rng.choice(["=", "<>", "<=", ">="])
        column = self.column(scope)
        if depth > 0 and self.rng.random() < 0.5:
            subquery = self.subquery(scope, depth, lambda source: self.column([source]))
            return self.rng.choice(
                [f"{negation}exists {subquery}", f"{column} {negation}in {subquery}"]
            )
        return self.one_of(
            lambda: f"{self.rng.choice(scope).first_column()} {operator} {self.parameter()}",
            lambda: f"{self.rng.choice(scope).first_column()} = {self.parameter()}",
            lambda: f"{column} {operator} {self.column(scope)}",
            lambda: f"({column} is {negation}null or {self.column(scope, str)} = 'ann')",
        )

    def expression(self, scope, kind, depth):
        column = self.column(scope, kind)
        if self.rng.random() < 0.55:
            return column
        if kind is int and depth > 0 and self.rng.random() < 0.4:
            return self.subquery(scope, depth, self.aggregate)
        other = self.column(scope, kind)
        return self.one_of(
            lambda: f"coalesce({column}, {other})",
            lambda: f"nullif({column}, {other})",
            lambda: f"{column} {'+' if kind is int else '||'} {other}",
            lambda: f"case when {self.condition(scope, 0)} then {column} end",
            lambda: f"case when {self.condition(scope, 0)} then {column} else {other} end",
        )

    def aggregate(self, source):
        # No migration removes a first column, so the aggregate cannot move to an outer query.
        column = source.first_column()
        return self.rng.choice(["count(*)", f"max({column})", f"cast(sum({column}) as integer)"])

    def json_aggregate(self, source):
        members = f"'id', {source.first_column()}, 'label', {self.column([source], str)}"
        if self.is_postgres:
            # An update moves a row, and the sampling check would repair the list's order.
            item = f"json_build_object({members})"
            return f"json_agg({item} order by {item}::text)"
        return f"json_group_array(json_object({members}))"

    def output_columns(self):
        names = self.rng.sample(COLUMN_NAMES, 3)
        return dict(zip(names, [int, self.rng.choice([int, str]), int], strict=True))

    def source(self, siblings, depth):
        taken = [source.alias for source in siblings]
        alias = self.rng.choice([name for name in RELATION_NAMES if name not in taken])
        if depth > 0 and self.rng.random() < (0.5 if siblings else 0.25):
            columns = self.output_columns()
            outer = siblings if self.is_postgres and self.rng.random() < 0.7 else []
            sql = self.select(self.source([], 0), columns, depth - 1, outer)
            return Source(f"lateral ({sql})" if outer else f"({sql})", alias, columns)
        name = self.rng.choice(list(self.relations))
        if name not in taken and self.rng.random() < 0.4:
            alias = name
        return Source(name, alias, self.relations[name])

    def joins(self, first, depth):
        """Returns a FROM clause and its scope."""
        sql = str(first)
        scope = [first]
        for _ in range(self.rng.randint(0, 2 if depth > 0 else 1)):
            source = self.source(scope, depth)
            kind = self.rng.choice(["inner", "inner", "left", "left", "right", "full"])
            shared = [
                name for name in source.columns if first.columns.get(name) is source.columns[name]
            ]
            if shared and self.rng.random() < 0.35:
                condition = f"using ({self.rng.choice(shared)})"
            else:
                condition = f"on {self.column(scope)} = {source.first_column()}"
            sql += f" {kind} join {source} {condition}"
            scope.append(source)
        return sql, scope

    def select(self, first, columns, depth, outer=(), is_outermost=False):
        tables, scope = self.joins(first, depth)
        condition = self.condition(scope, depth) if self.rng.random() < 0.7 else "true"
        if outer:
            condition += f" and {self.column(scope)} <= {self.column(outer)}"
        if is_outermost:
            condition += " and POLICY"
        is_grouped = self.rng.random() < 0.25
        items = []
        for position, (name, kind) in enumerate(columns.items()):
            if is_grouped and position >= 2:
                aggregate = self.json_aggregate if kind is list else self.aggregate
                expression = aggregate(self.rng.choice(scope))
            elif kind is list:
                expression = self.subquery(scope, depth, self.json_aggregate)
            else:
                expression = self.expression(scope, kind, depth)
            items.append(f"{expression} as {name}")
        grouping = " group by 1, 2" if is_grouped else ""
        return f"select {', '.join(items)} from {tables} where {condition}{grouping}"

    def case(self, form):
        sql = ""
        first = self.source([], 1) if form != "cte" else None
        if form == "cte":
            name = self.rng.choice(RELATION_NAMES)
            columns = self.output_columns()
            sql = f"with {name} as ({self.select(self.source([], 0), columns, 0)}) "
            self.relations[name] = columns
            first = Source(name, self.rng.choice(RELATION_NAMES), columns)
        columns = self.output_columns() | ({"items": list} if form == "json" else {})
        if form == "star":
            # Only a subquery can have `*`.
            star = self.rng.choice(["*", f"{first.alias}.*"])
            first = replace(first, relation=f"(select {star} from {first})")
        sql += self.select(first, columns, 2 if form == "plain" else 1, is_outermost=True)
        if form == "union":
            operator = self.rng.choice(["union", "union all"])
            sql += f" {operator} {self.select(first, columns, 0, is_outermost=True)}"
        if form != "json":
            sql += " order by 1, 2 desc, 3" + self.rng.choice(["", " limit 4"])
        policy, meaning = (
            template.format(
                column=first.first_column(), schema="public" if self.is_postgres else "main"
            )
            for template in self.rng.choice(POLICIES)
        )
        reference = sql.replace("POLICY", meaning)
        options = f"unfiltered_tables = {list(TABLES)}"
        return Case(sql.replace(" and POLICY", ""), self.params, policy, reference, options)


def expected(app, case, user):
    try:
        rows = replace(case, reference=case.reference.replace("claims.sub", repr(user))).expected(
            app
        )
    except (
        sqlite3.OperationalError,
        psycopg.ProgrammingError,
        psycopg.DataError,
        psycopg.NotSupportedError,
    ):
        return FAILED
    for row in rows:
        if "items" in row and not app.is_postgres:
            row["items"] = json.loads(row["items"])
    return rows


def generate(app, rng):
    """Returns queries that the database accepts, and that have rows to begin with."""
    forms = ["plain", "cte", "union", "json", "star"]
    cases = []
    while len(cases) < QUERY_COUNT:
        case = Generator(rng, app.is_postgres).case(forms[len(cases) % len(forms)])
        if expected(app, case, "ann") not in (FAILED, []):
            cases.append(case)
    return cases


def write(app, rng, table):
    key = rng.randrange(6)
    if rng.random() < 0.2:
        app.sql(f"delete from {table} where id = {key}")
        return
    values = {}
    for name, *_ in app.db.execute(f"select * from {table} limit 0").description[1:]:
        is_text = name in ("label", "login")
        choices = ["'ann'", "'ann'", "'bob'"] if is_text else ["0", "1", "2", "3"]
        is_required = name == "team" if table == "docs" else is_text
        values[name] = rng.choice(choices if is_required else [*choices, "null"])
    changed = rng.choice(list(values))
    app.sql(f"""insert into {table} values ({key}, {", ".join(values.values())})
                on conflict (id) do update set {changed} = {values[changed]}""")


def migrate(app, script, version):
    """Returns once the server has planned its queries for the new schema."""
    begin = "begin" if app.is_postgres else "begin immediate"
    kind = "text" if version % 2 else "int"
    app.sql(f"""{begin}; {script}; drop view schema_version;
                create view schema_version as select cast(0 as {kind}) as version; commit""")
    wait_for(lambda: f'"name":"version","type":"{kind}"' in app.http.get("/v1/queries").text)
    # A migration need not advance the position that subscribers wait for, but a write does.
    app.sql(f"insert into migrations values ({version})")


def canonical(value, is_ordered=False):
    """Sorts the lists whose order SQL leaves open."""
    if isinstance(value, dict):
        return {name: canonical(member) for name, member in value.items()}
    if isinstance(value, list) and not is_ordered:
        return sorted(map(canonical, value), key=repr)
    return value


def compare(app, subscribers):
    """Yields the number of each query that is wrong, with the reason."""
    queries = describe(app)
    for subscriber in subscribers:
        for number, rows in enumerate(subscriber.results()):
            case = subscriber.cases[number]
            user = subscriber.claims["sub"]
            wanted = expected(app, case, user)
            is_ordered = "order by 1" in case.sql
            if canonical(rows, is_ordered) != canonical(wanted, is_ordered):
                yield number, f"{user} received {rows}\n  expected {wanted}"
            elif rows != FAILED:
                for error in type_errors(queries[f"q{number}"]["columns"], rows):
                    yield number, error
    for line in app.log().splitlines():
        if FALLBACK in line:
            yield int(re.search(r"\bq(\d+)\b", line)[1]), line


def test_generated_queries_equal_the_database_through_writes_and_migrations(app):
    print("TIDINGS_TEST_SEED", SEED)
    rng = random.Random(SEED)
    app.sql(SCHEMA)
    if app.is_postgres:
        # Without its column, a name can refer to a whole row, which is sent as text.
        app.db.adapters.register_loader("record", TextLoader)
        # Tables without statistics look large enough for Postgres to compile these queries.
        app.sql(f"set jit = off; alter database {app.db.info.dbname} set jit = off")
    for table in [*TABLES] * 12:
        write(app, rng, table)
    cases = generate(app, rng)
    declared = [*cases, Case("select version, id from schema_version left join migrations on true")]
    app.env["TIDINGS_DATABASE_VALUES"] = "json"
    app.start(declare(declared))
    subscribers = [Subscriber(app, cases, sub=user, teams=[1, 2]) for user in ["ann", "bob"]]
    failures = {}

    def check(step):
        for number, reason in compare(app, subscribers):
            failures.setdefault(number, f"q{number} {declared[number]}\n  {step}: {reason}")

    def write_and_check(step, tables):
        # One table at a time, so that a write to another cannot hide a missing dependency.
        for table in tables:
            for _ in range(4):
                write(app, rng, table)
            check(f"{step}, after writes to {table}")

    check("first schema")
    write_and_check("first schema", TABLES)
    app.expected_warnings += OUTDATED_QUERY
    restore = "select 1"
    for version, (migration, inverse) in enumerate(rng.sample(MIGRATIONS, len(MIGRATIONS)), 1):
        migrate(app, f"{restore}; {migration}", version)
        check(migration)
        write_and_check(migration, rng.sample(list(TABLES), 2))
        restore = inverse
    assert_none(list(failures.values()))
