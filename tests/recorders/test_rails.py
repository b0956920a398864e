"""What is particular to the Rails recorder. The routes are in clients/ruby/test/app.rb."""

import json
import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
import tools
from applications import ROOT, Application
from harness import RECORD, TEAMS, running

TEAM = TEAMS[0]
HEADER = "Tidings-Recording"
REFETCH = {"Tidings-Refetch": "1"}
APP = ROOT / "clients/ruby/test/app.rb"


def application(database, *flags):
    return Application("rails", "-".join(flags), database, ["ruby", str(APP), *flags])


@pytest.fixture(scope="module")
def shared_site(postgres_backend, tmp_path_factory):
    folder = tmp_path_factory.mktemp("rails")
    with running(application("postgres", "fork"), postgres_backend, folder) as site:
        yield site
        assert "Tidings:" not in (folder / "application.log").read_text()


@pytest.fixture
def site(shared_site):
    shared_site.http.cookies.clear()
    return shared_site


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
    site.http.get(f"/cached/{TEAM}")
    name = site.backend.change("teams", "name", TEAM)
    title = site.backend.change("notes", "title", TEAM)
    cached = site.http.get(f"/cached/{TEAM}")
    assert name not in cached.text
    assert tag_ids(cached) == [cached.headers[HEADER]]
    assert site.proxy.body(cached.headers[HEADER])["cache_hits"] == 3
    refetch = site.http.get(f"/cached/{TEAM}", headers=REFETCH)
    assert name in refetch.text
    assert title in refetch.text
    assert refetch.headers["Cache-Control"] == "no-store"
    assert name not in site.http.get(f"/cached/{TEAM}").text


def test_a_page_cannot_be_revived_by_a_304(site):
    first = site.http.get(f"/fresh/{TEAM}")
    assert not {"etag", "last-modified"} & first.headers.keys()
    condition = {"If-None-Match": "*"}
    unchanged = site.http.get(f"/fresh/{TEAM}", headers=condition)
    assert unchanged.status_code == 304
    assert HEADER not in unchanged.headers
    assert tag_ids(site.http.get(f"/fresh/{TEAM}", headers=condition | REFETCH))


def test_a_refetch_leaves_the_flash_and_the_session_alone(site):
    site.http.get(f"/sign_in/{TEAM}")
    refetch = site.http.get(f"/count/{TEAM}", headers=REFETCH)
    assert "Welcome" not in refetch.text
    assert "Set-Cookie" not in refetch.headers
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
    response = site.http.get(f"/cached/{TEAM}")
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
