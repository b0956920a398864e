"""`back_ends/newsroom.py` on SQLite, with the Django recorder, the server and Chromium's tabs."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from chromium import Tab
from live import App
from processes import HERE, BackEnd
from recorder import add_token
from waiting import wait_for
from websockets.sync.client import ClientConnection

PYTHON_PATH = f"{HERE / 'back_ends'}:{HERE.parents[1] / 'clients/python/src'}"
# The tests count requests.
RECORDINGS = '[recordings]\nrefetch_budget = 1000\nverify_after = "off"\n'
SCHEMA = """
pragma journal_mode = wal;
create table articles (id integer primary key, title text);
create table users (id integer primary key, name text, email text, last_seen integer);
create table tickets (id integer primary key, title text, status text, views integer);
create table categories (id integer primary key, name text);
create table drafts (id integer primary key, author text);
create table messages (id integer primary key, body text, is_read integer default 0);
insert into users (name) values ('ann'), ('bob');
insert into tickets values (1, 'Printer', 'open', 0);
"""


@dataclass
class Site:
    app: App
    url: str
    devtools: ClientConnection
    console: dict[str, str]
    tabs: list[Tab] = field(default_factory=list)

    def open(self, url: str) -> Tab:
        tab = Tab(self.devtools, url)
        self.tabs.append(tab)
        wait_for_text(tab, "Save")
        return tab

    def close_tabs(self) -> None:
        while self.tabs:
            self.tabs.pop().call("Page.close")

    def report(self, route: str) -> dict[str, Any]:
        """The console's report of a route."""

        def fetch() -> Any:
            params = {"name": route}
            response = self.app.http.get("/v1/console/route", params=params, headers=self.console)
            return response.is_success and response.json()

        return wait_for(fetch, lambda: f"the console has no route {route}")

    def reload(self, settings: str) -> None:
        self.app.configure(RECORDINGS + settings)
        code, output = self.app.run("reload", "--admin", self.app.admin.removeprefix("http://"))
        assert code == 0, output


@contextmanager
def serve(folder: Path, devtools: ClientConnection, settings: str | None) -> Iterator[Site]:
    """`settings` continue `[recordings]`. With `None`, the site runs without Tidings."""
    with ExitStack() as stack:
        app = App(folder)
        stack.callback(app.db.close)
        stack.callback(app.stop)
        app.sql(SCHEMA)
        environment, console = {}, {}
        if settings is not None:
            app.configure(RECORDINGS + settings)
            token = add_token(app, "--record")["Authorization"].removeprefix("Bearer ")
            console = add_token(app, "--console")
            app.start()
            environment = {"TIDINGS_URL": app.url, "TIDINGS_TOKEN": token}
        back_end = BackEnd("newsroom:application", folder, PYTHON_PATH)
        # Chromium opens idle connections, each of which would block a synchronous worker.
        back_end.start(GUNICORN_CMD_ARGS="--threads=8", **environment)
        stack.callback(back_end.stop)
        site = Site(app, back_end.url, devtools, console)
        stack.callback(site.close_tabs)
        yield site


def wait_for_text(tab: Tab, text: str) -> None:
    wait_for(lambda: text in tab.text(), lambda: f"{state(tab)}: {tab.text()}")


def state(tab: Tab) -> str:
    """The last `tidings:state` of this document with its cause, such as "stale cache"."""
    return tab.read("[window.announced?.state, window.announced?.cause].join(' ').trim()")


def wait_for_state(tab: Tab, expected: str) -> None:
    wait_for(lambda: state(tab) == expected, lambda: f"{state(tab)}: {tab.text()}")
