"""Tests of the working tree beside a built release, which `cargo xtask compare` runs."""

import os
from pathlib import Path

import pytest

RELEASE = os.environ.get("TIDINGS_RELEASE")
HAS_RECORDINGS = Path(f"{RELEASE}/source/docs/protocol/recordings.md").exists()

collect_ignore = [] if HAS_RECORDINGS else ["test_mixed.py", "test_pages.py"]


@pytest.fixture
def has_recordings():
    return HAS_RECORDINGS


@pytest.fixture(scope="session")
def release():
    """The directory with the release's `source/` and its server `tidings`."""
    if not RELEASE:
        pytest.skip("the comparison with a release: run `cargo xtask compare COMMIT`")
    return Path(RELEASE)


def pytest_terminal_summary(terminalreporter):
    for report in terminalreporter.getreports("passed"):
        for title, text in report.user_properties:
            terminalreporter.write_sep("-", title)
            terminalreporter.write(text)
