"""SQLAlchemy models, and the statements that must stay equal to SQLAlchemy's own result."""

import enum
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from uuid import UUID

import sqlalchemy as sa
from orm_oracle import START, TITLES, UUIDS
from sqlalchemy import func, orm, select
from sqlalchemy.dialects.postgresql import ARRAY, JSONB, aggregate_order_by
from sqlalchemy.orm import Mapped, mapped_column
from tidings.sqlalchemy import live


class State(enum.Enum):
    open = 1
    closed = "Closed"


class Lowered(sa.TypeDecorator):
    impl = sa.Text
    cache_ok = True

    def process_bind_param(self, value, dialect):
        return value.lower()


class Base(orm.DeclarativeBase):
    pass


class Person(Base):
    __tablename__ = "person"
    id: Mapped[int] = mapped_column(primary_key=True)
    login: Mapped[str] = mapped_column("name", Lowered)
    password: Mapped[str] = mapped_column(deferred=True)
    issues: Mapped[list[Issue]] = orm.relationship(back_populates="assignee")


class Issue(Base):
    __tablename__ = "issue"
    id: Mapped[int] = mapped_column(primary_key=True)
    project: Mapped[int]
    title: Mapped[str]
    state: Mapped[State]
    done: Mapped[bool]
    points: Mapped[int] = mapped_column(sa.SmallInteger)
    big: Mapped[int] = mapped_column(sa.BigInteger)
    weight: Mapped[float | None]
    price: Mapped[Decimal] = mapped_column(sa.Numeric(8, 2))
    rate: Mapped[Decimal] = mapped_column(sa.Numeric(12, 8))
    created: Mapped[datetime] = mapped_column(sa.DateTime(timezone=True))
    due: Mapped[date | None]
    alarm: Mapped[time]
    ref: Mapped[UUID]
    meta: Mapped[dict] = mapped_column(sa.JSON().with_variant(JSONB, "postgresql"))
    assignee_id: Mapped[int | None] = mapped_column(sa.ForeignKey("person.id"))
    assignee: Mapped[Person] = orm.relationship(back_populates="issues")
    doubled = orm.column_property(points * 2)


def assigned_issues(session, user):
    """The sample of the manual."""
    statement = select(Issue.id, Issue.title, Person.login).join(Issue.assignee).order_by(Issue.id)
    return {"issues": live(statement.limit(50), session, user=user.id)}


def issues(*columns):
    return select(*columns).order_by(Issue.id)


def projects(*columns):
    return select(Issue.project, *columns).group_by(Issue.project).order_by(Issue.project)


def array_of(column):
    ordered = aggregate_order_by(column, Issue.id)
    return func.array_agg(ordered, type_=ARRAY(column.type)).label(column.key)


issue = Issue.__table__
person = Person.__table__
other = orm.aliased(Issue)
ids = issues(Issue.id)
people = select(Person.login).order_by(Person.id)
size = sa.case((Issue.points > 3, 10), else_=9).label("size")
totals = projects(func.sum(Issue.points).label("total")).cte()
latest = select(func.max(Issue.created)).where(Issue.assignee_id == Person.id).scalar_subquery()
rank = func.row_number().over(partition_by=Issue.project, order_by=[Issue.points, Issue.id])
ranked = select(Issue.id, Issue.state, rank.label("rank")).subquery()
points = select(Issue.points)
meta = sa.type_coerce(Issue.meta, JSONB)

PORTABLE = {
    "every type": select(issue).order_by(issue.c.id),
    "core join": select(issue.c.id, person.c.id, person.c.name).join(person).order_by(issue.c.id),
    "core count": select(func.count(), func.max(issue.c.due)).select_from(issue),
    "entity": issues(Issue),
    "entity deferred": select(Person).order_by(Person.id),
    "entity part": issues(Issue).options(orm.load_only(Issue.title), orm.lazyload("*")),
    "entity alias": select(other).where(other.done).order_by(other.id),
    "top": issues(Issue.id, Issue.title).where(Issue.project == 1).limit(5),
    "offset": ids.limit(4).offset(2),
    "only offset": ids.offset(3),
    "repeated column": issues(Issue.id, Issue.title, Issue.id),
    "outer join": issues(Issue.id, Person.id, Person.login).outerjoin(Issue.assignee),
    "self join": issues(Issue.id, other.title).join(other, other.id == Issue.points),
    "expanding in": ids.where(Issue.title.in_(TITLES[2:]), Issue.ref.in_(UUIDS[:2])),
    "tuple in": ids.where(sa.tuple_(Issue.project, Issue.done).in_([(1, True), (2, False)])),
    "empty in": ids.where(Issue.id.in_([])),
    "not in nothing": ids.where(Issue.id.not_in([])),
    "bind processor": people.where(Person.login.in_(["ANN", "Dee"])),
    "enum": ids.where(Issue.state == State.closed),
    "named parameter": ids.where(Issue.points > sa.bindparam("a.b")).params({"a.b": 2}),
    "text condition": ids.where(sa.text("points % :n = 0 or id = :n").bindparams(n=3)),
    "like": ids.where(Issue.title.contains("100%", autoescape=True) | Issue.title.ilike("IT's%")),
    "times": ids.where(Issue.created >= START + timedelta(hours=9), Issue.alarm < time(20)),
    "dates": ids.where((Issue.due > date(2026, 6, 1)) | Issue.due.is_(None)),
    "numbers": ids.where((Issue.price > Decimal("0.25")) & (Issue.weight < 0.2)),
    "large integer": ids.where(Issue.big == 2**53 + 1),
    "arithmetic": issues(
        (Issue.points % 3).label("remainder"),
        (Issue.points / 3).label("quotient"),
        (Issue.points * 1.5).label("scaled"),
        sa.type_coerce(Issue.price / 2, sa.Numeric(8, 2)).label("tie"),
        sa.type_coerce(Issue.weight, sa.Numeric(8, 0)).label("whole"),
        sa.type_coerce(Issue.price, sa.Float).label("float"),
    ),
    "condition": issues((Issue.weight > 0).label("heavy"), (Issue.title + "%").label("text")),
    "constants": ids.add_columns(sa.literal(UUIDS[1]).label("a"), sa.literal(START).label("b")),
    "grouped case": select(size, func.count()).group_by(size).order_by(size),
    "aggregates": projects(func.sum(Issue.price), func.avg(Issue.points), func.max(Issue.created)),
    "having": projects(func.sum(Issue.big)).having(func.count().filter(Issue.done) > 1),
    "subquery": people.add_columns(latest.label("latest")),
    "exists": people.where(Person.issues.any(Issue.points > 5)),
    "cte": issues(Issue.id, totals.c.total).join(totals, totals.c.project == Issue.project),
    "window": select(ranked).where(ranked.c.rank <= 2).order_by(ranked.c.id),
    "distinct": points.distinct().order_by(Issue.points),
    "union": sa.union_all(points.where(Issue.done), select(Person.id)).order_by("points"),
    "except": points.except_(points.where(Issue.done)).order_by("points"),
    "json": issues(Issue.meta["a"].label("a"), Issue.meta["kind"].as_string().label("kind")),
    "json filter": ids.where(Issue.meta["a", "n"].as_float() > 0.5),
    "criteria": ids.options(orm.with_loader_criteria(Issue, Issue.project == 2)),
}

POSTGRES = {
    "arrays": projects(array_of(Issue.created), array_of(Issue.state), array_of(Issue.rate)),
    "any": ids.where(Issue.points == sa.any_(sa.literal([1, 2, 3], sa.ARRAY(sa.Integer)))),
    "contains": ids.where(meta.contains({"kind": "bug"})),
    "untyped": issues(func.date_trunc("day", Issue.created), sa.extract("hour", Issue.created)),
    "interval": issues(sa.cast(Issue.created + timedelta(hours=-1.5), sa.DateTime).label("naive")),
    "bytes": ids.where(func.sha256(sa.literal(b"\0\xff")) != b"\1"),
}
