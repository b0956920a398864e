"""What the Laravel package adds if the application has Livewire. A class stands in for that."""

import re
from dataclasses import replace

import pytest
from applications import Application
from harness import RECORD, TEAMS, running

TEAM = TEAMS[0]
HEADER = "Tidings-Recording"
UPDATE = {"X-Livewire": "1"}
COMMAND = ["php", "index.php", "serve"]
PLAIN = Application("laravel", "own", "sqlite", COMMAND, "clients/php/tests/application")
WITH_LIVEWIRE = replace(PLAIN, command=["env", "HAS_LIVEWIRE=1", *COMMAND])


@pytest.fixture(scope="module")
def site(sqlite_backend, tmp_path_factory):
    folder = tmp_path_factory.mktemp("livewire")
    with running(WITH_LIVEWIRE, sqlite_backend, folder, routes="/page/*") as site:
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


def test_nothing_changes_without_livewire(sqlite_backend, tmp_path):
    with running(PLAIN, sqlite_backend, tmp_path) as site:
        assert "livewire" not in site.http.get(f"/page/{TEAM}").text
        assert HEADER not in site.http.post(f"/teams/{TEAM}", headers=UPDATE | RECORD).headers
