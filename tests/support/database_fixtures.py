"""Runs each test on SQLite and on Postgres."""

from contextlib import closing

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
    with closing(app.db):
        app.stop()
