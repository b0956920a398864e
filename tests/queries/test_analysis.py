"""What Tidings asks Postgres about a statement: its limits, its errors and its cost."""

import re
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from live import App, only
from postgres import Postgres
from test_handles import Backend, page, rows
from waiting import wait_for

pytestmark = only("postgres")

SCHEMA = """
create table teams (id int primary key, name text);
create table tasks (id int primary key, team int, title text);
create table notes (id int primary key);
insert into teams values (1, 'red');
insert into tasks values (1, 1, 'a');
"""
LIVE = '[live]\ntables = ["*"]\n'
JOIN = "select t.id, m.name as {} from tasks t join teams m on m.id = t.team where t.team = $1"
UNCONFIRMED = "Postgres cannot be asked what a query reads"
READER = """create function is_team(int, text) returns bool stable language plpgsql
    as 'begin return exists (select from teams where id = $1); end';
    create operator @@@ (function = is_team, leftarg = int, rightarg = text);"""


def start(app: App, config: str = "") -> Backend:
    app.configure(LIVE + config)
    backend = Backend(app)
    app.start()
    return backend


def declared(sql: str, extra: str = "") -> str:
    return f'[queries.wide]\nsql = "{sql}"\npolicy = "true"\n{extra}\n'


def wide(placeholders: list[str]) -> str:
    """Takes integers and strings in turn, in a form that is not a list."""
    pairs = zip(placeholders[::2], placeholders[1::2], strict=True)
    tests = " and ".join(f"(id <> {number} and title <> {text})" for number, text in pairs)
    return f"select id from tasks where {tests} order by id"


def detail(backend: Backend, sql: str, *params: object, **options: object) -> str:
    response = backend.post(sql, *params, **options)
    assert response.status_code == 400, response.text
    return response.json()["error"]["detail"]


@pytest.fixture
def role(app: App) -> str:
    role = f"user_{uuid.uuid4().hex}"
    app.sql(f"{SCHEMA} create role {role}; grant select on tasks, teams to {role}")
    return role


@pytest.mark.parametrize("has_role", [False, True])
def test_a_statement_with_more_than_100_parameters_is_live_and_audited(
    app: App, role: str, has_role: bool
) -> None:
    app.sql(READER)
    options = {"role": role} if has_role else {}
    names = [f"p{number}" for number in range(120)]
    values = [value for number in range(2, 62) for value in (number, f"t{number}")]
    config = declared(wide([f":{name}" for name in names]), f'row_security = "{role}"' * has_role)
    backend = start(app, config)
    query_string = "&".join(f"{name}={value}" for name, value in zip(names, values, strict=True))
    assert app.rows(f"wide?{query_string}", sub="ann") == [{"id": 1}]

    sql = wide([f"${number}" for number in range(1, 121)])
    client = page(app, backend.live(sql, *values, **options), sub="ann")
    app.sql("insert into tasks values (61, 1, 'a'), (70, 1, 't61'), (71, 1, 'a')")
    assert client.settle() == [[{"id": 1}, {"id": 71}]]
    hidden = sql.replace("title <> $120", "team @@@ $120")
    assert "`is_team()` may read tables" in detail(backend, hidden, *values, **options)


def test_parameters_of_pseudo_types_or_of_many_types_are_live(app: App) -> None:
    app.sql(SCHEMA + "".join(f"create domain d{number} as int;" for number in range(1, 111)))
    backend = start(app, declared("select id from tasks where id = int4in(:id)"))
    assert app.rows("wide?id=1") == [{"id": 1}]
    assert rows(backend.live("select id from tasks where id = int4in($1)", "1")) == [{"id": 1}]
    values = ", ".join(f"${number}::d{number}" for number in range(1, 111))
    sql = f"select id from tasks where id > greatest({values})"
    assert rows(backend.live(sql, *[0] * 110)) == [{"id": 1}]


def test_a_join_can_have_as_many_columns_as_postgres_allows(app: App) -> None:
    app.sql(SCHEMA)
    backend = start(app)
    columns = ",".join(f"name c{number}" for number in range(1663))
    client = page(app, backend.live(JOIN.replace("m.name as {}", columns), 1), sub="ann")
    app.sql("update teams set name = 'blue'")
    assert client.settle()[0][0]["c1662"] == "blue"


def test_only_a_missing_privilege_gives_the_advice_to_grant_it(app: App) -> None:
    login = f"login_{uuid.uuid4().hex}"
    app.sql(f"""{SCHEMA} create role {login} login replication; grant select on tasks to {login};
        revoke temp on database {app.db.info.dbname} from public;
        create publication tidings for table tasks with (publish_via_partition_root = false);
        grant create on database {app.db.info.dbname} to {login}""")
    app.database = app.database.replace("app@", f"{login}@")
    app.expected_warnings = [UNCONFIRMED]
    backend = start(app, declared("select id from tasks"))
    assert app.rows("wide") == [{"id": 1}]
    assert "GRANT TEMP" in app.log()
    advice = detail(backend, "select id from tasks")
    app.sql(advice[advice.index("GRANT TEMP") :])
    assert rows(backend.live("select id from tasks")) == [{"id": 1}]


def test_a_function_that_postgres_forbids_is_reported_in_its_words(app: App) -> None:
    app.sql(f"""{SCHEMA} create function forbid() returns event_trigger language plpgsql
            as $$ begin raise 'the schema is frozen'; end $$;
        create event trigger frozen on ddl_command_start when tag in ('CREATE FUNCTION')
            execute function forbid()""")
    app.expected_warnings = [UNCONFIRMED]
    backend = start(app, declared("select id from tasks"))
    assert app.rows("wide") == [{"id": 1}]
    for message in [app.log(), detail(backend, "select id from tasks")]:
        assert "the schema is frozen" in message
        assert "TEMP" not in message


def test_a_declared_query_can_have_a_constant_that_postgres_does_not_store(app: App) -> None:
    app.sql(SCHEMA)
    app.expected_warnings = [UNCONFIRMED]
    start(app, declared("select id from tasks where team::oid <> 'app'::regrole"))
    assert app.rows("wide") == [{"id": 1}]
    assert "regrole" in app.log()


@pytest.fixture
def log(app: App, cluster: Postgres) -> Path:
    """The log of Postgres, with every message that new sessions send."""
    app.sql(f"alter database {app.db.info.dbname} set log_min_duration_statement = 0")
    return Path(cluster.folder, "log")


def test_a_new_form_is_analysed_once_with_prepared_queries(app: App, log: Path) -> None:
    app.sql(SCHEMA)
    backend = start(app)
    backend.live(JOIN.format("first"), 1)
    backend.live(JOIN.format("second"), 1)
    start_offset = len(log.read_text())
    backend.live(JOIN.format("third"), 1)
    messages = re.split(r"duration: [\d.]+ ms  ", log.read_text()[start_offset:])
    walks = [message.split()[0] for message in messages if "regexp_matches(tree" in message]
    assert walks == ["bind", "execute"]
    lookups = [message.split()[0] for message in messages if "json_to_recordset" in message]
    assert lookups == ["bind", "execute"] * 4

    start_offset = len(log.read_text())
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: backend.live(JOIN.format("fourth"), 1), range(8)))
    assert log.read_text()[start_offset:].count("execute <unnamed>: create function") == 1


@pytest.mark.parametrize("step", ["create function.*notes", "ALTER PUBLICATION.*notes"])
def test_a_form_that_waits_for_a_lock_does_not_delay_another(app: App, step: str) -> None:
    app.sql(f"""{SCHEMA} create function hold() returns event_trigger language plpgsql
        set lock_timeout = 0 as $$ begin
            if current_query() ~ '^{step}' then perform pg_advisory_xact_lock(1); end if;
        end $$;
        create event trigger hold on ddl_command_start execute function hold()""")
    backend = start(app)
    backend.live(JOIN.format("first"), 1)
    app.sql("select pg_advisory_lock(1)")
    waiting = "select waitstart from pg_locks where objid = 1 and waitstart is not null"
    with ThreadPoolExecutor(1) as pool:
        held = pool.submit(backend.live, "select id from notes")
        wait = wait_for(lambda: app.select(waiting))
        assert rows(backend.live(JOIN.format("second"), 1)) == [{"id": 1, "second": "red"}]
        assert app.select(waiting) == wait
        app.sql("select pg_advisory_unlock(1)")
        assert rows(held.result()) == []
