"""The contract of both clients: every public method in six situations, against a real server.

A cell is a test, or the reason why the situation cannot affect the method. `write`, `read` and
`subscription` fill a row with the tests in `contract_situations.py`. The cells of a column run at
once, so that they share one restart or deployment.
"""

import json
import os
import sqlite3
import subprocess
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import ExitStack, closing
from functools import cache
from typing import Any

import httpx
import pytest
from contract_situations import (
    ONE_USER,
    TLS,
    Cell,
    LossyProxy,
    Row,
    Source,
    Trial,
    assert_unauthorized,
    await_column,
    nothing,
    read,
    subscription,
    write,
)
from tidings import (
    AggregateDeleted,
    ApiError,
    Append,
    AsyncClient,
    AsyncEventLog,
    ChannelMessage,
    Client,
    ConnectionFailed,
    Event,
    EventLog,
    EventsTrimmed,
)
from waiting import PATIENCE_S

COLUMNS = (
    "response_lost",
    "user_changes",
    "credential_expires",
    "second_worker",
    "server_restarts",
    "schema_changes",
)

CONFIG = """
[database]
url = "sqlite:{database}"
[live]
tables = ["notes"]
[channels.chat]
params = {{ topic = "string" }}
policy = "true"
events = ["message"]
history = 10
[queries.notes]
sql = "select id, text, {column} from notes where topic = :topic order by id"
policy = "true"
[mutations.add]
sql = "insert into notes (topic, text, {column}) values (:topic, :text, :{column})"
policy = "true"
"""
SCHEMA = "create table notes (id integer primary key, topic text, text text, colour text)"
# The second deployment replaces the column `colour` with `label`.
MIGRATION = "alter table notes add column label text; alter table notes drop column colour"
ACCEPTS_OLD_CALLS = 'defaults = { label = "new" }\nignored_params = ["colour"]\n'

OPAQUE = "The server stores its content without a schema."
ADDED = [Event("added")]


def cart(trial: Trial) -> str:
    return f"{trial.name}/carts/1"


def topic(trial: Trial) -> dict[str, str]:
    return {"topic": trial.name}


def note(trial: Trial, text: str) -> dict[str, str]:
    return {"topic": trial.name, "text": text, "colour": "red"}


def request(trial: Trial, method: str, path: str, **options: Any) -> httpx.Response:
    response: httpx.Response = trial.http.request(method, f"/v1/{path}", **options)
    return response.raise_for_status()


notes = Source(lambda trial, text: trial.backend.mutate("add", note(trial, text)))
messages = Source(
    lambda trial, text: trial.backend.publish("chat", "message", text, params=topic(trial)), OPAQUE
)
documents = Source(
    lambda trial, text: request(trial, "PUT", f"documents/{trial.name}/{text}.md", content=text),
    OPAQUE,
)
versions = Source(
    lambda trial, text: trial.backend.events.append(cart(trial), [Event(text)]), OPAQUE
)
aggregates = Source(
    lambda trial, text: trial.backend.events.append(f"{trial.name}/notes/{text}", ADDED), OPAQUE
)


def row_texts(rows: Any) -> list[str]:
    return [row["text"] for row in rows]


def event_types(batches: Any) -> list[str]:
    return [batch.events[0].type for batch in batches]


def names(items: Any) -> list[str]:
    return [item.name.rpartition("/")[2].removesuffix(".md") for item in items]


def count_batches(trial: Trial) -> int:
    return len(trial.backend.events.read_log(trial.name).entries)


def count_messages(trial: Trial) -> int:
    return len(request(trial, "GET", "channels/chat/history", params=topic(trial)).json()["events"])


def fill_cart(trial: Trial) -> None:
    versions.add(trial, "first")
    versions.add(trial, "second")


def replace_cart(trial: Trial) -> None:
    trial.backend.events.delete(cart(trial), recreate=True)
    fill_cart(trial)


def count_removals(trial: Trial) -> int:
    try:
        trial.backend.events.read_page(cart(trial), from_version=1)
    except AggregateDeleted, EventsTrimmed:
        return 1
    return 0


def mark_hold(trial: Trial) -> None:
    trial.hold_position = trial.backend.hold_position(trial.name)


def replay_hold(trial: Trial) -> list[str]:
    """What a page receives that resumes from `mark_hold`: the data of messages, and gaps."""
    params = {"scope": f"hold:{trial.name}", "since": trial.hold_position}
    headers = {"Accept": "application/x-ndjson"}
    received = []
    with trial.http.stream("GET", "/v1/watch", params=params, headers=headers) as response:
        trial.backend.publish_hold(trial.name, "end")
        for item in map(json.loads, response.raise_for_status().iter_lines()):
            if item.get("data") == "end":
                break
            if item.get("op") != "beat":
                received.append(item.get("data") or item["op"])
    return received


def position_read(method: Callable[[Any, Trial], Any], position: Callable[[Any], str]) -> Row:
    """The position that a method returns precedes exactly the later messages."""

    def precedes_later_messages(event: Cell) -> Cell:
        def cell(trial: Trial) -> None:
            worker = trial.connect()
            trial.backend.publish_hold(trial.name, "earlier")
            result = trial.interrupt(
                "responses", lambda: worker.call(lambda client: method(client, trial)), event
            )
            trial.hold_position = position(result)
            trial.backend.publish_hold(trial.name, "later")
            assert replay_hold(trial) == ["later"]

        return cell

    return {
        "response_lost": precedes_later_messages(nothing),
        "user_changes": ONE_USER,
        "credential_expires": is_refused_after_expiry(method),
        "second_worker": precedes_later_messages(
            lambda trial: trial.backend.publish_hold(trial.name, "meanwhile")
        ),
        "server_restarts": precedes_later_messages(await_column),
        "schema_changes": OPAQUE,
    }


def create_stream(trial: Trial) -> None:
    trial.backend.create_stream(trial.name)


def stream_state(trial: Trial) -> tuple[str | None, int]:
    """The state of a finite stream, and the number of its messages."""
    status = trial.backend.hold_status(trial.name)
    return status.state, int(status.id.partition("-")[2])


def enter_stream(trial: Trial) -> Callable[..., Any]:
    """Enters a writer, and returns a function that calls one of its methods."""
    worker = trial.connect()
    writer = worker.call(lambda client: client.stream(trial.name))
    prefix = "__" if trial.client_type is Client else "__a"

    def call(method: str, *arguments: object) -> Any:
        name = f"{prefix}{method}__" if method in ("enter", "exit") else method
        return worker.call(lambda _client: getattr(writer, name)(*arguments))

    call("enter")
    return call


def writer_continues_after(event: Cell) -> Cell:
    def cell(trial: Trial) -> None:
        call = enter_stream(trial)
        trial.interrupt("responses", lambda: call("publish", "first"), event)
        trial.interrupt("responses", lambda: call("publish_batch", ["second", "third"]), nothing)
        trial.interrupt("responses", lambda: call("keep_alive"), nothing)
        trial.interrupt("responses", lambda: call("exit", None, None, None), nothing)
        assert stream_state(trial) == ("closed", 3)

    return cell


def writer_is_refused_after_expiry(trial: Trial) -> None:
    call = enter_stream(trial)
    trial.column_event()
    assert_unauthorized(lambda: call("publish", "late"))
    assert_unauthorized(lambda: call("exit", None, None, None))
    assert stream_state(trial) == ("open", 0)


def second_writer_is_refused(trial: Trial) -> None:
    call = enter_stream(trial)
    with pytest.raises(ApiError, match="stream-taken"):
        enter_stream(trial)
    call("publish", "first")
    assert stream_state(trial) == ("open", 1)


def end_is_not_repeated(event: Cell) -> Cell:
    """Without a key, a repetition would end the streams that have opened since."""

    def cell(trial: Trial) -> None:
        worker = trial.connect()

        def end() -> None:
            with pytest.raises(ConnectionFailed):
                worker.call(lambda client: client.end_holds(trial.name))

        trial.interrupt("responses", end, event)

    return cell


def is_refused_after_expiry(method: Callable[[Any, Trial], Any]) -> Cell:
    def cell(trial: Trial) -> None:
        trial.column_event()
        assert_unauthorized(lambda: trial.connect().call(lambda client: method(client, trial)))

    return cell


def two_projectors_apply_once(trial: Trial) -> None:
    """Both get the same steps. Each also learns of a version that is deleted before it reads."""
    aggregates.add(trial, "first")
    aggregates.add(trial, "second")
    trial.backend.events.delete(f"{trial.name}/notes/first")
    checkpoint = ""
    applied: list[str] = []
    workers = [
        trial.connect().call(lambda client: client.events.project(trial.name, warn_omitted=False))
        for _ in range(2)
    ]

    def apply_next_steps() -> list[list[str]]:
        nonlocal checkpoint
        steps = [next(worker) for worker in workers]
        for step in steps:
            if step.previous == checkpoint:
                applied.extend(entry.op for entry in step.entries)
                checkpoint = step.checkpoint
        return [names(step.omitted) for step in steps]

    assert apply_next_steps() == [["first"], ["first"]]
    aggregates.add(trial, "third")
    assert apply_next_steps() == [[], []]
    assert applied == ["write", "delete", "write"]


# A row that is a string gives one reason for all columns.
TABLE: dict[str, Row | str] = {
    "mutate": write(
        lambda client, trial: client.mutate("add", note(trial, "mine"), idempotency_key=trial.name),
        lambda trial: len(trial.backend.query("notes", topic(trial))),
    ),
    "publish": write(
        lambda client, trial: client.publish(
            "chat", "message", params=topic(trial), idempotency_key=trial.name
        ),
        count_messages,
        schema=OPAQUE,
    ),
    "publish_hold": write(
        lambda client, trial: client.publish_hold(trial.name, "mine", id="1"),
        lambda trial: len(replay_hold(trial)),
        schema=OPAQUE,
        prepare=mark_hold,
    ),
    "publish_batch": write(
        lambda client, trial: client.publish_batch(
            [ChannelMessage("chat", "message", params=topic(trial))], idempotency_key=trial.name
        ),
        count_messages,
        schema=OPAQUE,
    ),
    "publish_hold_batch": write(
        lambda client, trial: client.publish_hold_batch(
            trial.name, ["mine"], idempotency_key=trial.name
        ),
        lambda trial: len(replay_hold(trial)),
        schema=OPAQUE,
        prepare=mark_hold,
    ),
    "hold_position": position_read(lambda client, trial: client.hold_position(trial.name), str),
    "hold_status": position_read(
        lambda client, trial: client.hold_status(trial.name), lambda status: status.id
    ),
    "create_stream": write(
        lambda client, trial: client.create_stream(trial.name),
        lambda trial: int(trial.backend.hold_status(trial.name).state == "open"),
        schema=OPAQUE,
    ),
    "close_stream": write(
        lambda client, trial: client.close_stream(trial.name, "stopped"),
        lambda trial: stream_state(trial)[1],
        schema=OPAQUE,
        prepare=create_stream,
    ),
    "stream": {
        "response_lost": writer_continues_after(nothing),
        "user_changes": ONE_USER,
        "credential_expires": writer_is_refused_after_expiry,
        "second_worker": second_writer_is_refused,
        "server_restarts": writer_continues_after(await_column),
        "schema_changes": OPAQUE,
    },
    "end_holds": {
        "response_lost": end_is_not_repeated(nothing),
        "user_changes": ONE_USER,
        "credential_expires": is_refused_after_expiry(
            lambda client, trial: client.end_holds(trial.name)
        ),
        "second_worker": "It ends the open streams, so a second call finds nothing to end.",
        "server_restarts": end_is_not_repeated(await_column),
        "schema_changes": OPAQUE,
    },
    "query": read(notes, lambda client, trial: client.query("notes", topic(trial)), row_texts),
    "live": read(
        notes,
        lambda client, trial: client.live(
            "select id, text from notes where topic = ? order by id", [trial.name], public=True
        ),
        lambda query: row_texts(entry["row"] for entry in query["rows"]),
    ),
    "watch_query": subscription(
        notes,
        lambda client, trial: client.watch_query("notes", topic(trial)),
        lambda _seen, rows: row_texts(rows),
    ),
    "watch_channel": subscription(
        messages,
        lambda client, trial: client.watch_channel("chat", topic(trial)),
        lambda seen, event: [*seen, event.data],
    ),
    "watch_documents": subscription(
        documents,
        lambda client, trial: client.watch_documents(f"/{trial.name}/"),
        lambda seen, change: seen + names([change]),
    ),
    "close": "It only ends the client's own connections.",
    "events.append": write(
        lambda client, trial: client.events.append(cart(trial), ADDED, idempotency_key=trial.name),
        count_batches,
        schema=OPAQUE,
    ),
    "events.append_atomically": write(
        lambda client, trial: client.events.append_atomically(
            [Append(cart(trial), ADDED)], idempotency_key=trial.name
        ),
        count_batches,
        schema=OPAQUE,
    ),
    "events.trim": write(
        lambda client, trial: client.events.trim(cart(trial), 2, idempotency_key=trial.name),
        count_removals,
        schema=OPAQUE,
        prepare=fill_cart,
        recreate=replace_cart,
    ),
    "events.delete": write(
        lambda client, trial: client.events.delete(
            cart(trial), expect=2, recreate=True, idempotency_key=trial.name
        ),
        count_removals,
        schema=OPAQUE,
        prepare=fill_cart,
        recreate=fill_cart,
    ),
    "events.read": read(
        versions, lambda client, trial: client.events.read(cart(trial)), event_types
    ),
    "events.read_page": read(
        versions,
        lambda client, trial: client.events.read_page(cart(trial)),
        lambda page: event_types(page.batches),
    ),
    "events.read_log": read(
        versions,
        lambda client, trial: client.events.read_log(trial.name),
        lambda page: event_types(page.entries),
    ),
    "events.list": read(
        aggregates, lambda client, trial: client.events.list(f"{trial.name}/notes"), names
    ),
    "events.list_page": read(
        aggregates,
        lambda client, trial: client.events.list_page(f"{trial.name}/notes"),
        lambda page: names(page.items),
    ),
    "events.watch": subscription(
        aggregates,
        lambda client, trial: client.events.watch(f"{trial.name};op=write"),
        lambda seen, change: seen + names([change]),
    ),
    "events.project": subscription(
        aggregates,
        lambda client, trial: client.events.project(trial.name),
        lambda seen, step: seen + names(step.entries),
    )
    | {"second_worker": two_projectors_apply_once},
}

TESTS = [
    (column, method, client_type)
    for column in COLUMNS
    for method, row in TABLE.items()
    if not isinstance(row, str) and not isinstance(row[column], str)
    for client_type in (Client, AsyncClient)
]


class Runner:
    """Runs the cells of a column against the shared server, each in a thread."""

    def __init__(self, start_server: Callable[[str], Any], database: str) -> None:
        self._database = database
        self._run_sql(SCHEMA)
        self._server = start_server(CONFIG.format(database=database, column="colour"))
        self._token = self._server.add_backend_token("--sql")
        self.results = cache(self._start_column)

    def _start_column(self, column: str) -> dict[tuple[str, type], Future[None]]:
        results: dict[tuple[str, type], Future[None]] = {
            (method, client_type): Future() for each, method, client_type in TESTS if each == column
        }
        token = self._server.add_backend_token("--sql", "--label", column)
        events = {
            # The server treats an expired token and a revoked one alike.
            "credential_expires": lambda: self._revoke(column),
            "server_restarts": self._server.restart,
            "schema_changes": self._deploy,
        }
        barrier = threading.Barrier(len(results), events.get(column), PATIENCE_S)
        for index, ((method, client_type), result) in enumerate(results.items()):
            cell = TABLE[method][column]
            arguments = (cell, f"{column}{index}", client_type, token, cache(barrier.wait), result)
            threading.Thread(target=self._run, args=arguments, daemon=True).start()
        return results

    def _run(
        self,
        cell: Cell,
        name: str,
        client_type: type,
        token: str,
        column_event: Callable[[], object],
        result: Future[None],
    ) -> None:
        url = self._server.url
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": "text/markdown"}
        try:
            with ExitStack() as cleanup:
                cleanup.callback(column_event)
                proxy = cleanup.enter_context(closing(LossyProxy(url)))
                http = httpx.Client(base_url=url, headers=headers, timeout=PATIENCE_S, verify=TLS)
                backend = self._server.client
                cleanup.enter_context(http)
                cell(Trial(name, client_type, token, proxy, backend, http, column_event, cleanup))
        except BaseException as error:
            result.set_exception(error)
        else:
            result.set_result(None)

    def _revoke(self, label: str) -> None:
        command = [os.environ["TIDINGS_BIN"], "token", "revoke", label]
        subprocess.run(command, cwd=self._server.directory, check=True, capture_output=True)

    def _deploy(self) -> None:
        self._server.kill()
        self._run_sql(MIGRATION)
        config = CONFIG.format(database=self._database, column="label") + ACCEPTS_OLD_CALLS
        (self._server.directory / "tidings.toml").write_text(config)
        self._server.start()

    def _run_sql(self, script: str) -> None:
        with closing(sqlite3.connect(self._database)) as connection:
            connection.executescript(script)


@pytest.fixture(scope="module")
def runner(start_server: Callable[[str], Any], tmp_path_factory: pytest.TempPathFactory) -> Runner:
    return Runner(start_server, str(tmp_path_factory.mktemp("contract") / "notes.db"))


@pytest.mark.parametrize("types", [(Client, EventLog), (AsyncClient, AsyncEventLog)])
def test_every_public_method_has_a_row(types: tuple[type, type]) -> None:
    methods = {
        prefix + name.replace("aclose", "close")
        for prefix, each in zip(("", "events."), types, strict=True)
        for name in dir(each)
        if not name.startswith("_")
    }
    assert methods == set(TABLE)


@pytest.mark.parametrize(("column", "method", "client_type"), TESTS)
def test_cell(runner: Runner, column: str, method: str, client_type: type) -> None:
    runner.results(column)[method, client_type].result(2 * PATIENCE_S)
