"""`allow_writes` and `[[recordings.routes]]`, and what becomes of a signal."""

import tomllib

import pytest
from live import any_database, only
from recorder import Page
from test_recorded_statements import TEAM, Site, rename
from test_refetches import COUNT_VISIT, LOG_VISIT, RENAME, SAVE_USER, report
from waiting import wait_for

RECORDINGS = "[recordings]\nrefetch_budget = 1000\n"
SESSIONS = """create table django_session (
    session_key text primary key, session_data text, expire_date timestamp);"""


def route(name, line):
    return f'[[recordings.routes]]\nname = "{name}"\n{line}\n'


def record(site, *writes, name="/board", **members):
    statements = [site.statement(TEAM, 1), *({"sql": sql, "rows": 0} for sql in writes)]
    return site.recorder.record(*statements, name=name, duration_ms=0, **members)


def view(site, *writes, **members):
    return Page(site.app, record(site, *writes, **members))


def is_notified(page):
    """Waits for the page's last item."""
    assert page.last_reason() == "changed"
    return page.items()[-1].get("notify", False)


def send_report(site, word, page):
    return Page(site.app, page.scope.replace("recording:", f"{word}/"))


def outcomes(app, outcome):
    return app.metric(f'recordings_outcomes_total{{outcome="{outcome}"}}')


def test_each_recording_is_judged_by_the_writes_that_it_has_tried(app):
    allowed = '["users.visits", "audit in /logged/*", "$session.filter"]'
    site = Site(app, f'ignore = ["audit"]\nallow_writes = {allowed}', SESSIONS)
    live = [
        view(site, "update django_session set session_data = null"),
        view(site, "begin", COUNT_VISIT, "commit"),
        view(site, LOG_VISIT, name="/logged/in"),
        view(site, session_writes=["filter"]),
    ]
    forbidden = [
        RENAME,
        SAVE_USER,
        LOG_VISIT,
        "delete from users where false",
        "update users set",
        "with gone as (delete from users returning id) select * from gone",
        f"{COUNT_VISIT}; {RENAME}",
        "update users set name = 'unclosed",
    ]
    notified = [view(site, write) for write in forbidden]
    notified += [view(site, session_writes=["token"]), view(site, unknown_writes=True)]
    app.sql(rename(1))
    assert [is_notified(page) for page in live] == [False] * len(live)
    assert [is_notified(page) for page in notified] == [True] * len(notified)
    assert {page.mode() for page in notified} == {"notify"}


@only("sqlite")
def test_a_route_that_writes_is_named_once_with_lines_that_work(app):
    site = Site(app)
    counters = [view(site, COUNT_VISIT) for _ in range(2)]
    saver = view(site, SAVE_USER, name="/save")
    assert {page.mode() for page in [*counters, saver]} == {"notify"}
    [allow] = report(site, "/board")["write_advice"]
    [stop] = report(site, "/save")["write_advice"]
    assert tomllib.loads(allow["fix"]) == dict.fromkeys(
        ["allow_writes", "ignore"], ["users.visits"]
    )
    assert "can overwrite" in stop["text"]
    wait_for(lambda: "saves whole rows" in app.log())
    assert app.log().count("This route writes `users.visits`") == 1

    # A change of `ignore` would expire the open pages.
    allow_writes, _ignore = allow["fix"].split("\n\n")
    site.reload(f"{RECORDINGS}{allow_writes}\n{stop['fix']}")
    app.sql(rename(1))
    assert [is_notified(page) for page in [*counters, saver]] == [False, False, True]
    assert report(site, "/board")["write_advice"] == report(site, "/save")["write_advice"] == []


@only("sqlite")
def test_the_off_switch_reaches_open_failing_and_unknown_pages_and_can_be_undone(app):
    site = Site(app)
    signalled = view(site)
    app.sql(rename(1))
    signalled.last_reason()
    failing = send_report(site, "failed", signalled)
    site.settle()
    reader = view(site)

    site.reload(RECORDINGS + route("*", 'mode = "off"'))
    pages = [reader, view(site, RENAME), Page(app, "unavailable")]
    wait_for(lambda: {page.mode() for page in [failing, *pages]} == {"off"})
    app.sql(rename(1))
    assert [page.reasons() for page in pages] == [[], [], []]

    site.reload(RECORDINGS)
    assert [page.reason() for page in pages] == ["expired"] * 3
    assert [page.mode() for page in pages] == ["live", "notify", "live"]
    wait_for(lambda: failing.mode() == "live")


@only("sqlite")
def test_a_forgotten_recording_has_the_mode_of_its_route(app):
    site = Site(app, route("/a", 'mode = "notify"') + route("/b*", 'mode = "notify"'))
    # The last route shares its one-byte digest with the first.
    ids = [site.recorder.post(name=name) for name in ["/a", "/board", "/c399"]]
    app.stop()
    app.start()
    record(site)
    pages = [Page(app, recording_id) for recording_id in ids]
    assert [page.reason() for page in pages] == ["expired"] * 3
    assert [page.mode() for page in pages] == ["notify", "notify", "live"]


@any_database
def test_a_route_follows_further_tables(app):
    site = Site(app)
    earlier = view(site)
    site.reload(RECORDINGS + route("/b*", 'follow = ["audit"]') + route("/a", 'mode = "Notify"'))
    assert earlier.last_reason() == "expired"
    page = view(site)
    app.sql(LOG_VISIT)
    assert not is_notified(page)
    activity = app.http.get("/v1/console/activity", headers=site.console).json()
    assert activity["unmatched_routes"] == ["/a"]


@only("sqlite")
def test_a_wrong_entry_is_explained_and_the_old_settings_stay(app):
    app.expected_warnings.append("recordings.routes")
    first = route("/board", 'mode = "notify"')
    site = Site(app, first)
    for entry, words in [
        (first + route("/a", 'mode = "of"'), 'entry 2: `mode` must be "live", "notify" or "off"'),
        (route("/a", 'mod = "off"'), "unknown field `mod`, expected one of `name`, `mode`"),
        (route("/a", "follow = 1"), "expected a list in `follow`"),
        (route("", ""), "`name` is empty"),
        ('[[recordings.routes]]\nmode = "off"', "missing field `name`"),
        ('[recordings.routes]\nname = "/a"', "start each with [[recordings.routes]]"),
    ]:
        app.configure(RECORDINGS + entry)
        code, output = app.run("reload", "--admin", app.admin.removeprefix("http://"))
        assert code != 0 and words in output, output
    page = view(site)
    app.sql(rename(1))
    assert is_notified(page)

    misspelt = route("/*", 'follow = ["audits"]')
    app.configure(f'{RECORDINGS}allow_writes = ["users.vists"]\n{misspelt}{first}')
    output = app.run("check")[1]
    assert all(words in output for words in ["`vists`", "`audits`", "`/board` has no effect"])


@only("sqlite")
@pytest.mark.parametrize("lines", ["", 'allow_writes = ["*"]\n' + route("/a,b", 'mode = "off"')])
def test_a_printed_configuration_keeps_them(app, lines):
    app.configure(RECORDINGS + lines)
    (app.folder / "tidings.toml").write_text(app.run("serve", "--print-config")[1])
    printed = tomllib.loads(app.run("serve", "--print-config")[1])["recordings"]
    expected = (["*"], [{"name": "/a,b", "mode": "off", "follow": []}]) if lines else ([], None)
    assert (printed.get("allow_writes"), printed.get("routes")) == expected


@only("sqlite")
def test_each_outcome_is_counted_and_a_shared_response_is_named(app):
    site = Site(app)
    site.open(site.statement(TEAM, 1))
    shared_id = record(site)
    viewers = [Page(app, shared_id) for _ in range(3)]
    pages = {word: view(site, name=f"/{word}") for word in ["failed", "declined", "cached"]}
    app.sql(rename(1))
    reports = []
    for word, page in pages.items():
        page.last_reason()
        reports.append(send_report(site, word, page))
        wait_for(lambda word=word: outcomes(app, word) == 1)
    for viewer in viewers:
        viewer.last_reason()
        refetch = {"name": "/board", "refetch": True}
        site.recorder.put(site.recorder.post(replaces=shared_id, **refetch), **refetch)
    wait_for(lambda: outcomes(app, "refetched") == 3)

    assert app.metric("recordings_refetch_lag_seconds_count") == 3
    assert [report(site, name)["is_failing"] for name in ["/failed", "/board"]] == [True, False]
    assert report(site, "/failed")["open_pages"] > 0
    for name in ["/board", "/cached"]:
        fixes = [advice["fix"] for advice in report(site, name)["advice"]]
        assert route(name, 'mode = "notify"').strip() in fixes


@only("sqlite")
@pytest.mark.parametrize("headers", [{}, {"Authorization": "Bearer wrong"}])
def test_a_refused_recorder_is_counted(app, headers):
    site = Site(app)
    assert app.http.post("/v1/recordings", headers=headers).status_code == 401
    assert app.metric("recordings_refused_total") == 1
    activity = app.http.get("/v1/console/activity", headers=site.console).json()
    assert activity["refused_recorders"] == 1
    wait_for(lambda: "a recorder was refused" in app.log())
