"""The example `examples/chat`, used as a browser does."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import httpx
import pytest
from processes import BackEnd, Tidings, stop_both
from waiting import PATIENCE_S

EXAMPLE = Path(__file__).parents[2] / "examples/chat"
SETTINGS = {"DJANGO_SETTINGS_MODULE": "room.settings"}


@pytest.fixture
def chat(tmp_path):
    folder = tmp_path / "chat"
    shutil.copytree(EXAMPLE / "room", folder / "room")
    migrate = [sys.executable, "-m", "django", "migrate", "--run-syncdb", "--verbosity", "0"]
    subprocess.run(migrate, cwd=folder, env=SETTINGS, check=True, timeout=PATIENCE_S)
    back_end = BackEnd("django.core.wsgi:get_wsgi_application()", folder, folder)
    front = Tidings(tmp_path, back_end)
    front.start()
    back_end.start(TIDINGS_URL=front.api, **SETTINGS)
    yield front
    stop_both(front, back_end)


def test_what_is_said_after_a_page_was_made_is_on_its_stream(chat):
    with httpx.Client(base_url=chat.url, timeout=60) as browser:
        page = browser.get("/").text
        form = {"author": "Ada", "text": "<hello>"}
        form["csrfmiddlewaretoken"] = re.search(r'csrf\w+" value="(\w+)"', page)[1]
        assert browser.post("/say", data=form).status_code == 302
        assert browser.post("/work", data=form).status_code == 302
    with chat.follow(re.search(r'data-events="([^"]+)"', page)[1]) as stream:
        said, job, progress = next(stream), next(stream), next(stream)
    assert 'id="message-1"' in said["data"]
    assert "&lt;hello&gt;" in said["data"]
    assert 'progress value="0"' in job["data"]
    assert 'progress value="2"' in progress["data"]
