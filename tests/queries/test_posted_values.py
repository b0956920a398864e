"""Parameters that nothing types, secret columns and the server's warnings, for every client."""

import time

import pytest
import tidings
from live import only
from orm_oracle import await_rows, serve

SCHEMA = """
create table project (id int primary key, name text, api_key text, "pingKey" text, sort_key text,
    token_type text, token_count int, has_secret boolean, webhook_secret text);
insert into project (id, name) values (1, 'tea');
"""


@only("postgres")
def test_a_string_that_nothing_types_is_text(app):
    app.sql(SCHEMA)
    sql = "select concat(name, $1, id) as a, json_build_object($2, id, $3, $4) as b from project"
    with serve(app) as client:
        query = client.live(
            f"{sql} where $5 is null", ["-", "id", "c", "7", None], user=7, connection={}
        )
        app.sql("update project set name = 'cup'")
        await_rows(app, query, [{"a": "cup-1", "b": {"id": 1, "c": "7"}}])
        with pytest.raises(tidings.ApiError, match=r"parameter \$4; cast"):
            client.live(sql, ["-", "id", "c", 7], user=7, connection={})


def test_columns_that_look_secret_are_refused(app):
    app.sql(SCHEMA)
    refusals = {
        "select * from project": "`api_key`, `pingKey`",
        "select id, api_key as code from project": "`api_key`",
    }
    if app.is_postgres:
        refusals["select json_agg(p) as a from project p"] = "`api_key`, `pingKey`"
    with serve(app, 'allow_columns = ["Webhook_Secret"]') as client:
        for sql, names in refusals.items():
            with pytest.raises(tidings.ApiError, match=f"send {names}, which may be secret"):
                client.live(sql, user=7, connection={})
        for sql in [
            "select id, sort_key, token_type, token_count from project where api_key is null",
            "select id, has_secret, webhook_secret as project_webhook_secret from project",
        ]:
            assert client.live(sql, user=7, connection={})["rows"]


@only("sqlite")
def test_a_warning_is_logged_once_with_its_statement(app, caplog):
    tidings.live.warn_once.cache_clear()
    app.sql(SCHEMA)
    sql = f"select id from project\n where id < ? and name <> '{'x' * 500}'"
    with serve(app) as client:
        for name in [None, None, "/projects"]:
            client.live(sql, [int(time.time())], user=7, name=name)
    unnamed, named = caplog.messages
    assert "stays fixed" in unnamed and unnamed.endswith("x" * 60 + "...")
    assert named.endswith(", in: /projects")
