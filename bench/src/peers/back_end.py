"""A synchronous back end: a thread for each connection, and the same page for every request."""

import socketserver
import sys

PORT, PAGE_BYTES = map(int, sys.argv[1:])
HEAD = f"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: {PAGE_BYTES}\r\n\r\n"
ANSWER = HEAD.encode() + b"." * PAGE_BYTES


class Connection(socketserver.StreamRequestHandler):
    disable_nagle_algorithm = True

    def handle(self):
        try:
            while self.rfile.readline():
                while self.rfile.readline() not in (b"\r\n", b"\n", b""):
                    pass
                self.wfile.write(ANSWER)
        except ConnectionError:
            pass  # The client left.


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 256


Server(("127.0.0.1", PORT), Connection).serve_forever()
