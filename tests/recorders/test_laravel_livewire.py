"""What the Laravel package adds if the application has Livewire. A class stands in for that."""

import re
from dataclasses import replace
from pathlib import Path

import pytest
from applications import Application
from harness import RECORD, TEAMS, Backend, Site, replacing, running

TEAM = TEAMS[0]
HEADER = "Tidings-Recording"
UPDATE = {"X-Livewire": "1"}
COMMAND = ["php", "index.php", "serve"]
PLAIN = Application("laravel", "own", "sqlite", COMMAND, "clients/php/tests/application")


def with_livewire(version: str) -> Application:
    return replace(PLAIN, command=["env", f"LIVEWIRE_VERSION={version}", *COMMAND])


@pytest.fixture(scope="module")
def site(sqlite_backend, tmp_path_factory):
    folder = tmp_path_factory.mktemp("livewire")
    with running(with_livewire("4.4.1.0"), sqlite_backend, folder, routes="/page/*") as site:
        yield site


def test_the_tag_has_a_script_that_the_application_serves(site):
    page = site.http.get(f"/page/{TEAM}").text
    [url] = re.findall(r'<script src="(/_tidings/livewire\?v=\w+)" defer>', page)
    script = site.http.get(url)
    assert f'"{site.proxy.url}/"' in script.text
    assert "immutable" in script.headers["Cache-Control"]
    assert "_tidings" not in site.http.get(f"/page/{TEAM}?status=404").text


def test_an_update_is_recorded_if_it_asks_although_no_setting_lists_it(site):
    path = f"/teams/{TEAM}"
    assert HEADER not in site.http.post(path, headers=UPDATE).headers
    assert HEADER not in site.http.post(path, headers=RECORD).headers
    _, recording = site.record(path, UPDATE | RECORD, "POST")
    assert not site.proxy.starts[-1].get("refetch")
    page = site.backend.subscribe(recording)
    site.backend.change("teams", "name", TEAM)
    assert page.last_reason() == "changed"


def test_only_a_refresh_is_read_only(site: Site) -> None:
    def calling(*methods: str) -> dict[str, object]:
        return {"_token": "a", "components": [{"calls": [{"method": name} for name in methods]}]}

    for body, status in [
        (calling(), 503),
        (calling("$refresh"), 503),
        (calling("$refresh", "logIn"), 200),
        (calling() | {"password": "guess"}, 200),
    ]:
        response = site.http.post(f"/write/{TEAM}", json=body, headers=UPDATE | replacing("1"))
        assert response.status_code == status, body


@pytest.mark.parametrize(("major", "warnings"), [(4, 0), (5, 1)])
def test_an_untested_version_gets_the_script_and_one_warning(
    sqlite_backend: Backend, tmp_path: Path, major: int, warnings: int
) -> None:
    log = tmp_path / "laravel.log"
    log.touch()
    with running(with_livewire(f"{major}.9.0.0"), sqlite_backend, tmp_path) as site:
        for _ in range(2):
            assert "/_tidings/livewire" in site.http.get(f"/page/{TEAM}").text
    assert log.read_text().count(f"Livewire {major} is untested") == warnings


def test_nothing_changes_without_livewire(sqlite_backend, tmp_path):
    with running(PLAIN, sqlite_backend, tmp_path) as site:
        assert "livewire" not in site.http.get(f"/page/{TEAM}").text
        assert HEADER not in site.http.post(f"/teams/{TEAM}", headers=UPDATE | RECORD).headers
