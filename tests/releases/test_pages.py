"""The release's own page tests pass against the working tree."""

import subprocess
from pathlib import Path

import pytest


@pytest.mark.timeout(0)  # The runner has a deadline for each file.
def test_pages_of_the_release_still_work(release):
    runner = Path(__file__).parent / "pages/run.mjs"
    subprocess.run(["node", runner, release.name], check=True)
