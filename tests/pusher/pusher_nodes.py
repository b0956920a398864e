"""The servers under test, and a client that writes Pusher's frames and requests itself."""

import hashlib
import hmac
import json
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import httpx
import pytest
from live import App
from waiting import PATIENCE_S, wait_for
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

LOST_EVENTS = "a webhook has lost events"
REFUSED = "refused a Pusher client"
SUBSCRIBED = "pusher_internal:subscription_succeeded"
Json = dict[str, Any]


class Credentials(NamedTuple):
    id: str
    key: str
    secret: str

    def sign(self, text: str) -> str:
        return hmac.new(self.secret.encode(), text.encode(), "sha256").hexdigest()


SHOP = Credentials("1", "shop-key", "the secret of the shop")
BLOG = Credentials("2", "blog-key", "the secret of the blog")


class Node(App):
    """A server with two applications. `tables` is its configuration file."""

    def __init__(self, folder: Path, webhook: str, bus: Json | None) -> None:
        folder.mkdir()
        super().__init__(folder)
        self.db.close()
        self.tables: dict[str, Json] = {
            "pusher.shop": SHOP._asdict() | {"client_events": True, "webhook": webhook},
            "pusher.blog": BLOG._asdict() | {"client_events": True, "client_events_per_second": 1},
            "channels.news": {"policy": "true", "publish": "true", "events": ["said"]},
            "limits.web": {"rate_per_second": 0, "frames_per_second": 0},
            "serve": {"path_prefix": "/apps/realtime"},
            "bus": bus or {},
        }

    def write_config(self) -> None:
        with (self.folder / "tidings.toml").open("w") as file:
            for name, table in self.tables.items():
                print(f"[{name}]", file=file)
                for key, value in table.items():
                    print(f"{key} = {json.dumps(value)}", file=file)

    def launch(self) -> None:
        self.write_config()
        self.start(is_connected=False)
        self.port = httpx.URL(self.url).port
        ready = f"{self.admin}/readyz"
        wait_for(lambda: self.http.get(ready, headers={"Connection": "close"}).is_success, self.log)

    def reload(self) -> None:
        self.write_config()
        code, output = self.run("reload", "--admin", self.admin.removeprefix("http://"))
        assert code == 0, output

    def request(
        self,
        path: str,
        body: Json | str | None = None,
        app: Credentials = SHOP,
        skew_s: int = 0,
        **changes: Any,
    ) -> httpx.Response:
        """A signed POST of `body`, or else a GET. `changes` has parameters; None omits one."""
        method = "GET" if body is None else "POST"
        content = json.dumps(body) if isinstance(body, dict) else body
        path = f"/apps/{app.id}{path}"
        timestamp = int(time.time()) + skew_s
        query = {"auth_key": app.key, "auth_timestamp": timestamp, "auth_version": "1.0"}
        query["body_md5"] = content and hashlib.md5(content.encode()).hexdigest()
        pairs = sorted(pair for pair in (query | changes).items() if pair[1] is not None)
        signed = "&".join(f"{name}={value}" for name, value in pairs)
        params = {"auth_signature": app.sign(f"{method}\n{path}\n{signed}"), **dict(pairs)}
        headers = {"Content-Type": "application/json"}
        return self.http.request(method, path, params=params, content=content, headers=headers)

    def trigger(self, channel: str, data: str, app: Credentials = SHOP) -> None:
        body = {"name": "said", "channel": channel, "data": data}
        self.request("/events", body, app).raise_for_status()

    def users(self, channel: str, app: Credentials = SHOP) -> list[str]:
        response = self.request(f"/channels/{channel}/users", app=app).raise_for_status()
        return sorted(user["id"] for user in response.json()["users"])

    @contextmanager
    def refusing(self, cause: str) -> Iterator[None]:
        """Expects one refusal with this cause. The log names it only once a minute."""

        def count() -> int:
            pattern = rf'\ntidings_pusher_refused_total{{.*cause="{cause}".*}} (\d+)'
            return sum(map(int, re.findall(pattern, self.metrics())))

        self.expected_warnings.append(REFUSED)
        before = count()
        yield
        assert count() == before + 1, f"no refusal has the cause {cause}"
        self.until_logged(cause)

    def until_logged(self, cause: str) -> None:
        wait_for(lambda: re.search(rf'{REFUSED}.* cause="?{cause}\b', self.log()), self.log)


class Socket:
    """A WebSocket whose first frame is `greeting`."""

    def __init__(
        self, node: Node, app: Credentials = SHOP, query: str = "protocol=7", **options: Any
    ) -> None:
        self.app = app
        url = f"ws://127.0.0.1:{node.port}/app/{app.key}?{query}"
        # With a limit, closing would wait for unread frames.
        options.setdefault("max_queue", None)
        self.socket = connect(url, proxy=None, compression=None, legacy=True, **options)
        self.greeting = self.receive()
        is_accepted = self.greeting["event"] == "pusher:connection_established"
        self.id = json.loads(self.greeting["data"])["socket_id"] if is_accepted else None

    def send(self, event: str, data: Any, **members: Any) -> None:
        self.socket.send(json.dumps({"event": event, "data": data, **members}))

    def receive(self) -> Json:
        return json.loads(self.socket.recv(PATIENCE_S))

    def auth(self, *parts: str) -> str:
        return f"{self.app.key}:{self.app.sign(':'.join([self.id, *parts]))}"

    def try_subscribe(
        self, channel: str, member: str | None = None, changes: Json | None = None
    ) -> Json:
        """Returns the reply. `member` is the `channel_data` of a presence channel."""
        data = {"channel": channel}
        if member is not None:
            data |= {"auth": self.auth(channel, member), "channel_data": member}
        elif channel.startswith(("private-", "presence-")):
            data["auth"] = self.auth(channel)
        self.send("pusher:subscribe", data | (changes or {}))
        reply = self.receive()
        if reply["event"] == "pusher:subscription_error":
            error = self.receive()
            assert (error["event"], error["data"]["code"]) == ("pusher:error", None)
        return reply

    def subscribe(self, channel: str, user: str | None = None) -> Socket:
        reply = self.try_subscribe(channel, user and json.dumps({"user_id": user}))
        assert (reply["event"], reply.get("channel")) == (SUBSCRIBED, channel), reply
        return self

    def sign_in(self, user: str) -> Socket:
        user_data = json.dumps({"id": user})
        self.send("pusher:signin", {"auth": self.auth(":user:", user_data), "user_data": user_data})
        assert self.receive()["event"] == "pusher:signin_success"
        return self

    def assert_open(self) -> None:
        self.send("pusher:ping", {})
        assert self.receive()["event"] == "pusher:pong"

    def until_closed(self) -> tuple[list[Json], int | None]:
        """Returns the remaining frames other than errors, and the close code."""
        frames = []
        with pytest.raises(ConnectionClosed):
            while True:
                frames.append(self.receive())
        events = [frame for frame in frames if frame["event"] != "pusher:error"]
        return events, self.socket.close_code
