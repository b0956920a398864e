"""A server on a real database, and a strict client for its live queries."""

import base64
import hmac
import json
import os
import re
import sqlite3
import subprocess
import time
import uuid

import httpx
import psycopg
import pytest
from matrix import further
from server_log import REPAIR, assert_quiet
from waiting import PATIENCE_S, wait_for, wait_or_kill
from websockets.sync.client import connect

SECRET = "a secret that signs the tokens of these tests"
# Shared, because each client would otherwise load the system's certificates.
TLS = httpx.create_ssl_context()
# Warnings that several tests provoke.
STREAM_STOPPED = "the database change stream stopped"
DISABLED = "disabled: tidings.toml"
OUTDATED_QUERY = ["disabled until it fits the database again", "could not run the query"]
LOG_LEVELS = ["warn", "info", "debug", "trace"]
BASE = f"""
[auth]
jwt_secret = "{SECRET}"
[limits.web]
rate_per_second = 0
frames_per_second = 100000
frames_burst = 100000
"""
# For `App.position`. MySQL has no mutations.
NOTHING = """[mutations.nothing]
sql = "select 1"
policy = "true"
"""


def token(**claims):
    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    parts = [{"alg": "HS256"}, {"exp": int(time.time()) + 3600, **claims}]
    signed = b".".join(encode(json.dumps(part).encode()) for part in parts)
    return (signed + b"." + encode(hmac.digest(SECRET.encode(), signed, "sha256"))).decode()


def only(*databases):
    """Runs a test on these databases."""
    return pytest.mark.parametrize("app", databases, indirect=True)


# For a test whose subject does not depend on the database, such as HTTP, a token or a limit.
any_database = only("sqlite", *further("postgres"))


def seq(cursor):
    return int(cursor.split(":")[1])


class App:
    """The application's own connection to an empty database, and Tidings beside it.

    The database is on the server `postgres` or `mysql`, or else a SQLite file.
    """

    def __init__(self, folder, postgres=None, mysql=None):
        self.folder, self.is_postgres, self.process = folder, bool(postgres), None
        self.mysql = mysql
        self.database = f"sqlite:{folder}/app.db"
        # A stall of the machine must not make a recorded statement count as slow.
        self.env = os.environ | {"TIDINGS_DATABASE_SLOW_READ_MS": "60000"}
        self.env["TIDINGS_BUS_ASSUME_SYNC_ALWAYS"] = "true"
        # The command through which Tidings is run.
        self.wrapper = []
        self.expected_warnings = []
        if postgres:
            name = f"test_{uuid.uuid4().hex}"
            with psycopg.connect(postgres.url, autocommit=True) as admin:
                # The default strategy also writes every page of the template to the WAL.
                admin.execute(f"create database {name} strategy file_copy")
            self.database = postgres.url.removesuffix("postgres") + name
        elif mysql:
            self.database_name = mysql.create_database()
            self.database = mysql.url(self.database_name)
        self.db = self.connect()

    def connect(self):
        if self.mysql:
            return self.mysql.connect(self.database_name)
        if self.is_postgres:
            return psycopg.connect(self.database, autocommit=True, prepare_threshold=None)
        return sqlite3.connect(self.folder / "app.db", timeout=PATIENCE_S, isolation_level=None)

    def sql(self, script):
        if self.mysql:
            # Closing the cursor waits for every statement.
            with self.db.cursor() as cursor:
                cursor.execute(script)
        else:
            (self.db.execute if self.is_postgres else self.db.executescript)(script)

    def migrate(self, script):
        """Changes the schema, and waits until the server follows the new one.

        Only polling notices a changed role or type, so the sampling check can come first.
        """
        interruptions = self.metric("database_interruptions_total")
        log_start = len(self.log())
        self.sql(script)
        wait_for(lambda: self.metric("database_interruptions_total") > interruptions)
        lines = self.log()[log_start:].splitlines()
        self.expected_warnings += [line for line in lines if REPAIR in line]
        wait_for(lambda: self.metric("database_connected"))

    def select(self, sql):
        result = self.db.cursor()
        result.execute(sql)
        names = [column[0] for column in result.description]
        return [dict(zip(names, row, strict=True)) for row in result]

    def configure(self, config):
        base = BASE if self.mysql else BASE + NOTHING
        text = f'{config}\n{base}\n[database]\nurl = "{self.database}"\n'
        (self.folder / "tidings.toml").write_text(text)

    def start(self, config=None, is_connected=True):
        if config:
            self.configure(config)
        assert self.env.get("TIDINGS_LOG", "info") in LOG_LEVELS, "this level can hide a repair"
        command = [*self.wrapper, os.environ["TIDINGS_BIN"], "serve"]
        command += [f"--{name}=127.0.0.1:0" for name in ["http", "mark", "admin"]]
        with (self.folder / "log").open("w") as log:
            self.process = subprocess.Popen(command, cwd=self.folder, env=self.env, stderr=log)

        def banner():
            assert self.process.poll() is None, self.log()
            return re.match(
                r"(?s)(?=.*API +(http://[\d.:]+)).*(http://[\d.:]+)/(metrics|readyz)", self.log()
            )

        self.url, self.admin, _ = wait_for(banner).groups()
        self.http = httpx.Client(base_url=self.url, timeout=PATIENCE_S, verify=TLS)
        if is_connected:
            wait_for(lambda: self.metric("database_connected"))

    def stop(self, is_crash=True):
        if self.process:
            (self.process.kill if is_crash else self.process.terminate)()
            wait_or_kill(self.process)
            assert_quiet(self.log(), self.expected_warnings)

    def run(self, *arguments):
        """Runs a command, and returns its exit code and all its output."""
        done = subprocess.run(
            [*self.wrapper, os.environ["TIDINGS_BIN"], *arguments],
            cwd=self.folder,
            env=self.env,
            capture_output=True,
            text=True,
            timeout=PATIENCE_S,
        )
        return done.returncode, done.stdout + done.stderr

    def doctor(self):
        """Runs `tidings doctor` with the addresses of the last server."""
        self.env |= {f"TIDINGS_SERVE_{name}": "127.0.0.1:0" for name in ["HTTP", "MARK"]}
        return self.run("doctor", "--admin", self.admin.removeprefix("http://"))

    def log(self):
        return (self.folder / "log").read_text()

    def metrics(self):
        # The admin listener closes a connection after ten seconds, even during a request.
        return self.http.get(f"{self.admin}/metrics", headers={"Connection": "close"}).text

    def metric(self, name):
        return int(re.search(rf"\ntidings_{name} (\d+)", self.metrics())[1])

    def get(self, query, **claims):
        return self.http.get(f"/v1/queries/{query}", headers=bearer(claims))

    def rows(self, query, **claims):
        response = self.get(query, **claims)
        assert response.is_success, response.text
        return [entry["row"] for entry in response.json()["rows"]]

    def mutate(self, name, params, key=None, **claims):
        headers = bearer(claims) | ({"Idempotency-Key": key} if key else {})
        return self.http.post(f"/v1/mutations/{name}", json=params, headers=headers)

    def position(self):
        """A position after every commit so far."""
        return seq(wait_for(lambda: self.mutate("nothing", {}).json().get("cursor")))


def bearer(claims):
    return {"Authorization": f"Bearer {token(**claims)}"} if claims else {}


class Client:
    """One WebSocket. `states` has every list that a query has shown.

    `lagging` has what the server has last reported about each query on this connection.
    """

    def __init__(self, app, *queries, **claims):
        self.app, self.claims = app, claims
        self.cursors = {f"query:{query}": None for query in queries}
        self.entries, self.states = {}, {scope: [] for scope in self.cursors}
        self.connect()

    def open_socket(self, url):
        return connect(
            url, additional_headers=bearer(self.claims), max_size=None, max_queue=None, legacy=True
        )

    def connect(self):
        self.socket = self.open_socket(self.app.url.replace("http", "ws") + "/v1/socket")
        self.send(t="hello", v=1)
        self.next("hello")
        self.pending = set()
        self.lagging = dict.fromkeys(self.cursors, False)
        for scope in self.cursors:
            self.subscribe(scope)

    def subscribe(self, scope):
        self.pending.add(scope)
        self.send(t="subscribe", id="1", scope=scope, since=self.cursors.get(scope))

    def send(self, **frame):
        self.socket.send(json.dumps(frame))

    def next(self, *kinds):
        """Applies frames up to the next one of these kinds."""
        # Heartbeats would otherwise prolong the wait for a frame that never comes.
        deadline = time.monotonic() + 2 * PATIENCE_S
        while True:
            assert time.monotonic() < deadline, f"no frame of {kinds} came"
            frame = json.loads(self.socket.recv(PATIENCE_S))
            assert frame["t"] != "error" or "error" in kinds, (frame, self.app.log())
            self.apply(frame)
            if frame["t"] in kinds:
                return frame

    def apply(self, frame):
        scope = frame.get("scope")
        self.cursors |= frame.get("cursors", {})
        if frame["t"] == "ack":
            self.pending.discard(scope)
        elif frame["t"] == "snapshot":
            self.entries[scope] = [(it["key"], it["row"]) for it in frame["rows"]]
        elif frame["t"] == "patch":
            assert seq(frame["cursor"]) > seq(self.cursors[scope]) > 0
            patch(self.entries[scope], frame)
        if frame["t"] in ("snapshot", "patch"):
            self.states[scope].append([row for _, row in self.entries[scope]])
        if frame["t"] in ("snapshot", "patch") or "lagging" in frame:
            self.lagging[scope] = frame.get("lagging", False)
        if "cursor" in frame:
            self.cursors[scope] = frame["cursor"]

    def until_lagging(self, is_lagging=True):
        """Reads until every query has that flag."""
        while any(flag != is_lagging for flag in self.lagging.values()):
            self.next("snapshot", "patch", "beat")

    def settle(self, is_reconnecting=False, position=None):
        """Reads until every query claims to include all commits, and returns their rows.

        A server that is slow to reconnect to its database asks subscribers to retry.
        Many clients can share one `position`, which costs a mutation.
        """
        position = position or self.app.position()
        kinds = ("ack", "error") if is_reconnecting else ("ack",)

        def is_settled():
            while self.pending:
                frame = self.next(*kinds)
                if frame["t"] == "error":
                    assert frame["code"] == "database-unavailable", (frame, self.app.log())
                    self.pending.remove(frame["scope"])
            for scope in self.states:
                # There is no cursor if the first request was refused.
                if not self.cursors[scope] or seq(self.cursors[scope]) < position:
                    self.subscribe(scope)
            return not self.pending

        wait_for(is_settled)
        return [states[-1] for states in self.states.values()]


def patch(entries, frame):
    def index(key):
        return next((at for at, entry in enumerate(entries) if entry[0] == key), None)

    for key in frame["drop"]:
        del entries[index(key)]
    for entry in frame["set"]:
        at = index(entry["key"])
        old = {} if at is None else entries.pop(at)[1]
        assert entry.get("at", at) <= len(entries)
        entries.insert(entry.get("at", at), (entry["key"], old | entry["row"]))
