"""Parameters that nothing types, and the warning about secret columns, for every client."""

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


def test_columns_that_look_secret_are_sent_with_one_warning(app, caplog):
    def warnings(sql):
        caplog.clear()
        assert client.live(sql, user=7, connection={})["rows"]
        return [message.partition(", which may be secret")[0] for message in caplog.messages]

    tidings.live.warn_once.cache_clear()
    app.sql(SCHEMA)
    nested = "json_build_array" if app.is_postgres else "json_array"
    with serve(app, 'accept_secret_columns = ["Webhook_Secret"]') as client:
        assert warnings("select * from project") == ["the page receives `api_key`, `pingKey`"]
        assert warnings("select * from project") == []
        long = f"select * from project\n where name <> '{'x' * 500}'"
        assert warnings(long) and caplog.messages[0].endswith("x" * 83 + "...")
        client.live(long, user=7, connection={}, name="/projects")
        assert caplog.messages[1].endswith(", in: /projects")
        assert warnings("select id, name from project where api_key is null") == []
        assert warnings("select id, webhook_secret as project_webhook_secret from project") == []
        for sql in [
            "select api_key from project",
            "select id, api_key as code from project",
            f"select {nested}(id, api_key) as a from project",
        ]:
            assert warnings(sql) == ["the page receives `api_key`"], sql
