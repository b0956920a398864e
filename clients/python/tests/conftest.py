"""Runs the server binary that `TIDINGS_BIN` names."""

import os
import re
import subprocess
from contextlib import ExitStack

import httpx
import pytest
from recordings_mock import RecordingsMock
from server_log import assert_quiet
from tidings import Client
from waiting import PATIENCE_S, wait_for, wait_or_kill


class Server:
    """A server on free loopback ports. It keeps its API port across restarts."""

    def __init__(self, directory, config):
        self.directory = directory
        self.data = directory / "tidings-data"
        self.url = "http://127.0.0.1:0"
        self._env = {k: v for k, v in os.environ.items() if not k.startswith("TIDINGS_")}
        self.expected_warnings = []
        self._binary = os.environ["TIDINGS_BIN"]
        (directory / "tidings.toml").write_text(config)
        self.token = self.add_backend_token()

    def add_token(self, *flags):
        """Creates a token, which is valid from the next start."""
        command = [self._binary, "token", "add", *flags]
        return subprocess.check_output(command, cwd=self.directory, env=self._env).decode().strip()

    def add_backend_token(self, *flags):
        """Like `add_token`, for a token that can also write every source."""
        paths = ["/**", "/.events*/**", "/.holds/**"]
        permissions = [f"--{flag}={path}" for flag in ["read", "publish"] for path in paths]
        return self.add_token(*permissions, "--publish=/.channels/*", *flags)

    def start(self):
        command = [self._binary, "serve", "--http", self.url.partition("://")[2]]
        command += ["--mark", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--log", "info"]
        with (self.directory / "log").open("w") as log:
            self._process = subprocess.Popen(command, cwd=self.directory, env=self._env, stderr=log)
        self.url = self.listener("API")

    def listener(self, label):
        """Waits for the URL that the log gives after `label`."""

        def find():
            log = (self.directory / "log").read_text()
            assert self._process.poll() is None, log
            return re.search(rf"{label} +(https?://[\d.:]+)[/\s]", log)

        return wait_for(find)[1]

    def kill(self):
        self._process.kill()
        wait_or_kill(self._process)
        assert_quiet((self.directory / "log").read_text(), self.expected_warnings)

    def restart(self):
        self.kill()
        self.start()

    def environment(self):
        """The configuration of an `eventsourcing` application."""
        return {
            "PERSISTENCE_MODULE": "tidings.eventsourcing",
            "TIDINGS_URL": self.url,
            "TIDINGS_TOKEN": self.token,
        }


@pytest.fixture(scope="session")
def start_server(tmp_path_factory):
    """Starts a server with the given configuration, and connects its `client`."""

    def start(config=""):
        server = Server(tmp_path_factory.mktemp("tidings"), config)
        cleanup.callback(server.kill)
        server.start()
        server.client = cleanup.enter_context(Client(server.url, server.token))
        return server

    with ExitStack() as cleanup:
        yield start


@pytest.fixture(scope="session")
def server(start_server):
    """A shared server with four shards, on which each org has one."""
    return start_server('[events]\nshards = 4\nrouting = "org_id"')


@pytest.fixture
def intercept(monkeypatch):
    """Routes requests through `handler(request, send)`, to count them or inject faults."""
    send = httpx.HTTPTransport.handle_request

    def install(handler):
        def handle_request(transport, request):
            return handler(request, lambda: send(transport, request))

        monkeypatch.setattr(httpx.HTTPTransport, "handle_request", handle_request)

    return install


@pytest.fixture
def mock(monkeypatch):
    mock = RecordingsMock()
    monkeypatch.setenv("TIDINGS_URL", mock.url)
    monkeypatch.setenv("TIDINGS_TIMEOUT_S", str(PATIENCE_S))
    yield mock
    mock.stop()
