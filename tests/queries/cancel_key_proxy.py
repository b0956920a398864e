"""Gives each client its own Postgres session, but an invented cancel key, as Neon's proxy does."""

import socket
import socketserver
import threading
from contextlib import contextmanager, suppress


class Connection(socketserver.BaseRequestHandler):
    def handle(self):
        with socket.create_connection(self.server.postgres) as backend:
            for end in [backend, self.request]:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            responses = threading.Thread(target=self.forward_responses, args=[backend], daemon=True)
            responses.start()
            sent = bytearray()
            self.server.sent.append(sent)
            with suppress(OSError):
                while data := self.request.recv(65536):
                    sent += data
                    backend.sendall(data)
                backend.shutdown(socket.SHUT_RDWR)

    def forward_responses(self, backend):
        with suppress(OSError), backend.makefile("rb") as responses:
            while header := responses.read(5):
                body = responses.read(int.from_bytes(header[1:], "big") - 4)
                is_cancel_key = header.startswith(b"K")
                self.request.sendall(header + (bytes(len(body)) if is_cancel_key else body))
            self.request.shutdown(socket.SHUT_RDWR)


@contextmanager
def behind_proxy(app):
    """Has Tidings connect through the proxy. Yields what each connection has sent so far."""
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Connection) as server:
        server.daemon_threads = True
        server.postgres = ("127.0.0.1", app.db.info.port)
        server.sent = []
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        address = f"127.0.0.1:{server.server_address[1]}/{app.db.info.dbname}"
        app.env["TIDINGS_DATABASE_URL"] = f"postgres://app@{address}?sslmode=disable"
        try:
            yield server.sent
        finally:
            app.stop()
            server.shutdown()
