"""Queries, mutations and the watches of every source, with the blocking and the asyncio client."""

import asyncio
import inspect
import os
import random
import socket
import sqlite3
import threading
from contextlib import ExitStack, closing, suppress
from socketserver import BaseRequestHandler, ThreadingTCPServer

import httpx
import pytest
import tidings
from live import SECRET
from live import token as jwt
from tidings import AsyncClient, ChannelEvent, Client, Event, Gap
from waiting import PATIENCE_S, wait_for

SEED = int(os.environ.get("TIDINGS_TEST_SEED", "1"))
TOP = "select id, title, rank from tasks order by rank, id limit 5"
CONFIG = """
auth.jwt_secret = "{secret}"
database.url = "sqlite:{path}"
live.tables = ["tasks"]
events.shards = 2
limits.web.rate_per_second = 0

[queries]
top = {{ sql = "{top}", policy = "true" }}
find = {{ sql = "select id from tasks where title = :title and id = any(:ids)", policy = "true" }}

[mutations]
add = {{ sql = "insert into tasks (title, rank) values (:title, :rank)", policy = "true" }}

[mutations.move]
sql = "update tasks set rank = rank + :by where id = :id"
policy = "true"
require_rows = false

[entities.task]
table = "tasks"
columns = ["id", "rank"]

[channels]
room = {{ params = {{ name = "string" }}, policy = "true", events = ["said"], history = 1000 }}
board = {{ params = {{ rank = "int" }}, policy = "true", presence = true, records = ["task"] }}
lobby = {{ params = {{ id = "int" }}, policy = "true", presence = true }}
"""
ROOM = {"name": "a b+é&"}


@pytest.fixture(scope="module")
def server(start_server, tmp_path_factory):
    path = tmp_path_factory.mktemp("database") / "app.db"
    with closing(sqlite3.connect(path, timeout=PATIENCE_S, isolation_level=None)) as database:
        database.execute("create table tasks (id integer primary key, title text, rank integer)")
        database.row_factory = lambda cursor, row: dict(sqlite3.Row(cursor, row))
        server = start_server(CONFIG.format(path=path, top=TOP, secret=SECRET))
        server.token = server.add_backend_token("--sql")
        server.restart()
        server.database = database
        server.client.mutate("move", {"id": 0, "by": 0})
        yield server


class Awaited:
    """Lets a blocking test drive an asyncio object. `next` cancels `anext` as often as it can."""

    def __init__(self, target, runner):
        self.target = target
        self.runner = runner

    def __getattr__(self, name):
        return self.wrap(getattr(self.target, {"close": "aclose"}.get(name, name)))

    def __call__(self, *arguments, **options):
        return self.wrap(self.target(*arguments, **options))

    def __next__(self):
        async def receive_impatiently():
            timeout = 0.0001
            while True:
                with suppress(TimeoutError):
                    return await asyncio.wait_for(anext(self.target), timeout)
                timeout *= 2

        return self.runner.run(receive_impatiently())

    def wrap(self, value):
        if inspect.iscoroutine(value):
            value = self.runner.run(value)
        is_async = isinstance(value, tidings.AsyncEventLog | tidings.AsyncSubscription)
        return Awaited(value, self.runner) if is_async or callable(value) else value


@pytest.fixture(params=["blocking", "asyncio"])
def connect(request, server):
    """Connects a client to a URL. Closing it must leave no task behind."""
    with asyncio.Runner() as runner:
        with ExitStack() as clients:

            def connect(url, token=server.token):
                if request.param == "blocking":
                    return clients.enter_context(Client(url, token))
                client = Awaited(AsyncClient(url, token), runner)
                return clients.enter_context(closing(client))

            yield connect
        assert all(task.get_name() != "tidings" for task in asyncio.all_tasks(runner.get_loop()))


class Cutter(BaseRequestHandler):
    """Forwards a connection, and cuts it at a random byte of the response."""

    def handle(self):
        proxy = self.server
        with suppress(OSError), socket.create_connection(proxy.target) as upstream:
            threading.Thread(target=self.forward_requests, args=(upstream,), daemon=True).start()
            while chunk := upstream.recv(1 << 16):
                if proxy.rng.random() < proxy.cut_rate:
                    self.request.sendall(chunk[: proxy.rng.randrange(len(chunk))])
                    break
                self.request.sendall(chunk)
            upstream.shutdown(socket.SHUT_RDWR)

    def forward_requests(self, upstream):
        with suppress(OSError):
            while chunk := self.request.recv(1 << 16):
                upstream.sendall(chunk)
            upstream.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def proxy(server):
    with ThreadingTCPServer(("127.0.0.1", 0), Cutter) as proxy:
        proxy.daemon_threads = True
        proxy.target = ("127.0.0.1", httpx.URL(server.url).port)
        proxy.url = f"http://127.0.0.1:{proxy.server_address[1]}"
        proxy.rng = random.Random(SEED)
        proxy.cut_rate = 0
        threading.Thread(target=proxy.serve_forever, args=(0.01,)).start()
        yield proxy
        proxy.shutdown()


def test_no_source_misses_a_change_across_cuts_and_restarts(server, proxy, connect, monkeypatch):
    monkeypatch.setattr("tidings.subscriber._DELAY_FIRST_S", 0.002)
    rng = random.Random(SEED)
    client = connect(proxy.url)
    org = f"org{proxy.server_address[1]}"
    interruptions = []
    report = {"on_interrupt": interruptions.append}
    queries = [client.watch_query(top, **report) for top in ["top", client.live(TOP, public=True)]]
    channel = client.watch_channel("room", ROOM, **report)
    documents = client.watch_documents(f"/{org}/", **report)
    log = client.events.watch(f"{org};op=write", **report)
    projection = client.events.project(org, **report)
    ranks = {row["id"]: row["rank"] for row in server.database.execute("select * from tasks")}
    proxy.cut_rate = 0.15

    def write(number):
        if len(ranks) < 3 or rng.random() < 0.4:
            id = max(ranks, default=0) + 1
            ranks[id] = rng.randrange(20)
            client.mutate("add", {"title": f"{number}", "rank": ranks[id]}, retries=1000)
        elif rng.random() < 0.8:
            move = {"id": rng.choice(list(ranks)), "by": rng.randint(-9, 9)}
            ranks[move["id"]] += move["by"]
            client.mutate("move", move, retries=1000)
        else:
            id = rng.choice(list(ranks))
            server.database.execute("delete from tasks where id = ?", [id])
            del ranks[id]
        server.client.publish("room", "said", number, params=ROOM)
        server.client.events.append(f"{org}/a/{number}", [Event("tick")])
        http.put(f"{server.url}/v1/documents/{org}/{number}.md", content="text").raise_for_status()

    headers = {"Authorization": f"Bearer {server.token}"}
    with httpx.Client(headers=headers, timeout=PATIENCE_S) as http:
        for round in range(10):
            numbers = range(round * 4, round * 4 + 4)
            for number in numbers:
                if number in (9, 27):
                    server.restart()
                write(number)
            # The titles make this round's rows differ from all earlier ones.
            server.database.execute("update tasks set title = ?", [f"{org} {round}"])
            stored = server.database.execute("select * from tasks")
            assert {row["id"]: row["rank"] for row in stored} == ranks, "not applied exactly once"
            expected = server.database.execute(TOP).fetchall()
            for query in queries:
                while (rows := next(query))[:1] != expected[:1]:
                    pass
                assert rows == expected
            assert [next(channel).data for _ in numbers] == list(numbers)
            changes = [next(documents) for _ in numbers]
            assert [change.name for change in changes] == [f"/{org}/{n}.md" for n in numbers]
            assert all(isinstance(change, tidings.DocumentChange) for change in changes)
            names = sorted(f"{org}/a/{number}" for number in numbers)
            assert sorted(next(log).name for _ in numbers) == names
            entries = []
            while len(entries) < len(names):
                entries += next(projection).entries
            assert sorted(entry.name for entry in entries) == names
    assert len(interruptions) > 2 * 6, "only the restarts interrupted the six watches"


def test_queries_and_mutations(server, connect):
    client = connect(server.url)
    task = {"title": f"a b+é&{id(client)}", "rank": 1000}
    added = wait_for(lambda: client.mutate("add", task, idempotency_key=f"add-{id(client)}"))
    assert isinstance(added, tidings.Mutated)
    assert client.mutate("add", task, idempotency_key=f"add-{id(client)}") == added
    [row] = server.database.execute("select id from tasks where title = ?", [task["title"]])
    params = {"title": task["title"], "ids": [0, row["id"]]}
    assert client.query("find", params) == next(client.watch_query("find", params)) == [row]
    with pytest.raises(tidings.IdempotencyKeyReused):
        client.mutate("add", task | {"rank": 1}, idempotency_key=f"add-{id(client)}")
    with pytest.raises(tidings.ApiError, match="title"):
        client.query("find", {"ids": []})
    with pytest.raises(TypeError, match="must be a dict"):
        client.query("find", ["title"])
    with pytest.raises(tidings.ApiError, match="handle-expired"):
        client.watch_query({"handle": "altered"})


def test_a_watch_resumes_from_a_position_or_reports_a_gap(server, connect):
    client = connect(server.url)
    position = client.watch_channel("room", ROOM).position
    cursor = client.publish("room", "said", "hi", params=ROOM)
    for start in [{"since": position}, {"last": 1}]:
        watch = client.watch_channel("room", ROOM, **start)
        event = next(watch)
        assert (event, watch.position) == (ChannelEvent("said", "hi", cursor, event.actor), cursor)
    assert next(client.watch_channel("room", ROOM, since="aa:1")).reason == "epoch"
    assert next(client.watch_documents("/", since="aa:1")) == Gap(0, "epoch")


def test_an_observer_of_a_whole_channel_learns_the_topic(server):
    with server.client.watch_channel("room", observe=True) as watch:
        cursor = server.client.publish("room", "said", "hi", params=ROOM)
        event = next(update for update in watch if isinstance(update, ChannelEvent))
    assert (event.cursor, event.topic.partition("?")[0]) == (cursor, "channel:room")


def test_a_channel_has_presence_and_records(server, connect):
    client = connect(server.url)
    rank = id(client)
    board = client.watch_channel("board", {"rank": rank})
    client.mutate("add", {"title": "", "rank": rank})
    updates = []
    while not (updates and getattr(updates[-1], "adopt", None)):
        updates.append(next(board))
    assert [entry["row"]["rank"] for entry in updates[-1].adopt] == [rank]
    assert [update.total for update in updates if isinstance(update, tidings.Presence)] == [1]


def test_presence_has_the_users_of_its_members(server, connect):
    def next_presence(watch):
        while not isinstance(update := next(watch), tidings.Presence):
            pass
        return update

    ada = connect(server.url, jwt(sub="ada"))
    topic = {"id": id(ada)}
    with server.client.watch_channel("lobby", topic, observe=True) as observer:
        assert next_presence(observer).users == []
        with closing(ada.watch_channel("lobby", topic)) as lobby:
            roster = next_presence(lobby)
            assert (roster.users, roster.total_users) == ([{"actor": "ada", "connections": 1}], 1)
            assert next_presence(observer).users[0]["arrived"]
        assert next_presence(observer).users == [{"actor": "ada", "connections": 0}]


def test_tasks_share_a_client_and_can_end_each_others_watch(server):
    async def collect(updates):
        return [update async for update in updates]

    async def main():
        async with AsyncClient(server.url, server.token) as client:
            log = client.events
            idle = asyncio.create_task(collect(await client.watch_documents("/idle/")))
            await asyncio.gather(*(log.append("tasks/a/1", [Event("tick")]) for _ in range(8)))
            assert [batch.version async for batch in log.read("tasks/a/1")] == list(range(1, 9))
        assert await idle == []

    asyncio.run(main())


def test_both_clients_have_the_same_methods():
    def methods(kind):
        return {name.replace("aclose", "close") for name in vars(kind) if name[0] != "_"}

    assert methods(Client) == methods(AsyncClient)
    assert methods(tidings.EventLog) == methods(tidings.AsyncEventLog)
