"""What the Laravel recorder must do besides the shared scenarios."""

import json
import os
import random
import re
import shutil
import subprocess
import threading
from dataclasses import replace
from pathlib import Path

import psycopg
import pytest
import tools
from applications import ROOT, Application
from harness import RECORD, TEAMS, Backend, Site, running
from test_scenarios import assert_notifies, stopped_id, writing_nothing
from waiting import wait_for

TEAM = TEAMS[0]
HEADER = "Tidings-Recording"
REFETCH = {"Tidings-Refetch": "1"}
DIRECTORY = "clients/php/tests/application"
SERVER = Application("laravel", "own", "postgres", ["php", "index.php", "serve"], DIRECTORY)
WORKER = replace(SERVER, command=["php", "index.php", "work"])
TABLES = """
create table sessions (id text primary key, user_id bigint, ip_address text, user_agent text,
    payload text, last_activity integer);
create table cache (key text primary key, value text, expiration integer);
create table members (id integer primary key, password text, remember_token text);
insert into members values (1, 'hash', 'token');
"""


@pytest.fixture(scope="module")
def backend(postgres_backend):
    causes = ["a value came from", "update the client", "QueryExecuted", "Concurrency::run"]
    postgres_backend.app.expected_warnings += causes
    postgres_backend.app.sql(TABLES)
    recorder = postgres_backend.recorder
    postgres_backend.subscribe(recorder.record(recorder.statement("select from sessions, cache")))
    postgres_backend.settle()
    return postgres_backend


@pytest.fixture(scope="module")
def site(backend, tmp_path_factory):
    application = replace(SERVER, command=["env", "SESSION_DRIVER=database", *SERVER.command])
    with running(application, backend, tmp_path_factory.mktemp("laravel")) as site:
        yield site


def run_sql(site, *calls, connection="main"):
    """Returns the results of these methods of a connection, and their recording."""
    query = {"connection": connection, "calls": json.dumps(calls)}
    response = site.http.get("/sql", params=query, headers=RECORD)
    assert response.status_code == 200
    return response.json(), site.proxy.body(response.headers[HEADER])


def connections_of(body):
    return [body["connections"][entry["connection"]] for entry in body["statements"]]


def test_a_recorded_statement_returns_what_the_application_got(site):
    constants = ["'a?:b'", "'it''s ?'", r"E'\'?'", "/* ? :a ' */ 1", "1 -- ?'\n", "$q$ ' $q$"]
    constants += ["""'{"a": 1}'::jsonb ?? 'a'""", '(select 1 as "?:a")', "(array[1, 2])[1:2]"]
    values = [True, False, None, 7, -(2**63), 0.1 + 0.2, 1e100, "é ? $1 '", "007", ""]
    generator = random.Random(1)
    calls = []
    for number in range(60):
        names = generator.sample("abc", generator.randint(0, 3))
        bound = [generator.choice(values) for _name in names]
        is_named = number % 2
        holes = [f":{name}" for name in names * 2] if is_named else ["?"] * len(names)
        items = [f"{hole}::text" for hole in holes] + generator.sample(constants, 2)
        generator.shuffle(items)
        bindings = dict(zip(names, bound, strict=True)) if is_named else bound
        calls.append(["select", f"select row({number}, {', '.join(items)})::text", bindings])
    results, body = run_sql(site, *calls)
    cursor = psycopg.RawCursor(site.backend.app.db)
    exact = {entry["sql"]: entry["params"] for entry in body["statements"] if "params" in entry}
    replayed = [
        cursor.execute(sql, [None if value is None else str(value) for value in params]).fetchone()
        for sql, params in exact.items()
    ]
    assert len(replayed) > 40
    assert replayed == [(rows[0]["row"],) for rows in results if rows != "failed"]


def test_a_read_that_fails_or_has_an_uncertain_value_is_followed_by_its_tables(site):
    divide = "select 1 / (id - ?) from visits"
    results, body = run_sql(
        site,
        ["beginTransaction"],
        ["select", divide, [1]],
        ["rollBack"],
        ["select", divide, [2]],
        ["select", "select id from notes where title::bytea = ?", ["a resource"]],
        ["select", "select id from teams where name = ?", ["a\0b"]],
    )
    assert [index for index, result in enumerate(results) if result == "failed"] == [1]
    tables = [(re.search(r"from (\w+)", e["sql"])[1], e.get("params")) for e in body["statements"]]
    assert tables == [("visits", [2]), ("notes", None), ("teams", None), ("visits", None)]
    assert "max_age_s" not in body


def test_statements_that_differ_in_inlined_values_are_merged_beyond_the_limit(site):
    _, recording_id = site.record("/inlined")
    body = site.proxy.body(recording_id)
    assert [entry.get("params") for entry in body["statements"]] == [None, [1]]
    assert "max_age_s" not in body
    page = site.backend.subscribe(recording_id)
    site.backend.change("notes", "title", TEAM)
    assert page.last_reason() == "changed"


def test_each_statement_has_the_state_of_its_connection(site):
    def read(number):
        return ["select", f"select {number}"]

    _, body = run_sql(
        site,
        ["beginTransaction"],
        ["statement", "set transaction isolation level repeatable read"],
        read(1),
        ["select", "select set_config(?, ?, true)", ["search_path", "tenant"]],
        read(2),
        ["commit"],
        read(3),
        ["unprepared", "set statement_timeout = 0; set search_path = tenant, public"],
        read(4),
    )
    states = [(each["search_path"], "changed" in each) for each in connections_of(body)]
    assert states[0] == (["public"], False)
    assert states[2:] == [(["tenant"], True), (["public"], False), (["tenant", "public"], True)]

    _, body = run_sql(site, read(1), connection="other")
    assert connections_of(body)[0]["id"] == "memory"

    # Only the connection for reads is in this zone.
    on_write = ["select", "select 2", [], False]
    _, body = run_sql(site, read(1), on_write, connection="split")
    zones = [each["settings"]["timezone"] for each in connections_of(body)]
    assert zones[0] == "Asia/Tokyo"
    assert zones[-1] != "Asia/Tokyo"


def test_a_setting_of_an_earlier_request_on_a_persistent_connection_is_noticed(site):
    run_sql(site, ["select", "select 1"], connection="persistent")
    run_sql(site, ["statement", "set search_path = tenant"], connection="persistent")

    def is_on_that_connection():
        read = ["select", "show search_path"], ["select", "select 1"]
        results, body = run_sql(site, *read, connection="persistent")
        [path] = connections_of(body)[0]["search_path"]
        assert path in results[0][0]["search_path"]
        return path == "tenant"

    # Each worker has its own.
    wait_for(is_on_that_connection)


@pytest.mark.parametrize(("path", "table"), [("/boot", "visits"), (f"/subrequest/{TEAM}", "notes")])
def test_reads_of_providers_and_subrequests_belong_to_the_request(site, path, table):
    _, recording_id = site.record(path)
    assert table in json.dumps(site.proxy.body(recording_id)["statements"])


def test_a_write_after_the_recording_is_stopped_or_else_logged(backend, tmp_path) -> None:
    with running(SERVER, backend, tmp_path) as site:
        with writing_nothing(site):
            site.record(f"/outlived/{TEAM}?sql=delete from visits", REFETCH)
        site.record(f"/outlived/{TEAM}?own&sql=select 1", REFETCH)
        assert "wrote after" not in site.log()
        site.record(f"/outlived/{TEAM}?own&sql=delete from counters where id = 0", REFETCH)
        wait_for(lambda: "/outlived/{id} wrote after its recording" in site.log())


def received(site: Site) -> int:
    file = site.folder / "effects"
    return len(file.read_text().splitlines()) if file.exists() else 0


@pytest.mark.parametrize("application", [SERVER, WORKER], ids=["server", "worker"])
def test_a_stop_is_not_logged_and_skips_no_other_callback(
    backend: Backend, tmp_path: Path, application: Application
) -> None:
    with running(application, backend, tmp_path) as site:
        for count, place in enumerate(["view", "middleware", "callback"], start=1):
            with writing_nothing(site):
                response = site.http.get(f"/misplaced/{place}", headers=REFETCH)
                recording_id = stopped_id(response) if place == "view" else response.headers[HEADER]
                assert_notifies(site, recording_id)
            assert received(site) == count
        # The next request can write, and has the application's exception handler.
        site.http.get(f"/write/{TEAM}").raise_for_status()
        assert site.http.get(f"/error/{TEAM}").status_code == 500
        assert "intended" in site.log()


def test_a_write_of_a_provider_is_stopped(site: Site) -> None:
    with writing_nothing(site):
        assert_notifies(site, stopped_id(site.http.get("/boot?write", headers=REFETCH)))


def test_notifications_and_queued_jobs_are_stopped_but_inline_jobs_run(site: Site) -> None:
    before = received(site)
    for name, effect in [("notification", "mail"), ("unique", "job")]:
        recording_id = stopped_id(site.http.get(f"/effect/{name}", headers=REFETCH))
        assert site.proxy.body(recording_id)["effects"] == [effect]
    assert received(site) == before
    # The stopped job has left no lock behind.
    site.record("/effect/unique")
    assert "effects" not in site.proxy.body(site.record("/effect/sync", REFETCH)[1])
    assert received(site) == before + 2


def test_the_writes_of_sessions_caches_and_rate_limiters_are_routine(site: Site) -> None:
    for path in ["/session/routine", *[f"/throttled/{TEAM}"] * 2]:
        statements = site.proxy.body(site.record(path, REFETCH)[1])["statements"]
        writes = [entry for entry in statements if not entry["sql"].startswith("select")]
        assert writes and all(write.get("routine") for write in writes), writes
    site.http.cookies.clear()


def test_a_refusal_before_any_middleware_is_marked(site):
    response = site.http.get("/boot?refuse", headers=REFETCH)
    assert (response.status_code, response.headers["Tidings-Recorder"]) == (403, "1")


def test_the_response_does_not_wait_for_the_put(site, monkeypatch):
    has_response = threading.Event()
    keep = site.proxy.keep
    monkeypatch.setattr(site.proxy, "keep", lambda *call: has_response.wait() and keep(*call))
    response = site.http.get(f"/teams/{TEAM}", headers=RECORD, timeout=30)
    has_response.set()
    site.proxy.body(response.headers[HEADER])


def test_a_route_without_the_tag_is_started_once(backend, tmp_path):
    with running(WORKER, backend, tmp_path) as site:
        assert [site.http.get("/sometimes").text for _request in range(3)] == ["no tag"] * 3
        assert len(site.proxy.starts) == 1
        assert site.http.get("/sometimes?tag=1").headers[HEADER] == "unavailable"
        assert site.http.get("/sometimes?tag=1").headers[HEADER] != "unavailable"
        assert "tidings" not in site.http.get(f"/page/{TEAM}?status=404").text


@pytest.mark.parametrize(("application", "driver"), [(WORKER, "database"), (SERVER, "cookie")])
def test_a_refetch_saves_only_its_changes(backend, tmp_path, monkeypatch, application, driver):
    monkeypatch.setenv("SESSION_DRIVER", driver)
    with running(application, backend, tmp_path) as site:
        first_url = str(site.http.get("/session/first").url)
        sessions = backend.app.select("select * from sessions")
        refetch = site.http.get("/session/first", headers=REFETCH)
        assert refetch.json() == ["first", None, first_url]
        assert "Set-Cookie" not in refetch.headers
        assert "no-store" in refetch.headers["Cache-Control"]
        assert backend.app.select("select * from sessions") == sessions
        site.http.get("/session/changed?quiet", headers=REFETCH)
        assert site.http.get("/session/second").json() == ["changed", "from first", first_url]
        assert site.http.get("/session/third").json()[0] == "second"


def test_a_refetch_keeps_what_another_request_did_to_its_session(site):
    site.http.get("/session/first")
    site.http.get("/session/second?during=grant", headers=REFETCH)
    assert site.http.get("/account/download").status_code == 200
    refetch = site.http.get("/session/third?during=logout", headers=REFETCH)
    assert refetch.json()[0] == "second"
    assert "Set-Cookie" not in refetch.headers
    assert site.http.get("/session/fourth").json()[0] is None


@pytest.mark.parametrize("has_cookie", [False, True])
def test_a_remembered_user_is_signed_in_once(site, has_cookie):
    site.http.get("/member?login").raise_for_status()
    site.backend.app.sql("delete from sessions")
    if not has_cookie:
        site.http.cookies.delete("session")
    refetches = [site.http.get("/member", headers=REFETCH) for _refetch in range(2)]
    site.http.cookies.clear()
    assert [refetch.json() for refetch in refetches] == [[1, True], [1, False]]
    assert [list(refetch.cookies) for refetch in refetches] == [["session"], []]


def test_a_refetch_of_a_document_without_the_tag_is_a_visit(site):
    # The route's kind is stored after the response.
    wait_for(lambda: site.http.get("/document", headers=REFETCH).text == "<html>false")
    assert site.record("/document", REFETCH | {"HX-Request": "true"})[0].text == "<html>true"


def test_the_configuration_has_a_key_for_each_variable(site):
    keys = {"url", "public_url", "routes", "post_reads", "token", "timeout_s"}
    assert set(site.http.get("/settings").json()) == keys


def test_an_own_cache_is_bypassed_only_with_a_permit(site, monkeypatch):
    def get(headers, has_permit):
        monkeypatch.setattr(site.proxy, "overrides", {"bypass_cache": has_permit})
        response, recording_id = site.record("/own_cache", headers)
        body = site.proxy.body(recording_id)
        return *response.json(), body.get("cache_hits", 0), body.get("max_age_s")

    assert get(RECORD, True) == (False, 1, None)
    assert get(RECORD | REFETCH, False) == (False, 1, None)
    assert get(RECORD | REFETCH, True) == (True, 0, None)
    assert get(REFETCH, True) == (False, 0, 60)


@pytest.mark.parametrize("kind", ["date", "interval", "flexible", "never"])
def test_only_a_hit_on_a_value_reports_its_expiry(site, kind):
    miss, hit = [site.proxy.body(site.record(f"/ttl/{kind}")[1]) for _request in range(2)]
    assert "cache_expires_s" not in miss
    assert hit.get("cache_expires_s") == (None if kind == "never" else pytest.approx(3600, abs=600))


def test_a_rate_limiter_neither_wakes_a_page_nor_bounds_its_age(site):
    path = f"/throttled/{TEAM}"
    site.record(path)
    _, recording_id = site.record(path)
    assert not site.proxy.body(recording_id).keys() & {"cache_expires_s", "max_age_s"}
    page = site.backend.subscribe(recording_id)
    site.http.get(path)
    site.backend.settle()
    assert page.reasons() == []
    site.backend.change("teams", "name", TEAM)
    assert page.last_reason() == "changed"


def test_a_connection_without_events_warns_and_bounds_the_age(site):
    body = site.proxy.body(site.record(f"/silenced/{TEAM}")[1])
    assert "QueryExecuted" in body["warnings"][0]
    assert body["max_age_s"] == 60


def test_a_statement_on_raw_pdo_is_followed_once_it_is_recorded(site):
    _, page = site.open(f"/raw/{TEAM}")
    site.backend.change("tenant.notes", "title", TEAM)
    assert page.last_reason() == "changed"


def test_a_wrong_variable_is_logged_and_its_default_applies(backend, tmp_path):
    with running(WORKER, backend, tmp_path, timeout_s="soon") as site:
        site.http.get(f"/page/{TEAM}").raise_for_status()
    assert (tmp_path / "laravel.log").read_text().count("a value of TIDINGS_TIMEOUT_S") == 1


def test_concurrency_warns_and_bounds_the_age_where_laravel_has_it(site):
    response, recording_id = site.record("/concurrent")
    has_run = bool(response.json())
    body = site.proxy.body(recording_id)
    assert ("Concurrency::run()" in str(body.get("warnings"))) == has_run
    assert body.get("max_age_s") == (60 if has_run else None)


def test_a_failed_write_that_returns_no_rows_is_sent(site):
    results, body = run_sql(site, ["insert", "insert into visits values (1, 'hunter2')"])
    assert results == ["failed"]
    [write] = body["statements"]
    assert (write["sql"], write["rows"]) == ("insert into visits values (NULL, NULL)", 0)


def test_a_failed_write_is_sent_without_its_values(site):
    _, body = run_sql(site, ["select", "insert into visits values (1, 'hunter2') returning id"])
    assert [entry["rows"] for entry in body["statements"]] == [0]
    assert "hunter2" not in json.dumps(body)


def test_a_persistent_connection_counts_only_a_row_that_is_certain(site):
    # Another test leaves a search path on one of these connections.
    writes = [
        "insert into public.visits values (2, '')",
        "insert into public.visits values (2, '') on conflict do nothing",
        "delete from public.visits where id = 2",
    ]
    _, body = run_sql(site, *(["statement", sql] for sql in writes), connection="persistent")
    assert [entry.get("rows") for entry in body["statements"]] == [1, None, None]


def test_a_private_page_from_a_cache_has_its_own_user(backend, tmp_path):
    # Saving a session in the database would load its user, who does not exist.
    with running(SERVER, backend, tmp_path) as site:
        for user_id, headers in [(7, {}), (8, {}), (8, REFETCH)]:
            site.http.get(f"/account/login?user={user_id}")
            pages = [
                site.http.get(f"/account/{name}", headers=headers) for name in ["plain", "cached"]
            ]
            assert "tidings-user" not in site.http.get("/account/public", headers=headers).text
            site.http.cookies.clear()
            [own], [cached] = (
                re.findall(r'data-tidings-user="(\w+)"', page.text) for page in pages
            )
            assert cached == own


def test_a_later_time_object_is_a_renewal(site):
    site.http.get("/account/stamp")
    stamps = [site.http.get("/account/stamp", headers=REFETCH).json()[0] for _refetch in range(2)]
    site.http.cookies.clear()
    assert stamps[0] == stamps[1] is not None


@pytest.mark.parametrize("has_url", [False, True])
def test_the_tests_of_an_application_record_only_with_a_url(backend, tmp_path, has_url):
    variables = ["APP_ENV=testing", *([] if has_url else ["TIDINGS_URL="])]
    application = replace(SERVER, command=["env", *variables, *SERVER.command])
    with running(application, backend, tmp_path) as site:
        assert site.http.get("/_tidings/loader").is_success
        response = site.http.get(f"/page/{TEAM}").raise_for_status()
        assert "tidings-recording" in response.text
        assert (response.headers[HEADER] != "unavailable") == has_url
        assert not (tmp_path / "laravel.log").exists()


def test_the_schema_dump_omits_the_objects_of_tidings(backend, tmp_path):
    backend.app.sql("create publication tidings_of_the_app for table members")
    path = tmp_path / "schema.sql"
    command = ["pg_dump", "-s", "-O", "-x", "-f", path, backend.app.database]
    subprocess.run(command, env=tools.environment("postgres"), check=True)
    before = path.read_text()
    assert "PUBLICATION tidings " in before
    with running(SERVER, backend, tmp_path) as site:
        site.http.post("/dumped").raise_for_status()
    assert not re.search(r"\b_?tidings\b", path.read_text())
    for kept in ["PUBLICATION tidings_of_the_app", "TABLE public."]:
        assert path.read_text().count(kept) == before.count(kept) > 0


def test_only_the_deletion_of_a_session_signals(site):
    site.http.get("/session/first")
    _, page = site.open("/session/second")
    site.http.get("/session/third")
    site.backend.settle()
    assert page.reasons() == []
    site.backend.app.sql("delete from sessions")
    assert page.reason() in ("changed", "unsure")


def test_a_page_follows_its_cache_entry_and_the_tables_that_it_names(site):
    backend = site.backend
    site.http.get("/cached")
    backend.settle()
    for write in ["update teams set name = 'followed'", "delete from cache"]:
        _, recording_id = site.record("/cached")
        assert site.proxy.body(recording_id)["max_age_s"] == 300
        page = backend.subscribe(recording_id)
        backend.app.sql(write)
        assert page.last_reason() == "changed"

    site.record("/cached?tag=1")
    assert site.http.get("/cached", headers=REFETCH).headers[HEADER] == "unavailable"


def test_the_guide_installs_the_package_from_git(sqlite_backend, tmp_path):
    tools.need("laravel")
    tools.need("composer")
    repository = tmp_path / "repository"
    project = tmp_path / "project"
    shutil.copytree(ROOT / "clients/php", repository / "clients/php")
    shutil.copy(ROOT / "composer.json", repository)
    shutil.copytree(ROOT / DIRECTORY, project)
    # Debian provides Laravel.
    manifest = {"repositories": {"packagist.org": False}, "provide": {"laravel/framework": "8.83"}}
    (project / "composer.json").write_text(json.dumps(manifest))
    guide = (ROOT / "docs/guide/laravel.md").read_text()
    (project / "page.blade.php").write_text(re.search(r"(?s)```blade\n(.*?)```", guide)[1])
    commands = re.search(r"(?s)```sh\n(composer.*?)```", guide)[1]
    script = f"""
        git -C {repository} init -q -b main
        git -C {repository} add .
        git -C {repository} -c user.name=a -c user.email=a@example.com commit -qm a
        {commands}
        php index.php package:discover
    """
    environment = os.environ | {
        "COMPOSER_HOME": str(tmp_path / "composer"),
        "COMPOSER_NO_INTERACTION": "1",
        "DATABASE_URL": sqlite_backend.app.database,
        "REPOSITORY": f"file://{repository}",
        "TMPDIR": str(tmp_path),
    }
    subprocess.run(["sh", "-ec", script], cwd=project, env=environment, check=True)

    # The server has no variables, so it needs the cached configuration.
    start = "php index.php config:cache && exec env -u TIDINGS_URL php index.php serve"
    application = replace(SERVER, command=["sh", "-c", start], directory=str(project))
    with running(application, sqlite_backend, tmp_path) as site:
        response = site.http.get(f"/page/{TEAM}")
        assert f'content="{response.headers[HEADER]}"' in response.text
        site.proxy.body(response.headers[HEADER])
        page = sqlite_backend.subscribe(response.headers[HEADER])
        sqlite_backend.change("teams", "name", TEAM)
        assert page.last_reason() == "changed"
        assert site.proxy.url in site.http.get("/_tidings/loader").text
