"""Runs each test on SQLite and on Postgres. `live.only` chooses others, such as "mysql"."""

from contextlib import closing

import pytest
from live import App
from mysql_server import FLAVORS, Mysql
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
    postgres = request.param == "postgres" and request.getfixturevalue("cluster")
    mysql = request.param in FLAVORS and request.getfixturevalue("mysql_servers")(request.param)
    app = App(tmp_path, postgres, mysql)
    yield app
    with closing(app.db):
        app.stop()
