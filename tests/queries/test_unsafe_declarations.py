"""An unsafe declaration is never served: not at a start, after a reload or after a migration.

The planner's own tests have each form of SQL that is refused.
"""

import re

from live import OUTDATED_QUERY, App, Client, only
from test_handles import Backend, page
from waiting import wait_for

pytestmark = only("postgres")

SERVE = ["serve", *(f"--{name}=127.0.0.1:0" for name in ["http", "mark", "admin"])]
SCHEMA = """
create table notes (id int primary key, body text);
create table users (id int primary key, name text);
insert into notes values (1, 'tea');
insert into users values (1, 'ann');
"""
MIGRATION = "alter table notes enable row level security; alter table users add password text"
DECLARATIONS = """
[live]
tables = ["users"]
[queries.notes]
sql = "select id, body from notes"
policy = "true"
{bypass}
[mutations.edit]
sql = "update notes set body = 'jam'"
policy = "true"
{bypass}
[mutations.merge]
sql = "merge into notes using (select 1 as one) source on id = one when matched then delete"
policy = "true"
{bypass}
[entities.notes]
shape = "true"
{bypass}
[entities.users]
shape = "true"
{allow}
"""
UNSTATED = DECLARATIONS.format(bypass="", allow="")
STATED = DECLARATIONS.format(
    bypass="bypass_row_security = true", allow='allow_columns = ["password"]'
)
EVERYTHING = """
[queries.all]
sql = "select * from notes join users using (id)"
policy = "true"
[queries.rows]
sql = "select json_agg(n) from notes n"
policy = "true"
bypass_row_security = true
"""


def reload(app: App, config: str) -> tuple[int, str]:
    app.configure(config)
    return app.run("reload", "--admin", app.admin)


def test_every_refusal_is_listed_with_its_line_and_nothing_starts(app: App) -> None:
    app.sql(SCHEMA + MIGRATION)
    app.configure(STATED)
    app.expected_warnings.append("reload failed")
    app.start()
    outcomes = [reload(app, UNSTATED + EVERYTHING)]
    assert app.rows("notes") == [{"id": 1, "body": "tea"}]
    assert app.get("all").status_code == 403
    app.stop()
    outcomes += [app.run(*command) for command in [["check"], ["serve", "--check"], SERVE]]
    for status, output in outcomes:
        lines = re.findall(r"toml:\d+: (\w+\.\w+).*(bypass_row_security|allow_columns|\*)", output)
        assert status != 0
        assert sorted(lines) == [
            ("entities.notes", "bypass_row_security"),
            ("entities.users", "allow_columns"),
            ("mutations.edit", "bypass_row_security"),
            ("mutations.merge", "bypass_row_security"),
            ("queries.all", "*"),
            ("queries.all", "allow_columns"),
            ("queries.all", "bypass_row_security"),
            ("queries.notes", "bypass_row_security"),
            ("queries.rows", "*"),
        ], output


def test_a_migration_disables_what_it_makes_unsafe_until_the_intent_is_stated(app: App) -> None:
    app.sql(SCHEMA)
    app.configure(UNSTATED)
    backend = Backend(app)
    app.expected_warnings += [*OUTDATED_QUERY, "a posted statement no longer fits"]
    app.start()

    def statuses() -> set[int]:
        shapes = [f"/v1/shape?table={table}&offset=-1" for table in ["notes", "users"]]
        responses = [app.get("notes"), app.mutate("edit", {}), *map(app.http.get, shapes)]
        return {response.status_code for response in responses}

    assert statuses() == {200}
    declared = Client(app, "notes")
    posted = page(app, backend.live("select * from users"), sub="ann")
    for client in [declared, posted]:
        client.settle()
    app.sql(f"{MIGRATION}; insert into notes values (2, ''); update users set password = 'x'")
    for client in [declared, posted]:
        assert client.next("error", "patch", "snapshot").get("code") == "query-failed"
    wait_for(lambda: app.metric("database_connected"))
    assert statuses() == {500}

    allowing = STATED.replace("[live]", '[live]\nallow_columns = ["password"]')
    assert reload(app, allowing)[0] == 0
    assert statuses() == {200}
    posted = page(app, backend.live("select * from users"), sub="ann")
    posted.settle()
    assert reload(app, STATED)[0] == 0
    assert posted.next("error")["code"] == "not-permitted"
