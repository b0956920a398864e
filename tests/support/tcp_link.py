"""Forwards TCP connections to a port on this machine, until a test cuts the link."""

import select
import socket
import threading
from contextlib import suppress
from socketserver import BaseRequestHandler, ThreadingTCPServer


class Link(ThreadingTCPServer):
    """`is_cut` closes its connections. `is_silent` keeps them open, and delivers nothing."""

    daemon_threads = True

    def __init__(self, target_port):
        super().__init__(("127.0.0.1", 0), Connection)
        self.target_port = target_port
        self.port = self.server_address[1]
        self.is_cut = False
        self.is_silent = False
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def __exit__(self, *_):
        self.is_cut = True
        self.shutdown()
        self.server_close()


class Connection(BaseRequestHandler):
    def handle(self):
        link = self.server
        forward(self.request, link.target_port, lambda: link.is_cut, lambda: link.is_silent)


def forward(client, port, is_cut=lambda: False, is_silent=lambda: False):
    """Copies bytes both ways until one side closes."""
    with suppress(OSError), socket.create_connection(("127.0.0.1", port)) as target:
        peers = {client: target, target: client}
        for end in peers:
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while not is_cut():
            for end in select.select(peers, [], [], 0.1)[0]:
                if is_cut() or not (data := end.recv(65536)):
                    return
                if not is_silent():
                    peers[end].sendall(data)
