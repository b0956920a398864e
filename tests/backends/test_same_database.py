"""Two users do the same work with and without Tidings, and their databases are compared."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import chromium
import pytest
from chromium import Tab
from live_site import Site, serve, wait_for_state, wait_for_text
from waiting import wait_for
from websockets.sync.client import ClientConnection

Tables = dict[str, list[dict[str, Any]]]

# Ann has a view open, while Bob's command adds a text to what it shows.
STEPS = [
    ("ticket", "rename", "Scanner"),
    ("editor", "categorize", "Hardware"),
    ("inbox", "send", "Lunch?"),
]


def work(site: Site, await_reaction: Callable[[Tab, str], None] | None = None) -> Tables:
    """Runs the steps. With Tidings, `await_reaction` gets Ann's tab and Bob's text after each."""
    overview = site.open(f"{site.url}/ann/overview")
    bob = site.open(f"{site.url}/bob/overview")
    for view, command, text in STEPS:
        tab = site.open(f"{site.url}/ann/{view}")
        if await_reaction:
            wait_for(lambda view=view: site.report(f"/<user>/{view}")["open_pages"])
        submit(bob, command, text)
        if await_reaction:
            await_reaction(tab, text)
            wait_for_text(overview, text)
    assert overview.read("sessionStorage.loads") == "1"
    return dump(site)


def submit(tab: Tab, command: str, text: str) -> None:
    loads = tab.read("sessionStorage.loads")
    tab.submit({"command": command, "text": text})
    wait_for(lambda: tab.read(f"sessionStorage.loads > {loads} && document.forms.length"))


def dump(site: Site) -> Tables:
    """Every table of the application, without `users.last_seen`."""
    listing = "select name from sqlite_schema where type = 'table' and name not like '%tidings%'"
    names = {row["name"] for row in site.app.select(listing)} - {"sqlite_sequence"}
    tables = {name: site.app.select(f"select * from {name} order by id") for name in names}
    for user in tables["users"]:
        assert user.pop("last_seen")
    return tables


@pytest.fixture(scope="module")
def devtools(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClientConnection]:
    with chromium.browser(tmp_path_factory.mktemp("chromium")) as devtools:
        yield devtools


@pytest.fixture(scope="module")
def expected(devtools: ClientConnection, tmp_path_factory: pytest.TempPathFactory) -> Tables:
    with serve(tmp_path_factory.mktemp("plain"), devtools, None) as site:
        return work(site)


def test_only_the_allowed_column_differs(
    devtools: ClientConnection, expected: Tables, tmp_path: Path
) -> None:
    with serve(tmp_path, devtools, 'allow_writes = ["users.last_seen"]') as site:
        assert work(site, lambda tab, _: wait_for_state(tab, "stale notify")) == expected


def test_a_view_repeats_its_write_if_all_are_allowed(
    devtools: ClientConnection, expected: Tables, tmp_path: Path
) -> None:
    with serve(tmp_path, devtools, 'allow_writes = ["*"]') as site:
        tables = work(site, wait_for_text)
    differing = {name for name, rows in tables.items() if rows != expected[name]}
    assert differing == {"tickets", "drafts", "messages"}
