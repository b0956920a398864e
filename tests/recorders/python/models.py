"""The tables and queries that the applications for FastAPI and Flask share."""

import os
from contextlib import suppress
from datetime import datetime

from sqlalchemy import make_url, or_, select, text, update
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column
from texts import COMMITTED_WRITE, FAILING_WRITE, LITERAL_WRITES, UNDONE_WRITES

POOL = {"pool_size": 2, "max_overflow": 0}
PAGE = """
<head>{{ tidings_script() }}</head>
<main id="content" data-live>{{ name }}</main>
"""
USE_TENANT = text("SET LOCAL search_path = tenant, public")


class Base(DeclarativeBase):
    pass


class Team(Base):
    __tablename__ = "teams"
    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str]


class Note(Base):
    __tablename__ = "notes"
    id: Mapped[int] = mapped_column(primary_key=True)
    team_id: Mapped[int]
    title: Mapped[str]
    is_done: Mapped[bool]
    created_at: Mapped[datetime | None]


class Visit(Base):
    __tablename__ = "visits"
    id: Mapped[int] = mapped_column(primary_key=True)
    secret: Mapped[str]


class Counter(Base):
    __tablename__ = "counters"
    id: Mapped[int] = mapped_column(primary_key=True)
    views: Mapped[int]
    label: Mapped[str]


class Draft(Base):
    __tablename__ = "drafts"
    id: Mapped[int] = mapped_column(primary_key=True)
    title: Mapped[str]


SET_SECRET = update(Visit).where(Visit.id == 1).values(secret="hunter2")
WITH_VALUES = (
    Note.title.not_in(["it's ? $1 %s :a é", "x"]),
    or_(Note.is_done == True, Note.created_at == datetime(2020, 1, 2, 3, 4, 5)),  # noqa: E712
)


def database_url(driver):
    url = os.environ["DATABASE_URL"]
    if url.startswith("sqlite:"):
        return f"sqlite+{driver}:///{url.removeprefix('sqlite:')}"
    vendor = "mysql" if url.startswith("mysql:") else "postgresql"
    return make_url(url).set(drivername=f"{vendor}+{driver}")


def titles_of(team_id, *conditions):
    return select(Note.title).where(Note.team_id == team_id, *conditions).order_by(Note.id)


def write_literals(session):
    for sql in LITERAL_WRITES:
        session.execute(text(sql))
    session.commit()


def run_encoded(session: Session, encoded: str, is_caught: bool) -> None:
    with suppress(*[Exception] * is_caught):
        session.execute(text(bytes.fromhex(encoded).decode()))
    session.commit()


def undo_writes(session):
    session.execute(text(COMMITTED_WRITE))
    session.commit()
    session.execute(text(UNDONE_WRITES[0]))
    session.rollback()
    undo_to_savepoint(session)


def refuse_writes(session: Session) -> None:
    session.execute(text(UNDONE_WRITES[0]))
    session.rollback()
    with suppress(DBAPIError):
        session.execute(text(FAILING_WRITE))
    session.rollback()


def undo_to_savepoint(session: Session) -> None:
    with session.begin_nested() as savepoint:
        session.execute(text(UNDONE_WRITES[1]))
        savepoint.rollback()
    session.commit()


def try_draft(session, team_id):
    try:
        return {"title": session.get(Draft, team_id).title}
    except DBAPIError:
        return {"title": None}


def count_view(session, team_id):
    session.execute(update(Counter).filter_by(id=team_id).values(views=Counter.views + 1))
    session.commit()
    counter = session.get(Counter, team_id)
    return {"views": counter.views, "label": counter.label}
