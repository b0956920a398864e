"""Runs each test on SQLite and on Postgres."""

from contextlib import closing

import pytest
from live import App
from mysql_server import Mysql
from postgres import Postgres


@pytest.fixture(scope="session")
def cluster():
    postgres = Postgres()
    postgres.start()
    yield postgres
    postgres.stop()


@pytest.fixture(scope="session")
def mysql_servers():
    """Returns the shared server of a flavor, which starts at its first use."""
    servers = {}

    def server(flavor):
        if flavor not in servers:
            started = Mysql(flavor)
            started.start()
            servers[flavor] = started
        return servers[flavor]

    yield server
    for started in servers.values():
        started.stop()


@pytest.fixture(params=["sqlite", "postgres"])
def app(request, tmp_path):
    app = App(tmp_path, request.param == "postgres" and request.getfixturevalue("cluster"))
    yield app
    with closing(app.db):
        app.stop()
