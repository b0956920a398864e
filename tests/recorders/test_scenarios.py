"""What every recorder must do. README.md describes the application that it runs in."""

import json
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress

import httpx
import pytest
from applications import APPLICATIONS, ON_ANY_DATABASE, ON_MYSQL, ROOT
from harness import RECORD, TEAMS, Site, replacing, running
from waiting import wait_for

TEAM = TEAMS[0]
HEADER = "Tidings-Recording"
WROTE = "Tidings-Wrote"
STOPPED = "Tidings-Stopped"
REFETCH = {"Tidings-Refetch": "1"}
HTMX = {"HX-Request": "true"}
ONE_OF_EACH = list({application.recorder: application for application in APPLICATIONS}.values())
# pytest starts an application only once if it has the same index in both lists.
ALL = ON_ANY_DATABASE + [site for site in APPLICATIONS + ON_MYSQL if site not in ON_ANY_DATABASE]
also_on_mysql = pytest.mark.parametrize("site", ALL, ids=str, indirect=True, scope="module")


@pytest.fixture(scope="module", params=ON_ANY_DATABASE, ids=str)
def site(request, tmp_path_factory):
    backend = request.getfixturevalue(f"{request.param.database}_backend")
    with running(request.param, backend, tmp_path_factory.mktemp("application")) as site:
        yield site


@also_on_mysql
def test_a_response_names_its_recording_and_its_route(site):
    response, recording_id = site.record(f"/teams/{TEAM}")
    assert HEADER.lower() in response.headers["Access-Control-Expose-Headers"].lower()
    assert "tidings-record" in response.headers["Vary"].lower()
    assert site.proxy.starts[-1]["token"] == "Bearer a-token"
    body = site.proxy.body(recording_id)
    assert "teams" in body["name"].lower()
    assert str(TEAM) not in body["name"] + json.dumps(site.proxy.starts)
    assert body["duration_ms"] >= 0
    assert body["connections"][0]["id"]


def test_only_a_successful_read_is_recorded_and_only_on_request(site):
    responses = [
        site.http.get(f"/teams/{TEAM}"),
        site.http.post(f"/teams/{TEAM}"),
        site.http.get("/teams/1", headers=RECORD),
    ]
    assert [response.status_code for response in responses] == [200, 200, 404]
    assert not any(HEADER in response.headers for response in responses)


def assert_our_headers(response: httpx.Response, *names: str) -> None:
    """The response has and exposes exactly these, and mentions no other."""
    exposing = "access-control-expose-headers"
    ours = [pair for pair in response.headers.multi_items() if "tidings" in str(pair).lower()]
    assert dict(ours).keys() == {exposing, *map(str.lower, names)}
    assert sorted(response.headers[exposing].split(", ")) == sorted(names)


def assert_skipped(response, setting):
    assert response.status_code == 200
    assert response.headers["Tidings-Skipped"] == setting
    assert_our_headers(response, "Tidings-Skipped")
    assert "no-store" not in response.headers.get("Cache-Control", "")


def test_a_declared_read_by_post_is_live(site):
    # The body arrives in several chunks, while the recorder waits for Tidings.
    body = {"padding": "x" * 90_000, "team": TEAM}
    response, first_id = site.record("/search", RECORD, "POST", body)
    assert HEADER in response.headers["Access-Control-Expose-Headers"]
    assert "Tidings-Skipped" not in response.headers
    page = site.backend.subscribe(first_id)
    name = site.backend.change("teams", "name", TEAM)
    assert page.last_reason() == "changed"
    for header, replaced in [(first_id, first_id), ("1", None)]:
        response, _ = site.record("/search", replacing(header), "POST", body)
        assert response.json()["name"] == name
        assert response.headers["Tidings-Recorder"] == "1"
        start = site.proxy.starts[-1]
        assert (start["refetch"], start.get("replaces")) == (True, replaced)


def test_a_post_is_recorded_only_if_it_asks_and_its_path_is_declared(site):
    starts = len(site.proxy.starts)
    for headers in [{}, REFETCH]:
        response = site.http.post("/search", json={"team": TEAM}, headers=headers)
        assert response.status_code == 200
        assert_our_headers(response, WROTE)
    for headers in [RECORD, replacing("1"), replacing("made-up")]:
        assert_skipped(site.http.post(f"/teams/{TEAM}", headers=headers), "post_reads")
    # A refetch asks only for what it may write.
    assert all(start.get("refetch") for start in site.proxy.starts[starts:])


def wrote(site: Site, method: str, path: str, headers: dict[str, str] | None = None) -> str | None:
    return site.http.request(method, path, headers=headers).raise_for_status().headers.get(WROTE)


@also_on_mysql
@pytest.mark.parametrize("headers", [{}, RECORD, RECORD | HTMX], ids=["plain", "record", "htmx"])
def test_a_post_reports_whether_it_has_written(site: Site, headers: dict[str, str]) -> None:
    expected = {"write": "1", "undone": "1", "refused": "0", "stream": None}
    starts = len(site.proxy.starts)
    found = {route: wrote(site, "POST", f"/{route}/{TEAM}", headers) for route in expected}
    assert found == expected
    assert len(site.proxy.starts) - starts == (len(expected) if headers else 0)
    # Only Node.js knows which writes precede a savepoint.
    partly = "0" if site.application.recorder == "node" else None
    assert wrote(site, "POST", f"/partly/{TEAM}", headers) == partly


def test_only_a_successful_write_method_on_a_listed_path_has_that_report(site: Site) -> None:
    put = site.http.put(f"/write/{TEAM}")
    assert put.headers[WROTE] == "1"
    assert_our_headers(put, WROTE)
    assert wrote(site, "POST", f"/teams/{TEAM}") is None
    assert wrote(site, "GET", f"/write/{TEAM}") is None
    assert wrote(site, "GET", f"/teams/{TEAM}", RECORD | HTMX) is None
    for route in ["write", "refused"]:
        missing = site.http.post(f"/{route}/1")
        assert (missing.status_code, missing.headers.get(WROTE)) == (404, None)


def test_the_outcome_of_a_write_in_the_applications_own_layer_is_unknown(site: Site) -> None:
    for sql, expected in [("select 1", "0"), ("delete from counters", None)]:
        assert wrote(site, "POST", f"/own/{sql.encode().hex()}") == expected


@also_on_mysql
def test_concurrent_posts_each_report_their_own_writes(site: Site) -> None:
    def post(path: str) -> str | None:
        return site.http.post(path, json={"team": TEAM}).raise_for_status().headers.get(WROTE)

    with ThreadPoolExecutor(20) as pool:
        assert list(pool.map(post, [f"/write/{TEAM}", "/search"] * 10)) == ["1", "0"] * 10


def test_a_refetch_is_recorded_and_is_never_answered_with_304(site):
    first, first_id = site.record(f"/teams/{TEAM}")
    headers = REFETCH | {"If-None-Match": first.headers.get("ETag", "*")}
    second = site.http.get(f"/teams/{TEAM}", headers=headers)
    assert second.status_code == 200
    assert second.headers[HEADER] != first_id
    assert site.proxy.body(second.headers[HEADER])["statements"]


@also_on_mysql
def test_the_recording_starts_before_the_first_statement(site, monkeypatch):
    names = []

    def rename():
        names.append(f"renamed for {site.application}")
        with closing(site.backend.app.connect()) as connection:
            connection.cursor().execute(f"update teams set name = '{names[0]}' where id = {TEAM}")

    monkeypatch.setattr(site.proxy, "on_start", rename)
    response, _ = site.record(f"/transaction/{TEAM}")
    assert [response.json()["name"]] == names


@also_on_mysql
@pytest.mark.parametrize("route", ["teams", "transaction", "stream"])
def test_40_requests_on_two_connections_each_get_their_own_statements(site, route):
    with ThreadPoolExecutor(len(TEAMS)) as pool:
        results = list(pool.map(site.record, [f"/{route}/{team}" for team in TEAMS]))
    for team, (_, recording_id) in zip(TEAMS, results, strict=True):
        statements = [json.dumps(entry) for entry in site.proxy.body(recording_id)["statements"]]
        reads = [text for text in statements if re.search("teams|notes", text)]
        assert [set(re.findall(r"\b700\d\d\b", text)) for text in reads] == [{str(team)}] * 2, reads

    backend = site.backend
    pages = [backend.subscribe(recording_id) for _, recording_id in results[:3]]
    backend.change("teams", "name", TEAMS[1])
    backend.change("notes", "title", TEAMS[2])
    assert [page.last_reason() for page in pages[1:]] == ["changed", "changed"]
    backend.settle()
    assert "changed" not in pages[0].reasons()
    assert site.findings(results[0][1]) == []


def test_an_exception_is_not_recorded_and_leaves_nothing_behind(site):
    for team in TEAMS[1:5]:
        response = site.http.get(f"/error/{team}", headers=RECORD)
        assert response.status_code == 500
        assert HEADER not in response.headers
    _, recording_id = site.record(f"/teams/{TEAM}")
    statements = json.dumps(site.proxy.body(recording_id)["statements"])
    assert set(re.findall(r"\b700\d\d\b", statements)) == {str(TEAM)}


@also_on_mysql
def test_the_repair_of_a_statement_whose_error_was_caught_signals_the_page(site):
    backend = site.backend

    def open_at_rest():
        """The first recordings after a migration can be `unsure`."""
        shown, page = site.open(f"/caught/{TEAM}")
        assert shown == {"title": None}
        backend.settle()
        return None if page.reasons() else page

    backend.app.sql("alter table drafts rename column title to heading")
    try:
        page = wait_for(open_at_rest)
    finally:
        backend.app.sql("alter table drafts rename column heading to title")
    assert "drafts" in str(site.proxy.body(page.scope.removeprefix("recording:"))["statements"])
    assert page.reason()
    stored = backend.app.select(f"select title from drafts where id = {TEAM}")
    assert [site.http.get(f"/caught/{TEAM}").json()] == stored


@also_on_mysql
def test_values_mean_to_the_server_what_they_meant_to_the_database(site):
    """The page is signalled if, and only if, a write changes the response."""
    # The bound as drivers write it: in UTC or in local time, as text or as a Unix time.
    times = ["'2020-01-02 03:04:05'", "'2020-01-01 22:04:05'"]
    if site.application.database != "mariadb":
        times += ["'2020-01-02T03:04:05.000+00:00'"]
    if site.application.database == "sqlite":
        times += ["'2020-01-02 03:04:05.000000'", "1577934245", "1577934245000"]
    writes = ["is_done = true", "title = 'it''s ? $1 %s :a é'", "is_done = false", "title = 'y'"]
    writes += [f"created_at = {time}" for time in times] + ["created_at = null"]
    backend = site.backend
    team = TEAMS[-1]
    shown, page = site.open(f"/values/{team}")
    changes = 0
    for write in writes:
        backend.app.sql(f"update notes set {write} where id = {team}")
        backend.settle()
        # Its acknowledgement waits for the results that the write has touched.
        fresh, next_page = site.open(f"/values/{team}")
        if fresh == shown:
            backend.settle()
            assert "changed" not in page.reasons(), write
        else:
            assert page.last_reason() == "changed", write
            changes += 1
        shown = fresh
        page = next_page
    assert changes >= (2 if site.application.database == "sqlite" else 4)
    assert site.findings(page.scope.removeprefix("recording:")) == []


@also_on_mysql
def test_a_request_with_too_many_statements_loses_none(site):
    _, page = site.open(f"/many/{TEAM}")
    site.backend.app.sql("insert into notes values (1099, 1, 'late', false, null)")
    assert page.last_reason() == "changed"
    site.backend.app.sql("delete from notes where id = 1099")
    statements = site.proxy.body(page.scope.removeprefix("recording:"))["statements"]
    assert any("teams" in entry["sql"] and str(TEAM) in json.dumps(entry) for entry in statements)


def writes(body, pattern):
    return [entry for entry in body["statements"] if re.match(rf"(?is)\s*{pattern}", entry["sql"])]


@also_on_mysql
def test_a_write_is_sent_without_its_values(site):
    body = site.proxy.body(site.record(f"/write/{TEAM}")[1])
    [write] = writes(body, "update.*visits.*secret")
    assert "params" not in write
    assert write["rows"] == 1
    assert "hunter2" not in json.dumps(body)


@also_on_mysql
def test_writes_that_differ_in_literals_are_one_outline_with_the_sum_of_their_rows(site):
    body = site.proxy.body(site.record(f"/literal/{TEAM}")[1])
    assert not re.search(r"hunter2|\b7000[23]\b", json.dumps(body))
    assert [write["rows"] for write in writes(body, "update counters set label")] == [5]
    assert [write["rows"] for write in writes(body, "delete from counters")] == [0]


def test_a_write_after_the_last_byte_is_sent_even_if_it_affects_no_row(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(site.proxy, "overrides", {"allow_writes": [["*", "*", "*"]]})
    for headers in [RECORD, REFETCH]:
        body = site.proxy.body(site.record(f"/late/{TEAM}", headers)[1])
        assert [write["rows"] for write in writes(body, "delete from counters")] == [0]
        assert not body.get("unknown_writes")


def test_a_write_with_ambiguous_strings_is_sent_as_its_table_or_as_unknown(site: Site) -> None:
    site.backend.app.expected_warnings += ["cannot be recorded", "can be missing"]
    for vector in json.loads((ROOT / "clients/sql-vectors.json").read_text())["manual_writes"]:
        body = site.proxy.body(site.record(f"/own/{vector['text'].encode().hex()}")[1])
        sent = [" ".join(entry["sql"].split()) for entry in body["statements"]]
        # Laravel knows the database, and so where each string ends.
        if site.application.recorder == "laravel":
            assert sent and not body.get("unknown_writes"), vector
            continue
        assert sent == vector["sent"], vector
        assert body.get("unknown_writes", False) == bool(body.get("warnings")) == (not sent), vector
        assert "hunter2" not in json.dumps(body)


def test_a_write_beyond_the_limits_is_sent_as_its_table_or_as_unknown(site: Site) -> None:
    def record(sql: str) -> dict[str, object]:
        return site.proxy.body(site.record(f"/own/{sql.encode().hex()}")[1])

    site.backend.app.expected_warnings += ["cannot be recorded", "can be missing", "more than 1000"]
    body = record("update visits set column_NUMBER = 1")
    assert writes(body, "update visits set$")
    assert not body.get("unknown_writes")
    body = record("call procedure_NUMBER()")
    assert body["unknown_writes"] is True
    assert body["warnings"]


@also_on_mysql
def test_rows_that_were_rolled_back_are_not_counted(site):
    body = site.proxy.body(site.record(f"/undone/{TEAM}")[1])
    assert [write["rows"] for write in writes(body, "update counters set views")] == [2]
    undone = writes(body, "(update counters set label|delete from counters)")
    assert [write.get("rows", 0) for write in undone] == [0, 0]


def test_a_refetch_names_the_recording_that_it_replaces(site):
    path = f"/teams/{TEAM}"
    site.record(path)
    _, first_id = site.record(path)
    first = site.proxy.starts[-1]
    assert not first.get("refetch")
    assert not site.proxy.body(first_id).get("refetch")
    for header, replaced in [(first_id, first_id), ("1", None), ("a b", None), ("a" * 129, None)]:
        _, recording_id = site.record(path, replacing(header))
        start = site.proxy.starts[-1]
        assert (start["refetch"], start.get("replaces")) == (True, replaced)
        assert start.get("name") == first.get("name")
        assert site.proxy.body(recording_id)["refetch"] is True


@also_on_mysql
def test_a_view_that_counts_its_own_views_rests(site):
    backend = site.backend
    path = f"/counted/{TEAM}"
    first, recording_id = site.record(path)
    backend.subscribe(recording_id)
    tabs = []
    for _tab in range(2):
        backend.settle()
        response, recording_id = site.record(path, replacing(recording_id))
        tabs.append(backend.subscribe(recording_id))
    assert response.json()["views"] == first.json()["views"] + 2
    backend.settle()
    assert [tab.reasons() for tab in tabs] == [[], []]
    backend.change("counters", "label", TEAM)
    assert [tab.reason() for tab in tabs] == ["changed", "changed"]


SET_SECRET = "update visits set secret = 'written'"
POSTGRES_WRITES = [
    f"with changed as ({SET_SECRET} returning id) select id from changed",
    "select stamp()",
]


def run_path(sql: str, query: str = "") -> str:
    return f"/run/{sql.encode().hex()}{query}"


@contextmanager
def writing_nothing(site: Site, can_log: bool = False) -> Iterator[None]:
    """Checks that the block changes no row, and that the application logs no error."""

    def state() -> list[object]:
        tables = ["visits", "counters"]
        rows = [site.backend.app.select(f"select * from {table} order by id") for table in tables]
        errors = re.findall(r"(?i).*(?:error|exception|traceback).*", site.log())
        return [rows, can_log or errors]

    site.backend.change("visits", "secret", 1)
    before = state()
    yield
    # The application still works, and has had time to log.
    site.http.get(f"/transaction/{TEAM}").raise_for_status()
    assert state() == before


def stopped_id(response: httpx.Response, status: int = 503) -> str:
    assert (response.status_code, response.text) == (status, ""), response.url
    assert "no-store" in response.headers["Cache-Control"]
    assert STOPPED in response.headers["Access-Control-Expose-Headers"]
    assert HEADER not in response.headers
    return response.headers[STOPPED]


def assert_notifies(site: Site, recording_id: str) -> None:
    assert site.proxy.body(recording_id)["stopped"] is True
    assert site.backend.subscribe(recording_id).mode() == "notify"


@also_on_mysql
def test_a_refetch_is_stopped_before_a_write_that_is_not_allowed(site: Site) -> None:
    texts = ["delete from visits", "update counters set views = views + 1, label = 'written'"]
    texts += POSTGRES_WRITES * site.backend.app.is_postgres
    site.backend.app.expected_warnings += ["stamp()"]
    for path in [f"/write/{TEAM}", run_path(SET_SECRET, "?caught"), *map(run_path, texts)]:
        with writing_nothing(site):
            response = site.http.get(path, headers=replacing("1"))
            assert_notifies(site, stopped_id(response))
            assert response.headers["Tidings-Recorder"] == "1"


@also_on_mysql
def test_a_refetch_makes_the_writes_that_are_allowed(site: Site) -> None:
    app = site.backend.app
    for sql, check in [
        ("insert into drafts values (1, '')", "select id from drafts where id = 1"),
        ("update counters set views = -1 where id = 70040", "select 1 from counters where views<0"),
    ]:
        _, recording_id = site.record(run_path(sql), replacing("1"))
        assert site.backend.subscribe(recording_id).mode() == "live"
        assert app.select(check)
    app.sql("delete from drafts where id = 1")
    app.sql("update counters set views = 0 where id = 70040")


def test_a_write_is_stopped_after_the_response_has_begun(site: Site) -> None:
    site.backend.app.sql("insert into counters values (0, 0, '')")
    try:
        with writing_nothing(site):
            assert_notifies(site, site.record(f"/late/{TEAM}", REFETCH)[1])
    finally:
        site.backend.app.sql("delete from counters where id = 0")
    # A web server can log that a response was aborted.
    with (
        writing_nothing(site, can_log=True),
        site.http.stream("GET", run_path(SET_SECRET, "?stream"), headers=REFETCH) as response,
    ):
        with suppress(httpx.TransportError):
            assert b"titles" not in response.read()
        assert_notifies(site, response.headers.get(STOPPED) or response.headers[HEADER])


def test_a_reload_and_a_login_lookup_write_nothing(site: Site) -> None:
    lookup = {"Tidings-Lookup": "true"}
    reload = {"Cookie": "tidings-reload=1", "Sec-Fetch-Mode": "navigate", "Accept": "text/html"}
    for headers, status in [(lookup, 503), *[(reload, 204)] * site.application.has_page]:
        with writing_nothing(site):
            response = site.http.get(f"/write/{TEAM}", headers=headers)
            assert_notifies(site, stopped_id(response, status))
    # Anyone can send these headers, which must not keep a failed login from being counted.
    site.http.put(f"/write/{TEAM}", headers=lookup | REFETCH).raise_for_status()
    for path in [f"/teams/{TEAM}", f"/counted/{TEAM}"]:
        assert HEADER not in site.http.get(path, headers=lookup).raise_for_status().headers


def test_an_effect_that_is_no_statement_counts_as_a_write(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = site.folder / "effects"
    site.backend.app.expected_warnings += ["pool of processes"]

    def count() -> int:
        return len(file.read_text().splitlines())

    for effect in site.application.effects:
        file.write_text("")
        path = f"/effect/{effect}"
        _, first_id = site.record(path)
        assert site.proxy.body(first_id)["effects"] == [effect]
        assert site.backend.subscribe(first_id).mode() == "notify"
        with writing_nothing(site):
            recording_id = stopped_id(site.http.get(path, headers=replacing(first_id)))
            assert site.proxy.body(recording_id)["effects"] == [effect]
            assert_notifies(site, recording_id)
        with monkeypatch.context() as patch:
            patch.setattr(site.proxy, "overrides", {"allow_writes": [["*", f"${effect}", "*"]]})
            site.record(path, replacing(first_id))
        wait_for(lambda: count() >= 2)
        assert count() == 2


def test_the_search_path_of_one_request_applies_to_it_alone(site):
    backend = site.backend
    if backend.app.is_postgres:
        shown, page = site.open(f"/tenant/{TEAM}")
        assert shown["titles"] != site.http.get(f"/teams/{TEAM}").json()["titles"]
        backend.change("tenant.notes", "title", TEAM)
        assert page.last_reason() == "changed"
    for _connection in range(2):
        _, page = site.open(f"/teams/{TEAM}")
        connections = site.proxy.body(page.scope.removeprefix("recording:"))["connections"]
        assert not any(connection.get("changed") for connection in connections)
        backend.change("notes", "title", TEAM)
        assert page.last_reason() == "changed"


def test_a_page_has_its_recording_and_the_loader(site):
    response = site.http.get(f"/page/{TEAM}", headers={"Accept": "text/html"})
    assert response.status_code == (200 if site.application.has_page else 404)
    if not site.application.has_page:
        return
    [recording_id] = re.findall(r'<meta name="tidings-recording" content="(.+?)"', response.text)
    assert recording_id == response.headers[HEADER]
    site.proxy.body(recording_id)
    page = site.backend.subscribe(recording_id)
    site.backend.change("teams", "name", TEAM)
    assert page.last_reason() == "changed"
    [source] = re.findall(r'<script[^>]* src="(/.tidings.loader.*?)"', response.text)
    loader = site.http.get(source)
    assert "javascript" in loader.headers["Content-Type"]
    assert f"{site.proxy.url}/v1/recordings/script.js" in loader.text.replace("\\/", "/")


def has_recovered(site):
    return site.http.get(f"/teams/{TEAM}", headers=RECORD).headers[HEADER] != "unavailable"


def test_during_an_outage_responses_get_the_placeholder(site):
    site.proxy.refusal = 503
    try:
        for route in ["teams", "stream"]:
            response = site.http.get(f"/{route}/{TEAM}", headers=RECORD)
            assert response.json()["name"]
            assert response.headers[HEADER] == "unavailable"
        # Without a response from Tidings, not even a listed write is allowed.
        with writing_nothing(site):
            assert stopped_id(site.http.get(f"/counted/{TEAM}", headers=REFETCH)) == "unavailable"
        site.http.get(f"/teams/{TEAM}", headers={"Tidings-Lookup": "true"}).raise_for_status()
    finally:
        site.proxy.refusal = None
        wait_for(lambda: has_recovered(site))


@pytest.mark.parametrize("application", ONE_OF_EACH, ids=str)
def test_a_server_that_hangs_delays_few_requests(application, request, tmp_path):
    backend = request.getfixturevalue(f"{application.database}_backend")
    with running(application, backend, tmp_path, timeout_s=0.25) as site:
        site.proxy.is_responding.clear()
        for _request in range(20):
            response = site.http.get(f"/teams/{TEAM}", headers=RECORD)
            assert response.headers[HEADER] == "unavailable"
        # The rest are probes, which a recorder without threads makes within a request.
        assert len(site.proxy.starts) < 10
        site.proxy.is_responding.set()
        wait_for(lambda: has_recovered(site))


@pytest.mark.parametrize("application", ONE_OF_EACH, ids=str)
def test_a_request_outside_the_listed_routes_is_skipped(application, request, tmp_path):
    backend = request.getfixturevalue(f"{application.database}_backend")
    routes = f"/trans*, /teams/{TEAM}, /teams/7000, /teams/7000."
    with running(application, backend, tmp_path, routes=routes) as site:
        paths = [f"/teams/{TEAMS[1]}", *[f"/page/{TEAM}"] * application.has_page]
        for path in paths:
            response = site.http.get(path, headers=REFETCH | RECORD | {"Accept": "text/html"})
            assert_skipped(response, "routes")
            plain = site.http.get(path, headers={"Accept": "text/html"})
            assert "tidings" not in f"{plain.headers.multi_items()} {response.text}".lower()
        assert_skipped(site.http.post("/search", json={"team": TEAM}, headers=RECORD), "routes")
        assert wrote(site, "POST", f"/write/{TEAM}") is None
        # A refetch asks only for what it may write.
        assert all(start.get("refetch") for start in site.proxy.starts)
        assert site.proxy.bodies == {}
        with writing_nothing(site):
            stopped_id(site.http.get(f"/write/{TEAM}", headers=REFETCH))
        site.record(f"/teams/{TEAM}?query=ignored")
        site.record(f"/transaction/{TEAM}")
