"""Programs from conda-forge, installed on first use."""

import fcntl
import shutil
import subprocess

import debian_packages
import pytest


def conda(package, program):
    """Returns an installed program, or else conda-forge's build."""
    prefix = debian_packages.CACHE / package
    if installed := shutil.which(program):
        return installed
    prefix.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{prefix}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (prefix / "bin" / program).exists():
            if not shutil.which("micromamba"):
                pytest.skip(f"tests with {program}: install {program} or micromamba")
            create = ["micromamba", "create", "-yq", "-c", "conda-forge", "-p", prefix, package]
            subprocess.run(create, check=True, timeout=300)
    return prefix / "bin" / program
