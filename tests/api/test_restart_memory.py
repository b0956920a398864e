"""A restart needs about the memory of the running server, however long its journals are."""

import hashlib
import hmac
import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import nats_server
import pytest
from live import App

pytestmark = pytest.mark.skipif(not Path("/proc/self/status").exists(), reason="needs Linux")

# Small buffers let a short run write much more than the server keeps.
CONFIG = """
[channels.room]
policy = "true"
events = ["message"]
history = 10
[pusher.shop]
id = "shop"
key = "shop"
secret = "secret"
data_bytes = 60000
[holds]
publish_listen = "off"
replay_frames = 10
ring_len = 16
[limits.channels]
ring_len = 16
"""
GROWTH_MAX = 1.25
# The peak of a node depends on which workers happen to read from NATS, and reaches about 1.2.
CLUSTER_GROWTH_MAX = 1.45
DATA = "x" * 50_000
BATCH_LEN = 10
# 50 MB in all. Collecting that at a start exceeds the limit by far.
BATCHES = 100


def post(app: App, path: str, body: str) -> None:
    headers = {"Content-Type": "application/json"}
    app.http.post(path, content=body, headers=headers).raise_for_status()


def publish_to_holds(app: App, _index: int) -> None:
    post(app, "/v1/holds/news", json.dumps([{"data": DATA}] * BATCH_LEN))


def publish_to_channel(app: App, _index: int) -> None:
    events = [{"channel": "room", "event": "message", "data": DATA}] * BATCH_LEN
    post(app, "/v1/channels", json.dumps({"events": events}))


def trigger_cached_events(app: App, _index: int) -> None:
    path = "/apps/shop/batch_events"
    body = json.dumps({"batch": [{"channel": "cache-a", "name": "e", "data": DATA}] * BATCH_LEN})
    query = f"auth_key=shop&auth_timestamp={int(time.time())}&auth_version=1.0"
    query += f"&body_md5={hashlib.md5(body.encode()).hexdigest()}"
    signature = hmac.new(b"secret", f"POST\n{path}\n{query}".encode(), "sha256").hexdigest()
    post(app, f"{path}?{query}&auth_signature={signature}", body)


def stream_an_answer(app: App, index: int) -> None:
    path = f"/v1/holds/answer-{index}"
    app.http.put(path, json={}).raise_for_status()
    post(app, path, json.dumps([*[{"data": DATA}] * BATCH_LEN, {"close": True}]))


def peak_kib(app: App) -> int:
    status = Path(f"/proc/{app.process.pid}/status").read_text()
    return int(re.findall(r"VmHWM:\s+(\d+)", status)[0])


@pytest.fixture
def node(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[App]:
    app = App(tmp_path)
    (tmp_path / "tidings.toml").write_text(CONFIG)
    # The allocator keeps memory for each worker, so their number must not depend on the machine.
    app.env |= {"TIDINGS_SERVE_DEV": "true", "TOKIO_WORKER_THREADS": "2"}
    with ExitStack() as stack:
        stack.enter_context(closing(app.db))
        if request.param == "nats":
            (tmp_path / "nats").mkdir()
            app.env["TIDINGS_BUS_URL"] = stack.enter_context(nats_server.running(tmp_path / "nats"))
        stack.callback(app.stop)
        app.start(is_connected=False)
        yield app


@pytest.mark.parametrize(
    ("node", "publish"),
    [
        ("journal", publish_to_holds),
        ("journal", publish_to_channel),
        ("journal", trigger_cached_events),
        ("journal", stream_an_answer),
        ("nats", trigger_cached_events),
    ],
    indirect=["node"],
)
def test_a_restart_needs_about_the_memory_of_the_running_server(
    node: App, publish: Callable[[App, int], None]
) -> None:
    for index in range(BATCHES):
        publish(node, index)
    running_kib = peak_kib(node)
    node.stop()
    stored_bytes = sum(file.stat().st_size for file in node.folder.rglob("*") if file.is_file())
    assert stored_bytes > BATCHES * BATCH_LEN * len(DATA)
    node.start(is_connected=False)
    growth_max = CLUSTER_GROWTH_MAX if "TIDINGS_BUS_URL" in node.env else GROWTH_MAX
    assert peak_kib(node) <= growth_max * running_kib
