"""`Tidings-Wrote: 0` where SQLAlchemy's applications differ from others. It needs no Tidings."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import sqlalchemy as sa
from flask import Flask, session
from flask_session import Session
from flask_sqlalchemy import SQLAlchemy
from tidings.wsgi import LiveMiddleware, record


@pytest.mark.parametrize(
    ("action", "expected"),
    [("session", "0"), ("unflushed", None), ("thread", None), ("manual", None)],
)
def test_what_counts_as_a_write(tmp_path: Path, action: str, expected: str | None) -> None:
    app = Flask(__name__)
    app.config["SQLALCHEMY_DATABASE_URI"] = f"sqlite:///{tmp_path}/app.db"
    db = SQLAlchemy(app)
    app.config.update(SESSION_TYPE="sqlalchemy", SESSION_SQLALCHEMY=db)
    Session(app)
    app.wsgi_app = LiveMiddleware(app.wsgi_app)

    class Note(db.Model):
        id = sa.Column(sa.Integer, primary_key=True)

    def insert(engine: sa.Engine) -> None:
        with engine.begin() as connection:
            connection.execute(sa.insert(Note))

    @app.post("/")
    def submit() -> str:
        match action:
            case "session":
                session["_flashes"] = [("error", "too short")]
            case "unflushed":
                db.session.add(Note())
            case "thread":
                with ThreadPoolExecutor() as pool:
                    pool.submit(insert, db.engine).result()
            case "manual":
                record("delete from note")
        return "done"

    with app.app_context():
        db.create_all()
    response = app.test_client().post("/")
    assert (response.text, response.headers.get("Tidings-Wrote")) == ("done", expected)
    assert ("Set-Cookie" in response.headers) == (action == "session")
