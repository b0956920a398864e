"""One server for each database, which all applications share."""

import os

import pytest
from harness import Backend

# Only `--matrix` has Livewire, and CI allows no skipped test.
collect_ignore = [] if os.environ.get("TIDINGS_TEST_LIVEWIRE") else ["test_real_livewire.py"]


@pytest.fixture(scope="session")
def postgres_backend(tmp_path_factory, cluster):
    backend = Backend(tmp_path_factory.mktemp("tidings"), cluster)
    yield backend
    backend.stop()


@pytest.fixture(scope="session")
def sqlite_backend(tmp_path_factory):
    backend = Backend(tmp_path_factory.mktemp("tidings"), None)
    yield backend
    backend.stop()


@pytest.fixture(scope="session")
def mysql_backend(tmp_path_factory, mysql_servers):
    backend = Backend(tmp_path_factory.mktemp("tidings"), mysql_servers("mysql"))
    yield backend
    backend.stop()


@pytest.fixture(scope="session")
def mariadb_backend(tmp_path_factory, mysql_servers):
    backend = Backend(tmp_path_factory.mktemp("tidings"), mysql_servers("mariadb"))
    yield backend
    backend.stop()
