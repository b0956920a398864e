"""URLs that open streams by themselves, as the guide signs them and as the command does."""

import os
import re
import subprocess
from pathlib import Path

import pytest
from processes import events
from waiting import PATIENCE_S

GUIDE = Path(__file__).parents[2] / "docs/guide/signed-stream-urls.md"
KEY = "of a test, and of at least thirty-two bytes"
SETTINGS = {"PROXY_GRANT_PATH": "/live", "PROXY_GRANT_KEY": KEY}


def by_guide(*arguments):
    """What the function that the guide shows makes."""
    blocks = re.findall(r"```python\n(.*?)```", GUIDE.read_text(), re.DOTALL)
    names = {"KEY": KEY.encode()}
    exec(next(block for block in blocks if "def stream_url" in block), names)
    return names["stream_url"](*arguments)


def by_command(*arguments, **settings):
    settings = {f"TIDINGS_{name}": value for name, value in settings.items()}
    command = [os.environ["TIDINGS_BIN"], "hold", "grant", *arguments]
    return subprocess.run(
        command, env=os.environ | settings, capture_output=True, text=True, timeout=PATIENCE_S
    )


@pytest.mark.parametrize("session", [None, "a session of Django"])
def test_a_signed_url_opens_a_stream_for_its_session(plain, session):
    front = plain(**SETTINGS)
    flags = ["--session", session] if session else []
    printed = by_command("news", *flags, **SETTINGS).stdout.strip()
    for url in [printed, by_guide("news", session)]:
        assert url.startswith("/live/stream?g=v1.")
        with front.get(url, Cookie=f"sessionid={session}") as answer:
            assert answer.status_code == 200, answer.read()
            front.ask("/say/news?text=one")
            assert next(events(answer.iter_lines()))["data"] == "one"
        with front.get(url) as answer:
            assert answer.status_code == (401 if session else 200)


def test_what_can_not_be_signed_is_refused():
    refused = by_command("news", PROXY_GRANT_PATH="/live")
    assert refused.returncode == 2
    assert "proxy.grant_key must be set together" in refused.stderr
    assert "set proxy.grant_path and proxy.grant_key" in by_command("news").stderr
