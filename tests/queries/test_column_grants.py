"""A role with column grants can follow what it can run, and learns no other column."""

import json
import uuid

import pytest
from live import Client, only
from read_counts import assert_no_repairs
from test_handles import page
from test_recorded_statements import Site
from test_row_security import declare, start

pytestmark = only("postgres")

SCHEMA = """
create role {role} login replication;
create table people (ssn text primary key, team int, name text);
create table teams (id int primary key, title text);
create view listed as select * from people;
insert into people values ('hidden-1', 1, 'ann'), ('hidden-2', 1, 'ann'), ('hidden-3', 2, 'bob');
insert into teams values (1, 'red'), (2, 'blue');
grant select (team, name) on people, listed to {role};
grant select on teams to {role};
"""
QUERIES = {
    "scan": "select name from people order by name limit 3",
    "joined": "select name, title from people join teams on id = team order by name, title",
    "viewed": "select name from listed where team = 1 order by name",
    "grouped": "select team, count(*) as n from people group by team order by team",
}
WRITES = [
    "insert into people values ('hidden-0', 1, 'ann')",
    "update people set name = 'abe' where ssn = 'hidden-2'",
    "update teams set title = 'green' where id = 1",
    "delete from people where ssn = 'hidden-1'",
]


@pytest.fixture
def role(app):
    role = f"user_{uuid.uuid4().hex}"
    app.sql(SCHEMA.format(role=role))
    return role


def assert_follows(app, clients):
    """Each of `clients` has all the queries."""
    for write in WRITES:
        app.sql(write)
        for client in clients:
            assert client.settle() == [app.select(sql) for sql in QUERIES.values()], write
            assert "hidden" not in json.dumps(client.entries)


def test_a_key_that_the_role_cannot_read_is_left_out(app, role):
    backend = start(app, "".join(declare(name, sql, role) for name, sql in QUERIES.items()))
    posted = Client(app, sub="ann")
    for sql in QUERIES.values():
        query = backend.live(sql, role=role)
        assert "hidden" not in json.dumps(query)
        scope = f"live:{query['handle']}"
        posted.states[scope] = []
        posted.subscribe(scope)
    assert_follows(app, [Client(app, *QUERIES, sub="ann"), posted])
    assert_no_repairs(app)

    refused = backend.post("select ssn from people", role=role)
    assert "cannot read public.people.ssn" in refused.json()["error"]["detail"]


def test_a_key_can_be_revoked_under_an_open_page(app, role):
    app.sql(f"grant select (ssn) on people to {role}")
    client = page(app, start(app).live(QUERIES["scan"], role=role), sub="ann")
    client.settle()
    app.migrate(f"revoke select (ssn) on people from {role}")
    app.sql(WRITES[1])
    assert client.settle() == [app.select(QUERIES["scan"])]


def test_the_role_of_tidings_can_lack_the_key_too(app, role):
    app.sql("create publication tidings for table people")
    app.database = app.database.replace("app@", f"{role}@")
    app.env["TIDINGS_LIVE_TABLES"] = "people"
    app.sql(f"grant create on database {app.db.info.dbname} to {role}")
    client = page(app, start(app).live(QUERIES["scan"]), sub="ann")
    app.sql(WRITES[1])
    assert client.settle() == [app.select(QUERIES["scan"])]


def test_a_recorded_statement_is_compared_exactly(app, role):
    site = Site(app)
    statement = site.statement("select name from people where team = ?", 1)
    quiet = ["update people set name = 'bea' where team = 2"]
    assert site.check(statement, quiet=quiet, loud=WRITES[1], connections=[{"role": role}]) == []
