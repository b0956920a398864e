"""What Django's recorder sends and responds, mostly against a mock of the two calls."""

import json
import re
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import httpx
import pytest
from django_backend import DjangoBackend, database_settings
from live import TLS, App
from matrix import further
from recorder import Page, add_token
from recordings_mock import RecordingsMock
from waiting import PATIENCE_S, wait_for

RECORD = {"Tidings-Record": "1"}
REFETCH = {"Tidings-Refetch": "1"}
NAVIGATE = {"Sec-Fetch-Mode": "navigate"}
# The driver, the interface, and further settings of the database.
VARIANTS = {
    "sqlite-wsgi": ("sqlite", "wsgi", {"ATOMIC_REQUESTS": True, "CONN_MAX_AGE": None}),
    "sqlite-asgi": ("sqlite", "asgi", {}),
    "postgres-wsgi": ("psycopg", "wsgi", {"ATOMIC_REQUESTS": True}),
    "postgres-pool": (
        "psycopg",
        "asgi",
        {"OPTIONS": {"server_side_binding": True, "pool": {"min_size": 1, "max_size": 8}}},
    ),
    "postgres-psycopg2": ("psycopg2", "wsgi", {}),
}


def variants(*names):
    return pytest.mark.parametrize("site", names, indirect=True)


class Site:
    """`recorded_site.py`, its database, and a browser's cookies."""

    def __init__(self, url, app, mock):
        self.app = app
        self.mock = mock
        # Gunicorn closes a connection after two idle seconds, even as a request arrives on it.
        limits = httpx.Limits(max_keepalive_connections=0)
        self.http = httpx.Client(base_url=url, timeout=PATIENCE_S, limits=limits, verify=TLS)

    def get(self, path, headers=None, **params):
        return self.http.get(path, headers=headers, params=params)

    def record(self, path, headers=None, **params):
        """Returns the recording that a successful response names."""
        response = self.get(path, headers, **params).raise_for_status()
        return self.mock.body(page_id(response) or response.headers["Tidings-Recording"])

    def run(self, *steps):
        return self.record("/raw", steps=json.dumps(steps))

    def state(self, name):
        url = self.http.base_url.join("/state")
        return httpx.get(url, verify=TLS, timeout=PATIENCE_S).json()[name]


@contextmanager
def running_site(folder, postgres, driver, interface, options, is_mocked=True, **site):
    app = App(folder, postgres)
    app.sql("create table note (id integer primary key, title text)")
    app.sql("insert into note values (1, 'tea')")
    mock = RecordingsMock()
    backend = DjangoBackend(f"recorded_site:{interface}", folder, Path(__file__).parent)
    site |= {"database": database_settings(app) | options, "driver": driver}
    environment = {"TIDINGS_URL": mock.url, "TIDINGS_TOKEN": "secret"}
    if not is_mocked:
        app.configure('[recordings]\nrefetch_budget = 1000\nallow_writes = ["note"]')
        token = add_token(app, "--record")["Authorization"].removeprefix("Bearer ")
        app.start()
        environment = {"TIDINGS_URL": app.url, "TIDINGS_TOKEN": token}
    backend.start(SITE=json.dumps(site), **environment)
    with closing(app.db):
        try:
            yield Site(backend.url, app, mock)
        finally:
            backend.stop()
            mock.stop()
            app.stop()


@pytest.fixture(scope="module")
def sites(request, tmp_path_factory):
    """Starts each variant once, when a test first needs it."""
    started = {}

    def site(name):
        if name not in started:
            postgres = name.startswith("postgres") and request.getfixturevalue("cluster")
            context = running_site(tmp_path_factory.mktemp(name), postgres, *VARIANTS[name])
            started[name] = context.__enter__()
            request.addfinalizer(lambda: context.__exit__(None, None, None))
        return started[name]

    return site


@pytest.fixture(params=VARIANTS)
def site(request, sites):
    site = sites(request.param)
    site.http.cookies.clear()
    return site


def page_id(response):
    found = re.search(r'<meta name="tidings-recording" content="([^"]+)">', response.text)
    return found and found[1]


def user(response):
    assert page_id(response)
    found = re.search(r'data-tidings-user="(\w+)"', response.text)
    return found and found[1]


def markers(recording):
    """The first parameters of the statements that read notes."""
    statements = [item for item in recording["statements"] if 'FROM "note"' in item["sql"]]
    return sorted(item["params"][0] for item in statements if "params" in item)


def texts(recording):
    """Each statement, without casts and with SQLite's placeholders, and its parameters."""
    return [
        (re.sub(r"\$\d+(::\w+)?", "?", item["sql"]), item.get("params"))
        for item in recording["statements"]
    ]


def connection_of(recording, marker):
    [item] = [item for item in recording["statements"] if item.get("params") == [marker]]
    return recording["connections"][item["connection"]]


def test_a_page_names_its_recording_and_its_route(site):
    # Django loads the URLconf during the first request.
    site.get("/page")
    response = site.get("/notes/private", early=1)
    recording = site.mock.body(page_id(response))
    assert response.headers["Tidings-Recording"] == page_id(response)
    assert markers(recording) == ["early", "private"]
    assert site.mock.starts[-1] == {"name": "/notes/<marker>", "token": "Bearer secret"}
    assert recording["name"] == "/notes/<marker>"
    assert recording["duration_ms"] >= 1
    [connection] = recording["connections"]
    assert re.fullmatch(r"\d+/[\d.]+", connection["id"])
    if site.app.is_postgres:
        assert (connection["role"], connection["search_path"]) == ("app", ["public"])
    else:
        assert "regexp" in connection["functions"]
        assert "like" not in connection["functions"]


@variants("sqlite-wsgi")
def test_the_recorder_runs_no_converter_or_urlconf_by_itself(site):
    assert markers(site.record("/converted/a", RECORD)) == ["a", "a 1"]
    assert markers(site.record("/converted/b", RECORD, early=1)) == ["b", "b 1", "early"]
    recording = site.record("/imported", RECORD, urlconf="reading_urls")
    assert (markers(recording), recording["name"]) == (["import", "page"], "/imported")
    site.record("/nested/1/a", early=1)
    assert site.mock.starts[-1]["name"] == "/nested/<int:number>/<marker>"


def test_the_recording_starts_before_the_first_statement_or_transaction(site, monkeypatch):
    title = uuid.uuid4().hex

    def write():
        with closing(site.app.connect()) as db:
            db.execute(f"update note set title = '{title}' where id = 1")

    monkeypatch.setattr(site.mock, "on_start", write)
    assert title in site.get("/page").text


def test_statements_of_lazy_responses_tasks_and_threads_are_recorded(site):
    assert markers(site.record("/lazy")) == ["lazy"]
    assert markers(site.record("/asynchronous")) == ["await", "executor", "other thread"]
    # The second request finds the pool's thread and its connection as the first one left them.
    for marker in ["first", "second"]:
        assert markers(site.record("/threads", marker=marker)) == [marker, "thread"]


@variants("sqlite-asgi")
def test_a_write_after_the_recording_is_logged(site):
    site.record("/outlived")
    site.get("/meeting/late").raise_for_status()
    [warning] = [text for text in site.state("warnings") if "after its recording" in text]
    assert warning.startswith("/outlived wrote")


def test_concurrent_requests_keep_their_statements_apart(site):
    with ThreadPoolExecutor(2) as pool:
        recordings = pool.map(site.record, ["/meeting/ann", "/meeting/bob"])
    assert [markers(recording) for recording in recordings] == [["ann"], ["bob"]]


def test_a_stream_is_recorded_up_to_its_last_chunk(site):
    assert markers(site.record("/stream")) == ["last chunk"]


def test_raw_statements_are_converted_and_sent_once(site):
    like = {"sql": "select id from note where title like '%%a' and id = %s", "params": [1]}
    recording = site.run(
        like,
        like,
        {"sql": "select id from note where title = %(title)s", "params": {"title": "tea"}},
        {"sql": "select id from note where title like '%s%';"},
        {"sql": "select missing from note where id = %s", "params": [1]},
    )
    assert texts(recording) == [
        ("select id from note where title like '%a' and id = ?", [1]),
        ("select id from note where title = ?", ["tea"]),
        ("select id from note where title like '%s%'", []),
        ("select missing from note where id = ?", None),
    ]


def test_values_have_the_forms_of_the_protocol(site):
    params = [params for _, params in texts(site.record("/values"))]
    assert params.pop() == ["before"]
    large = {"$int": str(2**60)}
    if site.app.is_postgres:
        assert params[0] == ["2026-01-02", "1.50", "\\x00ff"]
        assert params[1:] == [["2026-01-02T03:04:05+00:00", large], ["inf"]]
    else:
        assert params[0] == ["2026-01-02", "1.50", {"$bytes": "AP8="}]
        assert params[1:] == [["2026-01-02 03:04:05+00:00", large], None]


def test_writes_are_sent_without_their_values(site):
    recording = site.run(
        {"sql": "insert into note values (%s, %s)", "many": [[7, "hunter2"], [8, "hunter2"]]},
        {"sql": "update note set title = 'hunter2' where id = 7"},
        {"sql": "delete from note where title = %s", "params": ["hunter2"]},
    )
    assert texts(recording) == [
        ("insert into note values (NULL, NULL)", None),
        ("update note set title = NULL where id = NULL", None),
        ("delete from note where title = NULL", None),
    ]
    assert [item["rows"] for item in recording["statements"]] == [2, 1, 2]
    assert site.app.select("select id from note") == [{"id": 1}]


def test_each_alias_has_its_own_connection(site):
    recording = site.run(
        {"sql": "select %s", "params": ["default"]},
        {"sql": "select %s", "params": ["other"], "alias": "other"},
    )
    assert connection_of(recording, "default")["id"] != connection_of(recording, "other")["id"]


def test_a_view_causes_no_statement_of_the_recorder(site):
    site.record("/page")
    inspections = site.state("inspections")
    for headers in [None, REFETCH] * 3:
        site.record("/page", headers)
    assert site.state("inspections") == inspections > 0


@variants("sqlite-wsgi")
def test_a_statement_for_each_row_is_sent_as_one_without_parameters(site):
    recording = site.record("/many")
    assert ["params" in item for item in recording["statements"]] == [False, True]


@variants("sqlite-wsgi", "sqlite-asgi")
def test_a_view_can_name_tables_and_an_age(site):
    recording = site.record("/hidden", RECORD)
    assert (recording["tables"], recording["max_age_s"]) == (["note", "other"], 60)
    assert site.get("/hidden", RECORD).json() == {"is_refetch": False}
    assert site.get("/hidden", REFETCH).json() == {"is_refetch": True}
    assert site.get("/exempt-hidden", REFETCH).json() == {"is_refetch": False}


@variants("sqlite-asgi")
def test_only_a_computed_value_reports_its_expiry(site):
    ages = [site.record("/remembered", RECORD).get("cache_expires_s") for _view in range(2)]
    assert ages == [None, 900]


@pytest.mark.parametrize("variant", [name for name in VARIANTS if "postgres" in name])
def test_settings_are_noticed_also_in_later_requests(variant, cluster, tmp_path):
    driver, interface, options = VARIANTS[variant]
    if interface == "asgi":
        options = {"OPTIONS": {"pool": {"min_size": 1, "max_size": 1}}}
    with running_site(tmp_path, cluster, driver, interface, options) as site:
        site.app.sql("create schema acme")
        read = {"sql": "select %s", "params": ["read"]}
        timeout = site.run({"sql": "SET statement_timeout = '1min'"}, read)
        assert "changed" not in connection_of(timeout, "read")

        local = site.record("/local_search_path")
        assert connection_of(local, "inside")["search_path"] == ["acme", "public"]
        assert connection_of(local, "outside")["search_path"] == ["public"]

        steps = [{"sql": "begin"}, {"sql": "set local search_path = acme"}, read, {"sql": "commit"}]
        manual = site.run(*steps, {"sql": "select %s", "params": ["after"]})
        assert connection_of(manual, "read")["search_path"] == ["acme"]
        assert connection_of(manual, "after")["search_path"] == ["public"]

        tenant = site.run({"sql": "/* tenant */ SET app.tenant = 'hunter2'"}, read)
        assert connection_of(tenant, "read")["changed"]
        assert "hunter2" not in json.dumps(tenant)

        steps = json.dumps([{"sql": "set search_path = acme, public"}])
        site.http.post("/raw", params={"steps": steps}).raise_for_status()
        is_pooled = interface == "asgi"
        later = connection_of(site.run(read), "read")
        assert later["search_path"] == (["acme", "public"] if is_pooled else ["public"])
        assert later.get("changed", False) == is_pooled


@variants("postgres-wsgi", "postgres-psycopg2")
def test_a_failed_inspection_leaves_the_transaction_usable(site):
    role = f"role_{uuid.uuid4().hex}"
    site.app.sql(f"create role {role}; grant select on note to {role}")
    site.app.sql("revoke execute on function pg_postmaster_start_time from public")
    steps = ["begin", f"set role {role}", "select id from note", "reset role"]
    steps += ["insert into note values (9, 'kept')", "commit"]
    recording = site.run(*({"sql": step} for step in steps))
    site.app.sql("grant execute on function pg_postmaster_start_time to public")
    assert site.app.select("delete from note where id = 9 returning id") == [{"id": 9}]
    assert recording["max_age_s"] == 60


@variants("sqlite-wsgi", "sqlite-asgi")
def test_only_successful_responses_to_get_are_live(site):
    starts = len(site.mock.starts)
    responses = [site.http.post("/page", headers=RECORD), site.http.head("/page", headers=RECORD)]
    responses += [site.get(path, REFETCH, early=1) for path in ["/exempt", "/exempt-async"]]
    assert [start.get("unrecorded") for start in site.mock.starts[starts:]] == [True, True]
    starts += 2
    for status in [302, 404, 500]:
        for encoding in ["gzip", "identity"]:
            site.app.sql(f"insert into note values (2, '{'long ' * 100}')")
            responses.append(site.get("/page", {"Accept-Encoding": encoding}, status=status))
            site.app.sql("delete from note where id = 2")
            assert responses[-1].text.endswith("long ")
    for response in responses:
        assert "tidings" not in response.text
        assert "Tidings-Recording" not in response.headers
    site.record("/page")
    failed = {f"id-{number}" for number in range(starts + 1, len(site.mock.starts))}
    assert len(failed) == 6
    assert not failed & site.mock.bodies.keys()


@variants("sqlite-wsgi", "sqlite-asgi")
def test_a_response_without_the_tag_is_recorded_only_on_request(site):
    assert "Tidings-Recording" not in site.get("/api/first").headers
    starts = len(site.mock.starts)
    assert "Tidings-Recording" not in site.get("/api/second").headers
    assert len(site.mock.starts) == starts

    response = site.get("/api/third", RECORD)
    assert markers(site.mock.body(response.headers["Tidings-Recording"])) == ["api"]
    assert response.headers["Access-Control-Expose-Headers"] == "Link, Tidings-Recording"
    assert "Tidings-Refetch" in response.headers["Vary"]
    assert "Tidings-Record" in site.http.options("/api/x").headers["Access-Control-Allow-Headers"]


@variants("sqlite-wsgi", "sqlite-asgi")
def test_a_route_that_gains_the_tag_refetches_once(site):
    site.get("/sometimes")
    assert page_id(site.get("/sometimes", full=1)) == "unavailable"
    site.get("/sometimes")
    assert markers(site.record("/sometimes", full=1)) == ["page"]


@variants("sqlite-wsgi", "sqlite-asgi")
def test_a_refetch_neither_renews_the_session_nor_consumes_its_messages(site):
    site.get("/sign_in")
    sessions = site.state("sessions")
    for path in ["/page", "/no-view"]:
        response = site.get(path, REFETCH)
        assert "Set-Cookie" not in response.headers
        assert "Welcome" not in response.text
        assert page_id(response).startswith("id-")
    assert site.state("sessions") == sessions
    assert site.get("/count_visit", REFETCH).text.endswith("</script>1")
    assert site.get("/count_visit").text.endswith("[Welcome]2")
    assert site.state("sessions") != sessions


@variants("sqlite-wsgi")
def test_a_refetch_with_an_outdated_cookie_does_not_replace_a_newer_one(site):
    headers = REFETCH | {"Cookie": f"sessionid={'a' * 32}"}
    for path in ["/page", "/count_visit"]:
        assert "Set-Cookie" not in site.get(path, headers).headers


@variants("sqlite-wsgi", "sqlite-asgi")
def test_a_refetch_renews_the_page_cache(site):
    first = site.get("/cached/a")
    hit = site.get("/cached/a")
    assert page_id(hit) == page_id(first)
    assert site.mock.body(f"id-{len(site.mock.starts)}")["cache_hits"] == 1

    refetched = site.get("/cached/a", REFETCH)
    assert markers(site.mock.body(page_id(refetched))) == ["a"]
    assert page_id(refetched) != page_id(first)
    assert refetched.headers["Cache-Control"] == "no-store"
    assert page_id(site.get("/cached/a")) == page_id(refetched)
    # The entry is for all users, but these responses could be personal.
    for credentials in [{"Cookie": "user=ann"}, {"Authorization": "Bearer ann"}]:
        assert page_id(site.get("/cached/a", REFETCH | credentials)) != page_id(refetched)
        assert page_id(site.get("/cached/a")) == page_id(refetched)

    site.get("/cached-api/a")
    assert site.get("/cached-api/a", RECORD).headers["Tidings-Recording"] == "unavailable"


def test_a_refetch_bypasses_the_cache_middleware(tmp_path):
    middleware = ["django.middleware.cache.CacheMiddleware"]
    with running_site(tmp_path, None, *VARIANTS["sqlite-asgi"], middleware=middleware) as site:
        first = site.get("/page")
        assert page_id(site.get("/page")) == page_id(first)
        assert site.mock.body("id-2")["cache_hits"] == 1
        assert site.mock.starts[1]["name"] == "/page"
        assert page_id(site.get("/page", REFETCH)) == "id-3"


@variants("sqlite-wsgi")
def test_a_refetch_bypasses_the_fragment_cache(site):
    first = site.record("/fragment", key="a")
    assert (markers(first), first.get("cache_hits")) == (["fragment"], None)
    # The fragment contains the tag, whose ID must not be the cached one.
    hit = site.record("/fragment", key="a")
    assert (markers(hit), hit.get("cache_hits")) == ([], 1)
    refetched = site.record("/fragment", REFETCH, key="a")
    assert (markers(refetched), refetched.get("cache_hits")) == (["fragment"], None)


@variants("sqlite-wsgi", "sqlite-asgi")
def test_a_refetch_is_never_answered_with_304(site):
    condition = {"If-None-Match": '"same"'}
    assert site.get("/etag", condition).status_code == 304
    assert markers(site.record("/etag", condition | REFETCH)) == ["page"]


@variants("sqlite-wsgi", "sqlite-asgi")
def test_the_application_serves_the_loader(site):
    loader = site.http.get(re.search(r'<script src="(/[^"]+)"', site.get("/page").text)[1])
    assert '"https://tidings.example/v1/recordings/script.js"' in loader.text
    assert loader.headers["Content-Type"].startswith("text/javascript")
    assert "immutable" in loader.headers["Cache-Control"]


@variants("sqlite-wsgi")
@pytest.mark.parametrize("attribute", ["csp_nonce", "_csp_nonce"], ids=["django-csp", "Django 6"])
def test_the_loader_has_the_nonce_of_the_request(site, attribute):
    assert ' nonce="abc"></script>' in site.get("/page", nonce=attribute).text


@variants("sqlite-wsgi", "sqlite-asgi")
def test_pages_are_served_while_tidings_refuses_and_recover(site):
    site.mock.refusal = 503
    try:
        response = site.get("/page")
    finally:
        site.mock.refusal = None
    assert (response.status_code, page_id(response)) == (200, "unavailable")
    assert response.headers["Tidings-Recording"] == "unavailable"
    wait_for(lambda: page_id(site.get("/page", REFETCH)) != "unavailable")


@variants("sqlite-wsgi", "sqlite-asgi")
def test_responses_to_refetches_are_marked_as_the_tag_promises(site):
    assert re.search(r'<script src="[^"]+" data-tidings-recorder>', site.get("/page").text)
    statuses = {"/exempt": 200, "/account/plain": 302, "/forbidden": 403, "/none": 404, "/raw": 500}
    for path, status in statuses.items():
        response = site.get(path, REFETCH)
        assert (response.status_code, response.headers["Tidings-Recorder"]) == (status, "1")


def test_the_tag_promises_nothing_within_other_middleware(tmp_path):
    outer = ["django.middleware.security.SecurityMiddleware"]
    with running_site(tmp_path, None, *VARIANTS["sqlite-wsgi"], outer_middleware=outer) as site:
        assert re.search(r'<script src="[^"]+">', site.get("/page").text)


@variants("sqlite-wsgi", "sqlite-asgi")
def test_only_a_navigation_with_the_cookie_is_a_reload(site):
    assert not site.get("/hidden", NAVIGATE).json()["is_refetch"]
    site.http.cookies.set("tidings-reload", "1")
    assert site.get("/hidden", NAVIGATE).json()["is_refetch"]
    assert not site.get("/hidden").json()["is_refetch"]


@pytest.mark.parametrize("uses_sessions", [False, True])
def test_a_reload_keeps_only_a_new_csrf_token(tmp_path, uses_sessions):
    options = {
        "middleware": ["django.middleware.csrf.CsrfViewMiddleware"],
        "settings": {"CSRF_USE_SESSIONS": uses_sessions},
    }
    with running_site(tmp_path, None, *VARIANTS["sqlite-asgi"], **options) as site:
        site.http.cookies.set("tidings-reload", "1")
        reloads = [site.get("/form", NAVIGATE) for _reload in range(2)]
        assert "Set-Cookie" not in reloads[1].headers
        for response in reloads:
            headers = {"X-CSRFToken": response.text.split("|")[1]}
            assert site.http.post("/form", headers=headers).status_code == 200
        assert site.http.post("/form").status_code == 403


@variants("sqlite-wsgi", "sqlite-asgi")
def test_the_digest_depends_only_on_the_user_and_no_cache_passes_it_on(site):
    digests = []
    memoized = []
    for name in ["ann", "bob", "ann"]:
        site.get(f"/login/{name}")
        digests.append(user(site.get("/account/plain")))
        assert user(site.get("/account/plain", REFETCH)) == digests[-1]
        assert user(site.get("/account/fragment", key="account")) == digests[-1]
        assert user(site.get("/account/cached")) is None
        assert user(site.get("/account/public")) is None
        memoized.append(user(site.get("/account/memoized")))
    assert digests[0] == digests[2] != digests[1]
    assert memoized == [digests[0], None, None]


@variants("sqlite-wsgi")
def test_a_page_has_no_digest_unless_its_refetch_loads_the_user(site):
    site.get("/login/ann")
    assert user(site.get("/greeting")) is None
    refetch = site.get("/greeting", REFETCH)
    assert user(refetch) is None
    assert "auth_user" not in str(site.mock.body(page_id(refetch)))
    assert "auth_user" in str(site.record("/greeting"))


@variants("sqlite-wsgi")
def test_a_fragment_is_recorded_on_request(site):
    for headers in [{"HX-Request": "true"}, {"Accept": "text/vnd.turbo-stream.html"}]:
        for request_header in [RECORD, REFETCH]:
            assert markers(site.record("/sometimes", headers | request_header)) == ["partial"]


@variants("sqlite-asgi", "postgres-wsgi")
def test_a_post_reports_the_writes_that_its_request_has_committed(site: Site) -> None:
    expected = {"not": "0", "directly": "1", "on_commit": "1", "in_thread": "1", "rolled_back": "0"}
    responses = {how: site.http.post(f"/save?how={how}").raise_for_status() for how in expected}
    assert {how: responses[how].headers.get("Tidings-Wrote") for how in expected} == expected
    assert site.app.select("select 1 from django_session")


@variants("sqlite-wsgi", "sqlite-asgi")
def test_an_htmx_request_that_writes_is_marked_even_during_an_outage(site):
    def is_marked(path, **params):
        response = site.get(path, RECORD | {"HX-Request": "true"}, **params).raise_for_status()
        return response.headers.get("Tidings-Wrote") == "1"

    site.get("/sign_in")
    # This saves the same data again, and adds a message.
    assert not is_marked("/sign_in")
    assert is_marked("/count_visit")
    assert "Tidings-Wrote" not in site.get("/count_visit", RECORD).headers
    for sql, is_write in [
        ("with words as (select replace('delete', 'd', '')) select * from words", False),
        ("with few as (select * from note limit 0) replace into note select * from few", True),
        ("/* vote */ delete from note where id < 0", True),
    ]:
        steps = json.dumps([{"sql": sql}])
        assert is_marked("/raw", steps=steps) == is_write, sql
    site.mock.refusal = 503
    try:
        assert is_marked("/raw", steps=steps)
    finally:
        site.mock.refusal = None
    wait_for(lambda: page_id(site.get("/page", REFETCH)) != "unavailable")


def follow(site, path, params):
    """Returns a page whose results have been read.

    A subscription that overtakes the statements is acknowledged sooner, and a delete that comes
    before the first read is only `unsure`.
    """
    received = site.app.metric("recordings_requests_total")
    recording_id = page_id(site.get(path, REFETCH, **params))
    wait_for(lambda: site.app.metric("recordings_requests_total") > received)
    return Page(site.app, recording_id)


@pytest.mark.parametrize(
    "variant",
    ["sqlite-wsgi", "postgres-pool", "postgres-psycopg2", *further("sqlite-asgi", "postgres-wsgi")],
)
def test_tidings_follows_what_the_recorder_sends(variant, request, tmp_path):
    """A statement that the server cannot follow would be a warning in its log."""
    postgres = variant.startswith("postgres") and request.getfixturevalue("cluster")
    scripts = [
        [{"sql": "select id from note where title like '%%a' and id = %s", "params": [1]}],
        [{"sql": "select id from note where title = %(title)s", "params": {"title": "tea"}}],
        [{"sql": "select abs(-9223372036854775807 - id) from note where id = %s", "params": [1]}],
        [
            {"sql": "insert into note values (%s, %s)", "many": [[7, "a"], [8, "b"]]},
            {"sql": "delete from note where id in (7, 8) or title = 'it''s'"},
            {"sql": "select count(*) from note"},
        ],
    ]
    views = [(f"/{name}", {}) for name in ["asynchronous", "lazy", "many", "stream", "values"]]
    views += [("/raw", {"steps": json.dumps(steps)}) for steps in scripts]
    with running_site(tmp_path, postgres, *VARIANTS[variant], is_mocked=False) as site:
        site.get("/sign_in")
        for path, params in views:
            site.app.sql("insert into note values (1, 'tea') on conflict do nothing")
            page = follow(site, path, params)
            site.app.sql("delete from note")
            assert page.last_reason() == "changed", (path, params)
