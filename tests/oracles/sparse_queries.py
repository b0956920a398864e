"""Random queries and writes over tables in which a value matches about one row.

A result depends on few rows, so an unrelated write rarely hides a missed one by causing a read.
All relations have the same columns, and each table's key is a nullable reference in the others.
"""

import re
import uuid
from dataclasses import dataclass
from functools import cache
from itertools import count

from query_cases import Case

KEYS = {
    "tasks": ["id"],
    "projects": ["id"],
    "users": ["login"],
    "docs": ["uid"],
    "members": ["id", "login"],
}
# The number of distinct values in each column.
DOMAINS = {"id": 16, "ref": 16, "team": 4, "score": 5, "login": 16, "uid": 16}
COLUMNS = list(DOMAINS)
LINKS = [("id", "ref"), ("ref", "id"), ("login", "login"), ("uid", "uid")] * 2
LINKS += [("id", "id"), ("ref", "ref"), ("id", "team"), ("team", "team")]
VIEWS = {
    "scored": "select id, ref, team, score, login, uid from tasks where score > 0",
    "owned": """select d.id, u.ref, d.team, u.score, d.login, d.uid
        from docs d left join users u on u.login = d.login""",
    "planned": """select s.id, s.ref, p.team, s.score, p.login, s.uid
        from scored s join projects p on p.id = s.ref""",
}
# The first three can be gates, if a parameter fixes `root.team`.
POLICIES = [
    "root.team in (select own.team from members own where own.login = claims.sub)",
    "exists (select 1 from members own where own.team = root.team and own.login = claims.sub)",
    "not exists (select 1 from members own join projects barred on barred.id = own.id "
    "where barred.team = root.team and own.login = claims.sub)",
    "root.login = claims.sub "
    "or root.team in (select own.team from members own where own.login = claims.sub)",
    "root.score in (select own.score from members own where own.login = claims.sub)",
]
USERS = ["u0", "U1"]


class Data:
    """The schema, its values and writes to it."""

    def __init__(self, app, rng):
        self.app = app
        self.rng = rng

    def create(self):
        binary = "uuid" if self.app.is_postgres else "blob"
        for table, key in KEYS.items():
            self.app.sql(f"""create table {table} (id integer, ref integer, team integer,
                score integer, login text, uid {binary}, note text, primary key ({", ".join(key)}));
                {self.insert(table, 24)}""")
        for name, sql in VIEWS.items():
            self.app.sql(f"create view {name} as {sql}")

    def value(self, column):
        number = self.rng.randrange(DOMAINS.get(column, 100))
        if column == "uid":
            return uuid.UUID(int=number) if self.app.is_postgres else bytes([number, 255])
        return f"{'uU'[number % 2]}{number}" if column in ("login", "note") else number

    def cell(self, table, column):
        if column not in KEYS[table] and self.rng.random() < 0.12:
            return "null"
        if (table, column) == ("members", "login") and self.rng.random() < 0.25:
            return literal(self.rng.choice(USERS))
        return literal(self.value(column))

    def insert(self, table, row_count):
        rows = (
            ", ".join(self.cell(table, column) for column in [*COLUMNS, "note"])
            for _ in range(row_count)
        )
        return f"insert into {table} values ({'), ('.join(rows)}) on conflict do nothing"

    def statement(self, table):
        names = ", ".join(KEYS[table])
        keys = self.app.select(f"select {names} from {table} order by {names}")
        if len(keys) < 6:
            return self.insert(table, 16)
        key = {name: literal(value) for name, value in self.rng.choice(keys).items()}
        row = f"({names}) = ({', '.join(key.values())})"
        part = self.rng.choice(KEYS[table])
        moved = key | {part: self.cell(table, part)}
        is_free = (
            f"not exists (select 1 from {table} where ({names}) = ({', '.join(moved.values())}))"
        )
        column = self.rng.choice([name for name in [*COLUMNS, "note"] if name not in key])
        update = f"update {table} set {column} = {self.cell(table, column)}"
        weights = {
            f"{update} where {row}": 45,
            self.insert(table, 1): 35 if len(keys) < 24 else 0,
            f"delete from {table} where {row}": 9,
            f"update {table} set {part} = {moved[part]} where {row} and {is_free}": 15,
            f"{update} where {row}; delete from {table} where {row}": 1,
            f"{update} where score = {self.value('score')}": 3,
            f"delete from {table}": 0.3,
            f"{'truncate' if self.app.is_postgres else 'delete from'} {table}": 0.3,
        }
        return self.rng.choices(list(weights), list(weights.values()))[0]

    def transaction(self, tables):
        length = self.rng.choices([1, 2, 5], [16, 3, 1])[0]
        return "; ".join(self.statement(self.rng.choice(tables)) for _ in range(length))


def literal(value):
    if isinstance(value, bytes):
        return f"x'{value.hex()}'"
    return str(value) if isinstance(value, int) else f"'{value}'"


@cache
def tables_in(sql):
    words = set(re.findall(r"\w+", sql))
    return (words & set(KEYS)).union(*(tables_in(VIEWS[view]) for view in words & set(VIEWS)))


def on_wire(value):
    return f"\\x{value.hex()}" if isinstance(value, bytes) else value


@dataclass
class Query:
    """SQL with the word POLICY where the server adds it. Parameters are named after columns."""

    template: str
    policy: str
    is_ordered: bool

    def parameters(self):
        return sorted(set(re.findall(r":(\w+)", self.template)))

    def case(self, params, user):
        reference = self.template.replace("POLICY", f"({self.policy})")
        reference = reference.replace("claims.sub", literal(user))
        for name, value in params.items():
            reference = reference.replace(f":{name}", literal(value))
        sql = self.template.replace(" and POLICY", "")
        return Case(sql, params, self.policy, reference, f"unfiltered_tables = {list(KEYS)}")


class Generator:
    """Writes one query. A scope maps each alias to the columns that identify its rows."""

    def __init__(self, rng, is_postgres):
        self.rng = rng
        self.pick = rng.choice
        self.is_postgres = is_postgres
        self.relations = [*KEYS] * 3 + [*VIEWS]
        self.aliases = (f"t{number}" for number in count())

    def chance(self, probability):
        return self.rng.random() < probability

    def column(self, scope, names=COLUMNS):
        return f"{self.pick(list(scope))}.{self.pick(names)}"

    def link(self, alias, scope, is_equality=False):
        own, other = self.pick(LINKS)
        parent = self.pick(list(scope))
        sql = " = ".join(self.rng.sample([f"{alias}.{own}", f"{parent}.{other}"], 2))
        if is_equality or self.chance(0.8):
            return sql
        return self.pick(
            [
                f"{alias}.id = {parent}.id and {alias}.login = {parent}.login",
                f"{alias}.team = {parent}.team and {alias}.score = {self.column(scope, ['score'])}",
                f"({sql} or {self.link(alias, scope)})",
                f"({sql} or {alias}.{own} is null)",
                f"{sql} and {alias}.score <= {parent}.score",
                f"{alias}.id = coalesce({parent}.ref, 0)",
                sql.replace("=", "is not distinct from"),
            ]
        )

    def parameter(self, scope):
        # A parameter cannot be a SQLite blob.
        name = self.pick(["team"] * 9 + ["id", "ref", "login"] + ["uid"] * self.is_postgres)
        return f"{self.column(scope, [name])} = :{name}"

    def condition(self, scope, depth):
        negation = self.pick(["", "", "not "])
        if self.chance(0.15):
            return f"{negation}({self.condition(scope, depth)} or {self.condition(scope, 0)})"
        if depth and self.chance(0.35):
            return f"{negation}exists (select 1 {self.body(depth - 1, scope)[0]})"
        if depth and self.chance(0.5):
            return self.membership(scope, depth, negation)
        score = self.column(scope, ["score"])
        return self.pick(
            [
                f"{score} {self.pick(['<', '>', '<>', '>=', '='])} {self.pick([1, 2, 3])}",
                f"{score} {negation}in (0, 2, 3)",
                f"coalesce({score}, 0) < 3",
                f"{self.column(scope)} is {self.pick(['', 'not '])}null",
                self.parameter(scope),
                f"{self.scalar(scope, depth) if depth else score} > 0",
            ]
        )

    def membership(self, scope, depth, negation=""):
        own, other = self.pick(LINKS)
        body, inner = self.body(depth - 1, scope if self.chance(0.2) else None, has_input=True)
        return (
            f"{self.column(scope, [other])} {negation}in "
            f"(select {self.column(inner, [own])} {body})"
        )

    def aggregate(self, scope, name="score"):
        column = self.column(scope, [name])
        if name == "uid" and self.is_postgres:
            return f"cast(min(cast({column} as text)) as uuid)"
        if name != "score":
            return f"{self.pick(['min', 'max'])}({column})"
        forms = ["count(*)", "count({})", "count(distinct {})", "cast(sum({}) as integer)"]
        return self.pick([*forms, "max({})", "count(*) filter (where {} > 1)"]).format(column)

    def scalar(self, scope, depth):
        if self.chance(0.15):
            test = self.membership(scope, depth)
            return f"case ({test}) when true then 1 when false then 0 end"
        body, inner = self.body(depth - 1, scope)
        if self.chance(0.7):
            return f"(select {self.aggregate(inner)} {body})"
        order = self.sort_term(self.column(inner))
        return f"(select {self.column(inner, ['score'])} {body} order by {order}, 1 limit 1)"

    def source(self, depth):
        if depth and self.chance(0.04):
            return f"({self.set_operation(COLUMNS)})"
        if depth and self.chance(0.2):
            return f"({self.select(COLUMNS, depth - 1)[0]})"
        return self.pick(self.relations)

    def join(self, scope, depth):
        """Adds a source to `scope`, and returns its JOIN clause."""
        alias = next(self.aliases)
        source = self.source(depth)
        kind = self.pick(["inner", "left"] * 4 + ["right", "full"])
        condition = f"on {self.link(alias, scope, is_equality=kind == 'full')}"
        if depth and self.is_postgres and kind in ("inner", "left") and self.chance(0.25):
            source = f"lateral ({self.select(COLUMNS, depth - 1, scope)[0]})"
            condition = "on true"
        elif len(scope) == 1 and self.chance(0.15):
            condition = f"using ({self.pick(['id', 'login', 'uid', 'team, score'])})"
        elif self.chance(0.3):
            condition += f" and {self.condition([*scope, alias], 0)}"
        scope[alias] = KEYS.get(source, COLUMNS)
        return f" {kind} join {source} {alias} {condition}"

    def body(self, depth, outer=None, has_input=False, is_outermost=False):
        """Returns FROM and WHERE, and their scope."""
        first = "root" if is_outermost else next(self.aliases)
        source = self.source(depth)
        scope = {first: KEYS.get(source, COLUMNS)}
        sql = f"from {source} {first}"
        for _ in range(self.pick([0, 1, 1, 2] if is_outermost else [0, 0, 0, 1])):
            sql += self.join(scope, depth)
        conditions = []
        if outer:
            conditions.append(self.link(self.pick(list(scope)), outer))
        elif is_outermost and self.chance(0.2):
            body, inner = self.body(0, has_input=True)
            exists = f"exists (select 1 {body} and {self.link(first, inner)})"
            either = f"({self.parameter(scope)} or {self.pick([exists, self.parameter(scope)])})"
            conditions.append(self.pick([exists, either, self.membership(scope, 1)]))
        elif self.chance(0.93 if has_input or is_outermost else 0.15):
            conditions.append(self.parameter([first] if self.chance(0.7) else scope))
        if self.chance(0.45 if is_outermost else 0.3):
            conditions.append(self.condition(scope, depth))
        sql += f" where {' and '.join(conditions) or 'true'}"
        return sql + " and POLICY" * is_outermost, scope

    def sort_term(self, expression):
        nulls = self.pick(["", "", " nulls first", " nulls last"])
        return expression + self.pick(["", " desc"]) + nulls

    def select(self, names, depth, outer=None, is_outermost=False, is_branch=False):
        """Returns a SELECT, and whether it has an order, which is always total."""
        body, scope = self.body(depth, outer, is_outermost=is_outermost)
        items = {name: self.column(scope, [name]) for name in names}
        keys = [[f"{alias}.{name}" for name in key] for alias, key in scope.items()]
        order = [self.column(self.pick([scope, list(scope)[:1]]), [*COLUMNS, "score", "score"])]
        order = self.pick([order, order, ["1"], []]) + sum(keys, [])
        form = self.pick(["plain", "scalar", "group"] * 3 + ["distinct", "window", "total"])
        if form == "scalar" and depth:
            items["score"] = self.scalar(scope, depth)
        elif form == "window":
            window = f"partition by {self.column(scope)} order by {self.column(scope)}"
            items["score"] = f"{self.pick(['rank()', 'count(*)'])} over ({window})"
        elif form == "distinct":
            order = [str(position) for position in range(1, len(names) + 1)]
        elif form in ("group", "total"):
            chosen = self.rng.sample(list(items.values()), self.pick([1, 1, 2]))
            groups = self.pick([chosen, keys[0]]) if form == "group" else []
            grouped = {column.split(".")[1]: column for column in groups}
            items = {name: grouped.get(name) or self.aggregate(scope, name) for name in names}
            order = self.pick([[], [self.aggregate(scope)]]) + groups
            if groups:
                body += f" group by {', '.join(groups)}"
                body += f" having {self.aggregate(scope)} <> 1" * self.chance(0.3)
        columns = ", ".join(f"{expression} as {name}" for name, expression in items.items())
        sql = f"select {'distinct ' * (form == 'distinct')}{columns} {body}"
        if is_branch or not order or self.chance(0.15 if is_outermost else 0.6):
            return sql, False
        sql += f" order by {', '.join(map(self.sort_term, order))}"
        if not is_outermost or self.chance(0.6):
            sql += f" limit {self.pick([1, 2, 2, 3, 5]) if is_outermost or outer else 7}"
            sql += " offset 1" * self.chance(0.2)
        return sql, True

    def set_operation(self, names, is_outermost=False):
        operator = self.pick([" union ", " union all "] * 2 + [" except ", " intersect "])
        return operator.join(
            self.select(names, 0, is_outermost=is_outermost, is_branch=True)[0] for _ in range(2)
        )

    def query(self):
        prefix = ""
        if self.chance(0.15):
            prefix = f"with shared as ({self.select(COLUMNS, 0)[0]}) "
            self.relations += ["shared"] * 25
        elif self.chance(0.2):
            self.relations += [self.pick([*KEYS, *VIEWS])] * 25
        names = ["score", *self.rng.sample(["id", "ref", "login", "uid"], self.pick([1, 2]))]
        if self.chance(0.1):
            sql = self.set_operation(self.pick([names, ["score", "team"]]), is_outermost=True)
            is_ordered = False
        else:
            sql, is_ordered = self.select(names, self.pick([1, 1, 2]), is_outermost=True)
        has_policy = self.chance(0.3) and not re.search("except|intersect", sql)
        return Query(prefix + sql, self.pick(POLICIES) if has_policy else "true", is_ordered)
