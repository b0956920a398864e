"""What every recorder that renders the page's tag must do. README.md describes the routes."""

import re

import pytest
from applications import APPLICATIONS
from harness import RECORD, TEAMS, running
from waiting import wait_for

TEAM = TEAMS[0]
REFETCH = {"Tidings-Refetch": "1"}
WITH_PAGES = [application for application in APPLICATIONS if application.has_page]


@pytest.fixture(scope="module", params=WITH_PAGES, ids=str)
def shared_site(request, tmp_path_factory):
    backend = request.getfixturevalue(f"{request.param.database}_backend")
    with running(request.param, backend, tmp_path_factory.mktemp("application")) as site:
        site.http.headers["Accept"] = "text/html"
        yield site


@pytest.fixture
def site(shared_site):
    shared_site.http.cookies.clear()
    return shared_site


def tag(response):
    """The attributes of the script."""
    [attributes] = re.findall("<script (.+?)></script>", response.text)
    return dict(re.findall(r'([\w-]+)(?:="(.*?)")?', attributes))


def user(site, action="plain", headers=None):
    return tag(site.http.get(f"/account/{action}", headers=headers)).get("data-tidings-user")


def sign_in(site, user_id):
    site.http.cookies.clear()
    assert site.http.get(f"/account/login?user={user_id}").is_redirect


def test_the_loader_is_synchronous_and_only_its_current_url_is_kept(site):
    attributes = tag(site.http.get(f"/page/{TEAM}"))
    assert not {"async", "defer"} & attributes.keys()
    loader = site.http.get(attributes["src"])
    assert "immutable" in loader.headers["Cache-Control"]
    for query in ["", "?v=earlier"]:
        earlier = site.http.get(f"/_tidings/loader{query}")
        assert earlier.text == loader.text
        assert "no-cache" in earlier.headers["Cache-Control"]


def test_responses_to_refetches_are_marked_as_the_tag_promises(site):
    assert "data-tidings-recorder" in tag(site.http.get(f"/page/{TEAM}"))
    statuses = {f"/page/{TEAM}": 200, "/account/login?user=7": 302, "/page/1": 404, "/none": 404}
    # Starlette makes this response outside of all middleware.
    if "fastapi" not in site.application.variant:
        statuses[f"/error/{TEAM}"] = 500
    for path, status in statuses.items():
        response = site.http.get(path, headers=REFETCH)
        assert (response.status_code, response.headers.get("Tidings-Recorder")) == (status, "1")


def test_only_a_navigation_with_the_cookie_is_a_reload(site):
    for headers, is_reload in [
        ({}, True),
        ({"Sec-Fetch-Mode": "navigate", "Accept": "*/*"}, True),
        ({"Sec-Fetch-Mode": "cors"}, False),
        ({"Accept": "*/*"}, False),
        ({"Cookie": "not-tidings-reload=1; tidings-reload=10"}, False),
    ]:
        cookie = {"Cookie": "a=b; tidings-reload=1"}
        response = site.http.get("/account/form", headers=cookie | headers)
        assert response.text.endswith("|1" if is_reload else "|"), headers
        assert ("Tidings-Recorder" in response.headers) == is_reload


@pytest.mark.parametrize("has_session", [False, True])
def test_a_reload_saves_the_session_only_for_a_new_csrf_token(site, has_session):
    if has_session:
        sign_in(site, 7)
    assert "Set-Cookie" not in site.http.get("/account/form", headers=REFETCH).headers
    site.http.cookies.set("tidings-reload", "1")
    reloads = [site.http.get("/account/form") for _reload in range(2)]
    assert "Set-Cookie" not in reloads[1].headers
    for response in reloads:
        assert tag(response)
        headers = {"X-CSRF-Token": response.text.split("|")[1]}
        assert site.http.post("/account/form", headers=headers).status_code == 200
    assert site.http.post("/account/form", headers={"X-CSRF-Token": "other"}).is_client_error


def test_the_digest_depends_only_on_the_user(site):
    assert user(site) is None
    digests = []
    for user_id in [7, 8, 7]:
        sign_in(site, user_id)
        digests.append(user(site))
        assert re.fullmatch("[0-9a-f]{16}", digests[-1])
        assert user(site, headers=REFETCH) == digests[-1]
    assert digests[0] == digests[2] != digests[1]
    assert "cookie" not in site.http.get("/account/plain").headers["Vary"].lower()


def test_a_cache_does_not_pass_the_digest_to_another_user(site):
    sign_in(site, 7)
    assert user(site, "public") is None
    assert user(site, "cached")
    sign_in(site, 8)
    assert user(site, "cached") is None


@pytest.mark.parametrize("request_header", [RECORD, REFETCH], ids=["record", "refetch"])
def test_a_fragment_is_recorded_on_request(site, request_header):
    path = f"/fragment/{TEAM}"
    # The recorder learns that this route lacks the tag.
    site.http.get(path)
    for headers in [
        {"HX-Request": "true", "Accept": "*/*"},
        {"Turbo-Frame": "team"},
        {"Accept": "text/vnd.turbo-stream.html, text/html"},
    ]:
        response = site.http.get(path, headers=headers | request_header)
        assert str(TEAM) in str(site.proxy.body(response.headers["Tidings-Recording"]))


def test_an_htmx_request_that_writes_is_marked_even_during_an_outage(site):
    def get(path):
        return (
            site.http.get(path, headers=RECORD | {"HX-Request": "true"}).raise_for_status().headers
        )

    write = f"/write/{TEAM}"
    assert "Tidings-Wrote" not in site.http.get(write, headers=RECORD).headers
    for path in [write, "/account/cart", "/account/cart"]:
        assert get(path).get("Tidings-Wrote") == "1", path
        for read in [f"/transaction/{TEAM}", "/account/plain"]:
            assert "Tidings-Wrote" not in get(read), read
    site.proxy.refusal = 503
    try:
        headers = get(write)
        assert (headers["Tidings-Recording"], headers["Tidings-Wrote"]) == ("unavailable", "1")
    finally:
        site.proxy.refusal = None
        wait_for(lambda: get(f"/teams/{TEAM}")["Tidings-Recording"] != "unavailable")
