"""A temporary MySQL or MariaDB server on a loopback port."""

import atexit
import functools
import os
import shutil
import subprocess
import tempfile
import uuid
from contextlib import closing, suppress

import pymysql
import tools
from ports import free_port
from postgres import memory_directory
from waiting import PATIENCE_S, wait_for, wait_or_kill

FLAVORS = ["mysql", "mariadb"]

SMALL = ["--innodb-buffer-pool-size=32M", "--innodb-flush-method=fsync"]
# These save about a third of MySQL's CPU time, and no test depends on them.
FRUGAL = ["--performance-schema=OFF", "--innodb-log-writer-threads=OFF"]
FRUGAL += ["--innodb-use-native-aio=OFF", "--innodb-doublewrite=OFF"]
OPTIONS = {
    "mysql": [*SMALL, "--innodb-redo-log-capacity=8M", *FRUGAL],
    "mariadb": [*SMALL, "--innodb-log-file-size=8M"],
}
# MySQL logs rows by default. The character sets are those of the makers' packages.
SERVE = {
    # The X plugin would open a second port, with a bind address of its own.
    "mysql": ["--mysqlx=OFF", "--collation-server=utf8mb4_0900_ai_ci"],
    "mariadb": ["--log-bin=binlog", "--binlog-format=ROW"],
}


def options(flavor, data):
    """The arguments that both the initialisation and the server need."""
    program = tools.need(flavor)
    user = ["--user=root"] if os.geteuid() == 0 else []
    base = f"--basedir={program.parents[1]}"
    # A server that starts deletes the temporary tables in its `tmpdir`, also those of another.
    folders = [f"--datadir={data}", f"--tmpdir={os.path.dirname(data)}"]
    return ["--no-defaults", base, *folders, *user, *OPTIONS[flavor]]


@functools.cache
def template(flavor):
    """A data directory in which root has no password. Copying it saves seconds."""
    folder = tempfile.mkdtemp(prefix=f"{flavor}-", dir=memory_directory())
    atexit.register(shutil.rmtree, folder)
    data = f"{folder}/data"
    program = tools.need(flavor)
    if flavor == "mysql":
        command = [program, *options(flavor, data), "--initialize-insecure"]
    else:
        command = [program.parents[1] / "bin/mariadb-install-db", *options(flavor, data)]
        command += ["--skip-test-db", "--skip-name-resolve"]
        command += ["--auth-root-authentication-method=normal"]
    env = tools.environment(flavor)
    subprocess.run(command, env=env, check=True, capture_output=True, timeout=PATIENCE_S)
    return data


class Mysql:
    """A server of one of `FLAVORS`, which logs rows and lets root in without a password."""

    def __init__(self, flavor):
        self.flavor = flavor
        self.folder = tempfile.mkdtemp(prefix=f"{flavor}-", dir=memory_directory())
        self.port = free_port()
        self.process = None
        shutil.copytree(template(flavor), f"{self.folder}/data")

    def start(self, *settings):
        """Starts it, again with the same data and port. A setting is like `skip-log-bin`."""
        command = [tools.need(self.flavor), *options(self.flavor, f"{self.folder}/data")]
        command += ["--bind-address=127.0.0.1", f"--port={self.port}"]
        command += [f"--socket={self.folder}/socket", f"--pid-file={self.folder}/pid"]
        command += ["--character-set-server=utf8mb4", *SERVE[self.flavor]]
        command += [f"--{setting}" for setting in settings]
        with open(f"{self.folder}/log", "a") as log:
            env = tools.environment(self.flavor)
            self.process = subprocess.Popen(command, env=env, stdout=log, stderr=log)
        wait_for(self.is_ready)

    def is_ready(self):
        assert self.process.poll() is None, f"it has ended; see {self.folder}/log"
        with suppress(pymysql.OperationalError), closing(self.connect()):
            return True
        return False

    def connect(self, database=None):
        """A connection with autocommit, which takes several statements at once."""
        return pymysql.connect(
            host="127.0.0.1",
            port=self.port,
            user="root",
            database=database,
            autocommit=True,
            client_flag=pymysql.constants.CLIENT.MULTI_STATEMENTS,
        )

    def create_database(self):
        """Creates an empty database, and returns its name."""
        name = f"test_{uuid.uuid4().hex}"
        with closing(self.connect()) as connection:
            connection.cursor().execute(f"create database {name}")
        return name

    def url(self, database):
        return f"mysql://root@127.0.0.1:{self.port}/{database}"

    def kill(self):
        """Ends it as a crash does, and keeps its data."""
        self.process.kill()
        wait_or_kill(self.process)

    def stop(self):
        self.kill()
        shutil.rmtree(self.folder, ignore_errors=True)
