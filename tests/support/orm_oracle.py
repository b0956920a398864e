"""Compares a page's rows with an ORM's own result, for the tests of the Python adapters."""

import json
import os
import random
import subprocess
from contextlib import contextmanager
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from uuid import UUID

import tidings
from live import Client
from recorder import Page, Recorder, add_token
from waiting import wait_for

SEED = int(os.environ.get("TIDINGS_TEST_SEED", "1"))
ROUNDS = int(os.environ.get("TIDINGS_ORM_ROUNDS", "4"))
USER = 7
START = datetime(2026, 1, 30, 23, tzinfo=UTC)
TITLES = ["tea", "Tea 100%", "it's $1 ? %s", "é\\\n", "7", ""]
TEXTS = ["", "NULL", 'a"=>"b", \\', "null\t\\n\n", "é 🍵", "{$&}"]
DURATIONS = [
    timedelta(0),
    timedelta(microseconds=-1),
    timedelta(days=1),
    timedelta(days=-2, hours=3, microseconds=500_000),
    timedelta(hours=23, minutes=59, seconds=59, microseconds=7),
    timedelta(days=10**6, microseconds=1),
]
UUIDS = [UUID(int=7**power) for power in (1, 44, 45)]

# Each reader can see the issues of the project in its claims.
ROW_SECURITY = """
create role {role};
grant select on issue to {role};
alter table issue enable row level security;
create policy own on issue
    using (project = (current_setting('request.jwt.claims', true)::json ->> 'project')::int);
"""
SET_CLAIMS = """select set_config('request.jwt.claims', '{"project": 2}', false)"""
TENANT = "create schema acme; create table acme.person (id int primary key, name text);"
TENANT += "insert into acme.person values (9, 'of acme')"


def random_issue(rng):
    microseconds = rng.choice([0, 7, 120_000, 999_999])
    return {
        "project": rng.randint(1, 2),
        "title": rng.choice(TITLES),
        "state": rng.choice(["open", "closed"]),
        "done": rng.random() < 0.4,
        "points": rng.randint(-3, 8),
        "big": rng.choice([0, -5, 2**40, 2**53 + 1]),
        # Their sums are exact, so they depend neither on the order nor on SQLite's version.
        "weight": rng.choice([None, 0.0, 0.125, -2.5, 1e6]),
        "price": Decimal(rng.choice(["0", "0.25", "-7.75", "12.5", "100"])),
        "rate": Decimal(rng.choice(["0", "0.00000012", "12.1", "-0.3", "0.00000005"])),
        "created": START + timedelta(hours=rng.randrange(72), microseconds=microseconds),
        "due": rng.choice([None, date(2026, 1, 31), date(2027, 2, 1)]),
        "alarm": time(rng.randrange(24), 5, 0, microseconds),
        "ref": rng.choice(UUIDS),
        "meta": {"kind": rng.choice(["bug", "7", 7, True, None, [1.5]]), "a": {"n": rng.random()}},
        "assignee_id": rng.choice([None, 1, 2, 3]),
    }


class Writer:
    """Random writes through an ORM's `insert`, `update` and `delete` of a table and an ID."""

    def __init__(self, orm):
        self.orm = orm
        self.rng = random.Random(SEED)
        self.issues = set()
        for id, name in enumerate(["ann", "bob", "cy"], start=1):
            orm.insert("person", id, {"name": name, "password": "hunter2"})
        for id in range(1, 17):
            self.write_issue(id)

    def write_issue(self, id):
        values = random_issue(self.rng)
        if id not in self.issues:
            self.issues.add(id)
            self.orm.insert("issue", id, values)
        elif self.rng.random() < 0.3:
            self.issues.remove(id)
            self.orm.delete("issue", id)
        else:
            self.orm.update("issue", id, dict(self.rng.sample(list(values.items()), 6)))

    def write(self):
        for _ in range(6):
            self.write_issue(self.rng.randint(1, 24))
        name = self.rng.choice(["ann", "bob", "dee"])
        self.orm.update("person", self.rng.randint(1, 3), {"name": name})


def serve(app, config=""):
    """Starts Tidings, and returns a client that can post SQL."""
    app.configure(f'[live]\ntables = ["*"]\n{config}')
    code, output = app.run("token", "add", "--sql")
    assert code == 0, output
    app.sql_token = output.split()[0]
    if "[recordings]" in config:
        app.recording_tokens = {flag: add_token(app, flag) for flag in ("--record", "--console")}
    app.start()
    return tidings.Client(app.url, app.sql_token)


@contextmanager
def row_mapper(js_client):
    """A function from a live query to its rows, which runs the JavaScript client's mapping."""
    command = ["node", js_client / "test/support/map-rows.js"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "encoding": "utf-8"}
    with subprocess.Popen(command, **pipes) as node:

        def rows_of(query):
            print(json.dumps(query), file=node.stdin, flush=True)
            return json.loads(node.stdout.readline())

        yield rows_of


def as_javascript(rows):
    """A form in which 1 equals 1.0, as on a page, but not true."""
    numbers = dict.fromkeys(["parse_int", "parse_float"], lambda text: float(text) + 0.0)
    return [json.dumps(row, sort_keys=True) for row in json.loads(json.dumps(rows), **numbers)]


def assert_stays_equal(app, queries, expected, rows_of, rounds=ROUNDS):
    """Subscribes to each named query, and compares it with `expected(name)` between writes."""
    page = Client(app, sub=USER)
    for name, query in queries.items():
        assert "hunter2" not in json.dumps(query), name
        scope = f"live:{query['handle']}"
        page.states[scope] = []
        page.apply(query | {"t": "snapshot", "scope": scope})
        page.subscribe(scope)
    always_empty = set(queries)
    with page.socket:
        for round in range(rounds + 1):
            if round:
                app.writer.write()
            for (name, query), rows in zip(queries.items(), page.settle(), strict=True):
                mapped = rows_of(query | {"rows": [{"row": row} for row in rows]})
                assert as_javascript(mapped) == as_javascript(expected(name)), (name, SEED, round)
                if rows:
                    always_empty.discard(name)
    assert always_empty == {name for name in queries if name.startswith("empty")}


def assert_lists_share_a_plan(app, live, by_ids, by_keys, expected, rows_of):
    """`by_ids` builds a query from a list of IDs. `by_keys` maps each function that builds one from
    a list of `(id, project)` to the length of its longest list."""
    statements = {}
    queries = {}

    def post(build, item, lengths):
        plans = set()
        for length in lengths:
            name = f"{build.__name__}: {length}"
            # The IDs that exist come last, so a list that is cut short misses their writes.
            statements[name] = build([item(id) for id in range(length, 0, -1)])
            queries[name] = live(statements[name])
            plans.add(app.metric("queries_statements"))
        assert len(plans) == 1, build.__name__

    post(by_ids, int, [20, 21, 101, 5000])
    for build, longest in by_keys.items():
        post(build, lambda id: (id, 1 + id % 2), [20, 21, longest])
    assert_stays_equal(app, queries, lambda name: expected(statements[name]), rows_of, rounds=2)


def assert_followed_exactly(app, statements):
    """Records pairs of SQL and values, and requires that the console has no finding about them."""
    recorder = Recorder(app, app.recording_tokens["--record"])
    entries = [{"sql": sql, "params": list(params)} for sql, params in statements]

    def console(path):
        response = app.http.get(f"/v1/console/{path}", headers=app.recording_tokens["--console"])
        return response.is_success and response.json()

    wait_for(lambda: console("activity"))
    page = Page(app, recorder.record(*entries, name="/page", duration_ms=0))
    findings = wait_for(lambda: console("route?name=/page"))["statements"]
    page.socket.socket.close()
    assert not findings, findings


def await_rows(app, query, expected):
    """Subscribes, and reads until the server's rows are `expected`."""
    page = Client(app, sub=USER)
    scope = f"live:{query['handle']}"
    page.states[scope] = []
    with page.socket:
        page.subscribe(scope)
        while page.states[scope][-1:] != [expected]:
            page.next("snapshot", "patch")
