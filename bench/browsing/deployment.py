"""A database server, the tracker under Gunicorn, and Tidings, which nothing else uses."""

import os
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from live import App
from mysql_server import Mysql
from postgres import Postgres, memory_directory
from recorder import add_token
from waiting import wait_or_kill

HERE = Path(__file__).resolve().parent
WORKERS = 4
# Gunicorn's default, which it does not apply to a socket that it is given.
BACKLOG = 2048

# The tests' servers have less than these defaults.
MYSQL_SETTINGS = {
    "mysql": ["innodb-buffer-pool-size=128M", "innodb-redo-log-capacity=100M"],
    "mariadb": ["innodb-buffer-pool-size=128M", "innodb-log-file-size=96M"],
}


@dataclass(frozen=True)
class Deployment:
    """`app` has Tidings and a connection to the database. The tracker listens on `port`."""

    app: App
    database_pid: int
    port: int


@contextmanager
def deploy(
    database: str, binary: Path | None, projects: int, workers: int = WORKERS
) -> Iterator[Deployment]:
    """`database` is "postgres", "mysql" or "mariadb". Without `binary`, no page is live."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=memory_directory())))
        if database == "postgres":
            server = Postgres()
            server.start("shared_buffers=128MB")
        else:
            server = Mysql(database)
            server.start(*MYSQL_SETTINGS[database])
        stack.callback(server.stop)
        app = App(folder, postgres=server) if database == "postgres" else App(folder, mysql=server)
        stack.callback(app.db.close)
        env = {
            "DATABASE_URL": app.database,
            "DJANGO_SETTINGS_MODULE": "tracker.settings",
            "PYTHONPATH": f"{HERE}:{HERE.parents[1] / 'clients/python/src'}",
        }
        prepare = [sys.executable, "-B", "-m", "tracker.prepare", str(projects)]
        subprocess.run(prepare, env=env, check=True)
        if binary:
            stack.callback(app.stop)
            env |= start_tidings(app, binary)
        port = stack.enter_context(gunicorn(folder, env, workers))
        yield Deployment(app, server.process.pid, port)


def start_tidings(app: App, binary: Path) -> dict[str, str]:
    """Starts it with the default settings, and returns the application's variables."""
    os.environ["TIDINGS_BIN"] = str(binary.resolve())
    write_config(app, "")
    # Locks and overload cause warnings. An error or a repair still fails the run.
    app.expected_warnings.append(" WARN ")
    token = add_token(app, "--record")["Authorization"].removeprefix("Bearer ")
    app.start()
    return {"TIDINGS_URL": app.url, "TIDINGS_TOKEN": token}


def write_config(app: App, settings: str) -> None:
    config = f'[recordings]\n{settings}\n[database]\nurl = "{app.database}"\n'
    (app.folder / "tidings.toml").write_text(config)


def reload_if_supported(app: App, settings: str) -> bool:
    """Applies the lines that follow `[recordings]`. False if the server lacks one of their keys."""
    write_config(app, settings)
    code, output = app.run("serve", "--print-config")
    if code != 0 and "unknown key" in output:
        return False
    code, output = app.run("reload", "--admin", app.admin.removeprefix("http://"))
    assert code == 0, output
    return True


@contextmanager
def gunicorn(folder: Path, env: dict[str, str], workers: int) -> Iterator[int]:
    """Yields its port, where requests wait until the workers have started."""
    with socket.create_server(("127.0.0.1", 0), backlog=BACKLOG) as listener:
        port = listener.getsockname()[1]
        command = [sys.executable, "-B", "-m", "gunicorn", "--preload", f"--workers={workers}"]
        command += [f"--bind=fd://{listener.fileno()}", "--no-control-socket", "--log-level=error"]
        command += ["--timeout=0", "django.core.wsgi:get_wsgi_application()"]
        process = subprocess.Popen(command, cwd=folder, env=env, pass_fds=[listener.fileno()])
    try:
        yield port
    finally:
        process.send_signal(signal.SIGTERM)
        wait_or_kill(process)
