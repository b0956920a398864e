"""The servers under test: one on SQLite, and two nodes on Postgres, NATS and MinIO."""

import re
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

import nats_server
from backend import Backend
from live import App
from minio_server import start_bucket
from postgres import Postgres

SCHEMA = """
create table notes (
    id text primary key, name text, author text, size integer check (size < 100)
)
"""
DECLARATIONS = """
[proxy]
listen = "127.0.0.1:0"
to = ["{backend}"]
over_http = ["/over-http"]
[holds]
publish_listen = "127.0.0.1:0"
[events.policy]
shared_by_tenants = true
read = "claims.sub != null"
append = "claims.sub != null"
trim = "claims.sub != null"
delete = "claims.sub != null"

[channels.room]
params = {{ id = "string" }}
policy = "true"
publish = "claims.sub != null"
events = ["said"]
history = {room_history}

[channels.lobby]
params = {{ id = "string" }}
policy = "true"
publish = "claims.sub != null"
events = ["said"]
{lobby_history}

[channels.club]
params = {{ id = "string" }}
policy = {{ ask = "{backend}/authorize" }}
forward_token = true
publish = "true"
events = ["said"]
history = 10

[channels.team]
params = {{ id = "string", tenant = "string" }}
policy = "claims.tenant == params.tenant"
events = ["said"]
history = 10

[pusher.shop]
id = "shop"
key = "shop"
secret = "{pusher_secrets}"
client_events = true
data_bytes = {pusher_data_bytes}

[pusher.blog]
id = "blog"
key = "blog"
secret = "another"
client_events = true

[mutations.add]
sql = '''
insert into notes (id, name, author, size{rank_column})
select cast(random() as text), :name, claims.sub, :size{rank_value} where :size > 0'''
policy = "claims.sub != null"
publish = [{{ channel = "room?id={{name}}", event = "said" }}]
{rank_default}

[mutations.strict]
sql = '''
insert into notes (id, name, author, size{rank_column})
values (cast(random() as text), :name, claims.sub, :size{rank_value})'''
policy = "claims.sub != null"

[mutations.announce]
sql = "insert into notes (id, name) values (cast(random() as text), :name)"
policy = "claims.sub != null"
publish = [{{ channel = "team?id={{name}}&tenant={{claims.tenant}}", event = "said" }}]

[mutations.measure]
action = "{backend}/action"
params = {{ name = "text", size = "{size_type}" }}
policy = "claims.sub != null"

[mutations.greet]
action = "{backend}/action"
policy = "claims.sub != null"
publish = [{{ channel = "lobby?id={{name}}", event = "said" }}]

[mutations.act]
action = "{backend}/action"
policy = "claims.sub != null"
publish = [{{ channel = "room?id={{name}}", event = "said" }}]
"""
FRAMES_BURST = 16
MIGRATION = "alter table notes add column rank integer"
# What the application's next deployment changes in the declarations, as (before, after).
CHANGES = {
    "room_history": ("10", "20"),
    "lobby_history": ("", "history = 10"),
    "rank_column": ("", ", rank"),
    "rank_value": ("", ", :rank"),
    "rank_default": ("", "defaults = { rank = 0 }"),
    "pusher_data_bytes": ("1000", "2000"),
    "size_type": ("float", "int"),
}


@dataclass(frozen=True)
class Caller:
    """`name` is the `sub` of a JWT, or the label of a capability token."""

    name: str
    token: str

    @property
    def headers(self) -> dict[str, str]:
        return {"Authorization": f"Bearer {self.token}"} if self.token else {}


class Node(App):
    """A server with every source. The nodes below one folder share their capability tokens."""

    def __init__(self, folder: Path, backend: Backend, postgres: Postgres | None = None) -> None:
        (folder / "notes").mkdir(parents=True)
        (folder / "notes/a.md").write_text("imported")
        super().__init__(folder, postgres)
        self.backend = backend
        self.tokens: dict[str, Caller] = {}
        self.env = {name: value for name, value in self.env.items() if not name.startswith("AWS_")}
        self.env["TIDINGS_HOME"] = str(folder / "home")
        self.env["TIDINGS_AUTH_TOKENS"] = str(folder.parent / "tokens.toml")
        self.env["TIDINGS_AUTH_PROTECTED"] = str(folder.parent / "protected.toml")
        self.env["TIDINGS_LIMITS_WEB_FRAMES_BURST"] = str(FRAMES_BURST)
        self.env["TIDINGS_LIMITS_WEB_FRAMES_PER_SECOND"] = "20"
        self.expected_warnings += ["held WebSocket", "JWTs were all rejected", "with other claims"]
        self.expected_warnings += ["refused a Pusher client"]
        self.deployment = 0
        self.pusher_secrets = "permanent, temporary"
        self.declare()

    def declare(self) -> None:
        changes = {name: values[self.deployment] for name, values in CHANGES.items()}
        changes["pusher_secrets"] = self.pusher_secrets
        self.configure(DECLARATIONS.format(backend=self.backend.url, **changes))

    def add_token(self, label: str) -> Caller:
        """A backend that can read and write everything."""
        paths = ["/**", "/.events*/**", "/.holds/**"]
        permissions = [f"--{flag}={path}" for flag in ["read", "publish"] for path in paths]
        permissions += ["--publish=/.channels/*", "--publish=/.pusher/*"]
        code, output = self.run("token", "add", "--label", label, *permissions)
        assert code == 0, output
        return Caller(label, re.search(r"\b[0-9a-f]{64}\b", output)[0])

    def launch(self) -> None:
        self.start()
        self.mark = re.search(r"mark://[\d.:]+", self.log())[0]
        self.proxy = re.search(r"proxy +(http://[\d.:]+)", self.log())[1]
        self.grip = re.search(r"(http://[\d.:]+)/publish", self.log())[1]

    def crash_and_restart(self) -> None:
        self.stop()
        self.launch()

    def deploy(self) -> None:
        """Migrates the database, and reloads the declarations of the next deployment."""
        self.migrate(MIGRATION)
        self.deployment = 1
        self.reload()

    def reload(self) -> None:
        self.declare()
        code, output = self.run("reload", "--admin", self.admin.removeprefix("http://"))
        assert code == 0, output


def start(stack: ExitStack, nodes: list[Node]) -> list[Node]:
    """Creates the tables and tokens, and runs `nodes` until `stack` closes."""
    nodes[0].sql(SCHEMA)
    tokens = {label: nodes[0].add_token(label) for label in ["admin", "ann", "bob", "temporary"]}
    for node in nodes:
        node.tokens = tokens
        stack.enter_context(closing(node.db))
        stack.callback(node.stop)
        node.launch()
    return nodes


def start_cluster(
    stack: ExitStack, folder: Path, backend: Backend, postgres: Postgres
) -> list[Node]:
    bus = stack.enter_context(nats_server.running(folder))
    variables = {"TIDINGS_BUS_URL": bus, "TIDINGS_BUS_ASSUME_SYNC_ALWAYS": "true"}
    variables |= start_bucket(stack, folder)
    first = Node(folder / "first", backend, postgres)
    second = Node(folder / "second", backend)
    second.database = first.database
    second.declare()
    first.env |= variables
    second.env |= variables
    return start(stack, [first, second])
