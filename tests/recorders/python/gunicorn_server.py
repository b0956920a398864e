"""Serves a WSGI application on `PORT`."""

import os

from gunicorn.app.base import BaseApplication


class Server(BaseApplication):
    def __init__(self, app, threads):
        self.app = app
        self.threads = threads
        super().__init__()

    def load_config(self):
        self.cfg.set("bind", f"127.0.0.1:{os.environ['PORT']}")
        self.cfg.set("threads", self.threads)
        self.cfg.set("control_socket_disable", True)

    def load(self):
        return self.app
