"""A server or a relay with its own directory, and the commands that run beside it."""

import contextlib
import os
import re
import subprocess

import httpx
from server_log import assert_quiet
from waiting import wait_for, wait_or_kill


class Node:
    """A server or a relay in `folder`."""

    def __init__(self, folder):
        folder.mkdir(exist_ok=True)
        self.folder = folder
        self.client = httpx.Client(timeout=60)
        self.expected_warnings = []

    @contextlib.contextmanager
    def running(self, *command):
        """Runs it until the block ends, and then kills it. Unprotected documents are public."""
        env = os.environ | ({"TIDINGS_DOCUMENTS_PUBLIC": "/"} if command[0] == "serve" else {})
        log = self.folder / "log"
        flags = ["--data", "data", "--http", "127.0.0.1:0"]
        flags += ["--mark", "127.0.0.1:0", "--admin", "127.0.0.1:0"]
        with log.open("w") as output:
            command = [os.environ["TIDINGS_BIN"], *command, *flags]
            process = subprocess.Popen(command, cwd=self.folder, env=env, stderr=output)
        try:
            self.url, self.mark, self.admin = (
                wait_for(lambda pattern=pattern: re.search(pattern, log.read_text()))[1]
                for pattern in (r"API +(http://[\d.:]+)", r"(mark://[\d.:]+)", r"(\S+)/readyz")
            )
            yield self
        finally:
            process.kill()
            wait_or_kill(process)
        assert_quiet(log.read_text(), self.expected_warnings)

    def run(self, *args):
        command = [os.environ["TIDINGS_BIN"], *args]
        done = subprocess.run(command, cwd=self.folder, capture_output=True, text=True, check=True)
        return done.stdout.strip()

    def request(self, method, path, token=None, **options):
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        return self.client.request(method, self.url + path, headers=headers, **options)

    def write(self, path, body, token=None, **params):
        target = f"/v1/documents{path}"
        self.request("PUT", target, token, content=body, params=params).raise_for_status()
