"""A server with channels and an application to ask, and subscribers on either transport."""

import json
import os
import re
import subprocess
import threading
from collections import deque
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
from live import SECRET, TLS
from live import token as jwt
from server_log import assert_quiet
from waiting import PATIENCE_S, wait_for
from websockets.sync.client import connect

ORIGIN = "https://app.example"
CONFIG = """
[serve]
origins = ["{origin}"]
[auth]
jwt_secret = "{secret}"
user_claim = "uid"
[limits.web]
rate_per_second = 0
heartbeat_ms = 200
# A test stalls a subscriber for as long as a busy machine takes to publish 77 MB.
write_stall_ms = 600000
frames_per_second = 0
[limits.channels]
topics_per_user = 6
ring_len = 64

[channels.room]
params = {{ id = "string" }}
policy = "claims.uid == null or not claims.banned"
publish = "true"
events = ["message", "pointer"]
conflate = ["pointer"]
history = 20
presence = true
catch_up = "/rooms/{{id}}"

[channels.ticker]
policy = "true"
publish = "true"
events = ["message", "price"]
conflate = ["price"]

[channels.inbox]
params = {{ id = "string" }}
policy = "claims.uid == params.id"
events = ["message"]

[channels.counter]
params = {{ id = "int" }}
policy = "true"
events = ["message"]
history = 20

[channels.club]
policy = {{ ask = "{ask}" }}
publish = "true"
forward_cookies = ["sid"]
forward_token = true
events = ["message"]
presence = true

[channels.guest]
params = {{ id = "int" }}
policy = {{ ask = "{ask}" }}
anonymous = true
"""


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


def user(uid, **claims):
    return bearer(jwt(uid=uid, **claims))


class Application(ThreadingHTTPServer):
    """An authorisation endpoint that knows the credentials in `logins`."""

    def __init__(self):
        self.logins, self.requests = {}, []
        self.before_responding = lambda: None
        self.set_cookie = None
        super().__init__(("127.0.0.1", 0), Authorize)
        threading.Thread(target=self.serve_forever, args=[0.01], daemon=True).start()


class Authorize(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        credential = self.headers["Cookie"] or self.headers["Authorization"]
        self.server.requests.append(credential)
        login = self.server.logins.get(credential)
        body = json.dumps(login if isinstance(login, dict) else {"user": login}).encode()
        status = 200 if credential in self.server.logins else 403
        self.server.before_responding()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        if self.server.set_cookie:
            self.send_header("Set-Cookie", self.server.set_cookie)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class ChannelServer:
    def __init__(self, folder, *flags, extra_config=""):
        self.folder, self.application = folder, Application()
        self.flags = flags
        self.expected_warnings = []
        ask = f"http://127.0.0.1:{self.application.server_port}/"
        config = CONFIG.format(origin=ORIGIN, secret=SECRET, ask=ask)
        (folder / "tidings.toml").write_text(config + extra_config)
        permissions = ["--publish=/**", "--publish=/.channels/*", "--publish=/.holds/**"]
        self.backend = {} if "--dev" in flags else self.add_token(*permissions)
        self.start()

    def start(self):
        folder = self.folder
        command = [os.environ["TIDINGS_BIN"], "serve", *self.flags]
        command += [it for name in ("http", "mark", "admin") for it in (f"--{name}", "127.0.0.1:0")]
        env = os.environ | {"TIDINGS_DOCUMENTS_PUBLIC": "/"}
        with (folder / "log").open("w") as log:
            self.process = subprocess.Popen(command, cwd=folder, env=env, stderr=log)
        found = wait_for(lambda: re.search(r"API +(http://[\d.:]+)", (folder / "log").read_text()))
        self.url = found[1]
        self.http = httpx.Client(base_url=self.url, timeout=PATIENCE_S, verify=TLS)

    def add_token(self, *flags):
        command = [os.environ["TIDINGS_BIN"], "token", "add", *flags]
        done = subprocess.run(command, cwd=self.folder, capture_output=True, text=True, check=True)
        return bearer(done.stdout.strip())

    def call(self, method, path, body=None, headers=None):
        headers = self.backend if headers is None else headers
        return self.http.request(method, f"/v1/{path}", json=body, headers=headers)

    def publish(self, topic, data, event="message", **members):
        body = {"event": event, "data": data, **members}
        return self.call("POST", f"channels/{topic}", body).raise_for_status().json()

    def kill(self):
        self.http.close()
        self.process.kill()
        self.process.wait(PATIENCE_S)
        assert_quiet((self.folder / "log").read_text(), self.expected_warnings)

    def stop(self):
        try:
            self.kill()
        finally:
            self.application.shutdown()
            self.application.server_close()


class Refused(Exception):
    """Its argument is the server's error object."""

    def __init__(self, error):
        super().__init__(f"{error['code']}: {error.get('detail')}")
        self.error = error


class Subscriber:
    """Yields `(kind, object)`, where the kind is event, presence, gap or ended."""

    def next(self, kind):
        """The next object of `kind`. Only presence changes may come before it."""
        while (item := self.read())[0] != kind:
            assert item[0] == "presence", item
        return item[1]

    def until(self, data):
        """The data of the events before the one with `data`."""
        return list(iter(lambda: self.next("event")["data"], data))


class Stream(Subscriber):
    def __init__(self, server, topics, headers=None, **options):
        topics = [topics] if isinstance(topics, str) else topics
        query = {"scope": [f"channel:{it}" for it in topics], **options}
        if "meta" in query:
            query["meta"] = json.dumps(query["meta"])
        self.server, self.topic, self.headers = server, topics[0], headers or {}
        self.client, self.id = options.get("client", ""), options.get("since")
        request = server.http.build_request("GET", "/v1/watch", params=query, headers=headers)
        self.response = server.http.send(request, stream=True)
        if self.response.is_error:
            raise Refused(json.loads(self.response.read())["error"])
        self.lines, self.pending = self.response.iter_lines(), deque()
        self.pending.append(self.record())

    def record(self):
        fields = dict(line.partition(": ")[::2] for line in iter(self.lines.__next__, ""))
        return fields.get("id"), fields["event"], json.loads(fields["data"])

    def read(self):
        while True:
            event_id, kind, data = self.pending.popleft() if self.pending else self.record()
            self.id = event_id or self.id
            if kind != "beat":
                return kind, data

    def publish(self, data, event="message", **members):
        body = {"event": event, "data": data, "client": self.client, **members}
        response = self.server.call("POST", f"channels/{self.topic}", body, self.headers)
        if response.is_error:
            raise Refused(response.json()["error"])

    def close(self):
        self.response.close()


class Socket(Subscriber):
    def __init__(self, server, topic, headers=None, **options):
        headers = dict(headers or {})
        token = headers.pop("Authorization", "").removeprefix("Bearer ") or None
        url = f"{server.url.replace('http', 'ws')}/v1/socket"
        # Closing would otherwise wait for the unread frames of a stalled subscriber.
        self.socket = connect(
            url, additional_headers=headers, proxy=None, close_timeout=1
        ).__enter__()
        self.topic, self.pending = topic, deque()
        self.socket.send(json.dumps({"t": "hello", "v": 1, "token": token}))
        try:
            self.request(t="subscribe", scope=f"channel:{topic}", **options)
        except Refused:
            self.close()
            raise

    def receive(self):
        frame = json.loads(self.socket.recv(PATIENCE_S))
        if frame["t"] == "events":
            self.pending.extend(("event", it) for it in frame["events"])
        elif frame["t"] in ("presence", "gap"):
            self.pending.append((frame["t"], frame))
        elif frame["t"] == "error" and frame.get("ended"):
            self.pending.append(("ended", frame))
        return frame

    def request(self, **frame):
        self.socket.send(json.dumps({"id": "1", **frame}))
        while (reply := self.receive()).get("id") != "1":
            pass
        if reply["t"] == "error":
            raise Refused(reply)

    def read(self):
        while not self.pending:
            self.receive()
        return self.pending.popleft()

    def publish(self, data, event="message", **members):
        self.request(t="publish", channel=self.topic, event=event, data=data, **members)

    def close(self):
        self.socket.close()
