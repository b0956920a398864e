"""The test harness always manages to stop its processes."""

import signal
import subprocess

from processes import BackEnd
from waiting import wait_or_kill


def test_back_end_stops_during_startup_when_sigquit_is_ignored(tmp_path):
    back_end = BackEnd("plain:application", tmp_path)
    previous = signal.signal(signal.SIGQUIT, signal.SIG_IGN)
    try:
        back_end.start()
    finally:
        signal.signal(signal.SIGQUIT, previous)
    back_end.stop()
    assert back_end.process.returncode != -signal.SIGKILL


def test_process_is_killed_at_its_deadline():
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        assert wait_or_kill(process, timeout=0) == -signal.SIGKILL
