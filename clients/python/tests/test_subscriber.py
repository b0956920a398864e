"""The subscriber core follows the scripts that all clients share."""

import json
from pathlib import Path

import pytest
from tidings.subscriber import Subscriber

SCRIPTS = json.loads((Path(__file__).parents[2] / "subscriber-scripts.json").read_text())


@pytest.mark.parametrize("jitter", [min, max])
@pytest.mark.parametrize("script", SCRIPTS, ids=lambda script: script["name"])
def test_script(script, jitter, monkeypatch):
    monkeypatch.setattr("random.uniform", jitter)
    subscriber = Subscriber(script["scope"], script["since"])
    now = 0
    for step in script["steps"]:
        items = []
        match step["input"]:
            case "connected":
                subscriber.restart(subscriber.cursor)
            case "frame":
                items = list(subscriber.receive(step["frame"], now))
            case "disconnected":
                subscriber.disconnect(now)
            case "timer":
                now = subscriber.retry_at
            case "wait":
                now += step["ms"] / 1000
            case unknown:
                pytest.fail(f"unknown input {unknown}")
        found = {
            "since": subscriber.cursor,
            "state": subscriber.state,
            "error": subscriber.refusal,
            "delivered": [item.get("cursor") for item in items if item["op"] != "gap"],
            "gaps": [item["reason"] for item in items if item["op"] == "gap"],
        }
        expected = {"delivered": [], "gaps": []} | step["expect"]
        if bounds := expected.pop("retry_ms", None):
            assert bounds[0] <= round((subscriber.retry_at - now) * 1000) <= bounds[1], step
        assert {name: found[name] for name in expected} == expected, step
