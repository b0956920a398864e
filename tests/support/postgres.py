"""A Postgres of its own, on a free port, that goes with its folder."""

import atexit
import functools
import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from urllib.parse import quote

import tools
from ports import free_port
from waiting import PATIENCE_S, wait_for, wait_or_kill

# A certificate as the manual of Postgres has it made.
SIGN = ["openssl", "req", "-new", "-x509", "-days", "365", "-nodes", "-subj", "/CN=db.example"]
SIGN += ["-out", "server.crt", "-keyout", "server.key"]

PASSWORD = "known to the database"


def program(name):
    return tools.need("postgres").with_name(name)


def memory_directory():
    """Removing the files of many databases from a disk can take minutes."""
    has_room = os.path.isdir("/dev/shm") and shutil.disk_usage("/dev/shm").free > 4 << 30
    return "/dev/shm" if has_room else None


@functools.cache
def template():
    """A data directory that trusts everyone. Copying it is ten times as fast as initdb."""
    postgres = Postgres()
    atexit.register(shutil.rmtree, postgres.folder)
    postgres.initdb("--auth=trust")
    return f"{postgres.folder}/data"


class Postgres:
    """It trusts everyone, or, where it is to be secure, speaks TLS and asks for a password."""

    def __init__(self, is_secure=False):
        self.bin = program("initdb").parent
        # It refuses to run as root, and nobody else may look into the folders of the tests.
        self.folder = tempfile.mkdtemp(prefix="postgres-", dir=memory_directory())
        self.user = []
        if os.geteuid() == 0:
            shutil.chown(self.folder, "nobody")
            self.user = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"]
        self.port = free_port()
        self.is_secure = is_secure
        self.url = f"postgres://app@127.0.0.1:{self.port}/postgres"
        self.certificate = f"{self.folder}/server.crt"
        if is_secure:
            self.url += f"?password={quote(PASSWORD)}&sslmode=require&channel_binding=require"

    def start(self, *settings, primary=None):
        """With `primary`, it becomes a standby of that server."""
        data = f"{self.folder}/data"
        serve = [self.bin / "postgres", "-D", data, "-p", str(self.port), "-k", ""]
        serve += ["-c", "fsync=off", "-c", "wal_level=logical"]
        # Autovacuum would keep visiting the databases of all earlier tests.
        serve += ["-c", "autovacuum=off", "-c", "shared_buffers=32MB"]
        serve += [f"--{setting}" for setting in settings]
        if self.is_secure:
            password = Path(self.folder, "password")
            password.write_text(PASSWORD)
            password.chmod(0o644)
            self.initdb("--auth=scram-sha-256", f"--pwfile={password}")
            serve += ["-c", "ssl=on", "-c", f"ssl_cert_file={self.certificate}"]
            serve += ["-c", f"ssl_key_file={self.folder}/server.key"]
            wait_or_kill(self.run(SIGN))
        elif primary:
            copy = [self.bin / "pg_basebackup", "-RN", "-cfast", "-D", data, "-d", primary.url]
            assert wait_or_kill(self.run(copy)) == 0
        else:
            subprocess.run(["cp", "-Rp", template(), data], check=True, timeout=PATIENCE_S)
        self.process = self.run([*serve, "-c", "listen_addresses=127.0.0.1"])
        wait_for(lambda: self.ask("SELECT 1") == "1")

    def initdb(self, *options):
        command = [self.bin / "initdb", "--username=app", "--no-sync", "--encoding=UTF8", *options]
        assert wait_or_kill(self.run([*command, "-D", "data"])) == 0
        with open(f"{self.folder}/data/postgresql.conf", "a") as settings:
            settings.write("max_slot_wal_keep_size = 10GB\n")

    def run(self, command, package="postgres"):
        command = [*self.user, *command]
        env = tools.environment(package)
        with open(f"{self.folder}/log", "a") as log:
            return subprocess.Popen(command, cwd=self.folder, env=env, stdout=log, stderr=log)

    def ask(self, statement):
        """The one value that a statement answers."""
        command = [program("psql"), "--no-psqlrc", "-AtqX", self.url, "-c", statement]
        env = tools.environment("postgres")
        return subprocess.run(
            command, env=env, capture_output=True, text=True, timeout=PATIENCE_S
        ).stdout.strip()

    def stop(self):
        self.process.kill()
        wait_or_kill(self.process)
        shutil.rmtree(self.folder, ignore_errors=True)
