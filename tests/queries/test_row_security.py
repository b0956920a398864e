"""Under row-level security, each user's rows equal what Postgres returns after SET ROLE."""

import json
import os
import random
import uuid

import pytest
from live import OUTDATED_QUERY, Client, only
from test_handles import Backend, page, rows

pytestmark = only("postgres")

SCHEMA = """
create role {role}; create role {role}_staff;
create schema auth;
create function auth.jwt() returns jsonb language sql stable as
    $$ select nullif(current_setting('request.jwt.claims', true), '')::jsonb $$;
create function auth.uid() returns text language sql stable as
    $$ select nullif(current_setting('request.jwt.claim.sub', true), ''); -- the older form $$;

create table tasks (id int primary key, team int, owner text);
create table members (id int primary key, team int, owner text);
create table notes (id int primary key, team int, owner text);
create table teams (id int primary key, team int, owner text);
create table auth.bans (id int primary key, team int, owner text);
create view own_view with (security_invoker) as select * from tasks;
create view staff_view as select * from notes;
alter view staff_view owner to {role}_staff;
grant usage on schema auth to {role};
grant select on all tables in schema public to {role}, {role}_staff;

create function auth.is_banned(team int) returns bool language sql stable
    security definer set search_path = auth as
    $$ select exists (select from bans b where b.team = is_banned.team and owner = uid()) $$;
alter table tasks enable row level security;
alter table members enable row level security;
alter table notes enable row level security;
create policy own on tasks using (owner = (select auth.uid()) and current_user = '{role}');
create policy team on tasks for select to {role} using (team in (select team from members));
create policy writes on tasks for update using (random() < 1);
create policy own on members using (owner = auth.uid() and not auth.is_banned(team));
create policy own on notes to {role} using (team = (auth.jwt() ->> 'team')::int);
create policy staff on notes to {role}_staff using (team in (select team from teams));
"""
TABLES = ["tasks", "members", "notes", "teams", "auth.bans"]
USERS = [{"sub": "ann", "team": 0}, {"sub": "ann", "team": 1}, {"sub": "bob", "team": 1}]
QUERIES = [
    "select id from tasks order by id limit 3",
    "select id from notes order by id",
    "select team, count(*) as n from own_view group by team order by team",
    "select id from staff_view order by id",
    "select t.id, n.owner from teams t left join notes n on n.id = t.team order by t.id",
    "select t.id, n.owner from teams t join notes n on n.id = t.team "
    "where t.owner = auth.uid() order by t.id",
]
MIGRATIONS = [
    "grant {role}_staff to {role}",
    "create function top() returns int return (select max(team) from tasks); "
    "alter policy own on notes using (team = top()); drop policy staff on notes",
    "alter view staff_view set (security_invoker)",
    "create policy odd on teams using (id % 2 = 1); alter table teams enable row level security",
    "create or replace function auth.is_banned(team int) returns bool return team = 1",
    "drop policy team on tasks",
]


@pytest.fixture
def role(app):
    """Roles belong to the whole Postgres server, so each test has its own."""
    role = f"user_{uuid.uuid4().hex}"
    app.sql(SCHEMA.format(role=role))
    return role


def start(app, config=""):
    app.configure(f'[live]\ntables = ["*"]\n{config}')
    backend = Backend(app)
    app.start()
    return backend


def declare(name, sql, role):
    return f'[queries.{name}]\nsql = "{sql}"\nrow_security = "{role}"\n'


def expected(app, role, claims):
    with app.db.transaction():
        app.sql(f"""set local role {role};
            set local request.jwt.claims = '{json.dumps(claims)}';
            set local request.jwt.claim.sub = '{claims["sub"]}'""")
        return [app.select(sql) for sql in QUERIES]


def random_write(rng):
    table = rng.choice(TABLES)
    key = rng.randrange(4)
    delete = f"delete from {table} where id = {key};"
    values = (key, rng.randrange(3), rng.choice(["ann", "bob", "eve"]))
    return delete if rng.random() < 0.15 else f"{delete} insert into {table} values {values};"


def test_every_user_has_the_rows_of_set_role_through_writes_and_policy_changes(app, role):
    rng = random.Random(int(os.environ.get("TIDINGS_TEST_SEED", "1")))
    app.sql("".join(random_write(rng) for _ in range(40)))
    names = {f"q{index}": sql for index, sql in enumerate(QUERIES)}
    backend = start(app, "".join(declare(name, sql, role) for name, sql in names.items()))
    clients = [Client(app, *names, **claims) for claims in USERS]
    posted = [backend.live(QUERIES[0], role=role, claims=claims) for claims in USERS]
    pages = [page(app, query, sub="ann") for query in posted]
    explicit = backend.live(QUERIES[0], role=role, claims={"sub": "ann"})
    assert backend.live(QUERIES[0], role=role, user="ann")["id"] == explicit["id"]

    def compare_through_writes(count):
        for _ in range(count):
            write = random_write(rng)
            app.sql(write)
            position = app.position()
            for client, its_page in zip(clients, pages, strict=True):
                results = expected(app, role, client.claims)
                assert client.settle(position=position) == results, (write, client.claims)
                assert its_page.settle(position=position) == results[:1], (write, client.claims)

    compare_through_writes(24)
    for earlier, migration in enumerate(MIGRATIONS):
        assert app.metric("database_interruptions_total") == earlier
        app.migrate(migration.format(role=role))
        compare_through_writes(3)

    app.expected_warnings += [*OUTDATED_QUERY, "a posted statement no longer fits"]
    app.sql(f"revoke select on tasks from {role}, {role}_staff")
    assert pages[0].next("error")["code"] == "query-failed"


def test_a_write_reads_only_the_results_of_the_rows_owners(app, role):
    app.sql(f"""create table todos (id int primary key, owner uuid, helper varchar);
        grant select on todos to {role}; alter table todos enable row level security;
        create policy own on todos using (id > 0 and (select auth.uid()::uuid) = owner);
        create policy helps on todos for select using (helper = auth.jwt() ->> 'sub')""")
    start(app, declare("todos", "select id from todos", role))
    users = [str(uuid.uuid4()) for _ in range(3)]
    clients = [Client(app, "todos", sub=user) for user in users]
    for client in clients:
        client.settle()
    for write, reads, counts in [
        (f"insert into todos values (1, '{users[0]}')", 1, [1, 0, 0]),
        (f"update todos set owner = null, helper = '{users[1]}'", 2, [0, 1, 0]),
        ("delete from todos", 1, [0, 0, 0]),
    ]:
        before = app.metric("queries_reads_total")
        app.sql(write)
        assert [len(client.settle()[0]) for client in clients] == counts
        assert app.metric("queries_reads_total") == before + reads


def test_no_plan_or_setting_passes_to_the_next_caller(app, role):
    app.sql("""
        create function folded() returns text language plpgsql immutable as
            $$ begin return current_setting('request.jwt.claim.sub'); end $$;
        create function cached() returns text language plpgsql as $$ begin
            return coalesce(nullif(current_setting('app.who', true), ''),
                set_config('app.who', folded(), false)); end $$;
        alter policy own on notes using (owner = folded() or owner = cached());
        insert into notes values (1, 1, 'ann'), (2, 1, 'bob')""")
    sql = "select owner, team from notes order by id"
    everything = f'[queries.everything]\nsql = "{sql}"\npolicy = "true"\n'
    everything += "bypass_row_security = true\n"
    start(app, declare("notes", sql, role) + "reads = []\n" + everything)
    clients = [Client(app, "notes", sub=user) for user in ("ann", "bob")]
    for team in range(8):
        app.sql(f"update notes set team = {team}")
        for client in clients:
            assert client.settle() == [[{"owner": client.claims["sub"], "team": team}]]
    assert app.rows("everything") == app.select(sql)


def test_what_would_bypass_the_policies_or_go_stale_is_refused(app, role):
    app.sql(f"""
        create role {role}_owner; alter table members owner to {role}_owner;
        create function opaque() returns bool language plpgsql as 'begin return true; end';
        create function generic(anyelement) returns bool language sql as 'select true';
        create function inner_read() returns bool language plpgsql immutable as
            'begin return exists (select from auth.bans); end';
        create function mislabelled() returns bool language plpgsql immutable as
            'begin return inner_read(); end'""")
    causes = {
        "opaque()": "`opaque()` may read tables",
        "generic(id)": "`generic()` may read tables",
        "mislabelled()": "`mislabelled()` may read tables",
        "now() > '2020-01-01'": "reads the clock",
        "current_setting('app.tenant') = auth.uid()": "reads the setting `app.tenant`",
    }
    for index, policy in enumerate(causes):
        app.sql(f"""create table t{index} (id int primary key); grant select on t{index} to {role};
            alter table t{index} enable row level security;
            create policy p on t{index} using ({policy})""")
    backend = start(app)
    for table, caller, cause in [
        *((f"t{index}", role, cause) for index, cause in enumerate(causes.values())),
        ("tasks", "none", "does not exist"),
        ("tasks", "app", "BYPASSRLS"),
        ("members", f"{role}_owner", "which owns the table"),
        ("auth.bans", role, "cannot read auth.bans"),
        ("teams where mislabelled()", None, "IMMUTABLE"),
    ]:
        response = backend.post(f"select id from {table}", role=caller)
        assert response.status_code == 400, (table, response.text)
        assert cause in response.json()["error"]["detail"]
    invalid = backend.post("select id from tasks where id = $1::numeric", "x", role=role)
    assert invalid.status_code == 400, invalid.text
    assert "$1" in invalid.json()["error"]["detail"]


def test_an_ordinary_login_is_told_which_privileges_it_needs(app, role):
    login = f"{role}_login"
    name = app.db.info.dbname
    app.sql(f"""create role {login} login replication bypassrls;
        grant create on database {name} to {login}; revoke temp on database {name} from public;
        insert into notes values (1, 0, 'ann'), (2, 1, 'bob');
        grant select on notes to {login}""")
    app.database = app.database.replace("app@", f"{login}@")
    backend = start(app)
    options = {"role": role, "claims": USERS[0]}
    for fix in [f'GRANT "{role}"', "GRANT TEMP", "ALTER PUBLICATION"]:
        detail = backend.post(QUERIES[1], **options).json()["error"]["detail"]
        assert fix in detail
        app.sql(detail[detail.index(fix) :])
    assert rows(backend.live(QUERIES[1], **options)) == [{"id": 1}]
    assert app.metric("database_interruptions_total") == 0
