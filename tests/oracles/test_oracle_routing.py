"""Generated joins equal the database after every commit, so no dependency is missed.

For a long run, set TIDINGS_TEST_COMPARISONS=1000000 and TIDINGS_TEST_SEED, and pass `-s`.
It is divided into tests that each have their own seed, and so their own queries.
"""

import math
import os
import random
import sqlite3
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass

import pytest
from live import Client, seq
from query_cases import Case, declare
from read_counts import assert_no_repairs
from sparse_queries import KEYS, USERS, Data, Generator, on_wire, tables_in
from waiting import PATIENCE_S, wait_for

SEED = int(os.environ.get("TIDINGS_TEST_SEED", "1"))
COMPARISONS = int(os.environ.get("TIDINGS_TEST_COMPARISONS", "10000"))
COMPARISONS_PER_SEED = min(COMPARISONS, 50_000)
QUERY_COUNT = 40
# The tables of each concurrent writer. They are disjoint, so that writers need no common locks.
WRITERS = [["tasks", "members"], ["projects", "users"], ["docs"]]
TICKS = """
[queries.tick]
sql = "select id, tick from ticks where id = :id"
policy = "true"
"""


@dataclass
class Subscription:
    user: str
    target: str
    case: Case
    is_ordered: bool
    expected: list | Counter | None = None

    def canonical(self, rows):
        rows = [tuple(row.items()) for row in rows]
        return rows if self.is_ordered else Counter(rows)


def generate(app, data):
    """Returns queries that have rows to begin with, and several subscriptions to each."""
    declared = []
    subscriptions = {}
    while len(declared) < QUERY_COUNT:
        query = Generator(data.rng, app.is_postgres).query()
        inputs = [{name: data.value(name) for name in query.parameters()} for _ in range(3)]
        users = USERS[:1] if query.policy == "true" else USERS
        cases = [(user, query.case(params, user)) for params in inputs for user in users]
        if any(app.select(case.reference) for _, case in cases):
            for user, case in cases:
                target = case.target(len(declared))
                subscriptions[user, target] = Subscription(user, target, case, query.is_ordered)
            declared.append(case)
    return declared, list(subscriptions.values())


class Oracle:
    def __init__(self, app, seed):
        self.app = app
        self.data = Data(app, random.Random(seed))
        self.writes = []
        self.tick = self.comparisons = self.changes = 0
        self.data.create()
        app.sql("""create table ticks (id integer primary key, tick integer);
                   insert into ticks values (1, 0), (2, 0)""")
        if app.is_postgres:
            app.sql(f"set jit = off; alter database {app.db.info.dbname} set jit = off; analyze")
            app.sql("alter table projects replica identity full")
            app.db.prepare_threshold = 5
        else:
            app.db.close()
            app.db = sqlite3.connect(
                app.folder / "app.db",
                timeout=PATIENCE_S,
                isolation_level=None,
                cached_statements=1000,
            )
            app.sql("pragma synchronous = off")
        declared, self.subscriptions = generate(app, self.data)
        app.env["TIDINGS_LIMITS_WEB_WATCHES_PER_SOCKET"] = "1000"
        app.start(declare(declared) + TICKS)
        self.clients = {}
        for user in USERS:
            targets = [entry.target for entry in self.subscriptions if entry.user == user]
            self.clients[user] = Client(app, "tick?id=1", "tick?id=2", *targets, sub=user)
        self.current = self.evaluate()
        self.compare([])

    def evaluate(self, write=""):
        """Returns the database's rows for each subscription after `write`."""
        # Postgres prepares one statement for each table, and one for all of them.
        tables = tables_in(write) if len(tables_in(write)) == 1 else set(KEYS)
        stale = [entry for entry in self.subscriptions if tables & tables_in(entry.case.reference)]
        statements = [entry.case.reference for entry in stale]
        if self.app.is_postgres:
            lists = (f"(select json_agg(result) from ({sql}) result)" for sql in statements)
            results = self.app.db.execute(f"select {', '.join(lists)}", prepare=True).fetchone()
        else:
            results = (
                [{name: on_wire(row[name]) for name in row} for row in self.app.select(sql)]
                for sql in statements
            )
        for entry, rows in zip(stale, results, strict=True):
            entry.expected = entry.canonical(rows or [])
        return [entry.expected for entry in self.subscriptions]

    def request_positions(self):
        """Changes two results of each client, which makes the server send all its positions."""
        self.tick += 1
        self.app.sql(f"update ticks set tick = {self.tick}")
        for client in self.clients.values():
            while client.pending or client.states["query:tick?id=1"][-1][0]["tick"] < self.tick:
                client.next("ack", "snapshot", "patch")
        return seq(client.cursors["query:tick?id=1"])

    def settle(self):
        for client in self.clients.values():
            while not all(client.states.values()):
                client.next("snapshot")
        position = self.request_positions()

        def is_settled():
            self.request_positions()
            return all(
                seq(cursor) >= position
                for client in self.clients.values()
                for cursor in client.cursors.values()
            )

        # Most reads end sooner than `wait_for` would try again.
        wait_for(lambda: is_settled() or is_settled())

    def compare(self, history):
        """Clients may skip states of `history`, but must keep its order and reach its end."""
        self.settle()
        history = [self.current, *history]
        self.current = history[-1]
        for entry, *states in zip(self.subscriptions, *history, strict=True):
            shown = self.clients[entry.user].states[f"query:{entry.target}"]
            remaining = states
            for rows in map(entry.canonical, shown):
                assert rows in remaining, self.report("shows a false state", entry, rows, states)
                remaining = remaining[remaining.index(rows) :]
            assert rows == states[-1], self.report("missed a change", entry, rows, states)
            del shown[:-1]
            self.comparisons += 1
            self.changes += states[0] != states[-1]

    def report(self, problem, entry, rows, states):
        lines = [f"{entry.target} of {entry.user} {problem}", entry.case.sql]
        lines += [f"policy: {entry.case.policy}", f"received: {rows}"]
        lines += dict.fromkeys(f"earlier:  {state}" for state in states[:-1])
        lines += [f"expected: {states[-1]}", "last writes:", *self.writes[-len(states) - 8 :]]
        return "\n".join(lines)

    def execute(self, connection, script):
        # Unlike `executescript`, this leaves a transaction open.
        for statement in script.split("; "):
            is_sqlite_begin = statement == "begin" and not self.app.is_postgres
            connection.execute("begin immediate" if is_sqlite_begin else statement)

    def write(self):
        self.writes.append(self.data.transaction(list(KEYS)))
        self.execute(self.app.db, f"begin; {self.writes[-1]}; commit")
        self.compare([self.evaluate(self.writes[-1])])

    def write_concurrently(self, disturb):
        """Runs overlapping transactions, whose results are known from a rolled-back rehearsal."""
        plan = []
        history = []
        self.execute(self.app.db, "begin")
        for tables in self.data.rng.choices(WRITERS, k=15):
            # TRUNCATE is not MVCC-safe, and its lock could deadlock with a read and our turns.
            script = self.data.transaction(tables).replace("truncate", "delete from")
            self.writes.append(script)
            self.execute(self.app.db, script)
            plan.append((tables, script, self.data.rng.choice([0, 0.001, 0.004, 0.015])))
            history.append(self.evaluate(script))
        self.execute(self.app.db, "rollback")
        turns = [threading.Event() for _ in range(len(plan) + 1)]
        turns[0].set()

        def run_writer(own_tables):
            with closing(self.app.connect()) as connection:
                for turn, (tables, script, jitter_s) in enumerate(plan):
                    if tables is own_tables:
                        assert self.app.is_postgres or turns[turn].wait(PATIENCE_S)
                        self.execute(connection, f"begin; {script}")
                        assert turns[turn].wait(PATIENCE_S)
                        time.sleep(jitter_s)
                        connection.execute("commit")
                        turns[turn + 1].set()

        with ThreadPoolExecutor() as pool:
            writers = pool.map(run_writer, WRITERS)
            if disturb:
                turns[5].wait(PATIENCE_S)
                disturb()
            list(writers)
        self.writes.append(f"-- the last {len(plan)} were concurrent")
        self.compare(history)

    def resume(self):
        self.writes.append("-- resumed")
        for client in self.clients.values():
            client.socket.close()
            client.connect()

    def crash(self):
        self.writes.append("-- killed")
        assert_no_repairs(self.app)
        self.app.stop()
        self.app.start()
        self.resume()


@pytest.mark.parametrize("seed", range(SEED, SEED + math.ceil(COMPARISONS / COMPARISONS_PER_SEED)))
def test_results_equal_the_database_after_every_commit(app, seed):
    oracle = Oracle(app, seed)
    phases = [None, oracle.crash, oracle.resume, None]
    for number, disturb in enumerate(phases, 1):
        oracle.write_concurrently(disturb)
        while oracle.comparisons < COMPARISONS_PER_SEED * number / len(phases):
            oracle.write()
    print(f"seed {seed}: {oracle.comparisons} comparisons, {oracle.changes} changed results")
    assert_no_repairs(app)
