"""An operator finds a slow or costly query from the log, the metrics and `/queries`."""

import re

from live import Client, any_database, only
from read_counts import reads
from shape_clients import Log
from test_handles import Backend
from waiting import PATIENCE_S, wait_for

TEAMS = range(1, 25)
SCHEMA = f"""
create table tasks (id integer primary key, team integer, title text);
create table notes (id integer primary key, task integer);
create table words (id integer primary key, word text);
create table members (team integer, name text, primary key (team, name));
create index tasks_team on tasks (team);
insert into tasks values {", ".join(f"({team}, {team}, 'task {team}')" for team in TEAMS)};
insert into members select id, 'ann' from tasks;
insert into members select id, 'bob' from tasks
"""
FLAGGED = """select t.id from tasks t
    where t.team = :team and exists (select 1 from words w where t.title like w.word)"""
CONFIG = f"""
[live]
tables = ["tasks"]
[entities.task]
table = "tasks"
shape = "true"
[queries.titles]
sql = "select id, title from tasks where team = :team"
policy = "true"
[queries.board]
sql = '''select t.id, (select count(*) from notes n where n.task = t.id) as notes
    from tasks t where t.team = :team'''
policy = "true"
[queries.flagged]
sql = '''{FLAGGED}'''
policy = "true"
[queries.gated]
sql = '''{FLAGGED}'''
policy = "exists (select 1 from members m where m.team = :team and m.name = claims.sub)"
"""


def start(app, config=CONFIG, slow_read_ms=PATIENCE_S * 1000):
    app.env["TIDINGS_DATABASE_SLOW_READ_MS"] = str(slow_read_ms)
    app.sql(SCHEMA)
    app.start(config)


def get_stats(app, **headers):
    return app.http.get(f"{app.admin}/queries", headers={"Connection": "close"} | headers)


def stats(app):
    return {query["name"]: query for query in get_stats(app).json()["queries"]}


def samples(app, name):
    """The samples of `tidings_query_NAME` that are not 0, by their label values."""
    found = re.findall(rf"^tidings_query_{name}\{{(.*)\}} (.*)", app.metrics(), re.MULTILINE)
    return {
        " ".join(re.findall(r'"(.*?)"', labels)): float(value)
        for labels, value in found
        if float(value)
    }


def warnings(app, text):
    return re.findall(rf"WARN.*{text}.*", app.log())


def test_a_missing_index_is_found_from_the_log_and_ranks_first(app):
    start(app, slow_read_ms=1)
    app.sql("""with recursive n(id) as (select 1 union all select id + 1 from n where id < 400)
        insert into notes select a.id * 400 + b.id, -1 from n a, n b""")
    app.rows("titles?team=1")
    for team in TEAMS[:5]:
        app.rows(f"board?team={team}")
    app.rows("board?team=987654")

    costliest = next(iter(stats(app).values()))
    assert costliest["name"] == "board" and "from notes" in costliest["sql"]
    assert costliest["database_seconds"] > costliest["slowest_read_seconds"] >= 0.001
    seconds = samples(app, "database_seconds_total")
    assert max(seconds, key=seconds.get) == "board"
    assert samples(app, "slow_reads_total")["board"] > 1
    [line] = warnings(app, 'slow query.*query="board"')
    assert re.search(r"duration_ms=\d+ results=1$", line)
    code, output = app.run(*re.search(r"`tidings (query .*?)`", line)[1].split())
    assert code == 0 and "no index finds the rows of `notes`" in output
    assert "987654" not in app.log() + get_stats(app).text


@any_database
def test_a_table_whose_commits_hit_all_results_is_named(app):
    start(app)
    names = ["titles", "board", "flagged", "gated"]
    ann = Client(app, *(f"{name}?team={team}" for name in names for team in TEAMS), sub="ann")
    bob = Client(app, *(f"gated?team={team}" for team in TEAMS), sub="bob")
    bob.settle()
    ann.settle()
    commits = 7
    for number in range(1, commits + 1):
        app.sql(f"insert into notes values ({number}, 1)")
        app.sql(f"insert into words values ({number}, 'task {number}')")
        ann.settle()

    count = len(TEAMS)
    wide = {"flagged words": commits, "gated words": commits}
    assert samples(app, "wide_commits_total") == wide
    caused = {name: commits * count for name in wide} | {"board notes": commits}
    assert samples(app, "table_reads_total") == caused
    lagged = {name.split()[0]: total for name, total in caused.items()}
    assert samples(app, "lag_seconds_count") == lagged
    assert samples(app, "lag_seconds_bucket")["+Inf board"] == commits
    unchanged = dict.fromkeys(["flagged", "gated"], commits * (count - 1))
    assert samples(app, "unchanged_reads_total") == unchanged
    assert sum(samples(app, "reads_total").values()) == reads(app)
    open_now = dict.fromkeys(names, count) | {"gated": 2 * count}
    assert samples(app, "results") == samples(app, "subscribers") == open_now

    assert len(warnings(app, "costly query")) == 2
    [line] = warnings(app, "tidings query explain flagged")
    assert line.endswith(f'query="flagged" table="words" results={count}')
    assert "`words w` can cause a read of all results" in app.run("query", "explain", "flagged")[1]
    ann.socket.close()
    wait_for(lambda: samples(app, "subscribers") == {"gated": count})


def test_the_last_error_has_no_value_and_only_this_machine_sees_it(app):
    # Both databases quote the title in their message.
    value = "title::regclass::text" if app.is_postgres else "json_extract('{}', title)"
    broken = f"""[queries.broken]
        sql = "select id, {value} as value from tasks where id = :id"
        policy = "true"
        """
    start(app, broken)
    app.sql("update tasks set title = 'hunter2' where id = 1")
    assert app.get("broken?id=hunter2").status_code == 400
    assert stats(app)["broken"]["last_error"] is None
    app.expected_warnings.append('could not run the query name="broken"')
    assert app.get("broken?id=1").json()["error"]["code"] == "query-failed"
    assert "could not run the statement" in stats(app)["broken"]["last_error"]["message"]
    assert samples(app, "failures_total") == {"broken": 1}
    assert "hunter2" not in get_stats(app).text + app.metrics() + app.log()
    assert len(warnings(app, 'could not run the query name="broken"')) == 1
    assert get_stats(app, Forwarded="for=192.0.2.1").status_code == 404


def test_a_read_that_times_out_counts_as_database_time(app):
    endless = """[queries.endless]
        sql = '''with recursive n(id) as (select id from tasks where id = 1
            union all select id from n) select count(*) as total from n'''
        policy = "true"
        """
    app.env["TIDINGS_DATABASE_TIMEOUT_MS"] = "1000"
    start(app, endless, slow_read_ms=500)
    app.expected_warnings.append('could not run the query name="endless"')
    assert app.get("endless").json()["error"]["code"] == "query-failed"
    query = stats(app)["endless"]
    assert (query["reads"], query["slow_reads"], query["failures"]) == (0, 1, 1)
    assert query["database_seconds"] >= 0.5 and "timed out" in query["last_error"]["message"]


@only("sqlite")
def test_a_posted_query_is_shown_by_its_names_or_its_tables(app):
    app.configure(CONFIG.replace('tables = ["tasks"]', 'tables = ["*"]'))
    backend = Backend(app)
    start(app, None, slow_read_ms=1)
    app.sql("""with recursive n(id) as (select 1 union all select id + 1 from n where id < 400)
        insert into notes select a.id * 400 + b.id, 1 from n a, n b""")
    slow = "select count(*) from notes n join tasks t on t.id = n.task where t.team in ({})"

    def posted():
        [query] = [query for name, query in stats(app).items() if name.startswith("live:")]
        return query

    backend.live(slow.format("1, 987654"))
    assert posted()["title"] == "query on notes, tasks"
    assert re.fullmatch(r"[$?]1?", posted()["normalized_sql"].split(" in ")[1].strip("()"))
    assert warnings(app, 'slow query.*query="live:.* title="query on notes, tasks"')
    assert stats(app)["board"]["title"] is None

    for name in ["board", "board", 'a "b" \u202e']:
        backend.live(slow.format("1, 2, 3"), name=name)
    assert posted()["title"] == 'board, a "b" \u202e'
    _, output = app.run("doctor", "--admin", app.admin.removeprefix("http://"))
    assert rf'"board, a \"b\" \u{{202e}}" ({posted()["name"]}) is slow' in " ".join(output.split())

    for team in TEAMS:
        backend.live(slow.format("1, 2"), name=f"team {team}")
    assert posted()["title"] == 'board, a "b" \u202e, team 1, …'
    assert "team 1" not in app.metrics()


@only("sqlite")
def test_names_are_bounded_and_a_reload_resets_only_changed_queries(app):
    app.configure(CONFIG)
    backend = Backend(app)
    start(app)
    for number in range(103):
        backend.live(f"select id as id{number} from tasks where team = $1", 1, name="ids")
    backend.live("select id as id0 from tasks where team = $1", 2)
    for column in ["id", "team"]:
        assert Log(app, where=f"{column} = 2").ids() == [2]
    app.rows("titles?team=1")
    app.rows("board?team=1")

    counts = samples(app, "reads_total")
    posted = [name for name in counts if re.fullmatch("live:[0-9a-f]{12}", name)]
    assert sorted(counts.pop(name) for name in posted) == [1] * 99 + [2]
    assert counts == {"live:other": 3, "shape:task": 2, "titles": 1, "board": 1}
    other = stats(app)["live:other"]
    assert (other["title"], other["normalized_sql"]) == ("other posted queries", None)

    backend.reload(CONFIG.replace("select id, title", "select title, id"))
    after = stats(app)
    assert (after["titles"]["reads"], after["board"]["reads"]) == (0, 1)
    assert "select title, id" in after["titles"]["sql"]
    assert (after["shape:task"]["reads"], after["live:other"]["reads"]) == (2, 3)
