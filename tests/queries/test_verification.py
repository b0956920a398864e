"""When pages are verified, and what their reports change."""

import json

import pytest
from live import only
from recorder import Page
from test_recorded_statements import Site
from waiting import wait_for

TASKS = "select title from tasks"
ROUTES = """
verify_after = "1s"
[[recordings.routes]]
name = "/unverified"
verify_after = "off"
[[recordings.routes]]
name = "/notify"
mode = "notify"
"""


def verifications(page):
    """The states of its `verify` frames so far."""
    page.socket.drain()
    frames = map(json.loads, page.socket.received)
    return [frame["state"] for frame in frames if frame["t"] == "verify"]


@pytest.fixture
def site(app):
    site = Site(app, ROUTES)
    site.open(site.statement(TASKS))
    return site


@only("sqlite")
def test_a_live_page_is_verified_and_stays_followed(site):
    def view(name):
        return site.recorder.view(TASKS, name=name, duration_ms=0)

    exempt = [view("/unverified"), view("/notify")]
    # The second is due later than the exempt pages would be, whatever the jitter.
    for _ in range(2):
        page = view("/board")
        assert wait_for(lambda page=page: verifications(page)) == ["due"]
    assert [verifications(own) for own in exempt] == [[], []]
    assert page.reasons() == []

    def route():
        url = "/v1/console/route"
        return site.app.http.get(url, params={"name": "/board"}, headers=site.console).json()

    assert not route()["has_unsignalled_changes"]
    for _ in range(2):
        Page(site.app, page.scope.replace("recording:", "different/"))
    assert route()["unsignalled_changes"]["total"] == 1
    assert route()["advice"][0]["fix"].endswith('name = "/board"\nfollow = ["TABLE"]')

    site.app.sql("update tasks set title = 'new'")
    assert page.reason() == "changed"


@only("sqlite")
def test_a_verification_without_budget_is_overdue(site):
    site.reload(f"[recordings]\nrefetch_budget = 0.001\n{ROUTES}")
    pages = [site.recorder.view(TASKS, name="/slow", duration_ms=1000) for _ in range(2)]
    wait_for(lambda: any(verifications(page) == ["overdue"] for page in pages))
