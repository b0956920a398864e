"""Processes with captured output."""

import contextlib
import os
import signal
import subprocess
import tempfile
from pathlib import Path

from server_log import assert_quiet
from waiting import wait_for


class Terminal:
    """A command in its own process group, with stdout and stderr in one log file."""

    def __init__(self, command, env):
        self.expected_warnings = []
        with tempfile.NamedTemporaryFile(dir=env["HOME"], suffix=".log", delete=False) as log:
            self.log = Path(log.name)
            self.process = subprocess.Popen(
                command,
                cwd=env["PWD"],
                env=env,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def text(self):
        return self.log.read_text(errors="replace")

    def running(self):
        return self.process.poll() is None

    def wait(self):
        """Returns the exit code."""
        wait_for(lambda: not self.running(), lambda: f"still running:\n{self.text()}")
        return self.process.returncode

    def stop(self, signal_number=signal.SIGKILL):
        if self.running():
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal_number)
        self.wait()
        assert_quiet(self.text(), self.expected_warnings)
