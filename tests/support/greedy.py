"""The greediest caller of each source, and an ordinary one. Tests and a benchmark share them."""

import json
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from itertools import count
from queue import SimpleQueue

import httpx
from live import TLS, App, Client, bearer
from recorder import add_token
from waiting import PATIENCE_S
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

MIB = 1 << 20
SCOPES_PER_SOCKET = 50
CONFIG = """
[queries.products]
sql = "select id, title, price from products where id > :after order by id limit 40000"
policy = "true"
[queries.pages]
sql = "select id, body from pages where id > :after"
policy = "true"
[queries.joined_notes]
sql = '''select n.id, n.body, u.name from notes n join users u on u.id = n.owner
    order by n.id limit :n'''
policy = "n.owner = claims.sub"
[queries.notes]
sql = "select id, body from notes order by id limit :n"
policy = "owner = claims.sub"
[queries.task]
sql = "select id, done from tasks where id = :id"
policy = "owner = claims.sub"
[mutations.finish]
sql = "update tasks set done = done + 1 where id = 1 and owner = claims.sub"
policy = "claims.sub != null"
[entities.pages]
shape = "true"
[channels.room]
params = { id = "int" }
policy = "true"
events = ["message"]
history = 1000
"""
SCHEMA = """
create table products (id integer primary key, title text, price integer);
create table pages (id integer primary key, body text);
create table users (id text primary key, name text);
create table notes (id integer primary key, owner text, body text);
create table tasks (id integer primary key, owner text, done integer);
insert into users values ('eve', 'Eve');
insert into tasks values (1, 'ann', 0);
with recursive n(i) as (select 1 union all select i + 1 from n where i < 40000)
    insert into products select i, 'product ' || i, i % 100 from n;
insert into pages select id, '{page}' from products where id <= 40
"""
SOURCES = ["/**", "/.channels/*", "/.events/**", "/.holds/**"]


class Site:
    """A server with a budget. `volume_bytes` is the most that a greedy caller writes to it."""

    def __init__(self, app: App, budget_bytes: int, volume_bytes: int) -> None:
        self.app = app
        self.volume_bytes = volume_bytes
        self.numbers = count(2)
        self.errors: list[str] = []
        """The codes that the greedy caller has received."""
        app.sql(SCHEMA.format(page="x" * 200_000))
        app.configure(CONFIG)
        flags = [flag for path in SOURCES for flag in ["--publish", path]]
        self.greedy_token, self.token = (add_token(app, *flags) for _ in range(2))
        app.env["TIDINGS_LIMITS_MEMORY_BYTES"] = str(budget_bytes)
        app.expected_warnings += ["limits.memory_bytes is nearly reached", "slow"]
        app.start()

    def read(self) -> None:
        self.app.rows(f"task?id={next(self.numbers)}", sub="ann")

    def subscribe(self) -> None:
        client = Client(self.app, f"task?id={next(self.numbers)}", sub="ann")
        with client.socket:
            client.next("snapshot")

    def mutate(self) -> None:
        self.app.mutate("finish", {}, sub="ann").raise_for_status()

    def stream(self) -> None:
        url = f"/v1/holds/ordinary-{next(self.numbers)}"
        self.app.http.put(url, json={}, headers=self.token).raise_for_status()
        event = {"data": "text", "close": True}
        self.app.http.post(url, json=event, headers=self.token).raise_for_status()


class Socket:
    """A WebSocket that discards all rows as they arrive."""

    def __init__(self, site: Site, stack: ExitStack, **claims: str) -> None:
        url = site.app.url.replace("http", "ws") + "/v1/socket"
        options = {"additional_headers": bearer(claims), "max_size": None, "compression": None}
        self.socket = stack.enter_context(connect(url, **options))
        self.socket.send(json.dumps({"t": "hello", "v": 1}))
        self.errors = site.errors
        self.outcomes: SimpleQueue[bool] = SimpleQueue()
        threading.Thread(target=self.drain, daemon=True).start()

    def drain(self) -> None:
        with suppress(ConnectionClosed):
            for text in self.socket:
                frame = json.loads(text) if len(text) < 10_000 else {"t": "rows"}
                if frame["t"] == "error":
                    self.errors.append(frame["code"])
                if frame["t"] in {"ack", "error"} and "id" in frame:
                    self.outcomes.put(frame["t"] == "ack")

    def subscribe(self, query: str) -> bool:
        self.socket.send(json.dumps({"t": "subscribe", "id": "1", "scope": f"query:{query}"}))
        return self.outcomes.get(timeout=PATIENCE_S)


def subscribe(site: Site, stack: ExitStack, queries: Iterator[str], **claims: str) -> None:
    """Stops at the first refusal."""
    for number, query in enumerate(queries):
        if number % SCOPES_PER_SOCKET == 0:
            socket = Socket(site, stack, **claims)
        if not socket.subscribe(query):
            return


def many_rows(site: Site, stack: ExitStack) -> None:
    subscribe(site, stack, (f"products?after=-{number}" for number in range(1, 200)))


def large_rows(site: Site, stack: ExitStack) -> None:
    subscribe(site, stack, (f"pages?after=-{number}" for number in range(1, 200)))


def grow(site: Site, stack: ExitStack, query: str, commits: list[range]) -> None:
    """Opens 200 empty results, and gives each 16 notes of 500 KB."""
    subscribe(site, stack, (f"{query}?n={limit}" for limit in range(50, 250)), sub="eve")
    for ids in commits:
        values = ", ".join(f"({note}, 'eve', '{'x' * 500_000}')" for note in ids)
        site.app.sql(f"insert into notes values {values}")
        # It waits behind the reads of her other results.
        site.app.get(f"{query}?n={ids.stop}", sub="eve")


def growing_joins(site: Site, stack: ExitStack) -> None:
    grow(site, stack, "joined_notes", [range(note, note + 1) for note in range(16)])


def growing_lists(site: Site, stack: ExitStack) -> None:
    grow(site, stack, "notes", [range(16)])


def repeat(site: Site, size: int, send: Callable[[httpx.Client, int], httpx.Response]) -> None:
    """Stops at the first refusal, or at the site's volume."""
    options = {"base_url": site.app.url, "headers": site.greedy_token, "timeout": PATIENCE_S}
    with httpx.Client(**options, verify=TLS) as http:
        for number in range(site.volume_bytes // size):
            response = send(http, number)
            if response.status_code == 503:
                site.errors.append(response.json()["error"]["code"])
                return
            assert response.is_success, response.text


def shapes(site: Site, _stack: ExitStack) -> None:
    def load(http: httpx.Client, number: int) -> httpx.Response:
        params = {"table": "pages", "offset": "-1", "where": f"id > -{number + 1}"}
        return http.get("/v1/shape", params=params, headers={"Accept-Encoding": "identity"})

    repeat(site, MIB, load)


def finite_streams(site: Site, _stack: ExitStack) -> None:
    def publish(http: httpx.Client, number: int) -> httpx.Response:
        url = f"/v1/holds/answer-{number}"
        created = http.put(url, json={})
        event = {"data": "x" * 300_000, "close": True}
        return http.post(url, json=event) if created.is_success else created

    repeat(site, 300_000, publish)


def held_streams(site: Site, _stack: ExitStack) -> None:
    event = {"data": "x" * 500_000}
    repeat(site, 500_000, lambda http, number: http.post(f"/v1/holds/room-{number}", json=event))


def channels(site: Site, _stack: ExitStack) -> None:
    event = {"event": "message", "data": "x" * 60_000}
    url = "/v1/channels/room?id={}"
    repeat(site, 60_000, lambda http, number: http.post(url.format(number % 100), json=event))


def event_log(site: Site, _stack: ExitStack) -> None:
    events = [{"type": "noted", "data": "x" * 200_000}]
    url = "/v1/events/acme/notes/{}"
    repeat(site, 200_000, lambda http, number: http.post(url.format(number), json=events))


def documents(site: Site, _stack: ExitStack) -> None:
    text = "# Note\n\n" + "x" * 900_000
    url = "/v1/documents/notes/{}.md"
    repeat(site, len(text), lambda http, number: http.put(url.format(number), content=text))
