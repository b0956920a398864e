"""Reads what the writes of one case have done. Each observer returns a list of short texts."""

import base64
import json
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from itertools import islice
from typing import Any

import httpx
from live import token
from nodes import Caller, Node
from waiting import PATIENCE_S


@dataclass
class Case:
    """One run of one cell. Its documents, topics and other data are all called `name`."""

    nodes: list[Node]
    name: str = field(default_factory=lambda: f"c{uuid.uuid4().hex}")
    # The lines of each stream that was open when it was last read.
    streams: list[Iterator[str]] = field(default_factory=list)
    pusher_sockets: list[Any] = field(default_factory=list)
    heard: list[str] = field(default_factory=list)
    hold_position: str = ""
    resources: ExitStack = field(default_factory=ExitStack)

    @property
    def node(self) -> Node:
        return self.nodes[0]

    def call(self, method: str, target: str, body: object = None) -> httpx.Response:
        headers = self.node.tokens["admin"].headers
        return self.node.http.request(method, target, json=body, headers=headers)

    def get(self, target: str) -> Any:
        return self.call("GET", target).raise_for_status().json()

    def open_stream(self, url: str, headers: dict[str, str] | None = None) -> Iterator[str]:
        response = self.resources.enter_context(self.node.http.stream("GET", url, headers=headers))
        lines = response.raise_for_status().iter_lines()
        # The first line shows that the subscription has begun.
        next(lines)
        return lines


Observer = Callable[[Case], list[str]]


def documents(case: Case) -> list[str]:
    """Such as `a.md v2` and `b.md v1 archived`."""
    listing = case.call("GET", f"/v1/documents/{case.name}/?archived&attachments")
    entries = [] if listing.status_code == 404 else listing.raise_for_status().json()["entries"]
    return [
        f"{entry['name']} v{entry['version']}" + (" archived" if entry.get("archived") else "")
        for entry in entries
    ]


def aggregates(case: Case) -> list[str]:
    """Such as `a#2 3..5`: the ID, the incarnation, and the readable versions."""
    items = case.get(f"/v1/events/shop/{case.name}")["items"]
    return [
        f"{item['name'].split('/')[-1]}#{item['incarnation']} {item['floor']}..{item['version']}"
        for item in items
    ]


def history(case: Case, channel: str = "room") -> list[str]:
    """The author of each event in the channel's history, or `said` if it has none."""
    events = case.get(f"/v1/channels/{channel}/history?id={case.name}")["events"]
    return [event.get("actor", event["event"]) for event in events]


def team_events(case: Case) -> list[str]:
    """The tenant that has received each event."""
    target = f"/v1/channels/team/history?id={case.name}&tenant="
    return [tenant for tenant in ["acme", "globex"] for _ in case.get(target + tenant)["events"]]


def notes(case: Case) -> list[str]:
    """The author of each row."""
    rows = case.node.select(f"select author from notes where name = '{case.name}' order by 1")
    return [row["author"] for row in rows]


def backend_writes(case: Case) -> list[str]:
    """The user of each write that the backend has made."""

    def user(authorization: str) -> str:
        return json.loads(base64.urlsafe_b64decode(authorization.split(".")[1] + "=="))["sub"]

    return [user(authorization) for authorization in case.node.backend.writes[case.name]]


def subscribe(case: Case) -> None:
    """Subscribes to the lobby, as a user who has the case's name."""
    member = Caller(case.name, token(sub=case.name))
    url = f"/v1/watch?scope=channel:lobby%3Fid={case.name}"
    case.streams.append(case.open_stream(url, member.headers))


def subscriptions(case: Case) -> list[str]:
    """`open` for each subscription to the lobby that has not ended."""
    _read_streams(case, f"/v1/channels/lobby?id={case.name}")
    return ["open"] * len(case.streams)


def heard(case: Case) -> list[str]:
    """The author of each event that the lobby's subscriber has received. It reconnects."""
    if not subscriptions(case):
        subscribe(case)
    events = map(json.loads, case.heard)
    return [event.get("actor", "said") for event in events if "tea" in str(event.get("data"))]


def hold(case: Case) -> None:
    case.streams.append(case.open_stream(f"{case.node.proxy}/stream/{case.name}"))


def holds(case: Case) -> list[str]:
    """`open` for each held stream that has not ended."""
    _read_streams(case, f"/v1/holds/{case.name}")
    return ["open"] * len(case.streams)


def note_hold_position(case: Case) -> None:
    case.hold_position = case.get(f"/v1/holds/{case.name}")["id"]


def hold_replay(case: Case) -> list[str]:
    """The events that a stream receives if it resumes from the noted position."""
    url = f"{case.node.proxy}/stream/{case.name}?since={case.hold_position}"
    case.streams = [case.open_stream(url)]
    case.heard = []
    assert holds(case)
    return [data for data in case.heard if data == "tea"]


def finite_stream(case: Case) -> list[str]:
    """The data that a new reader receives, and then the state. Empty if there is no such stream."""
    status = case.get(f"/v1/holds/{case.name}")
    if "state" not in status:
        return []
    count = int(status["id"].rpartition("-")[2])
    with case.node.http.stream("GET", f"{case.node.proxy}/finite/{case.name}") as response:
        lines = (line for line in response.iter_lines() if line.startswith("data: "))
        # Only a closed stream ends cleanly.
        events = lines if status["state"] == "closed" else islice(lines, count)
        return [*(line.removeprefix("data: ") for line in events), status["state"]]


def _read_streams(case: Case, publish_target: str) -> None:
    """Publishes a marker, and reads each stream up to it. Drops the streams that end first."""
    marker = uuid.uuid4().hex
    case.call("POST", publish_target, {"event": "said", "data": marker}).raise_for_status()

    def reaches_marker(lines: Iterator[str]) -> bool:
        # Heartbeats would otherwise prolong the wait for a marker that never comes.
        deadline = time.monotonic() + PATIENCE_S
        with suppress(httpx.RemoteProtocolError, httpx.ReadError):
            for line in lines:
                assert time.monotonic() < deadline, "the stream is open, but lacks the marker"
                if marker in line:
                    return True
                if line.startswith("data: "):
                    case.heard.append(line.removeprefix("data: "))
        return False

    case.streams = [lines for lines in case.streams if reaches_marker(lines)]
