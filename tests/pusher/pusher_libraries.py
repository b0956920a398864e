"""Unmodified libraries behind two interfaces, and the application that signs for their users.

A `Tab` is a connection of a client library. A backend is a server library, with the methods of
Python's. The programs in `clients` run those of Node.js and Java.
"""

import base64
import json
import os
import subprocess
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

import pusher
from pusher_nodes import SHOP, Json, Node
from waiting import PATIENCE_S, wait_for

CLIENTS = Path(__file__).parent / "clients"
MASTER_KEY = base64.b64encode(b"32 bytes that encrypt the events").decode()
# As Laravel names an event. Echo listens for `OrderShipped`.
SHIPPED = "App\\Events\\OrderShipped"


class Driver(subprocess.Popen):
    """A program that replies to each line of JSON, `[command, ...arguments]`, with one line."""

    def __init__(self, *command: str | Path) -> None:
        pipe = subprocess.PIPE
        environment = {"PATH": os.environ["PATH"]}
        super().__init__(command, stdin=pipe, stdout=pipe, text=True, env=environment)
        self.lock = threading.Lock()

    def call(self, *command: Any) -> Any:
        with self.lock:
            print(json.dumps(command), file=self.stdin, flush=True)
            reply = json.loads(self.stdout.readline())
        assert "error" not in reply, reply["error"]
        return reply.get("result")


class NodeBackend:
    def __init__(self, driver: Driver, port: int) -> None:
        self.driver = driver
        self.options = {"appId": SHOP.id, "key": SHOP.key, "secret": SHOP.secret, "port": port}
        self.options["encryptionMasterKeyBase64"] = MASTER_KEY

    def __getattr__(self, method: str) -> Callable[..., Any]:
        return lambda *arguments: self.driver.call("backend", self.options, method, arguments)


class PythonBackend(pusher.Pusher):
    def __init__(self, port: int) -> None:
        address = {"ssl": False, "host": "127.0.0.1", "port": port, "timeout": PATIENCE_S}
        super().__init__(*SHOP, **address, encryption_master_key_base64=MASTER_KEY)


class Tab:
    """`backend_url` signs for its user. An event that it has seen is `[name, data]`."""

    def __init__(self, driver: Driver, library: str, node: Node, backend_url: str) -> None:
        self.driver = driver
        self.index = driver.call("connect", library, SHOP.key, node.port, backend_url)
        self.id = self.until(lambda view: view.get("socket_id"))

    def call(self, command: str, *arguments: Any) -> Any:
        return self.driver.call(command, self.index, *arguments)

    def until(self, look: Callable[[Json], Any]) -> Any:
        return wait_for(lambda: look(self.call("view")), lambda: self.call("view"))

    def subscribe(self, channel: str) -> Tab:
        self.call("subscribe", channel)
        self.until(lambda view: channel in view["subscribed"])
        return self

    def members(self, channel: str) -> list[str]:
        """The names in the `user_info` of those who were present when it subscribed."""
        return sorted(info["name"] for info in self.call("view")["subscribed"][channel])

    def expect(self, channel: str, *events: list[Any]) -> None:
        """Waits for as many events as are given, and compares all that it has seen on `channel`."""

        def seen(view: Json) -> list[list[Any]]:
            return [event for source, *event in view["events"] if source == channel]

        self.until(lambda view: len(seen(view)) >= len(events))
        actual = seen(self.call("view"))
        assert actual == list(events), actual


class Application(ThreadingHTTPServer):
    """Signs at `/BACKEND/USER/channel` and `/BACKEND/USER/user`, and takes webhooks at `/hook`."""

    request_queue_size = 128

    def __init__(self, node_driver: Driver) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.backends = {
            "node": NodeBackend(node_driver, self.server_port),
            "python": PythonBackend(self.server_port),
        }
        self.failing_channel: str | None = None
        self.failures = 0
        self.body_len_max: int | None = None
        self.gaps: list[dict[str, str]] = []
        self.invalid: list[str] = []
        self.accepted: dict[str, list[Json]] = {}
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def sign(self, path: str, form: dict[str, str]) -> Json:
        _, library, user, subject = path.split("/")
        backend = self.backends[library]
        if subject == "user":
            return backend.authenticate_user(form["socket_id"], {"id": user})
        channel = form["channel_name"]
        if channel == "private-forged":
            channel = "private-other"
        member = {"user_id": user, "user_info": {"name": user}}
        is_presence = channel.startswith("presence-")
        return backend.authenticate(channel, form["socket_id"], member if is_presence else None)

    def take_webhook(self, headers: dict[str, str], body: str) -> int:
        # PHP's library needs exactly these names, and that for Node.js needs them in lower case.
        signed = [headers["X-Pusher-Key"], headers["X-Pusher-Signature"], body]
        message = self.backends["python"].validate_webhook(*signed)
        headers = {name.lower(): value for name, value in headers.items()}
        if not message or not self.backends["node"].is_valid_webhook(headers, body):
            self.invalid.append(body)
            return 401
        if self.body_len_max and len(body) > self.body_len_max:
            return 413
        if message.get("gap"):
            self.gaps.append(headers)
        if any(event["channel"] == self.failing_channel for event in message["events"]):
            self.failures += 1
            return 503
        # As PHP's library does with an encryption key.
        if any(event["channel"].startswith("private-encrypted-php") for event in message["events"]):
            return 500
        self.accepted.setdefault(headers["webhook-id"], message["events"])
        return 200

    def webhooks(self, channel: str, until: str) -> list[Json]:
        """The accepted events of `channel`, once one has the name `until`."""

        def events() -> list[Json]:
            assert not self.invalid
            batches = list(self.accepted.values())
            return [event for batch in batches for event in batch if event["channel"] == channel]

        wait_for(lambda: any(event["name"] == until for event in events()), events)
        return events()


class Handler(BaseHTTPRequestHandler):
    server: Application

    def do_POST(self) -> None:
        length = int(self.headers["content-length"])
        content = self.rfile.read(length)
        # A server can be killed in the middle of a request.
        if len(content) < length:
            return
        body = content.decode()
        if self.path == "/hook":
            self.reply(self.server.take_webhook(dict(self.headers), body), {})
        else:
            self.reply(200, self.server.sign(self.path, dict(parse_qsl(body))))

    def reply(self, status: int, body: Json) -> None:
        self.send_response_only(status)
        self.end_headers()
        # Python's library returns the key of an encrypted channel as bytes.
        self.wfile.write(json.dumps(body, default=bytes.decode).encode())
