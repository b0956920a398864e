"""The outside programs of tests/tools/src/catalog.rs."""

import functools
import os
import subprocess
from pathlib import Path

import pytest

XTASK = os.environ.get("TIDINGS_XTASK", Path(__file__).parents[2] / "target/debug/xtask")
MISSING_STATUS = 1


@functools.cache
def need(name):
    """Returns the path of a tool's program. Skips the test if it is missing or outdated."""
    which = subprocess.run([XTASK, "which", name], capture_output=True, text=True)
    if which.returncode == MISSING_STATUS:
        pytest.skip(which.stderr.removeprefix("error: "))
    assert which.returncode == 0, which.stderr
    return Path(which.stdout.strip())


def environment(name):
    """An environment in which an unpacked Debian package finds its programs and libraries."""
    root = Path(str(need(name)).rpartition("/usr/")[0] or "/")
    libraries = [*root.glob("lib/*-linux-gnu"), *root.glob("usr/lib/*-linux-gnu")]
    unpacked = {"LD_LIBRARY_PATH": ":".join(map(str, libraries))} if root.name else {}
    return os.environ | unpacked | {"PATH": f"{need(name).parent}:{os.environ['PATH']}"}
