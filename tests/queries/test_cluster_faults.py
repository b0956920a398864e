"""A node of a cluster names the part that has failed, and leaves its jobs to the others."""

import json
import shutil
import socket
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path

import httpx
import nats_server
import pytest
from live import STREAM_STOPPED, App, only
from tcp_link import Link
from test_hosted import component
from waiting import PATIENCE_S, wait_for

CONFIG = """
[serve]
dev = true
[holds]
publish_listen = "off"
[channels.room]
policy = "true"
events = ["message"]
"""
SUSPENDED = "a shard of the event log is suspended"
# What the reference lists, for the cluster `t`.
PERMISSIONS = {
    "publish": ["t.>", "_INBOX.>", "$JS.API.INFO", "$JS.API.STREAM.>", "$JS.API.DIRECT.GET.>"],
    "subscribe": ["t.>", "_INBOX.>"],
}


class Cluster:
    def __init__(self, folder, stack, permissions):
        self.folder = folder
        self.stack = stack
        (folder / "nats").mkdir()
        user = {"user": "u", "password": "p", "permissions": permissions}
        config = f"authorization {{ users: [{json.dumps(user)}] }}"
        self.url = httpx.URL(stack.enter_context(nats_server.running(folder / "nats", config)))

    def node(self, name, wrapper=(), **variables):
        (self.folder / name).mkdir()
        node = App(self.folder / name)
        node.db.close()
        has_database = "TIDINGS_DATABASE_URL" in variables
        (node.folder / "tidings.toml").write_text(CONFIG + ("[recordings]" if has_database else ""))
        url = str(self.url.copy_with(username="u", password="p"))
        node.env |= {"TIDINGS_BUS_URL": url, "TIDINGS_BUS_NAME": "t"} | variables
        node.wrapper = list(wrapper)
        self.stack.callback(node.stop)
        node.start(is_connected=has_database)
        return node

    def link(self, url):
        """Returns a link to the server at `url`, and the URL through it."""
        port = httpx.URL(url).port
        link = self.stack.enter_context(Link(port))
        return link, url.replace(f":{port}", f":{link.port}")

    def delete_message(self, stream, seq):
        body = json.dumps({"seq": seq})
        lines = ['CONNECT {"user":"u","pass":"p"}', "SUB _INBOX.a 1"]
        lines += [f"PUB $JS.API.STREAM.MSG.DELETE.{stream} _INBOX.a {len(body)}", body, ""]
        with socket.create_connection((self.url.host, self.url.port), PATIENCE_S) as nats:
            nats.sendall("\r\n".join(lines).encode())
            assert any('"success":true' in line for line in nats.makefile())


@pytest.fixture
def new_cluster(tmp_path):
    with ExitStack() as stack:
        yield lambda permissions=PERMISSIONS: Cluster(tmp_path, stack, permissions)


def append(node, data):
    return node.http.post("/v1/events/a/b/c", json=[{"type": "t", "data": data}])


def node_on_small_disk(cluster):
    script = 'mkdir -p disk && mount -t tmpfs -o size=64m tmpfs disk && exec "$@"'
    wrapper = ["unshare", "--map-root-user", "--mount", "sh", "-c", script, "sh"]
    if not shutil.which("unshare") or subprocess.call([*wrapper, "true"], cwd=cluster.folder):
        pytest.skip("the test of a full disk: allow unprivileged user namespaces on Linux")
    return cluster.node("full", wrapper, TIDINGS_SERVE_DATA="disk/data")


def test_a_log_that_has_filled_the_nodes_disk_can_be_trimmed(new_cluster):
    node = node_on_small_disk(new_cluster())
    node.expected_warnings.append("appends fail because the disk is full")
    data = "x" * 1_000_000
    version = 0
    while (response := append(node, data)).is_success:
        version = response.json()["version"]
    assert version > 20
    assert response.json()["error"]["code"] == "storage-full"
    assert "the disk of disk/data/" in response.text

    node.http.post("/v1/events/a/b/c", params={"trim": version}).raise_for_status()
    node.http.post("/v1/event-log/compact").raise_for_status()
    assert append(node, data).json()["version"] == version + 1


def test_a_node_with_a_full_disk_names_it_and_resumes(new_cluster):
    cluster = new_cluster()
    full = node_on_small_disk(cluster)
    full.expected_warnings += ["No space left on device", "the disk is", SUSPENDED]
    other = cluster.node("other")
    # That makes it the shard's writer.
    append(full, "first").raise_for_status()
    ballast = Path(f"/proc/{full.process.pid}/cwd/disk/ballast")
    with suppress(OSError):
        ballast.write_bytes(bytes(64 << 20))

    def is_suspended():
        append(other, "x" * 200_000).raise_for_status()
        return "cannot write to the event log" in full.log()

    wait_for(is_suspended)
    cause = "the disk of disk/data is full"
    assert cause in wait_for(lambda: component(full, "events").json()["problem"])
    refused = append(full, "refused")
    assert refused.json()["error"]["code"] == "storage-full"
    assert cause in refused.text
    read = full.http.get("/v1/events/a/b/c")
    assert read.status_code == 503
    assert cause in read.text
    version = append(other, "meanwhile").json()["version"]

    ballast.unlink()
    wait_for(lambda: component(full, "events").is_success)
    assert append(full, "last").json()["version"] == version + 1


def test_a_shard_that_lacks_a_message_resumes_after_a_compaction(new_cluster):
    cluster = new_cluster()
    whole = cluster.node("whole")
    for number in range(3):
        append(whole, number).raise_for_status()
    cluster.delete_message("t_events-0", 3)
    late = cluster.node("late")
    late.expected_warnings += [SUSPENDED, "messages of the stream are missing"]
    assert "messages up to 3 are missing" in append(late, 3).text

    code, output = whole.run("events", "compact", "--url", whole.url)
    assert code == 0, output
    wait_for(lambda: component(late, "events").is_success)
    assert append(late, 3).json()["version"] == 4
    assert late.log().count(SUSPENDED) == 1


def test_the_documented_permissions_suffice(new_cluster):
    node = new_cluster().node("node")
    node.http.post("/v1/channels/room", json={"event": "message", "data": 1}).raise_for_status()
    report = node.doctor()[1]
    assert "cluster `t` on NATS" in report
    assert "lacks the permission" not in report


def test_a_missing_permission_is_named(new_cluster):
    publish = {"allow": PERMISSIONS["publish"], "deny": ["t.full"]}
    node = new_cluster({"publish": publish, "subscribe": ["_INBOX.>"]}).node("node")
    node.expected_warnings += ["lacks the permission"]
    denial = "the NATS user lacks the permission to subscribe to `t.channels`"
    wait_for(lambda: any("ERROR" in line and denial in line for line in node.log().splitlines()))
    assert "lacks the permission" in component(node, "bus").json()["permission"]
    published = node.http.post("/v1/channels/room", json={"event": "message", "data": 1})
    assert published.status_code == 503
    assert denial in published.text
    report = " ".join(node.doctor()[1].split())
    assert denial in report
    assert "lacks the permission to publish to `t.full`" in report


@only("postgres", "mariadb")
def test_a_node_whose_database_falls_silent_leaves_its_log_to_another(app, new_cluster):
    cluster = new_cluster()
    link, url = cluster.link(app.database)
    leader = cluster.node("leader", TIDINGS_DATABASE_URL=url)
    wait_for(lambda: leader.metric("database_leader"))
    other = cluster.node("other", TIDINGS_DATABASE_URL=app.database)
    for node in [leader, other]:
        node.expected_warnings += [STREAM_STOPPED, "cannot read", "no node has published"]
    link.is_silent = True
    wait_for(lambda: other.metric("database_leader"))
    wait_for(lambda: other.metric("database_connected") and not leader.metric("database_leader"))
    if app.is_postgres:
        # The stream's own timeout is 30 s.
        assert "neither on the stream nor to a new connection" in leader.log()


@only("postgres")
def test_a_node_whose_database_falls_silent_leaves_notifications_to_another(app, new_cluster):
    cluster = new_cluster()
    link, url = cluster.link(app.database)
    listener = cluster.node("listener", TIDINGS_HOLDS_NOTIFY_URL=f"{url}?connect_timeout=2")
    listener.expected_warnings += ["Postgres LISTEN"]
    wait_for(lambda: listener.metric("holds_notify_listening"))
    other = cluster.node("other", TIDINGS_HOLDS_NOTIFY_URL=app.database)
    link.is_silent = True
    wait_for(lambda: other.metric("holds_notify_listening"))
    assert not listener.metric("holds_notify_listening")
