"""`tidings reload`, SIGHUP and `tidings dev`."""

import json
import os
import re
import signal
import subprocess

from channel_member import Member, emit
from live import Client, any_database, only
from waiting import wait_for

SCHEMA = """
create table tasks (id integer primary key, owner text, secret text);
create table labels (id integer primary key);
insert into tasks values (1, 'ann', 'hidden'), (2, 'bob', 'hidden');
"""
IS_OWNER = "owner = claims.sub"


def query(name, policy="true", table="tasks"):
    return f'[queries.{name}]\nsql = "select id from {table} order by id"\npolicy = "{policy}"\n'


def channel(name, policy="true", more=""):
    return f'[channels.{name}]\npolicy = "{policy}"\npublish = "true"\nevents = ["note"]\n{more}\n'


def start(app, config):
    app.sql(SCHEMA)
    app.start(config)


def reload(app, config, status=0):
    app.configure(config)
    code, output = app.run("reload", "--admin", app.admin)
    assert code == status, output
    return output.replace("\t", " ").splitlines()


@any_database
def test_only_changed_queries_are_interrupted(app):
    start(app, query("kept") + query("narrowed") + query("old"))
    kept, narrowed, old = (Client(app, name, sub="ann") for name in ["kept", "narrowed", "old"])
    for client in [kept, narrowed, old]:
        client.settle()
    config = query("kept") + query("narrowed", IS_OWNER) + query("labels", table="labels")
    config += '[mutations.label]\nsql = "insert into labels values (:id)"\npolicy = "true"\n'
    assert reload(app, config) == [
        "added mutations.label",
        "added queries.labels",
        "changed queries.narrowed",
        "removed queries.old",
    ]
    app.sql("insert into tasks values (3, 'bob', '')")
    for client, scope in [(narrowed, "query:narrowed"), (old, "query:old")]:
        assert client.next("error", "patch")["retry"]
        client.subscribe(scope)
    assert narrowed.settle() == [[{"id": 1}]]
    assert old.next("error")["code"] == "not-permitted"
    assert kept.next("patch", "snapshot", "gap")["t"] == "patch"

    labels = Client(app, "labels")
    labels.settle()
    assert app.mutate("label", {"id": 7}).is_success
    assert labels.settle() == [[{"id": 7}]]
    paths = app.http.get("/v1/openapi.json").json()["paths"]
    assert "/v1/queries/labels" in paths and "/v1/queries/old" not in paths
    assert reload(app, config) == ["No declaration has changed."]
    app.configure(query("old"))
    app.process.send_signal(signal.SIGHUP)
    wait_for(lambda: app.get("old").is_success)


@only("sqlite")
def test_a_stream_learns_why_it_is_closed(app):
    start(app, query("narrowed"))
    headers = {"Accept": "application/x-ndjson"}
    with app.http.stream("GET", "/v1/watch?scope=query:narrowed", headers=headers) as stream:
        reload(app, query("narrowed", IS_OWNER))
        *_, closing = map(json.loads, stream.iter_lines())
    assert (closing["reason"], closing["cause"]["code"]) == ("failed", "database-unavailable")


@any_database
def test_an_invalid_file_changes_nothing(app):
    config = query("tasks") + channel("room", more='records = ["tasks"]')
    config += '[entities.tasks]\ncolumns = ["id", "owner"]\n'
    start(app, config)
    member = Member(app, "room")
    assert member.join() == "ack"
    app.expected_warnings.append("reload failed")
    app.configure(query("broken", table="nowhere") + query("fine") + channel("room", "false"))
    code, output = app.run("reload", "--admin", app.admin)
    assert code == 2 and "tidings.toml:2:" in output and "nowhere" in output, output

    path = app.folder / "tidings.toml"
    for damage, cause in [
        (lambda: path.write_text("\n[queries"), "tidings.toml:2:"),
        (lambda: path.write_text(channel("room", "claims.")), "tidings.toml:2:"),
        (lambda: path.write_text(""), "is empty"),
        (path.unlink, "read tidings.toml"),
        (lambda: os.mkfifo(path), "not a regular file"),
    ]:
        damage()
        response = app.http.put(f"{app.admin}/reload")
        assert response.status_code == 422 and cause in response.text, response.text
    path.unlink()

    def status(method, route, **headers):
        headers["Connection"] = "close"
        return app.http.request(method, app.admin + route, headers=headers).status_code

    assert (status("GET", "/readyz"), status("GET", "/readyz/configuration")) == (200, 503)
    assert status("POST", "/reload") == status("PUT", "/reload", Via="a proxy") == 405
    assert (app.get("tasks").status_code, app.get("fine").status_code) == (200, 403)
    assert Member(app, "room").join() == "ack"
    emit(app, "room", 1)
    member.next("events")
    reload(app, config)
    assert status("GET", "/readyz/configuration") == 200


@any_database
def test_a_changed_channel_policy_applies_to_open_subscriptions(app):
    def room(policy):
        return channel("kept") + channel("room", policy, "history = 10\npresence = true")

    start(app, room("claims.sub != 'bob'") + channel("old"))
    kept = Member(app, "kept")
    old = Member(app, "old")
    ann, bob, eve = (Member(app, "room", sub=user) for user in ["ann", "bob", "eve"])
    assert {member.join() for member in [kept, old, ann, eve]} == {"ack"}
    assert bob.join() == "not-permitted"
    emit(app, "room", 1)
    ann.next("events")
    eve.next("events")

    changes = reload(app, room("claims.sub in (select owner from tasks)"))
    assert changes == ["removed channels.old", "changed channels.room"]
    assert [emit(app, topic, 2) for topic in ["room", "kept", "old"]] == [200, 200, 403]
    assert bob.join() == "ack"
    for member in [old, ann, eve]:
        assert member.next("error", "events")["retry"]
    assert old.join() == eve.join() == "not-permitted"
    assert ann.join() == "ack"
    ann.next("events")
    assert (ann.events, ann.gaps) == ([1, 2], 0)
    kept.next("events")
    app.sql("delete from tasks where owner = 'bob'")
    assert bob.next("error")["code"] == "not-permitted"


@only("sqlite")
def test_events_from_a_time_without_history_are_a_gap(app):
    with_history = channel("room", more="history = 10")
    start(app, with_history)

    def gaps_after(cursors):
        member = Member(app, "room")
        member.cursors = dict(cursors)
        assert member.join() == "ack"
        emit(app, "room", "last")
        member.next("events")
        return member.gaps, member.cursors

    _, before = gaps_after({})
    reload(app, channel("room"))
    emit(app, "room", "not retained")
    reload(app, with_history)
    gaps, after = gaps_after(before)
    assert gaps == 1
    app.stop()
    app.start()
    assert (gaps_after(before)[0], gaps_after(after)[0]) == (1, 0)


@only("sqlite")
def test_a_column_that_an_entity_has_lost_is_not_replayed(app):
    room = channel("room", more='records = ["tasks"]\nhistory = 10')
    start(app, room + '[entities.tasks]\nallow_columns = ["secret"]')
    member = Member(app, "room")
    assert member.join() == "ack"
    cursors = dict(member.cursors)
    app.sql("insert into tasks values (3, 'ann', 'hidden')")
    assert "hidden" in str(member.next("records"))
    reload(app, room + '[entities.tasks]\ncolumns = ["id"]')
    assert member.next("error")["retry"]
    member.cursors = cursors
    assert member.join() == "ack"
    app.sql("insert into tasks values (4, 'ann', 'hidden')")
    assert [entry["row"] for entry in member.next("records")["adopt"]] == [{"id": 4}]


@only("sqlite")
def test_other_keys_are_named_until_a_restart(app):
    start(app, query("tasks"))
    config = query("tasks") + channel("first", more="history = 5\npresence = true")
    config += '[serve]\norigins = ["https://app.example"]\n[live]\ntables = ["labels"]\n'
    app.expected_warnings.append("restart the server to apply")
    error = "tidings: restart the server to apply serve.origins"
    assert reload(app, config, 1) == ["added channels.first", "added live.tables", error]
    assert reload(app, config + f'secret = "{"s" * 32}"', 1) == ["added live.secret", error]
    assert reload(app, config + f'secret = "{"t" * 32}"', 1) == ["changed live.secret", error]

    sql_token = app.run("token", "add", "--label", "backend", "--sql")[1].split()[0]
    body = {"sql": "select id from labels", "params": [], "public": True, "connection": {}}
    response = app.http.post(
        "/v1/live", json=body, headers={"Authorization": f"Bearer {sql_token}"}
    )
    assert response.is_success, response.text

    # Only the sweep announces a leave.
    staying = Member(app, "first")
    leaving = Member(app, "first")
    assert staying.join() == leaving.join() == "ack"
    wait_for(lambda: app.http.get("/v1/channels/first/presence").json()["total"] == 2)
    leaving.socket.close()
    wait_for(lambda: staying.next("presence")["kind"] == "leave")
    code, output = app.run("query", "get", "tasks", "--as", "ann", "--url", app.url)
    assert code != 0 and "development mode" in output, output


def test_dev_follows_the_file_and_the_schema(app):
    app.sql(SCHEMA)
    mutation = "insert into tasks values (3, claims.sub, '')"
    app.configure(f'[mutations.add]\nsql = "{mutation}"\npolicy = "claims.sub != null"')
    command = [os.environ["TIDINGS_BIN"], "dev", "--types", "src/api.ts"]
    command += [f"--{name}=127.0.0.1:0" for name in ["http", "mark", "admin"]]
    with (app.folder / "log").open("w") as log:
        app.process = subprocess.Popen(command, cwd=app.folder, env=app.env, stderr=log)
    app.env["TIDINGS_URL"] = wait_for(lambda: re.search(r"API +(http://[\d.:]+)/", app.log()))[1]
    path = app.folder / "tidings.toml"
    types = app.folder / "src/api.ts"
    wait_for(types.exists)

    text = path.read_text() + query("mine", IS_OWNER)
    saved = app.folder / "saved"
    saved.write_text(text, encoding="utf-8-sig", newline="\r\n")
    saved.rename(path)
    wait_for(lambda: "mine" in types.read_text())
    assert app.run("mutate", "add", "--as", "bob")[0] == 0
    assert app.run("query", "get", "mine", "--as", "ann") == (0, "id\n1\n")
    assert app.run("query", "watch", "mine", "--as=bob", "--exit-after=1") == (0, "id\n2\n3\n\n")
    assert app.run("query", "get", "--sql", "select id from labels")[0] == 0

    app.expected_warnings.append("reload failed")
    path.write_text(text + '[queries.notes]\nsql = "select id from notes"\npolicy = "true"')
    wait_for(lambda: "reload failed" in app.log())
    app.sql("create table notes (id integer primary key)")
    wait_for(lambda: "notes" in types.read_text())
    app.sql("alter table notes add column body text")
    wait_for(lambda: "body" in types.read_text())
    assert app.run("types") == (0, types.read_text())


@only("sqlite")
def test_a_failed_reload_names_the_database_keys_that_it_has_not_used(app):
    start(app, query("tasks"))
    app.expected_warnings += ["reload failed", "restart the server to apply"]
    app.configure(query("tasks", table="missing"))
    with (app.folder / "tidings.toml").open("a") as file:
        file.write('settings = { "app.tenant" = "claims.tenant" }\n')
    code, output = app.run("reload", "--admin", app.admin)
    assert code == 2 and "does not apply database.settings; restart the server" in output
