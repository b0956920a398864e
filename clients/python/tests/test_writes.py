"""`Tidings-Wrote` where an ORM session of Flask or FastAPI commits late, or fails to."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import flask
import httpx
import pytest
import sqlalchemy as sa
from fastapi import BackgroundTasks, FastAPI
from fastapi.testclient import TestClient
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column
from tidings import asgi, wsgi

View = Callable[[Session], object]


class Base(DeclarativeBase):
    pass


class Note(Base):
    __tablename__ = "notes"
    id: Mapped[int] = mapped_column(primary_key=True)
    parent: Mapped[int | None] = mapped_column(
        sa.ForeignKey("notes.id", deferrable=True, initially="DEFERRED")
    )


@pytest.fixture
def session(tmp_path: Path) -> Iterator[Session]:
    engine = sa.create_engine(f"sqlite:///{tmp_path}/notes.db")
    sa.event.listen(engine, "connect", lambda driver, _: driver.execute("pragma foreign_keys = 1"))
    Base.metadata.create_all(engine)
    with Session(engine) as session:
        yield session
    engine.dispose()


def post_to_flask(view: View, session: Session) -> httpx.Response:
    app = flask.Flask(__name__)
    app.wsgi_app = wsgi.LiveMiddleware(app.wsgi_app, post_reads=["*"])
    app.post("/")(lambda: str(view(session)))
    app.teardown_request(lambda _error: session.commit())
    return httpx.Client(transport=httpx.WSGITransport(app)).post("http://localhost/")


def post_to_fastapi(view: View, session: Session) -> httpx.Response:
    app = FastAPI()
    app.add_middleware(asgi.LiveMiddleware, post_reads=["*"])

    @app.post("/")
    def respond(tasks: BackgroundTasks) -> str:
        tasks.add_task(session.commit)
        return str(view(session))

    return TestClient(app).post("/")


def fail_to_commit(session: Session) -> None:
    session.add(Note(parent=7))
    with suppress(IntegrityError):
        session.commit()
    session.rollback()


@pytest.mark.parametrize("post", [post_to_flask, post_to_fastapi])
@pytest.mark.parametrize(
    ("view", "wrote", "rows"),
    [
        (lambda session: session.get(Note, 1), "0", 0),
        (lambda session: session.add(Note()), None, 1),
        (lambda session: [session.add(Note()), session.flush()], None, 1),
        (lambda session: [session.add(Note()), session.commit()], "1", 1),
        (fail_to_commit, None, 0),
    ],
    ids=["read", "unflushed", "uncommitted", "committed", "failed commit"],
)
def test_only_what_is_settled_before_the_headers_is_reported(
    post: Callable[[View, Session], httpx.Response],
    view: View,
    wrote: str | None,
    rows: int,
    session: Session,
) -> None:
    response = post(view, session).raise_for_status()
    assert response.headers.get("Tidings-Wrote") == wrote
    assert session.query(Note).count() == rows
