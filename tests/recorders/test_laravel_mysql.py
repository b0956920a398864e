"""What the Laravel recorder must do on MySQL besides the shared scenarios."""

import json
from dataclasses import replace

from harness import running
from test_laravel import WORKER, run_sql


def test_mysql_keeps_its_insert_id_and_reports_an_old_snapshot(mysql_backend, tmp_path):
    mysql_backend.app.expected_warnings += ["from before the request"]
    mysql_backend.app.sql("create table tickets (id integer primary key auto_increment)")
    with running(replace(WORKER, database="mysql"), mysql_backend, tmp_path) as site:
        # The description that the first request has shared must not be used.
        run_sql(site, ["statement", "set sql_mode = 'NO_BACKSLASH_ESCAPES'"])
        response, recording_id = site.record("/inserted")
        assert response.json() == [1]
        assert [entry["rows"] for entry in site.proxy.body(recording_id)["statements"]] == [1]
        write = r"delete from drafts where title in ('c:\', 'hunter2')"
        assert "hunter2" not in json.dumps(run_sql(site, ["statement", write])[1])

        read = ["select", "select name from teams"]
        first, second = [run_sql(site, read, connection="manual")[1] for _request in range(2)]
        assert "warnings" not in first
        assert "from before the request" in second["warnings"][0]
