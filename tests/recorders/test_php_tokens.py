"""A plain PHP page that creates its session token on the first visit, in Chromium."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import httpx
import pytest
import tools
from applications import PLAIN_PHP, ROOT
from chromium import Tab, browser
from live import TLS, App
from ports import free_port
from recorder import Recorder
from waiting import wait_for, wait_or_kill

NOTICE = """Array.from(document.querySelectorAll("[data-tidings-notice]"),
    (notice) => (notice.shadowRoot ?? notice).textContent).join()"""


@pytest.fixture
def app(tmp_path: Path) -> Iterator[App]:
    app = App(tmp_path, None)
    app.sql("pragma journal_mode = wal; create table settings (id integer primary key, title text)")
    app.sql("insert into settings values (1, 'first')")
    with closing(app.db):
        yield app
        app.stop()


@pytest.fixture
def url(app: App, tmp_path: Path) -> Iterator[str]:
    tools.need("laravel")
    recorder = Recorder.start(app, "[recordings]\nrefetch_budget = 1000")
    port = free_port()
    environment = os.environ | {
        "DATABASE_URL": app.database,
        "TIDINGS_TIMEOUT_S": "60",
        "TIDINGS_TOKEN": recorder.headers["Authorization"].removeprefix("Bearer "),
        "TIDINGS_URL": app.url,
        "TMPDIR": str(tmp_path),
    }
    command = ["php", "-q", "-d", f"session.save_path={tmp_path}", "-S", f"127.0.0.1:{port}"]
    process = subprocess.Popen(command, cwd=ROOT / PLAIN_PHP / "public", env=environment)
    url = f"http://127.0.0.1:{port}/shop/tiles.php"

    def responds() -> httpx.Response | None:
        with suppress(httpx.ConnectError):
            return httpx.get(f"{url}?tidings-loader=", verify=TLS, trust_env=False)
        return None

    try:
        wait_for(responds)
        yield url
    finally:
        process.terminate()
        wait_or_kill(process)


@pytest.mark.parametrize("rotates", [True, False], ids=["rotated", "reused"])
def test_the_first_visitor_can_save_after_a_change(
    app: App, url: str, rotates: bool, tmp_path: Path
) -> None:
    with browser(tmp_path) as devtools:
        tab = Tab(devtools, url + "?rotate" * rotates)
        wait_for(lambda: "first" in tab.text())
        # Tidings cannot see a write to this table before the page has subscribed.
        wait_for(lambda: tab.read("document.documentElement.dataset.tidings"))
        app.sql("update settings set title = 'second'")
        if rotates:
            wait_for(lambda: "changed" in tab.read(NOTICE))
            assert "first" in tab.text()
        else:
            wait_for(lambda: "second" in tab.text())
        tab.evaluate("save()")
        assert wait_for(lambda: tab.read("window.outcome")) == "saved"
