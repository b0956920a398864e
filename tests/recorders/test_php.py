"""What the recorder for PHP without Laravel must do besides the shared scenarios."""

import functools
import json
import os
import re
import shutil
import subprocess
from contextlib import contextmanager
from dataclasses import replace

import pytest
import tools
from applications import PLAIN_PHP, ROOT, Application
from harness import RECORD, TEAMS, Site, running
from test_scenarios import assert_notifies, stopped_id, writing_nothing
from waiting import wait_for

TEAM = TEAMS[0]
HEADER = "Tidings-Recording"
REFETCH = {"Tidings-Refetch": "1"}
COMMAND = ["php", "serve.php", "session.use_strict_mode=1"]
APPLICATION = Application("php", "own", "sqlite", COMMAND, PLAIN_PHP)


@contextmanager
def started(request, database):
    backend = request.getfixturevalue(f"{database}_backend")
    causes = [
        "before Tidings\\Live::start",
        "statement class",
        "renew the session",
        "header callback",
        "save_handler",
    ]
    backend.app.expected_warnings += causes
    folder = request.getfixturevalue("tmp_path_factory").mktemp("php")
    with running(replace(APPLICATION, database=database), backend, folder) as site:
        yield site


@pytest.fixture(scope="module")
def site(request):
    with started(request, "sqlite") as site:
        yield site


@pytest.fixture(scope="module")
def postgres_site(request):
    with started(request, "postgres") as site:
        yield site


@pytest.fixture(scope="module")
def mysql_site(request):
    with started(request, "mariadb") as site:
        yield site


@pytest.fixture(params=["site", "postgres_site", "mysql_site"])
def any_site(request):
    return request.getfixturevalue(request.param)


@functools.cache
def vector_results():
    script = ROOT / "clients/php/tests/vectors.php"
    return json.loads(subprocess.check_output([tools.need("laravel"), script]))


def test_the_shared_csp_vectors():
    groups = json.loads((ROOT / "clients/csp-vectors.json").read_text())["groups"]
    expected = {name: [case["fixes"] for case in cases] for name, cases in groups.items()}
    assert vector_results()["policies"] == expected


def test_the_shared_sql_vectors():
    def normalize(vector):
        outline = "".join(vector["outline"].lower().split()) if vector["kind"] == "write" else None
        return vector["kind"], vector["effect"], outline

    vectors = json.loads((ROOT / "clients/sql-vectors.json").read_text())
    statements = vectors["statements"] + vectors["mysql"]["statements"]
    for vector, result in zip(statements, vector_results()["statements"], strict=True):
        assert normalize(result) == normalize(vector), vector["text"]
    scripts = vectors["scripts"] + vectors["mysql"]["scripts"]
    assert vector_results()["scripts"] == [script["statements"] for script in scripts]
    assert vector_results()["sequences"] == [vector["changed"] for vector in vectors["sequences"]]
    assert vector_results()["writes"] == [vector["writes"] for vector in vectors["writes"]]


def test_the_shared_forms_of_variables():
    variables = json.loads((ROOT / "clients/settings-vectors.json").read_text())["variables"]
    for name, vectors in variables.items():
        for vector, result in zip(vectors, vector_results()["variables"][name], strict=True):
            assert result["value"] == vector["value"], vector
            named = [name in warning for warning in result["warnings"]]
            assert named == [True] * vector.get("is_wrong", False), vector


def test_a_wrong_variable_is_logged_once_and_pages_are_served(sqlite_backend, tmp_path):
    application = replace(APPLICATION, command=["env", "TIDINGS_URL=mark://hunter2", *COMMAND])
    with running(application, sqlite_backend, tmp_path) as site:
        pages = [site.http.get(f"/page/{TEAM}").raise_for_status() for _request in range(2)]
    assert all('content="unavailable"' in page.text for page in pages)
    log = (tmp_path / "application.log").read_text()
    assert (log.count("TIDINGS_URL"), log.count("hunter2")) == (1, 0)


def open_page(site, case, headers=None, **query):
    """Returns the response, and the recording that its tag names."""
    response = site.http.get("/shop/page.php", params={"case": case, **query}, headers=headers)
    [recording_id] = re.findall(r'name="tidings-recording" content="(.+?)"', response.text)
    return response, site.proxy.body(recording_id)


@pytest.mark.parametrize("headers", [{}, REFETCH], ids=["view", "refetch"])
@pytest.mark.parametrize("case", ["exit", "shutdown function", "destructor", "buffers"])
def test_a_page_is_recorded_however_it_ends(site, case, headers):
    response, body = open_page(site, case, headers)
    assert f'content="{response.headers[HEADER]}"' in response.text
    assert response.text.endswith(site.http.get(f"/teams/{TEAM}").json()["name"])
    assert "teams" in body["statements"][0]["sql"]


@pytest.mark.parametrize("case", ["fatal error", "own callback"])
def test_a_page_is_recorded_whose_headers_are_out_of_our_hands(site, case):
    assert "teams" in open_page(site, case)[1]["statements"][0]["sql"]


@pytest.mark.parametrize("headers", [{}, RECORD, REFETCH], ids=["view", "record", "refetch"])
@pytest.mark.parametrize("case", ["exit", "buffers"])
def test_an_earlier_header_callback_still_runs(site, case, headers):
    response, body = open_page(site, case, headers, callback=1)
    assert {"x-own", HEADER.lower()} <= response.headers.keys()
    assert "warnings" not in body


def test_a_large_compressed_page_gets_no_notice(site: Site) -> None:
    for headers in [REFETCH, {}, REFETCH]:
        response, _ = site.record("/shop/compressed.php", headers)
        assert response.headers["Content-Encoding"] == "gzip"
        assert response.text.endswith("end")


def test_requests_that_are_not_recorded_keep_the_header_callback_too(site):
    path = "/shop/page.php?case=empty&callback"
    assert {"x-own", "tidings-skipped"} <= site.http.post(path, headers=RECORD).headers.keys()
    assert "Tidings-Record" in site.http.options(path).headers["Access-Control-Allow-Headers"]


def test_a_refetch_whose_headers_have_left_without_ours_is_reported(site):
    _, body = open_page(site, "flush", REFETCH, callback=1)
    assert "header callback" in body["warnings"][0]


def test_a_refetch_keeps_a_conditional_filter_and_reports_another_session_path(site):
    for headers in [{}, REFETCH]:
        response, recording_id = site.record("/shop/wary.php", headers)
        assert response.text.endswith("Ann")
    assert "session.save_handler" in site.proxy.body(recording_id)["warnings"][0]
    assert HEADER not in site.http.get("/shop/wary.php?plain", headers=REFETCH).headers


@pytest.mark.parametrize(
    ("query", "warning"), [("destructor&exit", "exit or an error"), ("worker", "a worker")]
)
def test_a_page_that_cannot_be_recorded_is_logged(site, query, warning):
    log = site.folder / "application.log"
    assert warning not in log.read_text()
    response = site.http.get(f"/shop/page.php?case={query}").raise_for_status()
    assert response.text.endswith(site.http.get(f"/teams/{TEAM}").json()["name"])
    wait_for(lambda: warning in log.read_text())


def test_a_write_after_the_recording_is_stopped_or_else_logged(site: Site) -> None:
    warning = "wrote after its recording was sent"
    with writing_nothing(site):
        site.record(f"/outlived/{TEAM}?sql=delete from visits", REFETCH)
    site.record(f"/outlived/{TEAM}?own&sql=select 1", REFETCH)
    assert warning not in site.log()
    site.record(f"/outlived/{TEAM}?own&sql=delete from counters where id = 0", REFETCH)
    wait_for(lambda: warning in site.log())


@pytest.mark.parametrize("place", ["destructor", "handler", "own class", "own layer", "shutdown"])
@pytest.mark.parametrize("header", ["Tidings-Refetch", "Tidings-Lookup"])
def test_a_write_is_stopped_without_a_trace_wherever_it_runs(
    site: Site, place: str, header: str
) -> None:
    log = site.log()
    with writing_nothing(site):
        response = site.http.get("/shop/write.php", params={"in": place}, headers={header: "1"})
        assert_notifies(site, stopped_id(response))
    assert "Location" not in response.headers
    assert site.log() == log


def test_only_a_lookup_can_write_if_recordings_are_off(sqlite_backend, tmp_path) -> None:
    with running(APPLICATION, sqlite_backend, tmp_path) as site:
        site.proxy.refusal = 404
        for _ in range(2):
            site.http.get(f"/write/{TEAM}", headers={"Tidings-Lookup": "true"}).raise_for_status()
            assert stopped_id(site.http.get(f"/write/{TEAM}", headers=REFETCH)) == "unavailable"


def test_a_write_before_the_start_is_unknown(site):
    assert open_page(site, "early write")[1]["unknown_writes"]


def test_the_factory_of_pdo_exists_only_where_php_has_it():
    script = """
        require 'clients/php/autoload.php';
        $hasFactory = method_exists(Tidings\\PDO::class, 'connect');
        echo json_encode($hasFactory === method_exists(PDO::class, 'connect')
            && (!$hasFactory || Tidings\\PDO::connect('sqlite::memory:')->query('select 1')));
    """
    assert subprocess.check_output([tools.need("laravel"), "-r", script], cwd=ROOT) == b"true"


def test_a_refusal_that_has_the_tag_follows_nothing(site):
    response, body = open_page(site, "late error")
    assert (response.status_code, body["statements"]) == (403, [])


def test_a_response_without_a_body_gets_its_headers(site):
    """PHP sends them only after it has removed the autoloaders."""
    path = "/shop/page.php?case=empty"
    allowed = site.http.options(path).headers["Access-Control-Allow-Headers"]
    assert allowed == "X-Own, Tidings-Record, Tidings-Refetch"
    assert site.http.post(path, headers=RECORD).headers["Tidings-Skipped"] == "post_reads"
    site.http.get(path, headers={"Accept": "application/json"}).raise_for_status()
    assert "was not recorded" not in (site.folder / "application.log").read_text()


def test_a_late_start_is_reported_and_bounds_the_age(site):
    _, body = open_page(site, "late start")
    assert body["max_age_s"] == 60
    assert ["call that earlier" in warning for warning in body["warnings"]] == [True, True]


def test_a_page_in_a_subdirectory_serves_its_loader_with_the_nonce_of_its_policy(site):
    response, _ = open_page(site, "nonce")
    [source] = re.findall(r'<script src="(.+?)"[^>]* nonce="b\+c="', response.text)
    assert source.startswith("/shop/page.php?")
    assert "/v1/recordings/script.js" in site.http.get(source).text


def test_arguments_replace_the_variables_and_the_name_of_the_route(site):
    response, recording_id = site.record("/shop/arguments.php", RECORD, "POST")
    assert site.proxy.starts[-1]["token"] == "Bearer own-token"
    body = site.proxy.body(recording_id)
    assert (body["name"], body["tables"], body["max_age_s"]) == ("/articles/:slug", ["teams"], 300)
    [query] = re.findall(r'<script src="/prefix/(\?.+?)"[^>]* nonce="own"', response.text)
    assert "https://public.example/" in site.http.get(f"/shop/arguments.php{query}").text


def test_a_route_is_named_by_its_path_and_its_routing_parameters(site):
    _, body = open_page(site, "", action="show", page="2", token="hunter")
    assert body["name"] == "/shop/page.php?action=show"


def test_an_image_or_a_request_of_a_script_waits_for_no_call(site):
    starts = len(site.proxy.starts)
    for headers in [{"Accept": "image/png,*/*;q=0.8"}, {"X-Requested-With": "XMLHttpRequest"}]:
        site.http.get(f"/teams/{TEAM}", headers=headers).raise_for_status()
    assert len(site.proxy.starts) == starts


def test_a_page_cache_is_bypassed_only_with_a_permit(site, monkeypatch):
    def refetch(has_permit, query=""):
        monkeypatch.setattr(site.proxy, "overrides", {"bypass_cache": has_permit})
        return site.http.get(f"/shop/page.php?case=cache{query}", headers=REFETCH)

    open_page(site, "cache")
    name = site.backend.change("teams", "name", TEAM)
    assert refetch(True, "&blind").headers[HEADER] == "unavailable"
    assert site.proxy.body(refetch(False).headers[HEADER])["cache_hits"] == 1
    assert name in refetch(True).text


def visit_session(site, handler, headers=None, **changes):
    query = {"handler": handler, "set": json.dumps(changes)}
    return site.http.get("/shop/session.php", params=query, headers=headers)


@pytest.mark.parametrize("handler", ["files", "open", "closed", "wrapped"])
def test_a_refetch_saves_its_changes_but_neither_a_renewal_nor_a_consumed_flash(site, handler):
    site.http.cookies.clear()
    session_id = visit_session(site, handler, user=7, flash="Saved").json()["id"]
    path = site.folder / f"sess_{session_id}"
    renewed_at = int(path.stat().st_mtime) - 600
    os.utime(path, (renewed_at, renewed_at))
    for changes in [{}, {"flash": None}]:
        refetch = visit_session(site, handler, REFETCH, **changes)
        assert refetch.json() == {"id": session_id, "data": {"user": 7, "flash": "Saved"}}
        assert "Set-Cookie" not in refetch.headers
        assert site.proxy.body(refetch.headers[HEADER])["statements"] == []
        assert path.stat().st_mtime == renewed_at
    visit_session(site, handler, REFETCH, flash=None, token="b")
    assert visit_session(site, handler).json()["data"] == {
        "user": 7,
        "flash": "Saved",
        "token": "b",
    }
    os.utime(path, (renewed_at, renewed_at))
    visit_session(site, handler)
    assert path.stat().st_mtime > renewed_at


@pytest.mark.parametrize("handler", ["files", "open", "closed", "wrapped", "unwrapped"])
def test_a_first_view_reports_a_rotated_token_beside_objects_and_references(site, handler):
    site.http.cookies.clear()
    for token, expected in [(1, None), (1, None), (2, ["token"])]:
        path = f'/shop/session.php?objects&handler={handler}&set={{"token":{token}}}'
        assert site.proxy.body(site.record(path)[1]).get("session_writes") == expected


def test_a_refetch_does_not_weaken_strict_mode(site):
    cookie = {"Cookie": "PHPSESSID=chosen"}
    assert visit_session(site, "files", REFETCH | cookie, user=7).json()["id"] != "chosen"
    assert not (site.folder / "sess_chosen").exists()


def test_a_save_handler_that_is_not_wrapped_is_recorded_and_reported(site, monkeypatch):
    site.http.cookies.clear()
    with writing_nothing(site):
        assert_notifies(site, visit_session(site, "unwrapped", REFETCH, step=1).headers[HEADER])
    monkeypatch.setattr(site.proxy, "overrides", {"allow_writes": [["*", "visits", "*"]]})
    site.http.cookies.clear()
    body = site.proxy.body(visit_session(site, "unwrapped", REFETCH, step=1).headers[HEADER])
    assert [entry["rows"] for entry in body["statements"]] == [1]
    assert "sessionHandler()" in body["warnings"][0]


def run_sql(site, case, **query):
    """Returns the result, which equals that of PHP's own PDO, and the recording."""
    query["case"] = case
    response = site.http.get("/shop/sql.php", params=query, headers=RECORD)
    assert response.json() == site.http.get("/shop/sql.php", params=query | {"plain": 1}).json()
    return response.json(), site.proxy.body(response.headers[HEADER])


@pytest.mark.parametrize("query", [{}, {"persistent": 1}], ids=["new", "persistent"])
def test_each_execution_has_the_values_that_were_bound_by_then(any_site, query):
    found, body = run_sql(any_site, "bindings", **query)
    assert found == [70001, 70002, 70003, 70003, 70004]
    values = [set(entry["params"]) for entry in body["statements"]]
    assert values == [{70001}, {70002}, {"70003"}, {70004}]


def test_an_own_statement_class_is_kept_and_shows_its_values_as_a_subclass(site):
    result, body = run_sql(site, "own class")
    assert result == [True, TEAM]
    assert [entry.get("params") for entry in body["statements"]] == [None]
    assert "extend Tidings\\PDOStatement" in body["warnings"][0]
    _, body = run_sql(site, "subclass")
    assert [entry.get("params") for entry in body["statements"]] == [[str(TEAM)]]


def test_a_silent_error_reaches_the_application(any_site):
    (result, error, _mode), body = run_sql(any_site, "silent errors")
    assert (result, "nothing" in error[2]) == (False, True)
    assert "nothing" in body["statements"][0]["sql"]


def test_a_later_commit_does_not_count_rows_that_a_failure_has_rolled_back(site):
    result, body = run_sql(site, "failure that rolls back")
    [update] = [entry for entry in body["statements"] if entry["sql"].startswith("update")]
    assert (result, update.get("rows")) == ([2], None)


def test_mysql_keeps_the_results_of_the_previous_statement(mysql_site):
    result, body = run_sql(mysql_site, "previous statement")
    assert result == ["1", len(TEAMS)]
    assert body["connections"][-1]["settings"]["time_zone"] == "+02:00"


def test_a_write_keeps_its_literals_to_itself_in_each_mode_of_mysql(mysql_site):
    _, body = run_sql(mysql_site, "modes")
    outlines = [entry["sql"] for entry in body["statements"]]
    assert outlines == ["delete from `drafts` where title in (NULL)"] * 3
    # The descriptions show all that was set.
    assert not any("changed" in connection for connection in body["connections"])


def test_recorded_reads_are_live_without_naming_the_database(any_site):
    numbered = "$1" if any_site.backend.app.is_postgres else "?"
    for column, table, call in [
        ("name", "teams", ["select * from teams where id = ? and name <> ?", [TEAM, "it's ?"]]),
        ("label", "counters", ["select * from counters where id = :id", {"id": TEAM}]),
        ("title", "notes", [f"select * from notes where id = {numbered}", [TEAM]]),
        ("title", "drafts", ["select * from drafts order by id limit ?", ["5"]]),
    ]:
        query = {"case": "record", "calls": json.dumps([call])}
        recording_id = any_site.http.get("/shop/sql.php", params=query, headers=RECORD).headers[
            HEADER
        ]
        assert "params" in any_site.proxy.body(recording_id)["statements"][0]
        page = any_site.backend.subscribe(recording_id)
        any_site.backend.change(table, column, TEAM)
        assert page.last_reason() == "changed", call


def test_the_statements_of_mysqli_are_live(mysql_site):
    for table, column in [("teams", "name"), ("drafts", "title")]:
        response = mysql_site.http.get("/shop/sql.php?case=mysqli", headers=RECORD)
        body = mysql_site.proxy.body(response.headers[HEADER])
        assert [entry["rows"] for entry in body["statements"] if "rows" in entry] == [1]
        assert "hunter2" not in json.dumps(body)
        page = mysql_site.backend.subscribe(response.headers[HEADER])
        value = mysql_site.backend.change(table, column, TEAM)
        assert page.last_reason() == "changed"
        assert value in mysql_site.http.get("/shop/sql.php?case=mysqli").json()


def test_a_recorded_write_has_no_literals_whatever_its_database(site):
    calls = [
        ['update visits set secret = "hunter2" where id = ?', [1], 1],
        ["""update "drafts" set title = 'hunter2'""", [], 3],
        [r"update visits set secret = 'it\'s hunter2'"],
        [r"insert into visits values ('c:\', 'hunter2')", [], 2],
        ["update visits set secret = $$ hunter2 $$"],
    ]
    _, body = run_sql(site, "record", calls=json.dumps(calls))
    assert [entry.get("rows") for entry in body["statements"]] == [1, 3, None, 2]
    assert "hunter2" not in json.dumps(body)


def log_after_recording(site: Site, *arguments: object) -> str:
    """Passes the arguments to `record` in a refetch, and returns the application's log."""
    query = {"case": "record", "calls": json.dumps([arguments])}
    site.http.get("/shop/sql.php", params=query, headers=REFETCH).raise_for_status()
    return (site.folder / "application.log").read_text()


def test_an_update_that_a_refetch_records_without_its_count_is_logged(site: Site) -> None:
    update = "update visits set secret = ?"
    assert "without a row count" not in log_after_recording(site, update, [1], 0)
    assert "without a row count" in log_after_recording(site, update, [1])


def test_a_character_set_that_costs_precision_is_logged(site: Site) -> None:
    assert "after `SET NAMES" not in log_after_recording(site, "SET NAMES utf8mb4")
    assert "after `SET NAMES UTF8`" in log_after_recording(site, "SET NAMES UTF8")


def test_an_own_layer_is_changed_only_by_a_setting_that_can_hide_a_write(site: Site) -> None:
    for assignments, is_changed in {
        "/* open */ group_concat_max_len = 262144, `sql_mode` = ''": False,
        "names 'utf8mb4'": False,
        "names utf8mb4 collate utf8mb4_bin": True,
        "sql_mode = '', time_zone = '+02:00'": True,
        "sql_mode = '' 'ANSI'": True,
        "@sql_mode = ''": True,
    }.items():
        calls = [{"sql": sql, "driver": "mysql"} for sql in [f"set {assignments}", "select 1"]]
        _, body = run_sql(site, "record", calls=json.dumps(calls))
        assert ("changed" in body["connections"][0]) == is_changed, assignments


def test_an_own_layer_reports_that_it_has_emptied_its_mode(site: Site) -> None:
    calls = [{"sql": sql, "driver": "mysql"} for sql in ["set sql_mode = ''", "select 1"]]
    _, body = run_sql(site, "record", calls=json.dumps(calls))
    assert body["connections"] == [{"settings": {"sql_mode": ""}}]


def test_only_writes_are_recorded_after_the_reads_have_ended(site: Site) -> None:
    _, body = run_sql(site, "jobs")
    texts = [statement["sql"] for statement in body["statements"]]
    assert texts == ["select id from teams", "delete from drafts where id is null"]


def test_composer_installs_the_package_without_laravel(tmp_path):
    repository = tmp_path / "repository"
    shutil.copytree(ROOT / "clients/php", repository / "clients/php")
    shutil.copy(ROOT / "composer.json", repository)
    (tmp_path / "composer.json").write_text(json.dumps({"repositories": {"packagist.org": False}}))
    guide = (ROOT / "docs/guide/php.md").read_text()
    script = f"""
        git -C {repository} init -q -b main
        git -C {repository} add .
        git -C {repository} -c user.name=a -c user.email=a@example.com commit -qm a
        {re.search(r"(?s)```sh.(composer.*?)```", guide)[1]}
        php -r 'require "vendor/autoload.php"; new Tidings\\PDO("sqlite::memory:");'
    """
    tools.need("composer")
    environment = os.environ | {
        "COMPOSER_HOME": str(tmp_path / "composer"),
        "COMPOSER_NO_INTERACTION": "1",
        "REPOSITORY": f"file://{repository}",
    }
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, env=environment, check=True)
