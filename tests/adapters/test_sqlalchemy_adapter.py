"""`tidings.sqlalchemy.live`, with SQLAlchemy's own result as the oracle, and `Client.live`."""

import asyncio
import enum
import json
import uuid
from datetime import UTC, datetime
from functools import partial

import pytest
import sqlalchemy as sa
import tidings
from live import only
from orm_oracle import (
    ROW_SECURITY,
    SET_CLAIMS,
    TENANT,
    USER,
    Writer,
    as_javascript,
    assert_lists_share_a_plan,
    assert_stays_equal,
    await_rows,
    row_mapper,
    serve,
)
from sqlalchemy import event, orm, select
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy_tracker import (
    PORTABLE,
    POSTGRES,
    Base,
    Issue,
    Person,
    assigned_issues,
    ids,
    issues,
    people,
)
from tidings import UnsupportedQuery
from tidings import sqlalchemy as adapter
from tidings.orm.statement import _default_client


class Orm:
    def __init__(self, engine):
        self.engine = engine

    def insert(self, table, id, values):
        self.commit(Base.metadata.tables[table].insert().values(id=id, **values))

    def update(self, table, id, values):
        self.commit(Base.metadata.tables[table].update().filter_by(id=id).values(values))

    def delete(self, table, id):
        self.commit(Base.metadata.tables[table].delete().filter_by(id=id))

    def commit(self, statement):
        with self.engine.begin() as connection:
            connection.execute(statement)


def url(app, postgres="psycopg", sqlite="pysqlite"):
    if app.is_postgres:
        return app.database.replace("postgres:", f"postgresql+{postgres}:")
    return f"sqlite+{sqlite}:///{app.folder}/app.db"


@pytest.fixture(scope="module")
def rows_of(js_client):
    with row_mapper(js_client) as rows_of:
        yield rows_of


@pytest.fixture
def session(app):
    if app.is_postgres:
        app.sql(f"alter database {app.db.info.dbname} set timezone = 'Etc/UTC'")
    engine = sa.create_engine(url(app))
    Base.metadata.create_all(engine)
    app.writer = Writer(Orm(engine))
    with orm.Session(engine) as session:
        yield session
    engine.dispose()


@pytest.fixture
def live(app, session):
    with serve(app) as client:
        yield partial(adapter.live, bind=session, client=client, user=USER)


def encode(value):
    if isinstance(value, Base):
        return {name: member for name, member in vars(value).items() if name[0] != "_"}
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, datetime) and value.tzinfo:
        value = value.astimezone(UTC)
    return value.isoformat() if hasattr(value, "isoformat") else str(value)


def result(bind, statement):
    rows = [
        row[0] if isinstance(row[0], Base) else row._asdict() for row in bind.execute(statement)
    ]
    return json.loads(json.dumps(rows, default=encode))


def test_a_view_finds_the_server_in_its_environment(app, session, live, rows_of, monkeypatch):
    monkeypatch.setenv("TIDINGS_URL", app.url)
    monkeypatch.setenv("TIDINGS_TOKEN", app.sql_token)
    _default_client.cache_clear()
    assigned = issues(Issue.id, Issue.title, Person.login).join(Issue.assignee)

    def expected(_name):
        with session:
            return result(session, assigned)

    assert_stays_equal(app, assigned_issues(session, Person(id=USER)), expected, rows_of, 1)


def test_long_lists_stay_equal_and_all_lengths_share_a_plan(app, session, live, rows_of):
    titles = issues(Issue.id, Issue.title)

    def by_ids(ids):
        return titles.where(Issue.id.in_(ids))

    def by_keys(keys):
        return titles.where(sa.tuple_(Issue.id, Issue.project).in_(keys))

    def expected(statement):
        with session:
            return result(session, statement)

    assert_lists_share_a_plan(app, live, by_ids, {by_keys: 1000}, expected, rows_of)


def test_statements_stay_equal_under_random_writes(app, session, live, rows_of):
    statements = PORTABLE | (POSTGRES if app.is_postgres else {})
    queries = {name: live(statement) for name, statement in statements.items()}
    assert queries["top"]["plan"] == "incremental"

    def expected(name):
        with session:
            return result(session, statements[name])

    assert_stays_equal(app, queries, expected, rows_of)

    app.stop()
    for name, statement in statements.items():
        query = live(statement)
        session.close()
        assert query["stale"]
        assert as_javascript(rows_of(query)) == as_javascript(expected(name)), name
    assert rows_of(live(ids, bind=session.bind)) == result(session, ids)
    with pytest.raises(UnsupportedQuery, match="Reversed converts"):
        live(select(sa.type_coerce(Issue.title, Reversed).label("a")))


def test_other_drivers_and_binds(app, live, rows_of):
    names = ["entity", "expanding in", "times", "arithmetic", "json filter"]
    names += ["any", "contains", "bytes"] if app.is_postgres else []
    statements = {name: (PORTABLE | POSTGRES)[name] for name in names}

    async def compare_async():
        engine = create_async_engine(url(app, "asyncpg", "aiosqlite"), poolclass=sa.NullPool)
        async with AsyncSession(engine) as session:
            for name, statement in statements.items():
                query = await adapter.live_async(statement, **live.keywords | {"bind": session})
                expected = await session.run_sync(result, statement)
                assert as_javascript(rows_of(query)) == as_javascript(expected), name
            async with tidings.AsyncClient(app.url, app.sql_token) as client:
                assert "stale" not in await adapter.live_async(ids, session, client=client, user=1)
                app.stop()
                query = await adapter.live_async(ids, session, client=client, user=1)
            assert (query["stale"], rows_of(query)) == (True, await session.run_sync(result, ids))
            await session.execute(sa.delete(Issue))
            with pytest.raises(UnsupportedQuery, match="open transaction has written"):
                await adapter.live_async(ids, **live.keywords | {"bind": session})

    engine = sa.create_engine(url(app, "psycopg2"))
    with engine.connect() as connection:
        for name, statement in statements.items():
            rows = rows_of(live(statement, bind=engine))
            assert as_javascript(rows) == as_javascript(result(connection, statement)), name
    engine.dispose()
    asyncio.run(compare_async())


class Reversed(sa.TypeDecorator):
    impl = sa.Text
    cache_ok = True

    def process_result_value(self, value, dialect):
        return value[::-1]


class Account(Base):
    __tablename__ = "account"
    __mapper_args__ = {"polymorphic_on": "kind"}
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    kind: orm.Mapped[str]
    _pin: orm.Mapped[str] = orm.mapped_column("pin")


class Savings(Account):
    __mapper_args__ = {"polymorphic_identity": "savings"}


def test_what_would_differ_is_refused(app, session, live):
    for statement, message in [
        (select(Issue, Person.login).join(Person), "selected alone"),
        (select(Issue).options(orm.joinedload(Issue.assignee)), "relationship"),
        (select(Person).options(orm.selectinload(Person.issues)), "relationship"),
        (select(Account), "depend on its subclass"),
        (select(Savings), "private _pin"),
        (select(orm.Bundle("pair", Issue.id, Issue.title)), "bundle"),
        (select(sa.type_coerce(Issue.title, Reversed).label("a")), "'a': Reversed converts"),
        (select(sa.literal(b"1", sa.PickleType).label("a"), Issue.id), "pickle"),
        (select(Person.id, sa.literal_column("name, id")), "3 columns"),
        (select(Person).from_statement(sa.text("select * from person").columns()), "columns"),
        *([] if app.is_postgres else [(ids.where(Issue.title.regexp_match("a")), "regexp")]),
    ]:
        with pytest.raises(UnsupportedQuery, match=message):
            live(statement)
    with pytest.raises(TypeError, match="needs a select"):
        live(sa.delete(Issue).returning(Issue.id))

    session.add(Person(id=4, login="pending", password=""))
    with pytest.raises(UnsupportedQuery, match="open transaction has written"):
        live(people)
    session.commit()
    assert len(live(people)["rows"]) == 4

    event.listen(session, "do_orm_execute", lambda state: state.invoke_statement().freeze()())
    with pytest.raises(UnsupportedQuery, match="event listener"):
        live(people)


@only("sqlite")
def test_filters_that_listeners_add_are_kept(app, session, live, rows_of):
    @event.listens_for(session, "do_orm_execute")
    def restrict_to_project(state):
        criteria = orm.with_loader_criteria(Issue, Issue.project == session.info["project"])
        state.statement = state.statement.options(criteria)

    @event.listens_for(session.bind, "before_cursor_execute", retval=True)
    def hide_done(connection, cursor, sql, params, context, many):
        return sql.replace("ORDER BY", "AND NOT done ORDER BY"), params

    event.listen(session.bind, "handle_error", lambda context: RuntimeError(), retval=True)
    statement = issues(Issue.project, Issue.done)
    for project in [1, 2]:
        session.info["project"] = project
        rows = rows_of(live(statement))
        assert rows == result(session, statement)
        assert {tuple(row.values()) for row in rows} == {(project, False)}


@only("postgres")
def test_the_connections_schema_and_role_apply(app, session, live, rows_of):
    role = f"reader_{uuid.uuid4().hex}"
    app.sql(ROW_SECURITY.format(role=role) + TENANT)
    translated = session.bind.execution_options(schema_translate_map={None: "acme"})
    assert rows_of(live(people, bind=translated)) == [{"name": "of acme"}]
    session.execute(sa.text("set local search_path = acme, public"))
    assert rows_of(live(people)) == [{"login": "of acme"}]

    assert rows_of(live(ids)) == result(session, ids), "the connection's role is exempt"
    session.execute(sa.text(f"set local role {role}"))
    session.execute(sa.text(SET_CLAIMS))
    assert {row["project"] for row in rows_of(live(issues(Issue.project)))} == {2}


def test_raw_sql(app, live, rows_of):
    client = live.keywords["client"]
    length = "length($2::bytea)" if app.is_postgres else "length($2)"
    sql = f"select name, {length} as n from person where id + 9007199254740992 = $1"
    query = client.live(sql, [2**53 + 1, b"\0\xff"], public=True, connection={})
    assert rows_of(query) == [{"name": "ann", "n": 2}]
    for options, message in [
        ({}, "not signed in"),
        ({"user": None}, "not signed in"),
        ({"public": "no"}, "not signed in"),
        ({"user": 1, "public": True}, "not both"),
        ({"user": Person()}, "must be an ID"),
        ({"user": 1, "ttl": 5}, "unexpected keyword argument 'ttl'"),
        ({"user": 1, "params": {"id": 1}}, "must be a list"),
        ({"user": 1, "params": [datetime.min]}, "pass it as a string"),
    ]:
        with pytest.raises((TypeError, ValueError), match=message):
            client.live(sql, **options)


def test_the_current_time_advances_with_refresh(app, live):
    now = datetime.now(UTC)
    statements = [
        ids.where(Issue.id > 16, Issue.created <= time) for time in [now, now.replace(tzinfo=None)]
    ]
    queries = [live(statement, refresh="1s") for statement in statements]
    app.writer.write_issue(17)
    app.writer.orm.update("issue", 17, {"created": datetime.now(UTC)})
    for query in queries:
        await_rows(app, query, [{"id": 17}])


@only("sqlite")
def test_code_that_runs_when_an_entity_is_loaded_is_refused(app, live):
    def hide(*_):
        pass

    entities = select(Issue).options(orm.load_only(Issue.title))
    live(entities)
    for target, name in [(Issue, "load"), (orm.Session, "loaded_as_persistent")]:
        event.listen(target, name, hide)
        try:
            live(ids)
            with pytest.raises(tidings.UnsupportedQuery, match=f"`{name}` .*allow_load_hooks"):
                live(entities)
            assert live(entities, allow_load_hooks=True)["rows"]
        finally:
            event.remove(target, name, hide)
