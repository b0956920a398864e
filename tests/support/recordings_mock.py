"""The two calls of a recording, on a server that keeps what it receives."""

import json
import socket
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from waiting import wait_for


class RecordingsMock(ThreadingHTTPServer):
    """`refusal` is a status for every call. While `is_responding` is clear, calls hang.

    `overrides` has members for the response to a `POST`, where None omits one.
    """

    request_queue_size = 128

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.refusal = None
        self.overrides = {}
        self.is_responding = threading.Event()
        self.is_responding.set()
        self.on_start = lambda: None
        self.starts = []
        self.bodies = {}
        self.sockets = []
        self.lock = threading.Lock()
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def body(self, recording_id):
        """Waits for the `PUT`."""
        assert recording_id.startswith("id-"), recording_id
        return json.loads(wait_for(lambda: self.bodies.get(recording_id)))

    def start(self, members):
        return {"id": f"id-{len(self.starts)}", "bypass_cache": members.get("refetch")}

    def keep(self, recording_id, body):
        self.bodies[recording_id] = body

    def close_connections(self):
        for connection in self.sockets:
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def stop(self):
        self.is_responding.set()
        self.shutdown()
        self.server_close()
        self.close_connections()

    def handle_error(self, request, client_address):
        """A client that has timed out closes its connection."""


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def setup(self):
        super().setup()
        self.server.sockets.append(self.connection)

    def do_POST(self):
        members = json.loads(self.read() or "{}")
        self.server.on_start()
        with self.server.lock:
            self.server.starts.append(members | {"token": self.headers["Authorization"]})
            started = self.server.start(members) | self.server.overrides
        body = {name: value for name, value in started.items() if value is not None}
        self.respond(201, json.dumps(body).encode())

    def do_PUT(self):
        self.server.keep(self.path.removeprefix("/v1/recordings/"), self.read())
        self.respond(204, b"")

    def read(self):
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def respond(self, status, body):
        self.server.is_responding.wait()
        self.send_response(self.server.refusal or status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_arguments):
        pass
