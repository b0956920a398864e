"""Finds installed programs, or unpacks them from Debian packages into a cache.

Unpacking runs no maintainer scripts, so it starts no service.
"""

import fcntl
import os
import re
import subprocess
import tempfile
from pathlib import Path

import pytest

IS_ROOT = os.geteuid() == 0
TARGET = Path(__file__).parents[2] / os.environ.get("CARGO_TARGET_DIR", "target")
# Root runs Postgres and PgBouncer as `nobody`, who may be unable to read the checkout.
CACHE = Path("/var/cache/tidings-tests") if IS_ROOT else TARGET / "debian"
PREFIX = Path("/")


def find(package, pattern):
    """Returns a file of `package` or its dependencies. Skips the test if it is unavailable."""
    if installed := max(PREFIX.glob(pattern), default=None):
        return installed
    try:
        CACHE.mkdir(parents=True, exist_ok=True)
        # Other suites, the Rust tests among them, may be unpacking at the same time.
        with (CACHE / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not (CACHE / package).exists():
                unpack(package)
    except (OSError, subprocess.SubprocessError) as error:
        detail = getattr(error, "stderr", None) or error
        pytest.skip(f"tests with {package}: install the Debian package {package} ({detail})")
    return max((CACHE / package).glob(pattern))


def environment(package):
    """Returns an environment that includes the unpacked programs and libraries of `package`."""
    root = CACHE / package
    libraries = [*root.glob("lib/*-linux-gnu"), *root.glob("usr/lib/*-linux-gnu")]
    return os.environ | {
        "LD_LIBRARY_PATH": ":".join(map(str, libraries)),
        "PATH": f"{root}/usr/bin:{os.environ['PATH']}",
    }


def unpack(package):
    """Unpacks `package` and its missing dependencies. The cache entry appears atomically."""
    if IS_ROOT:
        run("apt-get", "update")
    plan = run("apt-get", "install", "--simulate", "--no-install-recommends", package)
    missing = re.findall(r"^Inst (\S+) \(", plan, re.MULTILINE)
    CACHE.chmod(0o755)
    with tempfile.TemporaryDirectory(dir=CACHE) as staging:
        run("apt-get", "download", *missing, cwd=staging)
        for archive in Path(staging).glob("*.deb"):
            run("dpkg", "--extract", archive, "root", cwd=staging)
        Path(staging, "root").rename(CACHE / package)


def run(*command, cwd=None):
    return subprocess.run(
        command, cwd=cwd, capture_output=True, text=True, check=True, timeout=300
    ).stdout
