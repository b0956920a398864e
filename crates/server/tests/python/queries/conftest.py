"""Runs each test on SQLite and on Postgres."""

import pytest
from live import App
from postgres import Postgres


@pytest.fixture(scope="session")
def cluster():
    postgres = Postgres()
    postgres.start()
    yield postgres
    postgres.stop()


@pytest.fixture(params=["sqlite", "postgres"])
def app(request, tmp_path):
    app = App(tmp_path, request.param == "postgres" and request.getfixturevalue("cluster"))
    yield app
    app.stop()
    app.db.close()
