"""Mistakes in the event log's shards are reported before a restart runs into them."""

import subprocess

import pytest
from node import Node

WEBHOOK = """
[webhooks.orders]
scope = "events:*/orders"
url = "http://127.0.0.1:9/"
secret = "whsec_MTIzNDU2Nzg5MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTI="
"""


def configure(node, shards, more=""):
    events = f'[events]\nrouting = "org_id"\nshards = {shards}\n'
    (node.folder / "tidings.toml").write_text(f'[serve]\ndata = "data"\ndev = true\n{events}{more}')


def refusal(node, *command):
    with pytest.raises(subprocess.CalledProcessError) as refused:
        node.run(*command)
    return refused.value.stderr


def test_the_shards_can_change_only_while_the_log_is_empty(tmp_path):
    node = Node(tmp_path)
    node.expected_warnings = ["restart the server to apply", "would not start"]
    configure(node, 3)
    with node.running("serve"):
        configure(node, 4)
        node.run("serve", "--check")
        report = node.client.put(f"{node.admin}/reload").json()
        assert report["needs_restart"] == ["events.shards"]

        events = [{"type": "placed"}]
        node.request("POST", "/v1/events/acme/orders/1", json=events).raise_for_status()
        for command in (["serve", "--check"], ["check"], ["serve", "--take-over"]):
            assert "created with shards = 3" in refusal(node, *command)
        response = node.client.put(f"{node.admin}/reload")
        assert response.json()["needs_restart"] == []
        assert "would not start with this file" in response.text


def test_a_webhook_for_several_shards_is_told_to_name_one(tmp_path):
    node = Node(tmp_path)
    configure(node, 3, WEBHOOK)
    assert "declare a webhook for each shard" in refusal(node, "serve", "--check")
