"""An HTTP server that verifies webhooks with the library of the Standard Webhooks project."""

import base64
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple

from standardwebhooks import Webhook, WebhookVerificationError
from waiting import wait_for

SECRET = "whsec_" + base64.b64encode(b"the key that signs test webhooks").decode()
FAILING = "a webhook is failing"


class Request(NamedTuple):
    id: str
    path: str
    headers: dict
    body: bytes
    message: dict


class Receiver(ThreadingHTTPServer):
    """`respond` returns the status and headers for a request, or None to hang up."""

    def __init__(self, tls=None):
        super().__init__(("127.0.0.1", 0), Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}/hook"
        self.secret = SECRET
        self.respond = lambda request: (204, {})
        self.attempts = []
        self.accepted = {}
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
        bodies = {}
        for request in self.attempts:
            assert bodies.setdefault(request.id, request.body) == request.body

    def table(self, name, scope):
        """A webhook's settings."""
        return f'[webhooks.{name}]\nscope = "{scope}"\nurl = "{self.url}"\nsecret = "{SECRET}"\n'

    def always(self, status, headers=None):
        self.respond = lambda request: (status, headers or {})

    def items(self, name):
        """The accepted items of a webhook. A message that was repeated counts once."""
        messages = [message for message in list(self.accepted.values()) if message["type"] == name]
        return [item for message in messages for item in message["data"]]

    def until(self, name, /, **members):
        """Returns all items, once one has these members."""

        def found():
            items = self.items(name)
            return any(members.items() <= item.items() for item in items) and items

        return wait_for(found, lambda: f"no {members} in {self.items(name)[-20:]}")


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def handle(self):
        with suppress(ConnectionError):
            super().handle()

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        headers = dict(self.headers)
        try:
            message = Webhook(self.server.secret).verify(body, headers)
        except WebhookVerificationError:
            return self.reply(401, {})
        request = Request(headers["webhook-id"], self.path, headers, body, message)
        response = self.server.respond(request)
        self.server.attempts.append(request)
        # A hang-up stands for a response that was lost after the work was done.
        if not response or response[0] < 300:
            self.server.accepted.setdefault(request.id, message)
        self.close_connection = not response
        return response and self.reply(*response)

    def reply(self, status, headers):
        self.send_response_only(status)
        for name, value in ({"content-length": 0} | headers).items():
            self.send_header(name, value)
        self.end_headers()
        # This fails if the sender hangs up, as it must if the body is large.
        for _ in range(headers.get("content-length", 0) // 4096):
            self.wfile.write(bytes(4096))
