"""A back end, and what stands in front of it: each a process of its own."""

import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
from pathlib import Path

import httpx
from server_log import assert_quiet
from waiting import PATIENCE_S, wait_for, wait_or_kill

HERE = Path(__file__).parent

# One for all: each would read the system's certificates anew.
client = httpx.Client(timeout=PATIENCE_S)

KEY = "known-to-both-sides-and-long-enough"


class BackEnd:
    """An application under WSGI, with one worker: a request that lasted would keep all others
    waiting."""

    # At once: it would wait for what it still serves.
    farewell = signal.SIGQUIT
    python = sys.executable

    def __init__(self, application, folder, path=HERE / "back_ends"):
        self.application = application
        self.folder = folder
        self.path = path
        # Whoever connects before the application runs is served once it does.
        self.socket = socket.create_server(("127.0.0.1", 0))
        self.url = "http://{}:{}".format(*self.socket.getsockname())

    def command(self):
        command = ["gunicorn", "--log-level", "warning", "--no-control-socket"]
        return [*command, self.application]

    def start(self, **environment):
        file = self.socket.fileno()
        command = [self.python, "-m", *self.command(), "--bind", f"fd://{file}"]
        environment = os.environ | environment | {"PYTHONPATH": str(self.path)}
        self.process = subprocess.Popen(
            command,
            cwd=self.folder,
            env=environment,
            pass_fds=[file],
            # A background job inherits SIGQUIT as ignored, so a signal sent before the server
            # installs its handler would be lost.
            preexec_fn=lambda: signal.signal(self.farewell, signal.SIG_DFL),
        )

    def stop(self):
        self.process.send_signal(self.farewell)
        wait_or_kill(self.process)
        self.socket.close()


class Http2BackEnd(BackEnd):
    """The same under a server that speaks HTTP/2 without TLS."""

    farewell = signal.SIGTERM

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.url = self.url.replace("http:", "h2c:")

    def command(self):
        command = ["hypercorn", "--log-level", "warning", "--workers", "0"]
        return [*command, f"wsgi:{self.application}"]


class Front:
    """A server in front of a back end, as its clients and publishers know it."""

    url = None
    door = None

    @contextlib.contextmanager
    def get(self, path, **headers):
        """An answer whose body is still to come."""
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        with client.stream("GET", self.url + path, headers=headers) as answer:
            yield answer

    @contextlib.contextmanager
    def follow(self, path, last_id=None):
        """The events of a stream, as an EventSource dispatches them."""
        headers = {"Accept": "text/event-stream"}
        if last_id:
            headers["Last-Event-ID"] = last_id
        with self.get(path, **headers) as answer:
            assert answer.status_code == 200, answer.read()
            yield events(answer.iter_lines())

    def ask(self, path):
        """A request of which the answer alone matters."""
        return client.get(self.url + path).raise_for_status()


class Tidings(Front):
    """`tidings proxy`, which everyone on this machine may use."""

    api = None

    def __init__(self, folder, back_end, *flags, **settings):
        self.folder = folder
        self.back_end = back_end
        self.flags = flags
        self.settings = {f"TIDINGS_{name}": value for name, value in settings.items()}
        self.expected_warnings = []

    def start(self):
        """Starts it; again where it was."""
        listens = {
            "--listen": self.url,
            "--http": self.api,
            "--mark": None,
            "--admin": None,
        }
        flags = ["--dev", "--to", self.back_end.url, *self.flags]
        for flag, url in listens.items():
            flags += [flag, address(url)]
        environment = os.environ | {"TIDINGS_PROXY_GRIP_KEY": KEY} | self.settings
        environment["TIDINGS_HOLDS_PUBLISH_LISTEN"] = address(self.door)
        log = self.folder / "log"
        with log.open("w") as out:
            command = [os.environ["TIDINGS_BIN"], "proxy", *flags]
            self.process = subprocess.Popen(
                command, cwd=self.folder, env=environment, stderr=out
            )
        banner = wait_for(lambda: "Try these" in (text := log.read_text()) and text)
        self.api = re.search(r"API +(http://[\d.:]+)", banner)[1]
        self.url = re.search(r"proxy +(https?://[\d.:]+)", banner)[1]
        self.admin = re.search(r"health +(http://[\d.:]+)", banner)[1]
        self.door = re.search(r"publish +(http://[\d.:]+)", banner)[1]

    def kill(self):
        """Ends it as a crash does."""
        self.process.kill()
        wait_or_kill(self.process)
        assert_quiet((self.folder / "log").read_text(), self.expected_warnings)

    stop = kill

    def write(self, path):
        """Publishes a document."""
        client.put(f"{self.api}/v1/documents{path}", content="# Tea").raise_for_status()

    def end(self, channel, **session):
        """Ends the streams on a channel that are of a session."""
        return client.delete(f"{self.api}/v1/holds/{channel}", params=session).status_code


def stop_both(front, back_end):
    """Stops the front first, because it would warn of a back end that is gone."""
    try:
        front.stop()
    finally:
        back_end.stop()


def address(url):
    """Where to listen: where it was, or on a free port."""
    return url.removeprefix("http://") if url else "127.0.0.1:0"


def events(lines):
    """The events that the lines of a stream make, as dictionaries of their fields."""
    last_id, data, event = None, [], "message"
    for line in lines:
        name, _, value = line.partition(":")
        value = value.removeprefix(" ")
        if name == "id":
            last_id = value
        elif name == "event":
            event = value
        elif name == "data":
            data.append(value)
        elif not line:
            # `tidings-position` only sets the last event ID; applications do not listen for it.
            if data and event != "tidings-position":
                yield {"event": event, "id": last_id, "data": "\n".join(data)}
            data, event = [], "message"
