"""Processes with captured output, and waits with a deadline."""

import contextlib
import os
import signal
import subprocess
import tempfile
import time
from pathlib import Path

from server_log import assert_quiet

DEADLINE_S = 60
POLL_INTERVAL_S = 0.02


def wait_until(condition, describe_failure):
    """Polls `condition` and returns its first true result."""
    deadline = time.monotonic() + DEADLINE_S
    while not (result := condition()):
        assert time.monotonic() < deadline, f"after {DEADLINE_S} s: {describe_failure()}"
        time.sleep(POLL_INTERVAL_S)
    return result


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
        wait_until(lambda: not self.running(), lambda: f"still running:\n{self.text()}")
        return self.process.returncode

    def stop(self, signal_number=signal.SIGKILL):
        if self.running():
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal_number)
        self.wait()
        assert_quiet(self.text(), self.expected_warnings)
