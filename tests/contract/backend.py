"""The application behind the server: an action, and the views that hold streams and WebSockets."""

import json
import re
import threading
from collections import defaultdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

EVENTS = {"Content-Type": "application/websocket-events"}


class Backend(ThreadingHTTPServer):
    """`writes` has, for each case's name, the `Authorization` of each write that it has made.

    A write is `{"name": NAME}`. With `"outcome": "refuse"` it is not made, and with `"hang-up"` it
    is made, but the first one gets no response.
    """

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.writes: dict[str, list[str]] = defaultdict(list)
        threading.Thread(target=self.serve_forever, args=[0.01], daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    server: Backend

    def do_GET(self) -> None:
        """Holds `/stream/CHANNEL`, `/finite/CHANNEL` or `/websocket/CHANNEL`."""
        _, hold, channel = self.path.partition("?")[0].split("/")
        self.respond(200, {"M0-Hold": hold, "M0-Channel": channel})

    def do_POST(self) -> None:
        """Serves the action, the policy endpoint, and the messages of held WebSockets."""
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path == "/authorize":
            user = self.headers["Authorization"].removeprefix("Bearer ")
            return self.respond(200, {}, json.dumps({"user": user}).encode())
        message = re.search(rb"\{.*\}", body)
        if not message:
            return self.respond(200, EVENTS, body if body.startswith(b"OPEN") else b"")
        write = json.loads(message[0])
        if write.get("outcome") == "refuse":
            return self.respond(422, {})
        writes = self.server.writes[write["name"]]
        writes.append(self.headers["Authorization"])
        if write.get("outcome") != "hang-up" or len(writes) > 1:
            self.respond(200, {}, b'{"secret": "tea"}' if self.path == "/action" else b"")

    def respond(self, status: int, headers: dict[str, str], body: bytes = b"") -> None:
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass
