"""Under random writes, disconnects and restarts, every client equals the database's result."""

import json
import os
import random
import sqlite3
from concurrent.futures import ThreadPoolExecutor

import psycopg
from live import STREAM_STOPPED, Client

SEED = int(os.environ.get("TIDINGS_TEST_SEED", "1"))
SCHEMA = """
create table tasks (id integer primary key, team integer, owner text, rank integer, done boolean,
                    score double precision, due timestamp, body text);
create table members (team integer, name text, primary key (team, name));
create view open_tasks as select id, team, owner, rank from tasks where not done;
"""
MEMBER = "t.team in (select team from members where name = claims.sub)"

# Each policy, and what it means in plain SQL.
POLICIES = {
    "true": "true",
    MEMBER: MEMBER,
    f"t.owner == claims.sub or {MEMBER}": f"t.owner = claims.sub or {MEMBER}",
    'claims.sub == "a" or claims.teams contains t.team': "claims.sub = 'a' or t.team in (0, 2)",
}
CONDITIONS = [
    *["team = :team", "team <> :team", "2 > team", "team not in (0, 2)", "rank in (1, 2, null)"],
    *["done", "not done", "done = false", "rank between 2 and 6", "rank >= 5", "rank is null"],
    *["owner = 'a'", "owner < 'b'", "owner like 'a%'", "score > 0", "body = 'short'"],
    *["body is not null", "team not in (select team from members where name = 'b')"],
    *["due > '2026-01-01'", "due <= '2026-01-01 00:00:00.5'", "due = 'infinity'", "done is true"],
    *["(rank, id) < (5, 30)", "(team, id) >= (:team, 20)", "(due, id) > ('2026-01-01', 30)"],
    "(team < :team or (team = :team and id < 30))",
]
ORDERS = [
    "rank",
    "rank desc",
    "rank nulls first",
    "owner desc nulls last",
    "score",
    "due desc",
    "done",
]
COMPLEX = [
    "select t.owner, count(*) as n, sum(rank) as total from tasks t "
    "where team = :team and POLICY group by t.owner order by 1",
    "select count(*) as n, max(rank) as top from tasks t where not done and POLICY",
    "select t.id, m.name from tasks t join members m on m.team = t.team "
    "where t.team = :team and POLICY order by 1, 2 limit 9",
    "select t.id from tasks t left join members m on m.team = t.team "
    "where m.name is null and POLICY order by 1",
    "select id, team, owner, rank from open_tasks t "
    "where POLICY order by rank, id limit 4 offset 1",
    "select distinct owner from tasks t where rank = 3 and POLICY order by 1",
    "select rank + 1 as n from tasks t where team = 0 and POLICY "
    "union all select rank from tasks t where team = :team and POLICY order by 1",
    "with t as (select * from tasks where done) "
    "select id, row_number() over (order by rank, id) as n from t where POLICY order by 2",
    "select id from tasks t where POLICY and exists "
    "(select 1 from members m where m.name = t.owner and m.team = :team) order by id",
]


def condition(rng, depth=2):
    if depth == 0 or rng.random() < 0.4:
        return rng.choice(CONDITIONS)
    left, right = condition(rng, depth - 1), condition(rng, depth - 1)
    return rng.choice([f"{left} and {right}", f"{left} or {right}", f"not ({left} and {right})"])


def scan(rng):
    columns = rng.choice(["id, rank, done", "owner, score", "id, body", "id as n, team"])
    order = ", ".join(rng.sample(ORDERS, rng.randint(1, 2)))
    limit = rng.choice(["", "limit 1", "limit 3", "limit 8"])
    where = f"({condition(rng)}) and POLICY"
    return f"select {columns} from tasks t where {where} order by {order} TIE {limit}"


def statement(rng):
    values = {
        "team": rng.randrange(3),
        "owner": rng.choice(["'a'", "'b'", "'B'", "'é'"]),
        "rank": rng.randrange(10),
        "done": rng.choice(["true", "false"]),
        "score": rng.choice([-1.5, 0, 0.1, 2]),
        "due": rng.choice(
            ["'2026-01-01'", "'2026-01-01 00:00:00.5'", "'0044-03-15 BC'", "'infinity'"]
        ),
        # Postgres stores the long one out of line, and omits it from later updates.
        "body": f"'{rng.randbytes(2000).hex()}'" if rng.random() < 0.15 else "'short'",
    }
    values = {name: "null" if rng.random() < 0.1 else str(it) for name, it in values.items()}
    key, column = rng.randrange(60), rng.choice(list(values))
    member = f"({rng.randrange(3)}, '{rng.choice('ab')}')"
    row = ", ".join(values.values())
    weights = {
        f"insert into tasks values ({key}, {row}) on conflict do nothing": 80,
        f"update tasks set {column} = {values[column]} where id = {key}": 80,
        f"update tasks set {column} = {values[column]} where id % 5 = {key % 5}": 10,
        f"update tasks set id = {rng.randrange(60)} where id = {key}": 10,
        f"delete from tasks where id = {key}": 15,
        f"delete from tasks where rank < {key % 4}": 2,
        f"insert into members values {member} on conflict do nothing": 8,
        f"delete from members where (team, name) = {member}": 5,
        "truncate members": 1,
    }
    return rng.choices(list(weights), list(weights.values()))[0]


def transact(db, rng):
    is_sqlite = isinstance(db, sqlite3.Connection)
    db.execute("begin immediate" if is_sqlite else "begin; set local lock_timeout = 50")
    try:
        for sql in [statement(rng) for _ in range(rng.randint(1, 5))]:
            db.execute(sql.replace("truncate", "delete from") if is_sqlite else sql)
        db.execute("commit")
    except sqlite3.IntegrityError, psycopg.IntegrityError, psycopg.errors.LockNotAvailable:
        db.execute("rollback")


def start(app, rng):
    """Returns each client with the plain SQL of its queries."""
    print("TIDINGS_TEST_SEED", SEED)
    app.sql(SCHEMA)
    queries = [
        (sql, rng.choice(list(POLICIES))) for sql in COMPLEX + [scan(rng) for _ in range(24)]
    ]
    config = ""
    for n, (sql, policy) in enumerate(queries):
        declared = sql.replace("POLICY", "true").replace("TIE", "")
        config += f"[queries.q{n}]\nsql = {json.dumps(declared)}\npolicy = {json.dumps(policy)}\n"
    app.start(config)
    plans = [query["plan"] for query in app.http.get("/v1/queries").json()["queries"]]
    assert plans.count("incremental") >= 8
    clients = {}
    for user, team in [("a", 1), ("b", 1), ("b", 2)]:
        names = [f"q{n}" + f"?team={team}" * (":team" in sql) for n, (sql, _) in enumerate(queries)]
        clients[Client(app, *names, sub=user, teams=[0, 2])] = [
            sql.replace("POLICY", f"({POLICIES[policy]})")
            .replace("TIE", ", t.id")
            .replace(":team", str(team))
            .replace("claims.sub", f"'{user}'")
            for sql, policy in queries
        ]
    return clients


def compare(app, clients, is_reconnecting=False):
    for client, queries in clients.items():
        for sql, rows in zip(queries, client.settle(is_reconnecting), strict=True):
            assert rows == app.select(sql), sql


def test_clients_show_only_committed_states_in_order(app):
    rng = random.Random(SEED)
    clients = start(app, rng)
    committed = {sql: [app.select(sql)] for queries in clients.values() for sql in queries}

    def write():
        for _ in range(rng.randint(1, 6)):
            transact(app.db, rng)
            for sql, states in committed.items():
                states.append(app.select(sql))

    for n, fault in enumerate(["none", "disconnect", "crash", "migrate", "disconnect", "stop"] * 2):
        write()
        away = {"none": [], "migrate": [], "disconnect": rng.sample(list(clients), 2)}.get(
            fault, clients
        )
        for client in away:
            client.socket.close()
        if fault == "migrate":
            app.sql(f"alter table tasks add column c{n} text; alter table tasks drop column c{n}")
        if fault in ("crash", "stop"):
            app.stop(is_crash=fault == "crash")
            write()
            app.start()
        write()
        for client in away:
            client.connect()
        write()
        compare(app, clients)

    for client, queries in clients.items():
        for sql, shown in zip(queries, client.states.values(), strict=True):
            at = 0
            for state in shown:
                assert state in committed[sql][at:], sql
                at = committed[sql].index(state, at)


def test_reads_are_joined_to_concurrent_commits(app):
    rng = random.Random(SEED + 1)
    clients = start(app, rng)

    def write(seed):
        db, rng = app.connect(), random.Random(seed)
        if app.is_postgres and seed < 0.5:
            db.execute("set synchronous_commit = off")
        for _ in range(60):
            transact(db, rng)
        db.close()

    for n in range(6):
        with ThreadPoolExecutor() as pool:
            writers = pool.map(write, [rng.random() for _ in range(4)])
            if app.is_postgres and n % 2:
                app.expected_warnings.append(STREAM_STOPPED)
                app.sql("select pg_terminate_backend(active_pid) from pg_replication_slots")
            elif app.is_postgres:
                app.sql(f"alter table tasks add column c{n} text")
            list(writers)
        compare(app, clients, is_reconnecting=app.is_postgres)
