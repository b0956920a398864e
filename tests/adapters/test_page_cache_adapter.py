"""A page in Django's cache is rendered once for each change, however many people view it."""

import httpx
import pytest
from live import TLS
from recorder import Page
from test_recorder_adapter import RECORD, REFETCH, VARIANTS, page_id, running_site
from waiting import PATIENCE_S, wait_for

VIEWERS = 12
CACHES = {
    "decorator": ("sqlite-wsgi", "/cached/", []),
    "middleware": ("sqlite-asgi", "/notes/", ["django.middleware.cache.CacheMiddleware"]),
}


class Viewer:
    """A browser with these headers, and the page that it shows."""

    def __init__(self, site, path, headers=None):
        self.site = site
        self.path = path
        self.headers = headers or {}
        self.load({})

    def load(self, headers):
        self.site.http.cookies.clear()
        self.response = self.site.get(self.path, self.headers | headers).raise_for_status()
        self.id = self.response.headers["Tidings-Recording"]

    def subscribe(self):
        # A subscription that overtakes the statements is acknowledged before they are followed.
        wait_for(lambda: self.id in self.site.state("sent_ids"))
        self.page = Page(self.site.app, self.id)

    def refetch(self):
        self.load(REFETCH | {"Tidings-Record": self.id})


@pytest.fixture(scope="module", params=CACHES)
def site(request, tmp_path_factory):
    variant, prefix, middleware = CACHES[request.param]
    folder = tmp_path_factory.mktemp(request.param)
    options = {"is_mocked": False, "middleware": middleware}
    with running_site(folder, None, *VARIANTS[variant], **options) as site:
        site.prefix = prefix
        # The first recording of a table is `unsure`.
        viewer = Viewer(site, f"{prefix}first")
        viewer.subscribe()
        site.app.sql("update note set title = 'first'")
        viewer.page.reason()
        yield site


def change(site, viewers, title):
    """Returns the recordings that the viewers have after their refetches."""
    for viewer in viewers:
        viewer.subscribe()
    site.app.sql(f"update note set title = '{title}'")
    for viewer in viewers:
        viewer.page.reason()
        viewer.refetch()
        assert title in viewer.response.text
    return {viewer.id for viewer in viewers}


def session_cookie(site):
    response = httpx.get(site.http.base_url.join("/login/ann"), verify=TLS, timeout=PATIENCE_S)
    return {"Cookie": f"sessionid={response.cookies['sessionid']}"}


def test_each_change_is_rendered_once(site):
    path = f"{site.prefix}crowd"
    viewers = [Viewer(site, path) for _ in range(VIEWERS)]
    for title in ["milk", "rice"]:
        assert change(site, viewers, title) == {page_id(site.get(path))}


def test_a_recording_that_has_ended_without_a_write_is_renewed_once(site):
    viewers = [Viewer(site, f"{site.prefix}ended") for _ in range(3)]
    ended = viewers[0].id
    viewers[0].subscribe()
    for config in ["", "[recordings]\nrefetch_budget = 1000"]:
        site.app.configure(config)
        assert site.app.run("reload", "--admin", site.app.admin.removeprefix("http://"))[0] == 0
    for viewer in viewers:
        viewer.subscribe()
        assert viewer.page.reason() == "expired"
        viewer.refetch()
    assert len({viewer.id for viewer in viewers} | {ended}) == 2


def test_headers_alone_do_not_render_a_current_page(site):
    viewer = Viewer(site, f"{site.prefix}current")
    viewer.subscribe()
    for headers in [{}, RECORD, {"Tidings-Record": viewer.id}]:
        response = site.get(viewer.path, REFETCH | headers)
        assert page_id(response) == response.headers["Tidings-Recording"] == viewer.id


@pytest.mark.parametrize("site", ["decorator"], indirect=True)
def test_cached_data_carries_its_recording(site):
    viewers = [Viewer(site, "/cached-api/crowd", RECORD) for _ in range(3)]
    assert len({viewer.id for viewer in viewers}) == 1
    assert len(change(site, viewers, "data")) == 1


@pytest.mark.parametrize("site", ["decorator"], indirect=True)
def test_cookies_that_the_request_does_not_use_let_it_renew_the_entry(site):
    cookies = {"Cookie": f"{session_cookie(site)['Cookie']}; csrftoken={'a' * 32}; _ga=GA1.1"}
    viewers = [Viewer(site, "/cached-api/cookies", RECORD | cookies) for _ in range(3)]
    assert len(change(site, viewers, "cookies")) == 1


@pytest.mark.parametrize("site", ["decorator"], indirect=True)
def test_a_viewer_whose_login_was_checked_keeps_a_recording_of_its_own(site):
    viewers = [Viewer(site, "/account/cached", session_cookie(site)) for _ in range(2)]
    entry = page_id(viewers[0].response)
    for viewer in viewers:
        viewer.id = entry
    assert len(change(site, viewers, "private")) == 2
    assert page_id(site.get("/account/cached", viewers[0].headers)) == entry
