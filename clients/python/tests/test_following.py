"""Watches and projections, across shards and failures."""

import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from queue import Queue
from types import SimpleNamespace

import httpx
import pytest
import tidings
from tidings import Append, Client, Event, Gap, Omitted
from waiting import PATIENCE_S, wait_for

EVENT = Event("tick")
FOUR_SHARDS = "[events]\nshards = 4"


def fill(log, count):
    """Appends `count` batches to one aggregate on each of four shards."""
    for id in range(4):
        log.append_atomically([Append(f"acme/a/{id}", [EVENT])] * count)


def take(projection, count):
    """Returns the next `count` writes, and the checkpoint after them."""
    writes = []
    while len(writes) < count:
        step = next(projection)
        writes += [(entry.name, entry.version) for entry in step.entries]
    return writes, step.checkpoint


def test_a_projection_of_four_shards_survives_a_kill(start_server):
    server = start_server(FOUR_SHARDS)
    log = server.client.events
    for _ in range(3):
        fill(log, 600)
    with log.project("acme") as projection:
        before, checkpoint = take(projection, 1)
    assert sorted(map(bool, checkpoint.split(","))) == [False, False, False, True]

    interruptions = Queue()
    with (
        ThreadPoolExecutor() as pool,
        log.project("acme", checkpoint, on_interrupt=interruptions.put) as projection,
    ):
        during, _ = take(projection, 1)
        server.kill()
        rest = pool.submit(take, projection, 4 * 1810 - len(before) - len(during))
        interruptions.get(timeout=PATIENCE_S)
        server.start()
        for _ in range(10):
            fill(log, 1)
        after, checkpoint = rest.result(PATIENCE_S)
    for id in range(4):
        own = [version for name, version in before + during + after if name == f"acme/a/{id}"]
        assert own == list(range(1, 1811))

    with log.project("acme", checkpoint) as projection:
        assert next(projection) == tidings.Step([], checkpoint, True)
        log.trim("acme/a/1", 5)
        assert [(it.op, it.keep_from) for it in next(projection).entries] == [("trim", 5)]
    with pytest.raises(ValueError, match="4 cursor"):
        log.project("acme/a/1", checkpoint)


def test_a_projection_reports_what_was_removed_ahead_of_it(server, caplog):
    log, name = server.client.events, "removed/a/1"
    stored = log.append(name, [EVENT]).cursor
    log.append_atomically([Append(name, [EVENT])] * 9)
    log.trim(name, 10)
    with pytest.raises(tidings.EventsOmitted, match="versions 2 to 9 of removed/a/1"):
        next(log.project("removed;op=write", stored))
    with log.project("removed;op=write", stored, warn_omitted=True) as projection:
        first = next(projection)
        assert (first.previous, first.omitted) == (stored, [Omitted(name, 1, 2, 9)])
        assert [entry.version for entry in first.entries] == [10]
        assert "versions 2 to 9 of removed/a/1" in caplog.text
        log.append(name, [EVENT])
        log.delete(name)
        second = next(projection)
        assert (second.previous, second.entries) == (first.checkpoint, [])
        assert second.omitted == [Omitted(name, 1, 11, 11)]
    caplog.clear()
    with log.project("removed", warn_omitted=False) as projection:
        step = next(projection)
    assert (step.previous, step.omitted, caplog.text) == ("", [Omitted(name, 1, 1, 11)], "")


def test_a_step_starts_from_the_last_step_and_not_from_a_page_without_entries(server, intercept):
    log, pending = server.client.events, []

    def append_after_the_read(request, send):
        response = send()
        if request.url.path == "/v1/event-log" and pending:
            log.append("chain/a/1", [pending.pop()])
        return response

    intercept(append_after_the_read)
    with log.project("chain", types=[EVENT.type]) as projection:
        first = next(projection)
        pending.append(EVENT)
        log.append("chain/a/1", [Event("ignored")])
        assert next(projection).previous == first.checkpoint


def test_a_quiet_projections_checkpoint_follows_the_log(start_server):
    log = start_server("[limits.web]\nheartbeat_ms = 100").client.events
    with log.project("acme/carts/7") as projection:
        first = next(projection)
        cursor = log.append("acme/carts/8", [EVENT]).cursor
        step = next(projection)
    assert (step.entries, step.previous, step.checkpoint) == ([], first.checkpoint, cursor)


def test_a_write_right_after_catching_up_is_not_missed(server, intercept):
    log, pending = server.client.events, [EVENT]

    def append_after_the_read(request, send):
        response = send()
        if request.url.path == "/v1/event-log" and pending:
            log.append("race/a/1", [pending.pop()])
        return response

    intercept(append_after_the_read)
    with log.project("race") as projection:
        assert take(projection, 1)[0] == [("race/a/1", 1)]


def test_a_watch_reports_every_interruption_and_misses_nothing(start_server):
    server = start_server(FOUR_SHARDS)
    log, interruptions = server.client.events, []
    with log.watch("acme;op=write", on_interrupt=interruptions.append) as watch:
        for version in (1, 2, 3):
            server.restart()
            fill(log, 1)
            seen = sorted((it.name, it.to_version) for it in [next(watch) for _ in range(4)])
            assert seen == [(f"acme/a/{id}", version) for id in range(4)]
            assert len(interruptions) == version
    server.kill()
    with pytest.raises(tidings.ConnectionFailed):
        log.watch("acme")


def test_one_failing_shard_stops_them_all(start_server, intercept):
    log = start_server(FOUR_SHARDS).client.events
    responses = []

    def cut_one_shard(request, send):
        if request.url.params["scope"].endswith("shard=2"):
            responses.append(request)
            if len(responses) > 1:
                return httpx.Response(403, json={"error": {"code": "not-permitted"}})
            response = send()
            response.stream = FirstChunk(response.stream)
            return response
        return send()

    intercept(cut_one_shard)
    with log.watch("acme;op=write") as watch:
        with pytest.raises(tidings.NotPermitted):
            next(watch)
        wait_for(lambda: all(it.name != "tidings" for it in threading.enumerate()))
    intercept(lambda _, send: send())
    fill(log, 1)
    with log.watch("acme;op=write", watch.position) as resumed:
        assert len({next(resumed).name for _ in range(4)}) == 4


class FirstChunk(httpx.SyncByteStream):
    def __init__(self, stream):
        self.stream, self.close = stream, stream.close

    def __iter__(self):
        yield next(iter(self.stream))


def test_the_position_of_a_slow_consumer_covers_only_what_it_received(server):
    log = server.client.events
    with log.watch("slow;op=write") as watch:
        for _ in range(4):
            log.append_atomically([Append("slow/a/1", [EVENT])] * 4000)
        assert [next(watch).to_version for _ in range(15_000)] == list(range(1, 15_001))
    with log.watch("slow;op=write", watch.position) as resumed:
        assert next(resumed).to_version == 15_001


def test_a_restored_backup_keeps_older_cursors_and_rejects_newer_ones(start_server):
    server = start_server()
    log, backup = server.client.events, server.directory / "backup"
    kept = log.append("acme/a/1", [EVENT]).cursor
    server.kill()
    shutil.copytree(server.data, backup)
    server.start()
    lost = log.append("acme/a/1", [EVENT]).cursor
    with log.project("acme", kept) as valid, log.project("acme", kept) as invalid:
        assert take(invalid, 1)[1] == lost
        server.kill()
        server.expected_warnings += ["new epoch", "the event log was copied or restored"]
        shutil.rmtree(server.data)
        backup.rename(server.data)
        server.start()
        with pytest.raises(tidings.CursorInvalid):
            next(invalid)
        new = log.append("acme/a/2", [EVENT]).cursor
        assert new.split(":")[0] != kept.split(":")[0]
        assert take(valid, 1) == ([("acme/a/2", 1)], new)
    with log.watch("acme;op=write", kept) as watch:
        notification = next(watch)
        assert isinstance(notification, tidings.Notification)
        assert notification.cursor == watch.position == new
    with log.watch("acme", lost) as watch:
        assert watch.position == lost
        assert (next(watch), watch.position) == (Gap(0, "epoch"), new)


@pytest.mark.parametrize("closed", ["projection", "client"])
def test_another_thread_can_end_a_projection(server, closed):
    with ThreadPoolExecutor() as pool, Client(server.url, server.token) as client:
        projection = client.events.project("*/quiet")
        assert next(projection).is_caught_up
        steps = pool.submit(list, projection)
        wait_for(steps.running)
        {"projection": projection, "client": client}[closed].close()
        assert steps.result(PATIENCE_S) == []


def test_with_several_urls_requests_and_watches_fail_over(server, intercept):
    log, failures, attempts = server.client.events, {"/a": httpx.ConnectError("refused")}, []

    def route(request, send):
        """Treats each path prefix as a node, which may be down or lose its responses."""
        node, path = request.url.raw_path[:2].decode(), request.url.raw_path[2:]
        if node not in ("/a", "/b", "/c"):
            return send()
        attempts.append(node)
        request.url = request.url.copy_with(raw_path=path)
        if isinstance(failures.get(node), httpx.ConnectError):
            raise failures[node]
        response = send()
        if node in failures:
            response.close()
            raise failures[node]
        return response

    intercept(route)
    name = "failover/a/1"
    with Client(",".join(f"{server.url}/{node}" for node in "abc"), server.token) as cluster:
        assert cluster.events.append(name, [EVENT]).version == 1
        failures["/b"] = httpx.ReadError("reset")
        appended = cluster.events.append(name, [EVENT], idempotency_key="once")
        assert (appended.version, appended.replayed) == (2, True)
        assert attempts == ["/a", "/b", "/b", "/c"]

        failures["/c"] = failures.pop("/b")
        with pytest.raises(tidings.ConnectionFailed):
            cluster.events.append(name, [EVENT])
        assert len(list(log.read(name))) == 3
        with cluster.events.watch(name, appended.cursor) as watch:
            assert next(watch).name == name
        assert attempts[4:] == ["/c", "/a", "/b"]


def test_the_projection_in_the_readme_starts_during_an_outage(start_server, tmp_path, monkeypatch):
    readme = (Path(__file__).parents[1] / "README.md").read_text()
    section = readme.split("## Projections and watches")[1]
    sample = section.split("```python\n")[1].split("```")[0]
    server = start_server()
    log = server.client.events
    log.append("acme/orders/1", [EVENT])
    server.kill()
    monkeypatch.chdir(tmp_path)

    class Applied(Exception):
        pass

    @contextmanager
    def first_step(projection):
        with projection:
            yield [next(projection)]
        raise Applied

    names = {
        "log": SimpleNamespace(project=lambda *args: first_step(log.project(*args))),
        "print": lambda *_: server.start(),
    }
    with pytest.raises(Applied):
        exec(sample, names)
    with closing(names["db"]) as db:
        assert db.execute("select events from totals").fetchall() == [(1,)]
