"""A node of a cluster that cannot read a webhook's source leaves the webhook to another."""

import shutil
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path

import httpx
import nats_server
import pytest
from live import STREAM_STOPPED, App, only
from minio_server import start_bucket
from tcp_link import Link
from waiting import wait_for
from webhook_receiver import FAILING, Receiver

ACTIVE = 'webhook_active{webhook="hook"}'
LAG = 'tidings_webhook_lag_seconds{webhook="hook"} 0.0\n'
DECLARATIONS = """
[queries.notes]
sql = "select id from notes order by id"
policy = "true"
[channels.room]
policy = "true"
events = ["message"]
history = 100
"""


class Cluster:
    def __init__(self, folder, stack, scope, nats_config=""):
        self.folder = folder
        self.stack = stack
        self.receiver = stack.enter_context(Receiver())
        self.config = DECLARATIONS + self.receiver.table("hook", scope)
        (folder / "nats").mkdir()
        self.bus_url = stack.enter_context(nats_server.running(folder / "nats", nats_config))

    def link(self, url):
        """Returns a link to the server at `url`, and the URL through it."""
        port = httpx.URL(url).port
        link = self.stack.enter_context(Link(port))
        return link, url.replace(f":{port}", f":{link.port}")

    def node(self, name, wrapper=(), **variables):
        """Without a database among the `variables`, it has no queries."""
        (self.folder / name).mkdir()
        node = App(self.folder / name)
        node.db.close()
        has_database = "TIDINGS_DATABASE_URL" in variables
        config = self.config if has_database else self.config[self.config.index("[channels") :]
        (node.folder / "tidings.toml").write_text(config)
        node.env |= {"TIDINGS_BUS_URL": self.bus_url, "TIDINGS_SERVE_DEV": "true"}
        node.env |= {"TIDINGS_HOLDS_PUBLISH_LISTEN": "off"} | variables
        node.wrapper = list(wrapper)
        self.stack.callback(node.stop)
        node.start(is_connected=has_database)
        return node

    def sender(self, **variables):
        node = self.node("sender", **variables)
        wait_for(lambda: node.metric(ACTIVE))
        return node


@pytest.fixture
def new_cluster(tmp_path):
    with ExitStack() as stack:
        yield lambda *arguments: Cluster(tmp_path, stack, *arguments)


def assert_handed_over(failed, other):
    assert other.metric(ACTIVE)
    wait_for(lambda: LAG in failed.metrics() and not failed.metric(ACTIVE))


def emit(node, *texts):
    for text in texts:
        event = {"event": "message", "data": text}
        wait_for(lambda event=event: node.http.post("/v1/channels/room", json=event).is_success)


@only("postgres")
@pytest.mark.parametrize("is_silent", [False, True])
def test_a_node_without_its_database(app, new_cluster, is_silent):
    """The node that gets no response does not read the replication slot, which would notice."""

    def has_row(id):
        return any(f'"id":{id}}}'.encode() in request.body for request in receiver.attempts)

    app.sql("create table notes (id int primary key)")
    cluster = new_cluster("query:notes")
    receiver = cluster.receiver
    link, url = cluster.link(app.database)
    if not is_silent:
        sender = cluster.sender(TIDINGS_DATABASE_URL=url)
        other = cluster.node("other", TIDINGS_DATABASE_URL=app.database)
    else:
        config, cluster.config = cluster.config, DECLARATIONS
        other = cluster.node("other", TIDINGS_DATABASE_URL=app.database)
        cluster.config = config
        sender = cluster.sender(TIDINGS_DATABASE_URL=url, TIDINGS_DATABASE_TIMEOUT_MS="120000")
        (other.folder / "tidings.toml").write_text(config)
        assert other.run("reload", "--admin", other.admin.removeprefix("http://"))[0] == 0
    for node in [sender, other]:
        node.expected_warnings += [STREAM_STOPPED, "cannot read"]
    receiver.until("hook", op="snapshot")
    link.is_cut, link.is_silent = not is_silent, is_silent
    app.sql("insert into notes values (1)")
    wait_for(lambda: has_row(1) and other.metric(ACTIVE))
    assert_handed_over(sender, other)
    if is_silent:
        return

    link.is_cut = False
    other.stop()
    app.sql("insert into notes values (2)")
    wait_for(lambda: has_row(2))


def test_a_node_without_its_bucket(new_cluster):
    cluster = new_cluster("doc:/")
    bucket = start_bucket(cluster.stack, cluster.folder)
    link, url = cluster.link(bucket["AWS_ENDPOINT_URL"])
    sender = cluster.sender(**bucket | {"AWS_ENDPOINT_URL": url})
    sender.expected_warnings.append("bucket")
    other = cluster.node("other", **bucket)
    link.is_cut = True
    other.http.put("/v1/documents/a.md", content="a").raise_for_status()
    assert len(cluster.receiver.until("hook", name="/a.md")) == 1
    assert_handed_over(sender, other)


def test_a_node_with_a_full_disk(new_cluster):
    script = 'mkdir -p disk && mount -t tmpfs -o size=64m tmpfs disk && exec "$@"'
    wrapper = ["unshare", "--map-root-user", "--mount", "sh", "-c", script, "sh"]
    cluster = new_cluster("events:acme;op=write")
    if not shutil.which("unshare") or subprocess.call([*wrapper, "true"], cwd=cluster.folder):
        pytest.skip("the test of a full disk: allow unprivileged user namespaces on Linux")
    sender = cluster.sender(wrapper=wrapper, TIDINGS_SERVE_DATA="disk/data")
    sender.expected_warnings += ["No space left on device", "the disk is", "a shard of the event"]
    other = cluster.node("other")
    with suppress(OSError):
        Path(f"/proc/{sender.process.pid}/cwd/disk/ballast").write_bytes(bytes(64 << 20))
    names = [f"acme/orders/{number}" for number in range(8)]
    # Together they exceed the space that the log has reserved.
    events = [{"type": "paid", "data": "x" * 200_000}] * 4
    appends = [{"name": name, "events": events} for name in names]
    for append in appends:
        other.http.post("/v1/events", json={"appends": [append]}).raise_for_status()
    assert [item.get("name") for item in cluster.receiver.until("hook", name=names[-1])] == names
    assert_handed_over(sender, other)


def test_a_node_without_nats(new_cluster):
    cluster = new_cluster("channel:room")
    link, url = cluster.link(cluster.bus_url)
    sender = cluster.sender(TIDINGS_BUS_URL=url)
    sender.expected_warnings += ["NATS", "async_nats"]
    other = cluster.node("other")
    link.is_cut = True
    emit(other, "a")
    assert len(cluster.receiver.until("hook", data="a")) == 1
    assert_handed_over(sender, other)


def test_a_backlog_beyond_max_payload_is_delivered_across_a_crash(new_cluster):
    cluster = new_cluster("channel:room", "max_payload: 64KB")
    receiver = cluster.receiver
    sender = cluster.sender()
    sender.expected_warnings.append(FAILING)
    texts = ["first", *(letter * 30_000 for letter in "abc")]
    receiver.always(503)
    emit(sender, *texts)
    receiver.respond = lambda request: (204 if b"first" in request.body else 503, {})
    wait_for(lambda: any(b"aaa" in request.body for request in receiver.attempts))
    sender.stop()
    receiver.always(204)
    sender.start(is_connected=False)
    # No checkpoint has room for this one.
    texts.append("d" * 65_000)
    emit(sender, texts[-1], "last")
    assert [item.get("data") for item in receiver.until("hook", data="last")] == [*texts, "last"]
