"""What every recorder that renders the page's tag must do. README.md describes the routes."""

import json
import re
import time
from urllib.parse import quote
from zlib import crc32

import pytest
from applications import ON_ANY_DATABASE, ROOT
from harness import RECORD, TEAMS, Site, replacing, running
from waiting import wait_for

TEAM = TEAMS[0]
REFETCH = {"Tidings-Refetch": "1"}
SESSIONS = json.loads((ROOT / "clients/session-vectors.json").read_text())
WITH_PAGES = [site for site in ON_ANY_DATABASE if site.has_page]


@pytest.fixture(scope="module", params=WITH_PAGES, ids=str)
def shared_site(request, tmp_path_factory):
    backend = request.getfixturevalue(f"{request.param.database}_backend")
    folder = tmp_path_factory.mktemp("application")
    with running(request.param, backend, folder) as site:
        site.http.headers["Accept"] = "text/html"
        yield site


@pytest.fixture
def site(shared_site):
    shared_site.http.cookies.clear()
    shared_site.proxy.overrides = {}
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
    for version in ["", "earlier"]:
        earlier = site.http.get(re.sub(r"\w+$", version, attributes["src"]))
        assert earlier.text == loader.text
        assert "no-cache" in earlier.headers["Cache-Control"]


def test_a_policy_that_blocks_the_page_is_logged_once(site):
    def view(policy, header="Content-Security-Policy"):
        site.record(f"/page/{TEAM}?header={header}&value={quote(policy)}", headers={})

    def advice():
        return re.findall(r"Content-Security-Policy blocks live updates; (.*\S)", site.log())

    socket = site.proxy.url.replace("http", "ws")
    view("connect-src 'none'", "Content-Security-Policy-Report-Only")
    view(f"default-src 'self' {site.proxy.url} {socket}")
    for nonce in ["first", "second"]:
        view(f"connect-src 'self'; style-src 'nonce-{nonce}'")
    view("script-src 'none'")
    assert advice() == [
        f"add `{socket}` to connect-src",
        f"add `'self' {site.proxy.url}` to script-src",
    ]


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


def test_a_reload_that_names_its_url_marks_no_other_visit(site: Site) -> None:
    for reloaded, visited, is_reload in [
        ("/account/plain", "/account/plain", True),
        ("/account/plain?a=%C3%A9+b%25&c=?", "/account/plain?a=%c3%a9+b%25&c=%3F", True),
        ("/caf%C3%A9%20+", "/caf%C3%A9%20+", True),
        ("/prefix/account/plain?a", "/account/plain?a", True),
        ("/", "/", True),
        ("/", "/account/plain", False),
        ("/account/", "/", False),
        ("/account/plain?a=1", "/account/plain?a=2", False),
        ("/?next=/account/plain", "/account/plain", False),
        ("/%ff%", "/account/plain", False),
    ]:
        cookie = f"tidings-reload=1; tidings-reload-url={quote(reloaded, safe='')}"
        response = site.http.get(visited, headers={"Cookie": cookie})
        assert not response.is_server_error
        assert ("Tidings-Recorder" in response.headers) == is_reload, (reloaded, visited)


@pytest.mark.parametrize("has_session", [False, True])
def test_a_reload_saves_the_session_only_for_a_new_csrf_token(site, has_session):
    if has_session:
        sign_in(site, 7)
    site.http.cookies.set("tidings-reload", "1")
    reloads = [site.http.get("/account/form") for _reload in range(2)]
    assert "Set-Cookie" not in reloads[1].headers
    for response in reloads:
        assert tag(response)
        headers = {"X-CSRF-Token": response.text.split("|")[1]}
        assert site.http.post("/account/form", headers=headers).status_code == 200
    assert site.http.post("/account/form", headers={"X-CSRF-Token": "other"}).is_client_error


@pytest.mark.parametrize("has_session", [False, True])
def test_a_csrf_token_that_a_refetch_creates_is_accepted(site, has_session):
    if has_session:
        sign_in(site, 7)
    token = site.http.get("/account/form", headers=REFETCH).text.split("|")[1]
    assert site.http.post("/account/form", headers={"X-CSRF-Token": token}).status_code == 200


@pytest.mark.parametrize("headers", [REFETCH, replacing("made-up"), {}], ids=["1", "id", "reload"])
def test_a_refetch_cannot_repeat_a_one_time_download(site, headers):
    site.http.get("/account/grant")
    if not headers:
        site.http.cookies.set("tidings-reload", "1")
    downloads = [site.http.get("/account/download", headers=headers) for _attempt in range(3)]
    assert [download.status_code for download in downloads] == [200, 403, 403]


def test_a_token_that_a_refetch_rotates_is_kept(site):
    sign_in(site, 7)
    pages = [site.http.get("/account/rotate", headers=sent) for sent in [{}, REFETCH, REFETCH, {}]]
    assert [page.text.split("|")[1] for page in pages] == ["1", "2", "3", "4"]


def assigning(values: dict[str, object], removed: tuple[str, ...] = ()) -> str:
    return f"/account/assign?json={quote(json.dumps([values, removed]))}"


@pytest.mark.parametrize("headers", [{}, REFETCH], ids=["view", "refetch"])
def test_only_a_replaced_value_is_a_session_write(site: Site, headers: dict[str, str]) -> None:
    for vector in SESSIONS["writes"]:
        site.http.cookies.clear()
        _, first_id = site.record(assigning(vector["before"]), {})
        assert "session_writes" not in site.proxy.body(first_id)
        removed = tuple(vector["before"].keys() - vector["after"].keys())
        response, recording_id = site.record(assigning(vector["after"], removed), headers)
        body = site.proxy.body(recording_id)
        assert sorted(body.get("session_writes", [])) == vector["session_writes"], vector
        assert "hunter" not in json.dumps(body)
        rotated = vector.get("rotated") if headers else None
        expected = rotated and f"{crc32(rotated.encode()):x}"
        assert response.headers.get("Tidings-Rotated") == expected, vector


OLD_TOKEN = "old-token-0001"
NEW_TOKEN = "new-token-0002"


def storing(value: object) -> str:
    return f"/account/store?json={quote(json.dumps(value))}"


@pytest.mark.parametrize("has_session", [False, True])
def test_only_a_new_key_is_a_session_addition(site: Site, has_session: bool) -> None:
    if has_session:
        sign_in(site, 7)
    for values, added in [({"a": "hunter2", "b": None}, {"a"}), ({"a": 1, "b": 1}, {"b"})]:
        body = site.proxy.body(site.record(assigning(values), {})[1])
        assert set(body["session_additions"]) & {"a", "b", "user_id", "user"} == added
        assert "hunter2" not in json.dumps(body)
    assert "stored" in site.proxy.body(site.record(storing(1))[1])["session_additions"]


@pytest.mark.parametrize("is_page", [True, False], ids=["page", "data"])
@pytest.mark.parametrize("is_nested", [False, True], ids=["flat", "nested"])
def test_a_refetch_that_rotates_a_kept_token_is_refused(
    site: Site, is_page: bool, is_nested: bool
) -> None:
    old, new = ({"form": token} if is_nested else token for token in (OLD_TOKEN, NEW_TOKEN))
    _, first_id = site.record(assigning({"stored": old}), {})
    site.proxy.overrides = {"keep_session_keys": ["stored"]}
    path = assigning({"stored": new, "once": True}) if is_page else storing(new)
    response = site.http.get(path, headers=replacing(first_id))
    assert (response.status_code, response.text) == (503, "")
    assert response.headers["Tidings-Recorder"] == "1"
    assert "no-store" in response.headers["Cache-Control"]
    assert not {"tidings-recording", "tidings-rotated"} & response.headers.keys()
    body = site.proxy.body(response.headers["Tidings-Stopped"])
    assert (body["session_writes"], body["stopped"]) == (["stored"], True)
    site.proxy.overrides = {}
    assert site.http.get(storing(0)).json() == [old]
    # Its other changes are saved.
    assert site.http.get("/account/download").is_success == is_page


def test_a_refetch_saves_whatever_is_no_rotation_of_a_kept_token(site: Site) -> None:
    for kept, before, after in [
        ("stored", OLD_TOKEN, OLD_TOKEN),
        ("stored", None, NEW_TOKEN),
        ("stored", OLD_TOKEN, None),
        ("stored", 1, 2),
        ("other", OLD_TOKEN, NEW_TOKEN),
    ]:
        site.proxy.overrides = {}
        _, first_id = site.record(storing(before))
        site.proxy.overrides = {"keep_session_keys": [kept]}
        site.record(storing(after), replacing(first_id))
        site.proxy.overrides = {}
        assert site.http.get(storing(0)).json() == [after]


def test_only_a_sign_in_replaces_a_dead_cookie(site: Site) -> None:
    # PHP's own sessions keep the cookie, or get a spare one, whatever their keys.
    can_replace = site.application.recorder != "php"
    sign_in(site, 7)
    names = set(site.http.cookies)
    dead = {"Cookie": "; ".join(f"{name}={'0' * 32}" for name in names)}
    for key, is_sign_in in SESSIONS["sign_ins"].items():
        response = site.http.get(assigning({key: 7}), headers=REFETCH | dead).raise_for_status()
        assert bool(names & set(response.cookies)) == (is_sign_in and can_replace), key


def test_a_session_that_is_saved_early_has_its_writes(site: Site) -> None:
    site.http.get("/account/store?json=1")
    _, recording_id = site.record("/account/store?json=2")
    assert site.proxy.body(recording_id)["session_writes"] == ["stored"]


def test_a_refetch_does_not_renew_the_session(site):
    sign_in(site, 7)
    assert "Set-Cookie" in site.http.get("/account/renew").headers
    assert "Set-Cookie" not in site.http.get("/account/renew", headers=REFETCH).headers
    assert user(site)


def csrf_header(site):
    return {"X-CSRF-Token": site.http.get("/account/form").text.split("|")[1]}


def test_a_post_skips_the_renewal_only_as_the_refetch_of_a_declared_read(site):
    sign_in(site, 7)
    csrf = csrf_header(site)
    for action, headers, renews in [
        ("renew", replacing("1"), False),
        ("renew", RECORD, True),
        ("renew", REFETCH, True),
        ("extend", replacing("1"), True),
    ]:
        response = site.http.post(f"/account/{action}", headers=csrf | headers).raise_for_status()
        assert ("Set-Cookie" in response.headers) == renews, (action, headers)
    site.http.cookies.set("tidings-reload", "1")
    assert "Set-Cookie" in site.http.post("/account/renew", headers=csrf | RECORD).headers


def test_saving_the_session_is_no_write_of_a_post(site: Site) -> None:
    site.http.get(f"/teams/{TEAM}")
    sign_in(site, 7)
    response = site.http.post("/account/renew", headers=csrf_header(site))
    assert "Set-Cookie" in response.headers
    assert response.headers["Tidings-Wrote"] == "0"


@pytest.mark.parametrize("headers", [RECORD, replacing("1")], ids=["record", "refetch"])
def test_a_read_by_post_needs_its_csrf_token(site, headers):
    site.record("/account/form", headers | csrf_header(site), "POST")
    forged = site.http.post("/account/form", headers=headers | {"X-CSRF-Token": "other"})
    assert forged.is_client_error


def test_a_refetch_that_only_advances_activity_stamps_is_a_renewal(site):
    def store(value, headers=None):
        return site.http.get("/account/store", params={"json": json.dumps(value)}, headers=headers)

    now = int(time.time())
    stamps = [
        (now - 60, now + 0.5, True),
        (now * 1000, (now + 1800) * 1000, True),
        (str(now - 60), str(now), True),
        ("2020-01-02T03:04:05Z", "2020-01-02T03:04:06Z", True),
        (now, now - 60, False),
        (None, now, False),
        (0, now, False),
        (now * 10, now * 10 + 1, False),
    ]
    for before, after, is_renewal in [
        *(({"seenAt": old}, {"seenAt": new}, verdict) for old, new, verdict in stamps),
        ({"token": "a", "expires": now - 60}, {"token": "a", "expires": now}, True),
        ({"token": "a", "expires": now - 60}, {"token": "b", "expires": now}, False),
        ({"once": True, "expires": now - 60}, {"expires": now}, False),
        ({"last_download": now - 60}, {"last_download": now}, False),
    ]:
        store(before)
        refetch = store(after, REFETCH)
        assert not (is_renewal and refetch.cookies), after
        assert store(0).json() == [before if is_renewal else after]


def test_a_login_page_without_the_tag_leaves_a_newer_login_alone(site):
    # The recorder learns that this route lacks the tag.
    site.http.get("/account/document").raise_for_status()
    sign_in(site, 8)
    cookie = "; ".join(f"{name}={'0123456789abcdef' * 2}" for name in site.http.cookies)
    site.http.get("/account/document", headers=REFETCH | {"Cookie": cookie}).raise_for_status()
    assert user(site)


def test_a_document_with_a_hand_written_tag_is_recorded_on_request(site):
    for headers in [RECORD, REFETCH]:
        path = "/account/document?head=<meta content=unavailable name=tidings-recording>"
        assert not site.proxy.body(site.record(path, headers)[1]).get("warnings")


def test_a_refetch_with_a_dead_cookie_leaves_a_newer_login_alone(site):
    sign_in(site, 7)
    signed_out = dict(site.http.cookies)
    site.http.get("/account/logout")
    assert user(site) is None
    sign_in(site, 8)
    newer = user(site)
    # A session that is stored in its cookie dies only when that becomes invalid.
    invalid = dict.fromkeys(signed_out, "0123456789abcdef" * 2)
    for cookies, action in [(signed_out, "renew"), (invalid, "renew"), (invalid, "form")]:
        cookie = "; ".join(f"{name}={value}" for name, value in cookies.items())
        response = site.http.get(f"/account/{action}", headers=REFETCH | {"Cookie": cookie})
        assert response.status_code == 200
        assert user(site) == newer, (cookie, action)


def test_the_form_of_a_refetch_with_a_dead_cookie_is_accepted(site):
    sign_in(site, 7)
    # The second time, whatever has replaced the session is dead too.
    for _death in range(2):
        for cookie in site.http.cookies.jar:
            digest = cookie.value[:17] if cookie.name.endswith("-tidings") else ""
            cookie.value = digest + ("1" if digest else "0") * 32
        forms = [site.http.get("/account/form", headers=REFETCH) for _refetch in range(2)]
        assert not forms[1].cookies
    headers = {"X-CSRF-Token": forms[0].text.split("|")[1]}
    assert site.http.post("/account/form", headers=headers).status_code == 200
    site.http.get("/account/login?user=8")
    assert user(site)
    site.http.get("/account/logout")
    assert user(site) is None


def test_a_document_without_the_tag_is_not_recorded_and_stays_cached(site):
    site.proxy.overrides = {"bypass_cache": True}
    path = f"/report/{TEAM}"
    first = site.http.get(path).raise_for_status()
    site.backend.change("teams", "name", TEAM)
    for headers in [REFETCH, RECORD, replacing("made-up"), {"Cookie": "tidings-reload=1"}]:
        response = site.http.get(path, headers=headers)
        assert "Tidings-Recording" not in response.headers, headers
        assert (response.text == first.text) == site.application.has_page_cache, headers


@pytest.mark.parametrize("method", ["GET", "POST"])
def test_only_a_permit_bypasses_a_cache_and_renews_its_entry(site, method):
    path = f"/cached/{TEAM}"
    if not site.application.has_page_cache:
        assert site.http.get(path).status_code == 404
        return
    _, first_id = site.record(path, {})
    name = site.backend.change("teams", "name", TEAM)
    for headers, is_permitted in [({}, True), (RECORD, True), (replacing(first_id), False)]:
        site.proxy.overrides = {"bypass_cache": is_permitted}
        response, recording_id = site.record(path, headers, method if headers else "GET")
        assert name not in response.text
        assert site.proxy.body(recording_id)["cache_hits"] == 1
    site.proxy.overrides = {"bypass_cache": True}
    response, recording_id = site.record(path, replacing(first_id), method)
    assert name in response.text
    assert not site.proxy.body(recording_id).get("cache_hits")
    assert name in site.http.get(path).text


def test_a_cached_value_is_never_bypassed_but_reports_its_expiry(site):
    path = f"/remembered/{TEAM}"
    if not site.application.has_value_cache:
        assert site.http.get(path).status_code == 404
        return
    site.proxy.overrides = {"bypass_cache": True}
    _, first_id = site.record(path, {})
    name = site.backend.change("teams", "name", TEAM)
    for headers in [{}, replacing(first_id)]:
        response, recording_id = site.record(path, headers)
        assert name not in response.text
        body = site.proxy.body(recording_id)
        assert 60 < body["cache_expires_s"] <= 601
        assert not body.get("max_age_s")
        assert body["warnings"]
        assert "hunter2" not in str(body)
    assert not body.get("cache_hits")
    sign_in(site, 7)
    assert not site.proxy.body(site.record("/account/renew", {})[1]).keys() & {
        "cache_expires_s",
        "max_age_s",
    }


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
    # Without a framework, no recorder can edit a response, so the application names the user.
    if site.application.recorder == "php":
        assert site.http.get("/account/public").status_code == 404
        return
    assert user(site, "public") is None
    assert user(site, "cached")
    sign_in(site, 8)
    # Only Laravel's recorder puts the current user's digest into a tag that a cache has kept.
    expected = user(site) if site.application.recorder == "laravel" else None
    assert user(site, "cached") == expected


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
