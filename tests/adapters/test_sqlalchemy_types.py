"""Every built-in type of SQLAlchemy, and values that psycopg2 writes into the SQL."""

import asyncio
import base64
import enum
import json
from datetime import date, time, timedelta, timezone
from decimal import Decimal

import pytest
import sqlalchemy as sa
from django.utils.duration import duration_iso_string
from live import only
from orm_oracle import (
    DURATIONS,
    START,
    TEXTS,
    USER,
    UUIDS,
    Writer,
    as_javascript,
    assert_followed_exactly,
    assert_stays_equal,
    row_mapper,
    serve,
)
from sqlalchemy import func, select
from sqlalchemy.dialects import postgresql as pg
from sqlalchemy.dialects import sqlite
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy_tracker import Base, Issue, ids
from test_sqlalchemy_adapter import Orm, encode, url
from tidings import UnsupportedQuery
from tidings import sqlalchemy as adapter

DRIVERS = ["psycopg", "psycopg2"]
LATER = START + timedelta(microseconds=120_007)
NAIVE = [value.replace(tzinfo=None) for value in (START, LATER)]
DAYS = [date(2026, 1, 31), date(2027, 1, 1)]
BYTES = [b"", b"\xfb\xff", bytes(range(256))]
PRICES = [Decimal("-7.50"), Decimal("0.00")]
DOCUMENTS = [{"a": [1.5, None]}, "7", False]
# The others overflow a `datetime`.
SHORT_DURATIONS = [duration for duration in DURATIONS if abs(duration.days) < 10**5]


class Colour(enum.Enum):
    red = 1


class Wait(sa.Interval):
    cache_ok = True


def ranges(lower, upper):
    unbounded = pg.Range(None, upper, bounds="(]")
    return [pg.Range(lower, upper), unbounded, pg.Range(lower, None), pg.Range(empty=True)]


def multiranges(lower, upper):
    return [[], [pg.Range(None, lower, bounds="()"), pg.Range(upper, None)]]


PORTABLE = [
    (sa.BigInteger, [2**53 + 1]),
    (sa.Boolean, [True, False]),
    (sa.Date, DAYS),
    (sa.DateTime, NAIVE),
    (sa.DateTime(timezone=True), [START, LATER]),
    (sa.Double, [0.1]),
    (sa.Enum(Colour), [Colour.red]),
    (sa.Float, [-2.5]),
    (sa.Integer, [0, -7]),
    (sa.Interval, SHORT_DURATIONS),
    (Wait(native=False), SHORT_DURATIONS),
    (sa.JSON, DOCUMENTS),
    (sa.LargeBinary, BYTES),
    (sa.Numeric(8, 2), PRICES),
    (sa.SmallInteger, [7]),
    *((kind, TEXTS) for kind in (sa.String, sa.Text, sa.Unicode, sa.UnicodeText, sa.CHAR(20))),
    (sa.Time, [time(0), LATER.time()]),
    (sa.Uuid, UUIDS),
    (sa.Uuid(as_uuid=False, native_uuid=False), [str(UUIDS[1])]),
]
SQLITE = [(sa.BINARY, BYTES), (sa.VARBINARY, BYTES)]
BOUNDS = {
    "INT4": (-1, 5),
    "INT8": (0, 2**40),
    "NUM": PRICES,
    "DATE": DAYS,
    "TS": NAIVE,
    "TSTZ": (START, LATER),
}
POSTGRES = [
    (pg.ARRAY(sa.Interval), [[], [*DURATIONS, None]]),
    (pg.ARRAY(sa.LargeBinary), [BYTES]),
    (pg.BIT(3), ["101"]),
    (pg.BIT(varying=True), ["10110"]),
    (pg.CIDR, ["192.0.2.0/24"]),
    (pg.CITEXT, ["Tea"]),
    (pg.DOMAIN("wait", sa.Interval()), DURATIONS),
    (pg.HSTORE, [{}, {"a": None}, dict(zip(TEXTS, reversed(TEXTS), strict=True))]),
    (pg.INET, ["192.0.2.1", "2001:db8::1/64"]),
    (pg.INTERVAL, DURATIONS),
    (pg.JSONB, DOCUMENTS),
    (pg.JSONPATH, ["$.a"]),
    (pg.MACADDR, ["08:00:2b:01:02:03"]),
    (pg.MACADDR8, ["08:00:2b:01:02:03:04:05"]),
    (pg.MONEY, ["1234.5"]),
    (pg.OID, [7]),
    (pg.REGCLASS, ["pg_class"]),
    (pg.REGCONFIG, ["english"]),
    (pg.TIME(timezone=True), [time(1, 2, 3, 4, timezone(timedelta(hours=h))) for h in (0, -5.5)]),
    (pg.TSQUERY, ["tea & cup"]),
    (pg.TSVECTOR, ["tea:1 cup:2"]),
    *((getattr(pg, f"{name}RANGE"), ranges(*pair)) for name, pair in BOUNDS.items()),
    *((getattr(pg, f"{name}MULTIRANGE"), multiranges(*pair)) for name, pair in BOUNDS.items()),
]


def print_value(value):
    if isinstance(value, bytes | memoryview):
        return base64.b64encode(value).decode()
    if isinstance(value, timedelta):
        return duration_iso_string(value)
    if isinstance(value, pg.Range):
        return {
            "lower": value.lower,
            "upper": value.upper,
            "bounds": "" if value.empty else value.bounds,
        }
    # Before SQLAlchemy 2.1, asyncpg returns its own class for bits.
    return value.as_string().replace(" ", "") if hasattr(value, "as_string") else encode(value)


def result(connection, statement):
    rows = [row._asdict() for row in connection.execute(statement)]
    connection.rollback()
    return json.loads(json.dumps(rows, default=print_value))


@pytest.fixture(scope="module")
def rows_of(js_client):
    with row_mapper(js_client) as rows_of:
        yield rows_of


def test_no_type_is_forgotten():
    tested = {type(sa.types.to_instance(kind)) for kind, _ in PORTABLE + SQLITE + POSTGRES}
    exported = [value for module in (sa, pg, sqlite) for value in vars(module).values()]
    kinds = [kind for kind in exported if isinstance(kind, type)]
    untested = {
        kind.__name__
        for kind in kinds
        if issubclass(kind, sa.types.TypeEngine)
        and not any(issubclass(kind, other) or issubclass(other, kind) for other in tested)
    }
    assert untested == {"PickleType", "TupleType"}


def test_every_type_arrives_as_documented(app, rows_of):
    types = PORTABLE + (POSTGRES if app.is_postgres else SQLITE)
    columns = [sa.Column(f"c{index}", kind) for index, (kind, _) in enumerate(types)]
    columns = [sa.Column("id", sa.Integer, primary_key=True), *columns]
    table = sa.Table("sample", sa.MetaData(), *columns)
    statement = select(table).order_by(table.c.id)
    if app.is_postgres:
        app.sql("create extension hstore; create extension citext")
        app.sql(f"alter database {app.db.info.dbname} set timezone = 'Etc/UTC'")
    engines = [sa.create_engine(url(app, name), poolclass=sa.NullPool) for name in DRIVERS]
    table.metadata.create_all(engines[0])

    def write():
        with engines[0].begin() as connection:
            connection.execute(table.insert())
            for at in range(len(DURATIONS)):
                row = [values[at % len(values)] for _, values in types]
                connection.execute(table.insert(), {f"c{at}": item for at, item in enumerate(row)})

    async def compare_async(client):
        engine = create_async_engine(url(app, "asyncpg", "aiosqlite"), poolclass=sa.NullPool)
        async with engine.connect() as connection:
            query = await adapter.live_async(statement, connection, client=client, user=USER)
            expected = await connection.run_sync(result, statement)
            assert as_javascript(rows_of(query)) == as_javascript(expected)

    write()
    app.writer = type("Writer", (), {"write": staticmethod(write)})
    with serve(app) as client, engines[0].connect() as connection:
        query = adapter.live(statement, connection, client=client, user=USER)
        assert_stays_equal(app, {"all": query}, lambda _: result(connection, statement), rows_of, 1)
        asyncio.run(compare_async(client))
        pickled = select(sa.type_coerce(table.c.id, sa.PickleType).label("a"))
        with pytest.raises(UnsupportedQuery, match="only Python can read a pickle"):
            adapter.live(pickled, connection, client=client, user=USER)

        # psycopg2 leaves a multirange as text, which SQLAlchemy cannot read.
        plain = [column for column in table.c if not isinstance(column.type, pg.AbstractMultiRange)]
        statement = statement.with_only_columns(*plain)
        expected = as_javascript(result(connection, statement))
        queries = [adapter.live(statement, engine, client=client, user=USER) for engine in engines]
        app.stop()
        queries += [adapter.live(statement, engine, client=client, user=USER) for engine in engines]
        for query in queries:
            assert as_javascript(rows_of(query)) == expected


def inlined_statements():
    def month():
        return func.to_char(Issue.created, "YYYY-MM-DD")

    def size():
        return sa.case((Issue.points > 3, "big"), else_="small")

    def counted(key):
        return select(key().label("key"), func.count()).group_by(key()).order_by(key())

    def where(sql, **values):
        return ids.where(sa.text(sql)).params(values)

    return {
        "concat": ids.add_columns(func.concat(Issue.state, " ", Issue.title).label("a")),
        "object": ids.add_columns(func.json_build_object("id", Issue.id, "a", None).label("a")),
        "grouped": counted(month).having(month() > "2026-01-30"),
        "grouped case": counted(size),
        "grouped member": counted(lambda: Issue.meta["kind"].as_string()),
        "distinct": select(month().label("day")).distinct().order_by(month()),
        "equal by chance": counted(size).where(
            Issue.state.in_(["open"]), ~Issue.title.in_(["open"])
        ),
        "optional": where(":id IS NULL OR ref = :id", id=str(UUIDS[1])),
        "two types": where(
            "concat(:word, '') = title OR state = :word OR title = :word", word="open"
        ),
        "interval": where("created > timestamp :at + interval ':n hours'", at="2026-01-31", n=9),
        "tuple": where("points IN :points", points=(1, 2, 3, 4, 5)),
        "position": select(Issue.id).order_by(sa.text(":n DESC")).params(n=1),
    }


@only("postgres")
def test_values_mean_what_they_do_as_literals(app, rows_of):
    app.sql(f"alter database {app.db.info.dbname} set timezone = 'Etc/UTC'")
    engine = sa.create_engine(url(app, "psycopg2"), poolclass=sa.NullPool)
    Base.metadata.create_all(engine)
    app.writer = Writer(Orm(engine))
    statements = inlined_statements()
    with serve(app, "[recordings]") as client, engine.connect() as connection:
        queries = {
            name: adapter.live(statement, connection, client=client, user=USER)
            for name, statement in statements.items()
        }
        assert_stays_equal(
            app, queries, lambda name: result(connection, statements[name]), rows_of, 1
        )
        compiled = [adapter._compile(connection, each, False) for each in statements.values()]
        assert_followed_exactly(app, [(statement.sql, statement.params) for statement in compiled])

        # These drivers bind their values, and SQLAlchemy casts them.
        bound = sa.create_engine(url(app), poolclass=sa.NullPool)
        query = adapter.live(statements["concat"], bound, client=client, user=USER)
        assert rows_of(query) == result(connection, statements["concat"])
