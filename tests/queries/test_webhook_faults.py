"""A receiver that ignores repeated IDs gets each item once and in order, whatever fails.

TIDINGS_WEBHOOK_ITEMS sets the length of a run.
"""

import os
import random
import signal
from contextlib import ExitStack

import nats_server
import pytest
from live import App
from waiting import wait_for
from webhook_receiver import FAILING, Receiver

ITEMS = int(os.environ.get("TIDINGS_WEBHOOK_ITEMS", "3000"))
BATCH = 100
FAULTS = 2 + ITEMS // 10_000
ACTIVE = 'webhook_active{webhook="orders"}'


@pytest.fixture
def receiver():
    with Receiver() as receiver:
        yield receiver


@pytest.fixture
def new_node(tmp_path_factory, receiver):
    def start(bus_url=""):
        node = App(tmp_path_factory.mktemp("node"))
        node.db.close()
        (node.folder / "tidings.toml").write_text(receiver.table("orders", "events:acme;op=write"))
        node.env |= {"TIDINGS_BUS_URL": bus_url, "TIDINGS_SERVE_DEV": "true"}
        node.env["TIDINGS_HOLDS_PUBLISH_LISTEN"] = "off"
        node.expected_warnings.append(FAILING)
        nodes.callback(node.stop)
        node.start(is_connected=False)
        return node

    with ExitStack() as nodes:
        yield start


@pytest.fixture(scope="module")
def start_bus(tmp_path_factory):
    with ExitStack() as servers:
        yield lambda: servers.enter_context(nats_server.running(tmp_path_factory.mktemp("nats")))


def append(node, numbers):
    appends = [
        {"name": f"acme/orders/{number}", "events": [{"type": "paid"}]} for number in numbers
    ]
    options = {"json": {"appends": appends}, "headers": {"Idempotency-Key": f"from-{numbers[0]}"}}
    wait_for(lambda: node.http.post("/v1/events", **options).is_success)


def sender_among(nodes):
    return wait_for(lambda: next((node for node in nodes if node.metric(ACTIVE)), None))


@pytest.mark.parametrize("node_count", [1, 2])
def test_nothing_is_lost_repeated_or_reordered(node_count, new_node, start_bus, receiver):
    responses = random.Random(1)
    receiver.respond = lambda request: responses.choice([None, (500, {}), *[(200, {})] * 6])
    bus_url = start_bus() if node_count > 1 else ""
    nodes = [new_node(bus_url) for _ in range(node_count)]
    starts = range(0, ITEMS, BATCH)
    faults = random.Random(2).sample(starts, FAULTS)
    sender = sender_among(nodes)
    for start in starts:
        append(sender, range(start, start + BATCH))
        if start not in faults:
            continue
        failed = sender
        others = [node for node in nodes if node is not failed]
        if others and faults.index(start) % 2:
            failed.process.send_signal(signal.SIGSTOP)
            sender = sender_among(others)
            failed.process.send_signal(signal.SIGCONT)
            wait_for(lambda failed=failed: not failed.metric(ACTIVE))
        else:
            failed.stop()
            failed.start(is_connected=False)
            sender = sender_among(nodes)
    items = receiver.until("orders", name=f"acme/orders/{ITEMS - 1}")
    assert [item.get("name") for item in items] == [f"acme/orders/{n}" for n in range(ITEMS)]
    assert len(receiver.attempts) > len(receiver.accepted)


def test_a_cursor_that_stays_behind_in_nats_becomes_a_gap(new_node, start_bus, receiver):
    node = new_node(start_bus())
    sender_among([node])
    for gaps, bus_url in enumerate([start_bus(), ""], 1):
        node.stop()
        node.env["TIDINGS_BUS_URL"] = bus_url
        node.start(is_connected=False)
        wait_for(lambda gaps=gaps: len(receiver.items("orders")) >= gaps)
    assert {item["op"] for item in receiver.items("orders")} == {"gap"}
