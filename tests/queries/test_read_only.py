"""What the server lets a refetch write, and the mode of a page whose refetch was stopped."""

from live import App, only
from recorder import Json, Page, Recorder
from waiting import wait_for

TABLES = """
create table users (id integer primary key, seen integer);
create table visits (id integer primary key);
create table django_session (
    session_key varchar(40) primary key, session_data text, expire_date timestamp null)"""
VISIT = {"sql": "insert into visits values (null)", "rows": 0}
POSTGRES_FUNCTION = "create function {} returns integer language plpgsql as $$ begin {}; end $$"
MYSQL_FUNCTION = "create function {} returns integer deterministic begin {}; end"


def start(app: App, allowed: str = "[]") -> Recorder:
    app.sql(TABLES)
    recorder = Recorder.start(app, f"[recordings]\nallow_writes = {allowed}")
    # The catalog has been read once a page is followed.
    recorder.view("select * from users")
    return recorder


def start_refetch(recorder: Recorder, **members: object) -> Json:
    body = {"refetch": True, **members}
    response = recorder.app.http.post("/v1/recordings", json=body, headers=recorder.headers)
    return response.raise_for_status().json()


def stop(recorder: Recorder, started: Json, name: str = "/articles/:id") -> str:
    recorder.put(started["id"], VISIT, name=name, refetch=True, stopped=True)
    return started["id"]


@only("postgres")
def test_a_refetch_gets_the_entries_of_its_route(app: App) -> None:
    app.sql("create schema logs; create table logs.views (id integer primary key)")
    recorder = start(app, '["$mail", "logs.*", "public.Users.seen", "visits in /articles/*"]')
    common = [["*", "$mail", "*"], ["logs", "views", "*"]]
    common += [["public", "django_session", "*"], ["public", "users", "seen"]]
    with_visits = sorted([*common, ["*", "visits", "*"]])
    article = recorder.record(name="/articles/:id")
    for members, expected in [
        ({}, common),
        ({"name": "/teams"}, common),
        ({"name": "/articles/:id"}, with_visits),
        ({"replaces": article}, with_visits),
    ]:
        assert start_refetch(recorder, **members)["allow_writes"] == expected, members


@only("sqlite")
def test_a_stop_teaches_the_route_but_never_makes_a_page_loop(app: App) -> None:
    recorder = start(app, '["visits in /articles/*"]')
    uninformed = stop(recorder, start_refetch(recorder, replaces="unavailable"))
    assert Page(app, uninformed).mode() == "live"
    retry = start_refetch(recorder, replaces=uninformed)
    assert ["*", "visits", "*"] in retry["allow_writes"]
    # The recorder has found something else in that statement.
    assert Page(app, stop(recorder, retry)).mode() == "notify"
    wait_for(lambda: "/articles/:id: This route writes `$unknown`" in app.log())

    # No page subscribes after a reload or a lookup.
    stop(recorder, start_refetch(recorder, unrecorded=True), "/session")
    wait_for(lambda: "/session: This route writes `visits`" in app.log())


@only("sqlite")
def test_a_page_learns_of_a_stop_that_has_aborted_its_response(app: App) -> None:
    recorder = start(app, '["visits in /articles/*"]')
    # Without `Tidings-Stopped`, each attempt names the same recording.
    recording = recorder.record(recorder.statement("select * from users"), name="/")
    page = Page(app, recording)
    app.sql("insert into users values (1, 1)")
    page.last_reason()
    waiting = Page(app, f"failed/{recording}")
    stop(recorder, start_refetch(recorder, replaces=recording), "/")
    wait_for(lambda: waiting.mode() == "notify")


@only("sqlite")
def test_effects_need_an_entry_and_routine_writes_do_not(app: App) -> None:
    recorder = start(app, '["$job"]')
    for statements, effects, mode in [
        ([VISIT | {"routine": True}], ["job"], "live"),
        ([VISIT], [], "notify"),
        ([], ["mail"], "notify"),
        ([], ["of a later recorder"], "notify"),
    ]:
        assert Page(app, recorder.record(*statements, effects=effects)).mode() == mode, effects


@only("postgres", "mariadb")
def test_a_function_that_can_write_counts_as_a_write(app: App) -> None:
    def create(name: str, body: str) -> None:
        app.sql((POSTGRES_FUNCTION if app.is_postgres else MYSQL_FUNCTION).format(name, body))

    create("stamp()", "update users set seen = 1; return 1")
    create("total()", "return (select count(*) from users)")
    app.expected_warnings += ["cannot be followed", "not followed"]
    recorder = start(app)
    modes = [recorder.view(f"select {name}()").mode() for name in ["stamp", "total"]]
    assert modes == ["notify", "live"]

    create("greet()", "return stamp()")
    wait_for(lambda: "greet" in start_refetch(recorder)["writing_functions"])
    assert "total" not in start_refetch(recorder)["writing_functions"]
