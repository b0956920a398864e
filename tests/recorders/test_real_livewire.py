"""The Livewire of `TIDINGS_TEST_LIVEWIRE` in Chromium: `cargo xtask test --matrix livewire`."""

from collections.abc import Iterator
from typing import Any

import chromium
import pytest
import tools
from applications import LARAVEL, Application
from harness import TEAMS, Backend, Site, running
from waiting import wait_for

FIRST, SECOND, THIRD = TEAMS[:3]
WIRE = "Livewire.all()[0].$wire"
INPUT = "document.querySelector('input')"
STATE = "document.documentElement.dataset.tidings"
ERROR_DIALOG = "document.querySelector('#livewire-error') !== null"
# Lists the status of each of Livewire's requests. A reload would remove the list.
OBSERVE = """window.statuses = [];
    Livewire.hook('request', ({respond}) => respond(({status}) => statuses.push(status)))"""


class Page(chromium.Tab):
    """A team's name, and a component for each of the notes `FIRST` and `SECOND`."""

    def __init__(self, devtools: Any, site: Site, query: str) -> None:
        super().__init__(devtools, f"{site.http.base_url}/components/{FIRST}?{query}")
        self.backend = site.backend
        self.wait_until(f"document.readyState === 'complete' && {STATE} === 'live'")
        self.evaluate(OBSERVE)

    def wait_until(self, expression: str) -> None:
        wait_for(lambda: self.read(expression), lambda: f"not {expression}: {self.text()}")

    def assert_shows(self, text: str) -> None:
        wait_for(lambda: text in self.text(), lambda: f"no {text!r} in {self.text()!r}")

    def assert_follows(self, note: int) -> None:
        self.assert_shows(self.backend.change("notes", "title", note))

    def fail_first(self, status: int) -> None:
        self.backend.app.sql(f"update notes set title = '{status}' where id = {FIRST}")
        self.wait_until(f"statuses.includes({status})")

    def type(self, text: str) -> None:
        self.evaluate(f"{INPUT}.focus()")
        self.call("Input.insertText", text=text)


@pytest.fixture(scope="module")
def site(sqlite_backend: Backend, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    command = [
        "env",
        f"LIVEWIRE_DIR={tools.need('livewire').parents[1]}",
        f"TIDINGS_PUBLIC_URL={sqlite_backend.app.http.base_url}",
        str(tools.need("laravel-current")),
        "index.php",
        "serve",
    ]
    application = Application("laravel", "livewire", "sqlite", command, LARAVEL)
    with running(application, sqlite_backend, tmp_path_factory.mktemp("livewire")) as site:
        yield site


@pytest.fixture(scope="module")
def devtools(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    with chromium.browser(tmp_path_factory.mktemp("browser")) as devtools:
        yield devtools


@pytest.fixture
def page(request: pytest.FixtureRequest, devtools: Any, site: Site) -> Iterator[Page]:
    page = Page(devtools, site, getattr(request, "param", ""))
    yield page
    was_reloaded = page.read("!window.statuses")
    page.navigate("Page.navigate", url="about:blank")
    site.backend.change("notes", "title", FIRST)
    assert not was_reloaded


def test_a_write_updates_the_components_and_what_is_around_them(page: Page) -> None:
    page.assert_follows(FIRST)
    page.assert_shows(page.backend.change("teams", "name", FIRST))
    page.assert_follows(SECOND)


@pytest.mark.parametrize("page", ["off"], indirect=True)
def test_typed_text_is_kept_and_only_an_action_sends_it(page: Page) -> None:
    page.type("typed")
    page.assert_follows(FIRST)
    assert page.evaluate(f"{INPUT}.value") == "typed"
    assert "typed" not in page.text()
    page.evaluate("document.querySelector('button').click()")
    page.assert_shows('The server has "typed"')
    page.assert_follows(FIRST)


def test_input_that_shares_a_request_with_a_refresh_is_sent(page: Page) -> None:
    # `wire:model.live` calls `$commit`, here just after the script has called `$refresh`.
    page.evaluate("""const [component] = Livewire.all();
        const wire = component.$wire;
        component.$wire = {$refresh() {
            component.$wire = wire;
            const refreshed = wire.$refresh();
            wire.draft = 'typed';
            wire.$commit();
            return refreshed;
        }}""")
    page.assert_follows(FIRST)
    page.assert_shows('The server has "typed"')


def test_what_an_action_has_read_is_followed(page: Page) -> None:
    title = page.backend.change("notes", "title", THIRD)
    page.evaluate(f"{WIRE}.$set('noteId', {THIRD})")
    page.assert_shows(title)
    page.assert_follows(THIRD)


def test_a_component_stays_live_after_an_action_that_renders_nothing(page: Page) -> None:
    page.evaluate(f"{WIRE}.renderNothing().then(() => window.isDone = true)")
    page.wait_until("window.isDone")
    page.assert_follows(FIRST)


@pytest.mark.parametrize("page", ["lazy"], indirect=True)
def test_a_lazy_component_is_live(page: Page) -> None:
    page.wait_until("document.querySelectorAll('input').length === 2")
    page.assert_follows(SECOND)


def test_a_refresh_waits_for_a_draft(page: Page) -> None:
    page.type("typed")
    title = page.backend.change("notes", "title", SECOND)
    page.wait_until(f"{STATE} === 'stale'")
    assert title not in page.text()
    page.evaluate(f"{INPUT}.select()")
    page.call("Input.dispatchKeyEvent", type="keyDown", key="Backspace", windowsVirtualKeyCode=8)
    page.assert_shows(title)


def test_components_are_live_after_a_link_and_after_back(page: Page) -> None:
    name = page.backend.change("teams", "name", THIRD)
    page.evaluate("Livewire.navigate(document.querySelector('a').href)")
    page.assert_shows(name)
    page.assert_follows(THIRD)
    title = page.backend.change("notes", "title", FIRST)
    page.evaluate("history.back()")
    page.assert_shows(title)
    page.assert_follows(FIRST)


def test_a_failed_refresh_is_repeated_unseen_and_a_failed_action_is_shown(page: Page) -> None:
    page.fail_first(502)
    page.assert_follows(FIRST)
    assert not page.evaluate(ERROR_DIALOG)
    page.evaluate(f"{WIRE}.draft = '502'; {WIRE}.save()")
    page.wait_until(ERROR_DIALOG)


def test_a_component_that_gets_404_does_not_hold_up_the_other(page: Page) -> None:
    page.fail_first(404)
    page.assert_follows(SECOND)
    assert not page.evaluate(ERROR_DIALOG)
