"""The built server as a process of its own, for the clients that the tests bring."""

import gc
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

import httpx
import pytest
from ports import free_port
from server_log import assert_quiet
from waiting import PATIENCE_S, wait_for, wait_or_kill

# The default spends a tenth of the time on collecting garbage.
gc.set_threshold(50_000)

# Overrides a configuration file, whose level could hide warnings from `assert_quiet`.
os.environ["TIDINGS_SERVE_LOG"] = "info"

CONFIG = """
[channels.lobby]
policy = "true"
events = ["message"]
publish = "true"
history = 100
presence = true
"""


class Server:
    """`tidings serve`, which everyone on this machine may use."""

    def __init__(self, folder):
        self.folder = folder
        self.log = folder / "log"
        self.url = None
        self.process = None
        self.expected_warnings = []
        (folder / "tidings.toml").write_text(CONFIG)

    def start(self):
        """Starts it; again on the port that it had."""
        # While it is stopped, a client could take a port that the system had chosen.
        http = self.url.removeprefix("http://") if self.url else f"127.0.0.1:{free_port()}"
        flags = ["--dev", "--data", "data", "--http", http]
        flags += ["--mark", "127.0.0.1:0", "--admin", "127.0.0.1:0"]
        with self.log.open("w") as log:
            command = [os.environ["TIDINGS_BIN"], "serve", *flags]
            self.process = subprocess.Popen(command, cwd=self.folder, stderr=log)
        read_log = self.log.read_text
        self.url = wait_for(lambda: re.search(r"API +(http://[\d.:]+)", read_log()), read_log)[1]

    def kill(self, signal_number=signal.SIGKILL):
        """Ends it, by default as a crash does."""
        self.process.send_signal(signal_number)
        wait_or_kill(self.process)
        assert_quiet(self.log.read_text(), self.expected_warnings)

    def write(self, path, body="# Tea"):
        """Publishes a document."""
        url = f"{self.url}/v1/documents{path}"
        httpx.put(url, content=body, timeout=PATIENCE_S).raise_for_status()


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    server = Server(tmp_path_factory.mktemp("tidings"))
    server.start()
    yield server
    server.kill()


@pytest.fixture(scope="session")
def js_client():
    """The directory of the built JavaScript client, for tests that run it in Node."""
    directory = Path(__file__).resolve().parents[1] / "clients/js"
    if not shutil.which("node") or not (directory / "dist/index.js").exists():
        pytest.skip("the tests that call Node: run `npm ci && npm run build` in clients/js")
    return directory


def pytest_collection_modifyitems(items):
    """With `TIDINGS_SHARD=2/3`, keeps the second of every three files."""
    shard, shards = map(int, os.environ.get("TIDINGS_SHARD", "1/1").split("/"))
    files = sorted({item.path for item in items})[shard - 1 :: shards]
    items[:] = [item for item in items if item.path in files]


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport():
    return handle_skip((yield))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report():
    return handle_skip((yield))


def handle_skip(report):
    """Fails a skipped test in CI; elsewhere records its reason, "what: how to enable it"."""
    if report.skipped and not hasattr(report, "wasxfail"):
        reason = " ".join(report.longrepr[2].removeprefix("Skipped: ").split())
        if os.environ.get("CI") == "true":
            report.outcome = "failed"
            report.longrepr = f"CI=true forbids skipping {reason}"
        elif path := os.environ.get("TIDINGS_SKIPPED"):
            with open(path, "a") as skipped:
                print(reason, file=skipped)
    return report
