"""What is particular to the Rails recorder. The routes are in clients/ruby/test/app.rb."""

import json
import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import httpx
import pytest
import tools
from applications import ROOT, Application
from harness import RECORD, TEAMS, Site, replacing, running
from test_scenarios import assert_notifies, stopped_id, writing_nothing

TEAM = TEAMS[0]
HEADER = "Tidings-Recording"
REFETCH = {"Tidings-Refetch": "1"}
APP = ROOT / "clients/ruby/test/app.rb"


def application(database, *flags, ruby="ruby"):
    return Application("rails", "-".join(flags), database, [ruby, str(APP), *flags])


@pytest.fixture(scope="module")
def shared_site(postgres_backend, tmp_path_factory):
    postgres_backend.app.expected_warnings.append("a value came from")
    folder = tmp_path_factory.mktemp("rails")
    with running(application("postgres", "fork"), postgres_backend, folder) as site:
        yield site
        assert "Tidings:" not in (folder / "application.log").read_text()


@pytest.fixture
def site(shared_site):
    shared_site.http.cookies.clear()
    return shared_site


@pytest.fixture(scope="module")
def stored_site(postgres_backend, tmp_path_factory):
    folder = tmp_path_factory.mktemp("rails")
    with running(application("postgres", "stored"), postgres_backend, folder) as site:
        yield site


@pytest.fixture(scope="module")
def devise_site(postgres_backend, tmp_path_factory):
    folder = tmp_path_factory.mktemp("rails")
    devise = application("postgres", "devise", ruby=str(tools.need("devise")))
    with running(devise, postgres_backend, folder) as site:
        yield site


def tag_ids(response):
    return re.findall(r'<meta name="tidings-recording" content="(.+?)"', response.text)


def teams_in(body):
    """The team that each read of a recording names."""
    reads = [json.dumps(entry) for entry in body["statements"]]
    return [int(team) for read in reads for team in re.findall(r"\b700\d\d\b", read)]


@pytest.mark.parametrize("route", ["thread", "future", "fiber", "async", "live", "query_cache"])
def test_a_statement_belongs_to_its_request_wherever_it_runs(site, route):
    teams = TEAMS[:8]
    with ThreadPoolExecutor(len(teams)) as pool:
        results = list(pool.map(site.record, [f"/{route}/{team}" for team in teams]))
    for team, (_, recording_id) in zip(teams, results, strict=True):
        assert teams_in(site.proxy.body(recording_id)) == [team, team]


def test_the_outermost_middleware_of_the_application_is_recorded(site):
    response = site.http.get(f"/page/{TEAM}", headers={"User": str(TEAMS[1])})
    assert teams_in(site.proxy.body(response.headers[HEADER])) == [TEAMS[1], TEAM]
    allowed = site.http.options("/").headers["Access-Control-Allow-Headers"]
    assert allowed == "Tidings-Record, Tidings-Refetch"


def test_a_tenant_that_each_request_selects_is_followed_exactly(site):
    for schema in ["tenant", "public"] * 3:
        _, recording_id = site.record(f"/apartment/{TEAM}?schema={schema}")
        [connection] = site.proxy.body(recording_id)["connections"]
        assert connection["search_path"][0] == schema
        assert "changed" not in connection
        page = site.backend.subscribe(recording_id)
        site.backend.change(f"{schema}.notes", "title", TEAM)
        assert page.last_reason() == "changed"
    assert site.findings(recording_id) == []


def test_a_setting_that_the_description_lacks_marks_the_connection(site):
    _, recording_id = site.record(f"/setting/{TEAM}")
    assert site.proxy.body(recording_id)["connections"][0]["changed"]


def test_inspecting_a_connection_leaves_its_transaction_usable(site):
    _, recording_id = site.record(f"/isolated/{TEAM}")
    assert teams_in(site.proxy.body(recording_id)) == [TEAM, TEAM]


def test_a_statement_that_fails_in_a_transaction_is_sent_without_values(site):
    _, recording_id = site.record(f"/rescued/{TEAM}")
    failed = site.proxy.body(recording_id)["statements"][0]
    assert "id - id" in failed["sql"]
    assert "params" not in failed


@pytest.mark.parametrize("route", ["types", "values"])
def test_bound_values_are_followed_exactly(site, route):
    shown, page = site.open(f"/{route}/{TEAM}")
    assert shown
    site.backend.change("teams", "name", TEAM)
    assert page.last_reason() == "changed"
    assert site.findings(page.scope.removeprefix("recording:")) == []


def test_a_second_database_and_followed_tables_are_named(site):
    _, recording_id = site.record(f"/archive/{TEAM}")
    body = site.proxy.body(recording_id)
    ids = [body["connections"][entry["connection"]]["id"] for entry in body["statements"]]
    assert [database == "memory" for database in ids[-3:]] == [True, False, False]
    assert teams_in(body) == [TEAM, TEAM]
    assert (body["tables"], body["max_age_s"]) == (["visits"], 300)


def test_a_refetch_bypasses_caches_and_a_cached_tag_is_renewed(site):
    site.http.get(f"/collection/{TEAM}")
    name = site.backend.change("teams", "name", TEAM)
    title = site.backend.change("notes", "title", TEAM)
    cached = site.http.get(f"/collection/{TEAM}")
    assert name not in cached.text
    assert tag_ids(cached) == [cached.headers[HEADER]]
    assert site.proxy.body(cached.headers[HEADER])["cache_hits"] == 3
    refetch = site.http.get(f"/collection/{TEAM}", headers=REFETCH)
    assert name in refetch.text
    assert title in refetch.text
    assert refetch.headers["Cache-Control"] == "no-store"
    renewed = site.http.get(f"/collection/{TEAM}").text
    assert name in renewed
    assert title in renewed


def test_a_whole_cached_page_is_rendered_once_for_all_its_viewers(site):
    path = f"/whole/{TEAM}"
    _, first_id = site.record(path, {})
    assert tag_ids(site.http.get(path)) == [first_id]
    page = site.backend.subscribe(first_id)
    name = site.backend.change("teams", "name", TEAM)
    assert page.last_reason() == "changed"

    refetches = [site.record(path, replacing(first_id)) for _viewer in range(3)]
    renewed_id = refetches[0][1]
    assert renewed_id != first_id
    for response, recording_id in refetches:
        assert name in response.text
        assert tag_ids(response) == [recording_id] == [renewed_id]


@pytest.mark.parametrize("method", ["single", "multi"])
def test_only_a_hit_on_a_value_reports_its_expiry(site, method):
    def expiry_s(query):
        _, recording_id = site.record(f"/fetched/{TEAM}?{method}=1&{query}", REFETCH)
        return site.proxy.body(recording_id).get("cache_expires_s")

    assert [expiry_s(query) for query in ["", "", "ttl=900"]] == [None] * 3
    assert 60 < expiry_s("ttl=900") <= 900


def test_an_own_cache_is_bypassed_only_with_a_permit(stored_site, monkeypatch):
    site = stored_site
    site.backend.app.expected_warnings.append("update the client")

    def get(headers, has_permit):
        monkeypatch.setattr(site.proxy, "overrides", {"bypass_cache": has_permit})
        response, recording_id = site.record(f"/own_cache/{TEAM}", headers)
        body = site.proxy.body(recording_id)
        return *response.json(), body.get("cache_hits", 0), body.get("max_age_s")

    assert get(RECORD, True) == (False, 1, None)
    assert get(RECORD | REFETCH, False) == (False, 1, None)
    assert get(RECORD | REFETCH, True) == (True, 0, None)
    assert get(REFETCH, True) == (False, 0, 60)


def test_a_late_write_a_fork_and_a_missing_hook_are_logged(sqlite_backend, tmp_path):
    sqlite_backend.app.expected_warnings += ["forked a process", "Comparable#post"]
    with running(application("sqlite"), sqlite_backend, tmp_path) as site:

        def logged_after(route: str, verb: str, headers: dict[str, str] = REFETCH) -> list[str]:
            site.record(f"/{route}/{TEAM}?verb={verb}", headers)
            site.http.get(f"/resume/{TEAM}?expired=1").raise_for_status()
            return re.findall(r"(\w+) wrote after", site.log())

        sqlite_backend.app.sql("insert into counters values (0, 0, '')")
        with writing_nothing(site):
            site.record(f"/outlived/{TEAM}?verb=delete", REFETCH)
            site.http.get(f"/resume/{TEAM}").raise_for_status()
        assert logged_after("outlived", "select 1") == []
        # That thread could be the worker of a queue by now, so its write is not stopped.
        assert logged_after("outlived", "delete", RECORD) == []
        assert logged_after("outlived", "delete") == ["outlived"]
        assert logged_after("outlived", "delete") == ["outlived"]
        assert logged_after("outlived_own", "delete") == ["outlived", "outlived_own"]
        for route, cause in [("forked", "forked a process"), ("unhooked", "Comparable#post")]:
            body = site.proxy.body(site.record(f"/{route}/{TEAM}")[1])
            [warning] = body["warnings"]
            assert cause in warning
            assert body["max_age_s"] == 60
            assert warning in (tmp_path / "application.log").read_text()


@pytest.mark.parametrize("place", ["thread", "future", "rescue", "template", "middleware"])
def test_a_write_is_stopped_without_a_log_line_wherever_it_runs(site: Site, place: str) -> None:
    headers = REFETCH | ({"Track": "1"} if place == "middleware" else {})
    with writing_nothing(site):
        log = site.log()
        assert_notifies(site, stopped_id(site.http.get(f"/misplaced/{place}", headers=headers)))
    assert site.log() == log
    # Neither the pool's thread nor Puma's has kept the guard.
    site.http.get(f"/misplaced/{place}").raise_for_status()


def test_a_stream_is_aborted_without_a_log_line(site: Site) -> None:
    log = site.log()
    # These would use up the two connections, if one were lost.
    for _ in range(3):
        with writing_nothing(site), pytest.raises(httpx.TransportError):
            site.http.get(f"/run/{b'delete from visits'.hex()}?stream", headers=REFETCH)
        # The response of another thread can be replaced or aborted.
        with writing_nothing(site), suppress(httpx.TransportError):
            stopped_id(site.http.get(f"/live/{TEAM}?write=1", headers=REFETCH))
    assert site.log() == log


def test_a_refetch_cannot_fork_but_can_write_to_its_session_store(site: Site) -> None:
    recording_id = stopped_id(site.http.get(f"/forked/{TEAM}", headers=REFETCH))
    assert site.proxy.body(recording_id)["effects"] == ["worker"]
    write = site.proxy.body(site.record("/misplaced/store", REFETCH)[1])["statements"][0]
    assert write["routine"] is True


def test_only_a_lookup_can_write_if_recordings_are_off(sqlite_backend, tmp_path) -> None:
    with running(application("sqlite"), sqlite_backend, tmp_path) as site:
        site.proxy.refusal = 404
        for _ in range(2):
            site.http.get(f"/write/{TEAM}", headers={"Tidings-Lookup": "true"}).raise_for_status()
            assert stopped_id(site.http.get(f"/write/{TEAM}", headers=REFETCH)) == "unavailable"


def test_a_page_cannot_be_revived_by_a_304(site):
    first = site.http.get(f"/fresh/{TEAM}")
    assert not {"etag", "last-modified"} & first.headers.keys()
    condition = {"If-None-Match": "*"}
    unchanged = site.http.get(f"/fresh/{TEAM}", headers=condition)
    assert unchanged.status_code == 304
    assert HEADER not in unchanged.headers
    assert tag_ids(site.http.get(f"/fresh/{TEAM}", headers=condition | REFETCH))


def test_a_remembered_member_is_signed_in_once(devise_site, monkeypatch):
    # `trackable` counts that sign-in.
    allowed = [["*", "devise_members", "*"]]
    monkeypatch.setattr(devise_site.proxy, "overrides", {"allow_writes": allowed})
    http = devise_site.http
    http.cookies.clear()
    http.get("/members/login?remember").raise_for_status()
    http.cookies.delete("_scenarios_session")
    refetches = [http.get(f"/members/page?minutes={at}", headers=REFETCH) for at in [1, 2, 3]]
    assert [refetch.text.split("|")[1] for refetch in refetches] == ["2"] * 3
    assert ["Set-Cookie" in refetch.headers for refetch in refetches] == [True, False, False]


@pytest.mark.parametrize(("headers", "is_active"), [({}, True), (REFETCH, False)])
def test_only_a_visit_postpones_the_timeout_of_devise(devise_site, headers, is_active):
    http = devise_site.http
    http.cookies.clear()
    http.get("/members/login").raise_for_status()
    http.get("/members/page?minutes=15&token=rotated", headers=headers)
    assert http.get("/members/page?minutes=20", headers=headers).text.endswith("|rotated")
    assert http.get("/members/page?minutes=35").is_success == is_active


def test_a_refetch_keeps_what_another_request_did_to_its_session(stored_site):
    http = stored_site.http

    def rotate(during):
        query = {"during": str(http.base_url.join(during))}
        return http.get("/account/rotate", params=query, headers=REFETCH).raise_for_status()

    http.get("/account/login?user=7")
    rotate("/account/grant")
    assert http.get("/account/download").status_code == 200
    assert http.get("/account/rotate").text.endswith("|2")
    assert "Set-Cookie" not in rotate("/account/logout").headers
    assert "Set-Cookie" not in http.get("/account/rotate", headers=REFETCH).headers
    assert http.get("/account/rotate").text.endswith("|1")


def test_a_refetch_sends_only_cookies_that_have_changed(site):
    refetches = [site.http.get("/account/renew?theme=1", headers=REFETCH) for _refetch in range(2)]
    assert [dict(refetch.cookies) for refetch in refetches] == [{"theme": "dark"}, {}]


def test_a_refetch_compares_signed_and_encrypted_cookies_by_their_content(site):
    refetches = [site.http.get(f"/account/seal?text={text}", headers=REFETCH) for text in "aab"]
    assert [len(refetch.cookies) for refetch in refetches] == [2, 0, 2]


def test_a_later_time_object_is_a_renewal_in_json_and_in_marshal(site, stored_site):
    for http in [site.http, stored_site.http]:
        http.get("/account/stamp")
        assert not http.get("/account/stamp", headers=REFETCH).raise_for_status().cookies


def test_a_refetch_of_a_document_without_the_tag_is_a_visit(site):
    path = f"/document/{TEAM}"
    site.http.get(path)
    site.http.get(f"/sign_in/{TEAM}")
    assert site.http.get(path, headers=REFETCH).text.endswith("Welcome false")
    assert site.record(path, REFETCH | {"Turbo-Frame": "team"})[0].text.endswith("> true")


def test_a_refetch_leaves_the_flash_alone_even_if_it_saves_the_session(site):
    site.http.get(f"/sign_in/{TEAM}")
    for route, is_saved in [("page", False), ("count", True)]:
        refetch = site.http.get(f"/{route}/{TEAM}", headers=REFETCH)
        assert "Welcome" not in refetch.text
        assert ("Set-Cookie" in refetch.headers) == is_saved
    visit = site.http.get(f"/count/{TEAM}")
    assert "Welcome" in visit.text
    assert "Set-Cookie" in visit.headers


def test_each_convention_gives_a_user_the_same_digest(site):
    digests = set()
    for route in ["current", "devise", "login"]:
        site.http.cookies.clear()
        response = site.http.get(f"/account/{route}?user=7", follow_redirects=True)
        digests.add(re.search(r'data-tidings-user="(\w+)"', response.text)[1])
    assert len(digests) == 1


def test_finding_the_user_does_not_load_the_session(site):
    site.http.get("/account/login?user=7")
    response = site.http.get(f"/collection/{TEAM}")
    assert tag_ids(response)
    assert "Set-Cookie" not in response.headers


def test_the_tag_has_the_nonce_of_the_policy(site):
    response = site.http.get(f"/page/{TEAM}")
    [nonce] = re.findall(r'nonce="(\w+)"', response.text)
    assert f"'nonce-{nonce}'" in response.headers["Content-Security-Policy"]


def test_the_tag_repeats_the_accept_header_as_text(site):
    response = site.http.get(f"/page/{TEAM}", headers={"Accept": 'text/html,*/*;a="<b>"'})
    assert 'data-tidings-accept="text/html,*/*;a=&quot;&lt;b&gt;&quot;"' in response.text


def test_a_streamed_template_is_recorded(site):
    [recording_id] = tag_ids(site.http.get(f"/streamed_page/{TEAM}"))
    assert teams_in(site.proxy.body(recording_id)) == [TEAM]


@pytest.mark.parametrize(("route", "status"), [("missing", 404), ("gone", 410)])
def test_an_error_page_has_no_tag(site, route, status):
    response = site.http.get(f"/{route}/{TEAM}")
    assert response.status_code == status
    assert "<main" in response.text
    assert "tidings" not in response.text


def test_an_action_without_the_tag_stops_calling_tidings(site):
    site.http.get(f"/write/{TEAM}")
    site.record(f"/write/{TEAM}")
    starts = len(site.proxy.starts)
    site.http.get(f"/write/{TEAM}")
    assert len(site.proxy.starts) == starts


def test_the_rules_that_need_no_application():
    tools.need("rails")
    subprocess.run(["ruby", APP.with_name("rules_test.rb")], check=True)


def test_the_calls_to_one_server():
    tools.need("rails")
    subprocess.run(["ruby", APP.with_name("node_test.rb")], check=True)
    subprocess.run(["ruby", APP.with_name("connection_test.rb")], check=True)


def test_an_api_records_only_on_request(sqlite_backend, tmp_path):
    with running(application("sqlite", "api"), sqlite_backend, tmp_path) as site:
        site.http.get(f"/teams/{TEAM}")
        assert site.proxy.starts == []
        for headers in [RECORD, REFETCH]:
            response = site.http.get(f"/teams/{TEAM}", headers=headers)
            assert teams_in(site.proxy.body(response.headers[HEADER])) == [TEAM, TEAM]


def test_the_schema_dump_omits_the_tables_of_tidings(sqlite_backend, tmp_path):
    with running(application("sqlite"), sqlite_backend, tmp_path) as site:
        sqlite_backend.app.sql("select 1 from _tidings_meta")
        schema = site.http.get(f"/schema/{TEAM}").text
        assert 'create_table "teams"' in schema
        assert "_tidings_" not in schema


def guide_samples():
    return re.findall(r"(?s)```(?:ruby|erb)\n(.*?)```", (ROOT / "docs/guide/rails.md").read_text())


def test_the_migration_of_the_guide_lets_tidings_follow_a_join_table(site):
    backend = site.backend
    backend.app.sql("create table notes_teams (note_id integer, team_id integer)")
    script = f"""
        ActiveRecord::Base.establish_connection(ARGV[0])
        ActiveRecord::Migration.new.instance_eval {{ {guide_samples()[2]} }}
    """
    command = ["ruby", "-rlogger", "-ractive_record", "-e", script, backend.app.database]
    subprocess.run(command, check=True)
    read = backend.recorder.statement("select note_id from notes_teams where team_id = ?", TEAM)
    page = backend.subscribe(backend.recorder.record(read))
    backend.app.sql(f"insert into notes_teams values (1, {TEAM})")
    assert page.last_reason() == "changed"


def test_the_gem_installs_from_git_and_runs_the_guide(sqlite_backend, tmp_path):
    tools.need("rails")
    gem_line, layout_source, _ = guide_samples()
    repository = tmp_path / "repository"
    shutil.copytree(ROOT / "clients/ruby", repository / "clients/ruby")
    shutil.copy(ROOT / "tidings.gemspec", repository)
    git = ["git", "-C", repository, "-c", "user.name=test", "-c", "user.email=test@localhost"]
    for arguments in [["init"], ["add", "."], ["commit", "--message=Add the gem"]]:
        subprocess.run([*git, *arguments], check=True)

    gemfile = gem_line.replace("REPOSITORY", repository.as_uri())
    (tmp_path / "Gemfile").write_text(f'{gemfile}gem "puma"\ngem "sqlite3"\n')
    layout = tmp_path / "views/layouts/page.html.erb"
    layout.parent.mkdir(parents=True)
    layout.write_text(layout_source)
    bundle = ["env", f"GEM_HOME={tmp_path}/gems", f"HOME={tmp_path}", "bundle"]
    subprocess.run([*bundle, "install", "--local", "--quiet"], cwd=tmp_path, check=True)
    shutil.rmtree(repository)

    command = [*bundle, "exec", "ruby", shutil.copy(APP, tmp_path)]
    installed = Application("rails", "guide", "sqlite", command, str(tmp_path))
    with running(installed, sqlite_backend, tmp_path) as site:
        response = site.http.get(f"/page/{TEAM}")
        [recording_id] = tag_ids(response)
        site.proxy.body(recording_id)
        page = sqlite_backend.subscribe(recording_id)
        sqlite_backend.change("teams", "name", TEAM)
        assert page.last_reason() == "changed"
        [source] = re.findall(r'<script src="(.+?)"', response.text)
        assert site.proxy.url in site.http.get(source).text
