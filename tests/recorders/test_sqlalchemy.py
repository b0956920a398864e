"""What the SQLAlchemy recorder sends for each driver. The applications run in this process."""

import asyncio
import enum
import gc
import inspect
import json
import re
import time
import uuid
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

import httpx
import pytest
import sqlalchemy as sa
from harness import RECORD, TEAMS, Proxy
from sqlalchemy import orm
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.ext.asyncio import create_async_engine
from tidings.asgi import LiveMiddleware, follow
from tidings.gateway import engines
from tidings.recording import sessions

TEAM = TEAMS[0]
SQLITE = ["sqlite+pysqlite", "sqlite+aiosqlite"]
POSTGRES = [f"postgresql+{name}" for name in ["psycopg", "psycopg_async", "psycopg2", "asyncpg"]]


class Base(orm.DeclarativeBase):
    pass


class Note(Base):
    __tablename__ = "notes"
    id = sa.Column(sa.Integer, primary_key=True)
    team_id = sa.Column(sa.ForeignKey("teams.id"))
    title = sa.Column(sa.Text)


class Team(Base):
    __tablename__ = "teams"
    id = sa.Column(sa.Integer, primary_key=True)
    name = sa.Column(sa.Text)
    notes = orm.relationship(Note)


class Size(enum.Enum):
    SMALL = 1
    LARGE = 2


# Each column's type, a value to look for, and another.
SAMPLES = {
    "words": (sa.Text, "100% $1 ? é", "other"),
    "large": (sa.BigInteger, 2**62 + 1, 2**62),
    "price": (sa.Numeric(8, 2), Decimal("0.10"), Decimal("0.11")),
    "ratio": (sa.Double, 0.1, 0.2),
    "day": (sa.Date, date(2020, 1, 2), date(2020, 1, 3)),
    "naive": (sa.DateTime, datetime(2020, 1, 2, 3, 4, 5), datetime(2020, 1, 2, 8, 4, 5)),
    "aware": (
        sa.DateTime(True),
        datetime(2020, 1, 2, tzinfo=UTC),
        datetime(2020, 1, 3, tzinfo=UTC),
    ),
    "zoneless": (sa.DateTime(True), datetime(2020, 1, 2, 3), datetime(2020, 1, 2, 4)),
    "span": (sa.Interval, timedelta(1, 2), timedelta(1, 3)),
    "token": (sa.Uuid, uuid.UUID(int=1), uuid.UUID(int=2)),
    "data": (sa.LargeBinary, b"\0\xff", b"\0"),
    "size": (sa.Enum(Size, native_enum=False), Size.LARGE, Size.SMALL),
    "document": (sa.JSON().with_variant(JSONB, "postgresql"), [1], [2]),
}
samples = sa.Table(
    "samples",
    sa.MetaData(),
    sa.Column("id", sa.Integer, primary_key=True),
    *(sa.Column(name, kind) for name, (kind, _, _) in SAMPLES.items()),
)


class Site:
    """An ASGI application whose one view calls a function with a connection."""

    def __init__(self, driver, backend, runner):
        address = backend.app.database.partition(":")[2]
        url = f"{driver}:{address}" if backend.app.is_postgres else f"{driver}:///{address}"
        self.is_async = "async" in driver or "aio" in driver
        create = create_async_engine if self.is_async else sa.create_engine
        pool = sa.AsyncAdaptedQueuePool if self.is_async else sa.QueuePool
        self.engine = create(url, poolclass=pool, pool_size=1, max_overflow=0)
        self.backend = backend
        self.proxy = Proxy(backend, driver)
        self.runner = runner

    async def call(self, work):
        if not self.is_async:
            with self.engine.connect() as connection:
                return work(connection)
        async with self.engine.connect() as connection:
            return await connection.run_sync(work)

    def run(self, work):
        """Calls it outside of a request."""
        return self.runner.run(self.call(work))

    def record(self, work, engine=None):
        async def app(_scope, _receive, send):
            await self.call(work)
            await send({"type": "http.response.start", "status": 200})
            await send({"type": "http.response.body"})

        transport = httpx.ASGITransport(LiveMiddleware(app, engine or self.engine))
        client = httpx.AsyncClient(transport=transport, trust_env=False)
        response = self.runner.run(client.get("http://site/", headers=RECORD))
        recording_id = response.headers["Tidings-Recording"]
        return self.proxy.body(recording_id) | {"id": recording_id}

    def close(self):
        if inspect.isawaitable(disposal := self.engine.dispose()):
            self.runner.run(disposal)
        self.proxy.stop()


@pytest.fixture(params=SQLITE + POSTGRES)
def site(request, monkeypatch):
    name = "postgres_backend" if request.param in POSTGRES else "sqlite_backend"
    backend = request.getfixturevalue(name)
    with asyncio.Runner() as runner, monkeypatch.context() as patch:
        site = Site(request.param, backend, runner)
        patch.setenv("TIDINGS_URL", site.proxy.url)
        patch.setenv("TIDINGS_TIMEOUT_S", "60")
        patch.setenv("TZ", "America/New_York")
        patch.setattr(sessions, "DESCRIPTION_MAX_AGE_S", 3600)
        time.tzset()
        yield site
        site.close()
    time.tzset()


def drivers(*names):
    return pytest.mark.parametrize("site", names, indirect=True)


def read_notes(connection):
    return connection.execute(sa.select(Note.title).where(Note.id == TEAM)).all()


def last_connection(recording):
    return recording["connections"][recording["statements"][-1]["connection"]]


def test_the_server_finds_the_row_that_each_driver_found(site):
    def fill(connection):
        samples.create(connection, checkfirst=True)
        connection.execute(samples.delete())
        rows = [
            {"id": at} | {name: sample[at] for name, sample in SAMPLES.items()} for at in (1, 2)
        ]
        connection.execute(samples.insert(), rows)
        connection.commit()

    def read(connection):
        conditions = [samples.c[name] == value for name, (_, value, _) in SAMPLES.items()]
        conditions += [samples.c.id.in_([1, 2, 3]), samples.c.id.not_in([]), samples.c.id % 2 == 1]
        conditions.append(samples.c.zoneless < datetime.max)
        # These placeholders get no cast from SQLAlchemy.
        raw = ["day", "naive", "zoneless", "price"] if site.backend.app.is_postgres else []
        conditions += [sa.text(f"{name} = :raw_{name}") for name in raw]
        values = {f"raw_{name}": SAMPLES[name][1] for name in raw}
        assert connection.scalars(sa.select(samples.c.id).where(*conditions), values).all() == [1]

    site.run(fill)
    backend = site.backend
    # The first recording of a table that is not yet captured would be `unsure`.
    backend.subscribe(site.record(read)["id"])
    backend.settle()
    page = backend.subscribe(site.record(read)["id"])
    backend.app.sql("delete from samples where id = 2")
    backend.settle()
    assert "changed" not in page.reasons()
    backend.app.sql("delete from samples")
    assert page.last_reason() == "changed"


def test_raw_sql_batches_and_failures(site, caplog):
    def work(connection):
        connection.execute(
            sa.text("select id from notes where title like '%s' || :end"), {"end": "e"}
        )
        verbatim = {"no_parameters": True}
        connection.exec_driver_sql("select '%%' from teams", execution_options=verbatim)
        connection.execute(sa.insert(Note), [{"id": at, "title": "hunter2"} for at in (1, 2)])
        connection.execute(sa.insert(Note).returning(Note.id), [{"id": 3}, {"id": 4}])
        connection.commit()
        with pytest.raises(sa.exc.DBAPIError):
            connection.execute(sa.text("select absent from visits where id = :id"), {"id": 1})

    recording = site.record(work)
    site.backend.app.sql("delete from notes where id <= 4")
    texts = [re.sub(r"\$\d+(::\w+)?", "?", entry["sql"]) for entry in recording["statements"]]
    assert texts[:2] == [
        "select id from notes where title like '%s' || ?",
        "select '%%' from teams",
    ]
    assert all(text.startswith("INSERT INTO notes") for text in texts[2:4])
    assert texts[4:] == ["select absent from visits where id = ?"]
    assert [entry.get("params") for entry in recording["statements"]] == [["e"], [], *[None] * 3]
    # SQLite does not tell the rows of a statement with RETURNING in time.
    returned = 2 if site.backend.app.is_postgres else 1
    assert [entry["rows"] for entry in recording["statements"][2:4]] == [2, returned]
    assert "hunter2" not in json.dumps(recording)
    assert not caplog.messages


@drivers(*POSTGRES)
def test_a_setting_is_noticed_in_later_requests_and_inspections_are_rare(site, monkeypatch):
    inspections = []
    describe = engines.describe_session
    monkeypatch.setattr(
        engines, "describe_session", lambda *args: inspections.append(1) or describe(*args)
    )
    for _request in range(3):
        assert "changed" not in last_connection(site.record(read_notes))
    assert len(inspections) == 1

    def set_path(connection):
        connection.execution_options(isolation_level="AUTOCOMMIT")
        connection.execute(sa.text("set search_path = tenant"))
        read_notes(connection)

    for work in [set_path, read_notes]:
        described = last_connection(site.record(work))
        assert (described["search_path"], described["changed"]) == (["tenant"], True)


@drivers("postgresql+psycopg2")
@pytest.mark.parametrize("event", ["checkout", "begin", "before_cursor_execute"])
def test_a_listener_can_set_the_search_path_through_the_driver(site, event):
    path = []

    def set_path(connection, *_rest):
        driver = connection if event == "checkout" else connection.connection
        driver.cursor().execute(f"set search_path = {path[0]}")

    sa.event.listen(site.engine, event, set_path)
    for schema in ["public", "tenant"]:
        path[:] = [schema]
        assert last_connection(site.record(read_notes))["search_path"] == [schema]


@drivers("postgresql+psycopg2")
def test_a_leaked_connection_returns_to_its_pool(site):
    def leak(connection):
        connection.close()
        leaked = site.engine.connect()
        leaked.execute(sa.text("set local search_path = tenant"))
        read_notes(leaked)

    site.record(leak)
    gc.collect()
    assert site.engine.pool.checkedout() == 0


@drivers("postgresql+asyncpg")
def test_a_failed_inspection_leaves_the_transaction_usable(site, monkeypatch):
    monkeypatch.setattr("tidings.orm.connection._POSTGRES_STATE", "SELECT 1 / 0")
    recording = site.record(lambda connection: [read_notes(connection) for _read in range(2)])
    assert recording["max_age_s"] == 60


@drivers("sqlite+pysqlite")
def test_objects_from_before_the_request_are_followed_by_their_tables(site):
    def use_own_session(connection):
        with orm.Session(connection) as own:
            team = own.get(Team, TEAM)
            assert team.notes and own.get(Team, TEAM) is team

    assert "tables" not in site.record(use_own_session)
    with orm.Session(sa.create_engine(site.engine.url, poolclass=sa.NullPool)) as session:
        team = session.get(Team, TEAM)
        assert site.record(lambda _connection: session.get(Team, TEAM))["tables"] == ["teams"]
        assert team.notes
        query = sa.select(Team).where(Team.id == TEAM)
        recording = site.record(lambda _connection: session.scalar(query).notes)
        assert recording["tables"] == ["notes", "teams"]
        session.commit()
        recording = site.record(lambda _connection: session.get(Team, TEAM).notes)
        assert (len(recording["statements"]), recording.get("tables")) == (2, None)


@drivers("sqlite+pysqlite")
def test_only_engines_of_the_given_databases_are_recorded(site):
    other = sa.create_engine("sqlite://")
    assert site.record(read_notes, engine=other)["statements"] == []
    assert site.record(read_notes, engine=[other, sa.create_engine(site.engine.url)])["statements"]
    with pytest.raises(TypeError, match="found sessionmaker"):
        LiveMiddleware(None, orm.sessionmaker())


@drivers("sqlite+pysqlite")
def test_a_view_can_name_tables_and_an_age(site):
    table = sa.Table("rates", sa.MetaData(), schema="bank")
    recording = site.record(lambda _connection: follow(Team, table, "visits", max_age_s=9))
    assert (recording["tables"], recording["max_age_s"]) == (["bank.rates", "teams", "visits"], 9)
