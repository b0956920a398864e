"""A recorder and a page, reduced to their calls, for a server from `live.App`.

recorder = Recorder.start(app)
page = recorder.view("select title from tasks where id = ?", 1)
app.sql("update tasks set title = 'b'")
assert page.reason() == "changed"
"""

import json
import time
from collections import defaultdict, deque
from itertools import count
from typing import Any, Self

import httpx
from live import App
from waiting import PATIENCE_S
from websockets.sync.client import connect

Json = dict[str, Any]


def add_token(app: App, *flags: str) -> dict[str, str]:
    """Returns the headers of a new token."""
    code, output = app.run("token", "add", *flags)
    assert code == 0, output
    token = output.splitlines()[0]
    return {"Authorization": f"Bearer {token}"}


class Recorder:
    """The application's side. `?` in its statements stands for the database's placeholders."""

    def __init__(self, app: App, headers: dict[str, str] | None = None) -> None:
        self.app = app
        self.headers = headers or {}

    @classmethod
    def start(cls, app: App, config: str = "[recordings]") -> Self:
        """Starts a server that requires tokens."""
        app.configure(config)
        headers = add_token(app, "--record")
        app.start()
        return cls(app, headers)

    def post(self, **body: Any) -> str:
        """Starts a recording, and returns its ID."""
        response = self.app.http.post("/v1/recordings", json=body or None, headers=self.headers)
        assert response.status_code == 201, response.text
        return response.json()["id"]

    def statement(self, sql: str, *params: Any, **members: Any) -> Json:
        """An entry of `statements`."""
        if self.app.is_postgres:
            first, *rest = sql.split("?")
            sql = first + "".join(f"${number}{text}" for number, text in enumerate(rest, 1))
        return {"sql": sql, "params": list(params), **members}

    def try_put(self, recording_id: str, *statements: Json, **members: Any) -> httpx.Response:
        body = {"statements": statements, **members}
        return self.app.http.put(f"/v1/recordings/{recording_id}", json=body, headers=self.headers)

    def put(self, recording_id: str, *statements: Json, **members: Any) -> None:
        response = self.try_put(recording_id, *statements, **members)
        assert response.status_code == 204, response.text

    def record(self, *statements: Json, **members: Any) -> str:
        """Makes both calls, and returns the ID."""
        recording_id = self.post()
        self.put(recording_id, *statements, **members)
        return recording_id

    def view(self, sql: str, *params: Any, **members: Any) -> Page:
        """Records one statement, and subscribes to it."""
        return Page(self.app, self.record(self.statement(sql, *params), **members))


class Socket:
    """A WebSocket. `received` has the text of every frame."""

    def __init__(self, app: App, query: str = "?only=recordings", **options: Any) -> None:
        url = f"{app.url.replace('http', 'ws')}/v1/socket{query}"
        self.socket = connect(url, max_queue=None, legacy=True, **options)
        self.received: list[str] = []
        self.reasons: dict[str, deque[str]] = defaultdict(deque)
        self.modes: dict[str, str] = defaultdict(lambda: "live")
        self._numbers = count()
        self.send(t="hello", v=1)
        assert self.receive()["t"] == "hello"

    def send(self, **frame: Any) -> None:
        self.socket.send(json.dumps(frame))

    def receive(self) -> Json:
        """Waits for a frame, and adds its items to the `reasons` of its scope."""
        self.received.append(self.socket.recv(PATIENCE_S))
        frame = json.loads(self.received[-1])
        if frame["t"] == "mode":
            self.modes[frame["scope"]] = frame["mode"]
        for item in frame.get("changes", []):
            assert item["op"] == "refetch", frame
            self.reasons[frame["scope"]].append(item["reason"])
        return frame

    def request(self, kind: str, **members: Any) -> Json:
        """Sends a frame, and returns its acknowledgement or error."""
        number = str(next(self._numbers))
        self.send(t=kind, id=number, **members)
        while (frame := self.receive()).get("id") != number:
            assert frame["t"] != "error", frame
        return frame

    def subscribe(self, scope: str) -> None:
        frame = self.request("subscribe", scope=scope)
        assert frame["t"] == "ack", frame

    def reason(self, scope: str) -> str:
        """Waits for the next item of a scope."""
        # Heartbeats keep the socket's own timeout from passing.
        deadline = time.monotonic() + PATIENCE_S
        while not self.reasons[scope]:
            assert time.monotonic() < deadline, f"{scope} was not signalled"
            assert (frame := self.receive())["t"] != "error", frame
        return self.reasons[scope].popleft()

    def drain(self) -> None:
        """Receives the frames that the server has sent so far."""
        self.request("unsubscribe", scope="recording:none")


class Page:
    """An acknowledged subscription to `ID` or `ID/PART`, by default on a socket of its own."""

    def __init__(self, app: App, target: str, socket: Socket | None = None) -> None:
        self.scope = f"recording:{target}"
        self.socket = socket or Socket(app)
        self.socket.subscribe(self.scope)

    def reason(self) -> str:
        """Waits for the next item."""
        return self.socket.reason(self.scope)

    def last_reason(self) -> str:
        """Waits for the item that ends the subscription."""
        while (reason := self.reason()) == "unsure":
            pass
        return reason

    def items(self) -> list[Json]:
        """Every item that has been received on its socket."""
        frames = [json.loads(text) for text in self.socket.received]
        return [item for frame in frames for item in frame.get("changes", [])]

    def mode(self) -> str:
        """The last mode that has arrived."""
        self.socket.drain()
        return self.socket.modes[self.scope]

    def reasons(self) -> list[str]:
        """The items that have arrived, and that `reason` has not returned."""
        self.socket.drain()
        return list(self.socket.reasons[self.scope])
