"""Why pages refetch: the console's reports, their advice when it is followed, and the metrics."""

import json
import re
import tomllib

from live import any_database, only
from recorder import Page, Recorder, Socket, add_token
from waiting import wait_for

SCHEMA = """
create table tasks (id integer primary key, team integer, title text, views integer);
create table users (id integer primary key, name text, visits integer);
create table hidden (id integer primary key, code text);
insert into tasks values (1, 1, 'Tea', 0), (2, 2, 'Milk', 0);
insert into users values (1, 'ann', 0)
"""
TASKS = "select id, title, views from tasks where team = ? order by id"
USER = "select id, name, visits from users where id = ?"
# More rows than a read set can have.
SERIES = (
    "with recursive series(id) as (select 1 union all select id + 1 from series where id < 30000)"
)
NOT_FOLLOWED = "a recorded statement is not followed"
SECRET = "hunter2"


class Console:
    """A server with a recorder and an operator."""

    def __init__(self, app, settings=""):
        self.app = app
        app.sql(SCHEMA)
        self.headers = add_token(app, "--console")
        self.recorder = Recorder.start(app, f"[recordings]\n{settings}")

    def get(self, kind, **params):
        return self.app.http.get(f"/v1/console/{kind}", params=params, headers=self.headers)

    def routes(self):
        return {route["name"]: route for route in self.get("activity").json()["routes"]}

    def route(self, name):
        response = self.get("route", name=name)
        assert response.is_success, response.text
        return response.json()

    def advice(self, name):
        return {advice["title"]: advice for advice in self.route(name)["advice"]}

    def follow(self, *statements):
        """Returns a page of another route, after which the statements' tables are followed."""
        for _ in range(2):
            page = Page(self.app, self.recorder.record(*statements, name="first"))
        return page

    def configure(self, line):
        self.app.configure(f"[recordings]\n{line}")
        code, output = self.app.run("reload", "--admin", self.app.admin.removeprefix("http://"))
        assert code == 0, output

    def visit(self):
        """A request that counts a visit and then reads its user."""
        recording_id = self.recorder.post()
        self.app.sql("update users set visits = visits + 1")
        write = {"sql": "update users set visits = visits + 1"}
        self.recorder.put(recording_id, write, self.recorder.statement(USER, 1), name="/me")
        return Page(self.app, recording_id)

    def report_unchanged(self, page):
        """Reports that the refetch for the page's signal has changed nothing."""
        assert Page(self.app, page.scope.replace("recording:", "unchanged/")).reasons() == []

    def refetch(self, route, change, *, is_shown):
        """Has a change to the user refetch three pages of the route."""
        pages = [self.recorder.view(USER, 1, name=route, duration_ms=1) for _ in range(3)]
        self.app.sql(f"update users set {change}")
        for page in pages:
            assert page.reason() == "changed"
            if not is_shown:
                self.report_unchanged(page)


def series(app, name):
    """The values of a metric of recordings that are not 0, by its label's value."""
    samples = re.findall(rf'tidings_recordings_{name}_total{{\w+="(.*)"}} (\d+)', app.metrics())
    return {label: int(value) for label, value in samples if value != "0"}


@any_database
def test_refetches_are_counted_by_column_and_the_line_for_a_noisy_one_silences_it(app):
    console = Console(app, 'ignore = ["hidden"]')
    recorder = console.recorder
    console.follow(recorder.statement(TASKS, 2))
    for column, value in [("title", "'Jam'"), *(("views", views) for views in range(1, 11))]:
        page = recorder.view(TASKS, 1, name="/board", duration_ms=20)
        assert console.route("/board")["open_pages"] >= 1
        app.sql(f"update tasks set {column} = {value} where id = 1")
        assert page.reason() == "changed"
        if column == "views":
            console.report_unchanged(page)
            assert ("Needless refetches" in console.advice("/board")) == (value >= 3)
        page.socket.socket.close()
    wait_for(lambda: console.route("/board")["open_pages"] == 0)

    board = console.route("/board")
    assert board["requests"] == board["changed"] == {"recent": 11, "total": 11}
    assert (board["mean_duration_seconds"], board["is_restless"]) == (0.02, False)
    causes = [
        (c["cause"], c["table"], c["columns"], c["refetches"]["total"]) for c in board["causes"]
    ]
    assert causes == [("write", "tasks", ["views"], 10), ("write", "tasks", ["title"], 1)]
    assert series(app, "refetches")["changed"] == series(app, "refetch_causes")["write"] == 11
    assert app.metric("recordings_requests_total") == 13
    assert app.metric("recordings_reads_total") >= 11

    [advice] = board["advice"]
    assert advice["fix"] == 'ignore = ["hidden", "tasks.views in /board"]'
    console.configure(advice["fix"])
    assert console.advice("/board") == {}
    console.follow(recorder.statement(TASKS, 1))
    page = recorder.view(TASKS, 1, name="/board")
    counter = recorder.view(TASKS, 1, name="/counter")
    other = recorder.view(TASKS, 2, name="/other")
    app.sql("update tasks set views = 99 where id = 1")
    app.sql("update tasks set title = 'Rice' where id = 2")
    assert (other.last_reason(), counter.last_reason()) == ("changed", "changed")
    assert page.reasons() == []


@any_database
def test_a_route_that_wakes_itself_is_named_and_rests_once_its_column_is_ignored(app):
    console = Console(app)
    pages = [console.follow(console.recorder.statement(USER, 1))]
    for _ in range(4):
        pages.append(console.visit())
        assert pages[-1].reason() == "unsure"
    assert console.route("/me")["is_restless"]
    assert not console.route("first")["is_restless"]
    wait_for(lambda: app.metric("recordings_restless_routes") == 1)
    fix = console.advice("/me")["Writes what it reads"]["fix"]
    assert tomllib.loads(fix) == {"ignore": ["users.visits"]}
    app.expected_warnings.append("pages keep refetching")
    for _ in range(8):
        assert console.visit().reason() == "unsure"
    assert app.log().count("pages keep refetching") == 1

    console.configure(fix)
    pages.append(console.follow(console.recorder.statement(USER, 1)))
    page = console.visit()
    other = console.recorder.view(TASKS, 2, name="/other")
    app.sql("update tasks set title = 'Rice' where id = 2")
    assert (other.last_reason(), page.reasons()) == ("changed", [])


def open_beside_a_write(console, table, team, column="title", operator="="):
    """Opens a page on a new result, while a row of another team is updated."""
    recorder = console.recorder
    recording_id = recorder.post()
    console.app.sql(f"update {table} set title = title || '.' where id = 2")
    statement = recorder.statement(f"select {column} from {table} where team {operator} ?", team)
    recorder.put(recording_id, statement, name="/board")
    return Page(console.app, recording_id)


@only("postgres")
def test_the_statement_for_old_values_ends_the_doubt(app):
    table = '"Odd ""Name"""'
    app.sql(f"create table {table} (id integer primary key, team integer, title text)")
    app.sql(f"insert into {table} values (2, 2, 'Milk')")
    console = Console(app)
    first = console.recorder.statement(f"select title from {table} where team = ?", 0)
    console.follow(first)
    for team in [3, 4]:
        assert open_beside_a_write(console, table, team).reason() == "unsure"
    advice = console.advice("/board")["Old values are missing"]
    assert "up to 2 refetches" in advice["text"]

    app.sql(advice["fix"])
    page = open_beside_a_write(console, table, 5)
    app.sql(f"insert into {table} values (5, 5, 'Jam')")
    assert page.reason() == "changed"


@only("postgres")
def test_one_page_that_loops_among_many_at_rest_is_named_and_old_values_end_that(app):
    console = Console(app)
    app.sql(f"{SERIES} insert into tasks select id + 2, 7, 'Tea', 0 from series")
    # Without an equality, the keys of its rows are not listed.
    large = console.recorder.statement("select max(title) from tasks where team >= ?", 7)
    pages = [console.follow(large)]
    pages += [console.recorder.view(USER, user, name="/board") for user in range(10)]
    for _ in range(4):
        assert not console.route("/board")["is_restless"]
        pages.append(open_beside_a_write(console, "tasks", 7, "max(title)", ">="))
        assert pages[-1].reason() == "unsure"
    assert console.route("/board")["is_restless"]
    advice = console.advice("/board")["Other rows reach a result"]
    assert "max" in advice["statement"]

    app.sql(advice["fix"])
    page = open_beside_a_write(console, "tasks", 7, "max(title)", ">=")
    app.sql("insert into tasks values (0, 7, 'Zest', 0)")
    assert page.reason() == "changed"


@only("sqlite")
def test_sqlite_gets_no_advice_about_old_values(app):
    console = Console(app)
    console.follow(console.recorder.statement(TASKS, 0))
    assert open_beside_a_write(console, "tasks", 3).reason() == "unsure"
    board = console.route("/board")
    assert ([cause["cause"] for cause in board["causes"]], board["advice"]) == (
        ["no-old-values"],
        [],
    )


def test_an_unfollowed_statement_is_listed_and_logged_once_without_its_values(app):
    app.expected_warnings.append(NOT_FOLLOWED)
    console = Console(app, 'tables = ["tasks"]')
    recorder = console.recorder
    secrets = [SECRET]
    for number in range(3):
        secrets.append(
            recorder.record(
                recorder.statement(f"select id from hidden where code = '{SECRET}{number}'"),
                recorder.statement("select random(), id from tasks where title <> ?", SECRET),
                name="/mixed",
            )
        )
        page = Page(app, secrets[-1])
    app.sql("update tasks set title = 'Jam'")
    assert page.last_reason() == "changed"

    route = console.route("/mixed")
    unfollowed, coarse = route["statements"]
    assert (unfollowed["precision"], "from hidden" in unfollowed["sql"]) == ("unfollowed", True)
    assert "recordings.tables" in unfollowed["cause"] + unfollowed["fix"]
    assert coarse["precision"] != "unfollowed" and coarse["fix"]
    assert (route["unfollowed_statements"], route["coarse_statements"]) == (1, 1)
    assert app.log().count(NOT_FOLLOWED) == 1
    assert app.metric("recordings_unfollowed_total") == 3
    shown = json.dumps(route) + console.get("activity").text + app.log() + app.metrics()
    assert [secret for secret in secrets if secret in shown] == []


@any_database
def test_a_write_to_rows_that_cannot_be_compared_names_the_statement(app):
    console = Console(app)
    app.sql(f"{SERIES} insert into tasks select id + 2, 7, 'Tea', 0 from series")
    statements = {
        "/large": {"sql": f"select random() from tasks where title <> '{SECRET}'"},
        "/unbound": {"sql": console.recorder.statement(TASKS, 1)["sql"]},
    }
    console.follow(*statements.values())
    ids = [console.recorder.record(statement, name=name) for name, statement in statements.items()]
    pages = [Page(app, recording_id) for recording_id in ids]
    app.sql("update tasks set title = 'Rice' where id = 2")
    assert [page.reason() for page in pages] == ["changed"] * 2
    large, unbound = (console.advice(name)["Rows cannot be compared"] for name in statements)
    assert "tasks" in large["statement"] and SECRET not in large["statement"]
    assert unbound["text"].startswith("Every write to `tasks`")
    assert console.route("/unbound")["statements"][0]["precision"] == "tables"


@only("sqlite")
def test_causes_are_ranked_by_the_refetches_that_have_changed_nothing(app):
    console = Console(app)
    console.follow(console.recorder.statement(USER, 1))
    for change, count in [("name = 'bo'", 6), ("visits = 1", 4)]:
        pages = [console.recorder.view(USER, 1, name="/me", duration_ms=1) for _ in range(count)]
        app.sql(f"update users set {change}")
        assert {page.reason() for page in pages} == {"changed"}
    idle = console.recorder.view(USER, 1, name="/me")
    for page in [*pages[:3], pages[0], idle]:
        console.report_unchanged(page)

    causes = console.route("/me")["causes"]
    counts = [(c["columns"], c["refetches"]["total"], c["unchanged"]["total"]) for c in causes]
    assert counts == [(["visits"], 4, 3), (["name"], 6, 0)]
    assert "Needless refetches" not in console.advice("/me")
    console.report_unchanged(pages[3])
    assert console.advice("/me")["Needless refetches"]["fix"] == 'ignore = ["users.visits in /me"]'
    app.sql("update users set visits = 2")
    assert idle.reason() == "changed"


@only("sqlite")
def test_one_setting_has_the_needless_columns_of_all_routes(app):
    console = Console(app, 'ignore = ["hidden"]')
    console.follow(console.recorder.statement(USER, 1))
    console.refetch("/a", "visits = 1", is_shown=False)
    console.refetch("/a", "name = 'bo'", is_shown=False)
    console.refetch("/b", "visits = 2", is_shown=False)
    console.refetch("/b", "visits = 3, name = 'cy'", is_shown=True)
    assert console.routes()["/b"]["unchanged"]["total"] == 3
    advice = console.get("activity").json()["ignore_advice"]
    assert "`users.visits` (6)" in advice["text"]
    entries = ["hidden", "users.name in /a", "users.visits in /a", "users.visits in /b"]
    assert tomllib.loads(advice["fix"]) == {"ignore": entries}
    console.configure(advice["fix"])
    assert console.get("activity").json()["ignore_advice"] is None


@only("sqlite")
def test_a_page_that_follows_frequent_writes_is_not_restless(app):
    console = Console(app)
    console.follow(console.recorder.statement(USER, 1))
    for visits in range(1, 31):
        page = console.recorder.view(USER, 1, name="/me", duration_ms=1)
        app.sql(f"update users set visits = {visits}")
        assert page.reason() == "changed"
        page.socket.socket.close()
    wait_for(lambda: console.route("/me")["open_pages"] == 0)
    route = console.route("/me")
    assert (route["changed"]["total"], route["is_restless"]) == (30, False)
    assert [advice["fix"] for advice in route["advice"] if advice["fix"]] == []


@only("sqlite")
def test_check_names_the_section_that_needs_a_database(app):
    app.sql(SCHEMA)
    (app.folder / "tidings.toml").write_text('[recordings]\nignore = ["users.visits"]')
    code, output = app.run("check")
    assert code != 0 and "tidings.toml:1: recordings: no database is configured" in output
    assert app.run("check", "--database", app.database)[0] == 0


@any_database
def test_delays_by_the_budget_and_cache_hits_have_advice(app):
    console = Console(app, "refetch_budget = 0.5")
    console.follow(console.recorder.statement(TASKS, 2))
    pages = [console.recorder.view(TASKS, 1, name="/slow", duration_ms=1000) for _ in range(2)]
    console.recorder.record(name="/cached", cache_hits=3)
    app.sql("update tasks set title = 'Jam' where id = 1")
    assert [page.reason() for page in pages] == ["changed"] * 2
    assert console.route("/slow")["delayed"]["total"] >= 1
    assert "only 0.5 s" in console.advice("/slow")["Delayed by the budget"]["text"]
    assert "3 hits" in console.advice("/cached")["A cache hides statements"]["text"]


@only("sqlite")
def test_a_route_whose_pages_never_have_a_statement_is_reported_once(app):
    console = Console(app)
    recorder = console.recorder
    recorder.record(recorder.statement(TASKS, 1), name="/sometimes")
    for name in ["/rare", *["/empty", "/sometimes", "/cached"] * 11]:
        recorder.record(name=name, cache_hits=int(name == "/cached"))

    def reported():
        return [name for name in console.routes() if "No statements" in console.advice(name)]

    assert reported() == ["/empty"]
    logged = wait_for(lambda: re.findall(r"(/\w+): No recording of this route", app.log()))
    assert logged == ["/empty"]
    console.configure(console.advice("/empty")["No statements"]["fix"])
    assert reported() == []


@only("sqlite")
def test_routes_and_statements_are_bounded_and_need_a_console_token(app):
    app.expected_warnings.append(NOT_FOLLOWED)
    console = Console(app, 'tables = ["tasks"]')
    recorder = console.recorder
    columns = ", ".join(["code"] * 500)
    statements = [{"sql": f"select id as h{number}, {columns} from hidden"} for number in range(30)]
    Page(app, recorder.record(*statements, name="/many"))
    sizes = [len(statement["sql"]) for statement in console.route("/many")["statements"]]
    assert len(sizes) == 20 and max(sizes) <= 2001

    for number in range(209):
        recorder.record(name=f"/tasks/{number}")
    socket = Socket(app)
    assert Page(app, "unavailable", socket).reason() == "expired"
    routes = console.routes()
    assert len(routes) == 202
    assert routes["(other routes)"]["requests"]["total"] == 10
    assert routes["(unknown recordings)"]["expired"]["total"] == 1
    assert "/tasks" not in app.metrics()

    assert console.get("route", name="/tasks/208").status_code == 404
    for headers, status in [({}, 401), (recorder.headers, 403)]:
        assert app.http.get("/v1/console/route?name=/many", headers=headers).status_code == status


@only("postgres")
def test_without_a_file_doctor_names_the_tables_that_tidings_dev_cannot_follow(app):
    app.sql("create table post_tags (post_id integer, tag_id integer)")
    app.env |= {f"TIDINGS_SERVE_{name}": "127.0.0.1:0" for name in ["HTTP", "MARK"]}
    _, output = app.run("doctor", "--database", app.database, "--admin", "127.0.0.1:0")
    assert 'ALTER TABLE "public"."post_tags" REPLICA IDENTITY FULL' in output
