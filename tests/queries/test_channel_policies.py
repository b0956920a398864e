"""Channel policies that query the database."""

import json
import random

from channel_member import Member, emit
from live import STREAM_STOPPED, any_database, bearer, only, token
from waiting import wait_for

SCHEMA = """
create table members (org int, user_id text, can_write boolean, primary key (org, user_id));
create table tasks (id integer primary key, org int);
insert into members values (1, 'ann', true), (1, 'bob', false), (2, 'bob', false);
"""
IS_MEMBER = "params.org in (select org from members where user_id = claims.sub)"
CONFIG = f"""
[channels.org]
params = {{ org = "int" }}
policy = "{IS_MEMBER}"
publish = "params.org in (select org from members where user_id = claims.sub and can_write)"
events = ["note"]
records = ["tasks"]
history = 100
presence = true

[channels.chat]
params = {{ org = "string" }}
policy = "claims.admin or {IS_MEMBER}"
publish = "true"
events = ["note"]
history = 100
"""
ORG = "org?org=1"
CHAT = "chat?org=1"


def start(app):
    app.sql(SCHEMA)
    app.start(CONFIG)


def test_every_request_sees_the_last_commit(app):
    start(app)

    def reads(**claims):
        paths = [f"/v1/channels/org/{part}?org=1" for part in ["history", "presence", "records"]]
        return {app.http.get(path, headers=bearer(claims)).status_code for path in paths}

    eve = Member(app, ORG, sub="eve")
    assert eve.join() == "not-permitted"
    assert reads(sub="eve") == reads() == {403}
    assert [emit(app, ORG, 0, sub=user) for user in ["ann", "bob", "eve"]] == [200, 403, 403]
    app.sql("insert into members values (1, 'eve', true)")
    assert eve.join() == "ack"
    assert reads(sub="eve") == {200}
    eve.send(t="publish", id="2", channel=ORG, event="note", data=1)
    assert eve.next("events")["events"][0]["actor"] == "eve"
    app.sql("delete from members where user_id = 'eve'")
    assert emit(app, ORG, 2, sub="eve") == 403
    assert reads(sub="eve") == {403}
    assert eve.next("error")["code"] == "not-permitted"
    roster = "/v1/channels/org/presence?org=1"
    wait_for(lambda: app.http.get(roster, headers=bearer({"sub": "ann"})).json()["total"] == 0)

    assert Member(app, CHAT, admin=True).join() == "ack"
    assert Member(app, "chat?org=abc", sub="ann").join() == "not-permitted"
    assert app.get("org%23policy?org=1", sub="ann").json()["error"]["code"] == "bad-scope"
    assert app.http.get("/v1/queries").json()["queries"] == []


def test_no_record_follows_a_revocation_and_other_members_miss_none(app):
    start(app)
    rng = random.Random(17)
    ann = Member(app, ORG, sub="ann")
    bob = Member(app, ORG, sub="bob")
    assert ann.join() == "ack"
    ids = []

    def insert():
        ids.append(len(ids) + 1)
        return f"insert into tasks values ({ids[-1]}, 1)"

    # It makes Ann's policy stale without denying her.
    touch = "delete from members where user_id = 'ann'; insert into members values (1, 'ann', true)"
    for _ in range(25):
        assert bob.join() == "ack"
        for _ in range(rng.randrange(3)):
            app.sql(f"begin; {insert()}; {touch}; commit")
        allowed = set(ids)
        steps = ["delete from members where user_id = 'bob' and org = 1"]
        steps += [insert() for _ in range(rng.randrange(3))]
        rng.shuffle(steps)
        app.sql(f"begin; {'; '.join(steps)}; commit")
        app.sql(insert())
        assert bob.next("error")["code"] == "not-permitted"
        assert bob.records <= allowed
        app.sql("insert into members values (1, 'bob', false)")
    assert bob.join() == "ack"
    for member in [ann, bob]:
        while ids[-1] not in member.records:
            member.next("records")
        # The gap with which a channel with records begins.
        assert (member.records, member.gaps) == (set(ids), 1)


def test_an_event_that_is_published_after_a_revocation_reaches_only_the_other_members(app):
    start(app)
    ann = Member(app, CHAT, sub="ann")
    assert ann.join() == "ack"
    for number in range(25):
        bob = Member(app, CHAT, sub="bob")
        assert bob.join() == "ack"
        app.sql("delete from members where user_id = 'bob' and org = 1")
        assert emit(app, CHAT, number) == 200
        assert bob.next("error", "events").get("code") == "not-permitted"
        assert ann.next("events")["events"][0]["data"] == number
        bob.socket.close()
        app.sql("insert into members values (1, 'bob', false)")


def test_a_backends_event_over_a_websocket_does_not_overtake_a_revocation(app):
    start(app)
    backend_token = app.run("token", "add", "--publish", "/.channels/chat")[1].split()[0]
    backend = Member(app, CHAT)
    backend.send(t="token", token=backend_token)
    ann = Member(app, CHAT, sub="ann")
    assert ann.join() == "ack"
    for number in range(25):
        bob = Member(app, CHAT, sub="bob")
        assert bob.join() == "ack"
        app.sql("delete from members where user_id = 'bob' and org = 1")
        backend.send(t="publish", id="2", channel=CHAT, event="note", data=number)
        assert bob.next("error", "events").get("code") == "not-permitted"
        assert ann.next("events")["events"][0]["data"] == number
        bob.socket.close()
        app.sql("insert into members values (1, 'bob', false)")


@any_database
def test_the_policy_follows_the_token_and_each_topic_of_a_stream(app):
    start(app)
    page = Member(app, CHAT, sub="ann")
    assert page.join() == "ack"
    page.send(t="token", token=token(sub="bob"))
    assert page.join() == "ack"
    app.sql("delete from members where user_id = 'ann'")
    app.position()
    emit(app, CHAT, "for members")
    page.next("events")
    page.send(t="token", token=token(sub="eve"))
    page.send(t="publish", id="2", channel=CHAT, event="note", data="not for eve")
    assert page.next("error")["code"] == "not-permitted"
    assert (page.events, page.gaps) == (["for members"], 0)

    scopes = [f"channel:chat?org={org}" for org in [1, 2]]
    headers = bearer({"sub": "bob"}) | {"Accept": "application/x-ndjson"}
    with app.http.stream("GET", "/v1/watch", params={"scope": scopes}, headers=headers) as stream:
        app.sql("delete from members where org = 2")
        *_, ended, closing = map(json.loads, stream.iter_lines())
    assert (ended["op"], ended["scope"], closing["reason"]) == ("ended", scopes[1], "revoked")


@only("postgres")
def test_nothing_is_delivered_while_the_database_is_unavailable(app, cluster):
    start(app)
    ann = Member(app, CHAT, sub="ann")
    bob = Member(app, CHAT, sub="bob")
    assert ann.join() == bob.join() == "ack"
    name = app.database.rsplit("/", 1)[1]
    app.expected_warnings.append(STREAM_STOPPED)
    cluster.ask(f"alter database {name} allow_connections false")
    others = f"datname = '{name}' and pid <> pg_backend_pid()"
    app.sql(f"select pg_terminate_backend(pid) from pg_stat_activity where {others}")
    wait_for(lambda: not app.metric("database_connected"))
    app.sql("delete from members where user_id = 'bob'")
    assert emit(app, CHAT, 1) == emit(app, CHAT, 2) == 200
    assert Member(app, CHAT, sub="bob").join() == "policy-undecided"
    cluster.ask(f"alter database {name} allow_connections true")
    bob.next("error")
    assert bob.events == []
    while ann.events != [1, 2]:
        if ann.next("events", "error")["t"] == "error":
            wait_for(lambda: ann.join() == "ack")


def test_an_invalid_policy_is_reported_at_its_line(app):
    app.sql(SCHEMA)
    for old, new, line, cause in [
        ("from members", "from nowhere", 4, "nowhere"),
        ("params.org", "params.team", 4, "undeclared params.team"),
        ("and can_write", "and can_fly", 5, "can_fly"),
    ]:
        app.configure(CONFIG.replace(old, new, 1))
        code, output = app.run("check")
        assert code == 2 and f"tidings.toml:{line}:" in output and cause in output, output
    (app.folder / "tidings.toml").write_text(CONFIG)
    code, output = app.run("check")
    assert code == 2 and "channels.chat.policy" in output and "no database" in output, output
