"""A database with Tidings, a proxy that keeps the recorder's calls, and an application."""

import json
import os
import signal
import subprocess
from contextlib import closing, contextmanager, suppress
from itertools import count

import httpx
import tools
from applications import ROOT
from live import TLS, App
from mysql_server import Mysql
from ports import free_port
from recorder import Page, Recorder, Socket, add_token
from recordings_mock import RecordingsMock
from waiting import PATIENCE_S, wait_for, wait_or_kill

TEAMS = range(70_001, 70_041)
RECORD = {"Tidings-Record": "1"}
NUMBERS = count(1)
POST_READS = (
    "/search, /cached/*, /account/form, /account/renew, /write/*, /refused/*, /undone/*, "
    "/partly/*, /stream/*, /own/*"
)

NOTES = "id integer primary key, team_id integer, title text, is_done boolean, created_at timestamp"
SCHEMA = f"""
create table marker (id integer primary key, number integer);
create table teams (id integer primary key, name text);
create table notes ({NOTES});
create table visits (id integer primary key, secret text);
create table counters (id integer primary key, views integer, label text);
create table drafts (id integer primary key, title text);
insert into drafts values ({TEAMS[0]}, 'draft');
insert into marker values (1, 0);
insert into visits values (1, '');
insert into teams values {", ".join(f"({team}, 'team')" for team in TEAMS)};
insert into notes select id, id, 'note', false, null from teams;
insert into counters select id, 0, '' from teams;
"""
TENANT = f"""
create schema tenant;
create table tenant.notes ({NOTES});
insert into tenant.notes select id, id, 'of the tenant', false, null from teams;
create function stamp() returns integer language sql
    as 'update visits set secret = ''stamped'' returning id';
"""
CONFIG = """
[recordings]
refetch_budget = 1000
allow_writes = ["counters.views", "drafts"]
"""


def replacing(recording_id):
    """The headers of a page's refetch."""
    return {"Tidings-Refetch": "1", "Tidings-Record": recording_id}


class Backend:
    """The tables of README.md, and a server that follows them. Applications share it."""

    def __init__(self, folder, server):
        """`server` is a Postgres cluster, a `Mysql`, or None for SQLite."""
        if isinstance(server, Mysql):
            self.app = app = App(folder, mysql=server)
            app.sql(SCHEMA.replace("timestamp", "datetime"))
        else:
            self.app = app = App(folder, server)
            app.sql(SCHEMA + TENANT if server else f"pragma journal_mode = wal; {SCHEMA}")
        self.recorder = Recorder.start(app, CONFIG)
        self.console = add_token(app, "--console")
        wait_for(lambda: app.http.get("/v1/console/activity", headers=self.console).is_success)
        self.socket = Socket(app)
        # The first recording of a table that is not yet captured would be `unsure`.
        tables = ["marker", "teams", "notes", "visits", "counters", "drafts"]
        for table in tables + ["tenant.notes"] * app.is_postgres:
            self.subscribe(self.recorder.record(self.recorder.statement(f"select * from {table}")))
        self.settle()

    def subscribe(self, recording_id):
        return Page(self.app, recording_id, self.socket)

    def change(self, table, column, row_id):
        """Gives a text column a new value, and returns it."""
        value = f"value {next(NUMBERS)}"
        self.app.sql(f"update {table} set {column} = '{value}' where id = {row_id}")
        return value

    def settle(self):
        """Returns once every commit so far has been processed."""
        marker = self.recorder.statement("select number from marker")
        page = self.subscribe(self.recorder.record(marker, duration_ms=0))
        while True:
            self.app.sql(f"update marker set number = {next(NUMBERS)}")
            if page.reason() != "unsure":
                return

    def stop(self):
        with closing(self.app.db):
            self.app.stop()


class Proxy(RecordingsMock):
    """Forwards the recorder's calls. The console lists 200 routes, so it gets one for all."""

    def __init__(self, backend, prefix):
        super().__init__()
        self.recorder = backend.recorder
        self.prefix = prefix

    def start(self, members):
        named = members | {"name": f"{self.prefix} {members.get('name')}"}
        http = self.recorder.app.http
        return http.post("/v1/recordings", json=named, headers=self.recorder.headers).json()

    def keep(self, recording_id, body):
        members = json.loads(body)
        members |= {"name": str(self.prefix), "duration_ms": 0}
        response = self.recorder.try_put(recording_id, *members.pop("statements"), **members)
        super().keep(recording_id, body if response.is_success else response.content)

    def body(self, recording_id):
        assert recording_id != "unavailable"
        body = json.loads(wait_for(lambda: self.bodies.get(recording_id)))
        assert "statements" in body, body
        return body


class Site:
    """A running application."""

    def __init__(self, application, backend, proxy, http, folder):
        self.application = application
        self.backend = backend
        self.proxy = proxy
        self.http = http
        self.folder = folder

    def log(self):
        """All that the application has logged."""
        return "".join(path.read_text() for path in sorted(self.folder.glob("*.log")))

    def record(self, path, headers=RECORD, method="GET", body=None):
        """Returns the response and the ID of its recording, once the server has that."""
        response = self.http.request(method, path, headers=headers, json=body)
        assert response.status_code == 200, response.text
        recording_id = response.headers["Tidings-Recording"]
        self.proxy.body(recording_id)
        return response, recording_id

    def open(self, path):
        """Returns the JSON of a response, and a subscription to its recording."""
        response, recording_id = self.record(path)
        return response.json(), self.backend.subscribe(recording_id)

    def findings(self, recording_id):
        """The statements of that recording that are not followed exactly."""
        name = f"findings {next(NUMBERS)}"
        members = self.proxy.body(recording_id) | {"name": name, "duration_ms": 0}
        self.backend.subscribe(self.backend.recorder.record(*members.pop("statements"), **members))
        report = self.backend.app.http.get(
            "/v1/console/route", params={"name": name}, headers=self.backend.console
        )
        return report.json()["statements"]


@contextmanager
def running(application, backend, folder, timeout_s=PATIENCE_S, routes=None):
    """Starts an application, and yields its `Site`."""
    if application.recorder not in ("django", "sqlalchemy"):
        tools.need("laravel" if application.recorder == "php" else application.recorder)
    proxy = Proxy(backend, application)
    port = free_port()
    environment = os.environ | {
        "DATABASE_URL": backend.app.database,
        "PORT": str(port),
        "PYTHONPATH": str(ROOT / "clients/python/src"),
        "TIDINGS_POST_READS": POST_READS,
        "TIDINGS_TIMEOUT_S": str(timeout_s),
        "TIDINGS_TOKEN": "a-token",
        "TIDINGS_URL": proxy.url,
        "TMPDIR": str(folder),
        "TZ": "America/New_York",
    }
    if routes:
        environment["TIDINGS_ROUTES"] = routes
    log_path = folder / "application.log"
    with log_path.open("w") as log:
        process = subprocess.Popen(
            application.command,
            cwd=ROOT / application.directory,
            env=environment,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
    # A new connection for each request, because servers close idle ones at different times.
    limits = httpx.Limits(max_keepalive_connections=0)
    url = f"http://127.0.0.1:{port}"
    http = httpx.Client(base_url=url, timeout=PATIENCE_S, limits=limits, verify=TLS)

    def responds():
        assert process.poll() is None, log_path.read_text()
        with suppress(httpx.ConnectError):
            return http.post(f"/teams/{TEAMS[0]}")

    try:
        response = wait_for(responds)
        assert response.status_code == 200, response.text + log_path.read_text()
        yield Site(application, backend, proxy, http, folder)
    finally:
        # The group has the workers of servers that fork.
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        wait_or_kill(process)
        proxy.stop()
        print(log_path.read_text()[-5000:])
