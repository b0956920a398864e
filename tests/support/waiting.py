"""Waiting for what other processes do."""

import subprocess
import time

# Only a hang reaches it: other tests share the machine.
PATIENCE_S = 60


def wait_for(look, describe_failure=lambda: "it never came"):
    """What `look` finds, as soon as it finds something."""
    end = time.monotonic() + PATIENCE_S
    pause_s = 0.01
    while not (found := look()):
        assert time.monotonic() < end, describe_failure()
        time.sleep(pause_s)
        # A look can cost as much CPU time as the work that it waits for.
        pause_s = min(1.3 * pause_s, 0.1)
    return found


def wait_or_kill(process, timeout=PATIENCE_S):
    """Returns the exit status of `process`, sending SIGKILL after `timeout` seconds."""
    try:
        return process.wait(timeout)
    except subprocess.TimeoutExpired:
        process.kill()
        return process.wait(PATIENCE_S)
