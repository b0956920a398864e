"""Clients of `/v1/shape`: the real ones in Node, and a strict one that shows every message."""

import json
import shutil
import subprocess
import time
from pathlib import Path

import pytest
from live import bearer
from waiting import PATIENCE_S, wait_or_kill

JS = Path(__file__).resolve().parents[2] / "clients/js"


class Node:
    """`@electric-sql/client` and TanStack DB, in one process."""

    def __init__(self):
        if not shutil.which("node") or not (JS / "node_modules/@tanstack/db").exists():
            pytest.skip("the tests with Electric's clients: run npm ci in clients/js")
        command = ["node", JS / "test/support/shape-clients.js"]
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def call(self, *command):
        print(json.dumps(command), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def expect(self, name, rows):
        """Waits until a client shows `rows`, which are ordered by ID."""
        end = time.monotonic() + PATIENCE_S
        while (shown := sorted(self.call("rows", name), key=lambda row: row["id"])) != rows:
            assert time.monotonic() < end, (name, shown, rows)
            time.sleep(0.02)

    def stop(self):
        self.process.stdin.close()
        wait_or_kill(self.process)


class Log:
    """Follows one shape by hand."""

    def __init__(self, app, claims=None, **params):
        self.app, self.headers = app, bearer(claims)
        self.params = {"table": "tasks", "offset": "-1"} | params

    def request(self, **more):
        return self.app.http.get("/v1/shape", params=self.params | more, headers=self.headers)

    def read(self, **more):
        """Returns the next messages, without `snapshot-end` and the final `up-to-date`."""
        self.response = self.request(**more)
        assert self.response.status_code == 200, self.response.text
        self.params |= {it: self.response.headers[f"electric-{it}"] for it in ["handle", "offset"]}
        body = self.response.json()
        if "data" in body:
            return body["data"]
        assert body.pop()["headers"]["control"] == "up-to-date"
        return [it for it in body if it["headers"].get("control") != "snapshot-end"]

    def ids(self, **more):
        return [int(it["value"]["id"]) for it in self.read(**more)]

    def changes(self, **more):
        return [brief(it) for it in self.read(**more)]

    def stream(self):
        params = self.params | {"live": "true", "live_sse": "true"}
        headers = self.headers | {"Accept": "text/event-stream"}
        return self.app.http.stream("GET", "/v1/shape", params=params, headers=headers)


def brief(message):
    """A message such as `delete 7` or `must-refetch`."""
    headers = message["headers"]
    return headers.get("control") or f"{headers['operation']} {message['value']['id']}"


def events(response):
    """The row messages of a stream, until it ends."""
    lines = (it for it in response.iter_lines() if it.startswith("data: "))
    return (brief(it) for it in map(json.loads, (line[6:] for line in lines)) if "key" in it)
