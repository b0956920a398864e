"""What the `eventsourcing` library's own tests do not cover."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import islice, product
from uuid import NAMESPACE_URL, uuid4, uuid5

import httpx
import pytest
from eventsourcing.application import Application
from eventsourcing.domain import Aggregate
from eventsourcing.persistence import (
    DataError,
    IntegrityError,
    NotSupportedError,
    OperationalError,
    StoredEvent,
    Tracking,
)
from eventsourcing.popo import POPOAggregateRecorder
from eventsourcing.system import ProcessApplication, SingleThreadedRunner, System
from tidings import Append, Event, Omitted
from tidings.eventsourcing import (
    Store,
    TidingsProcessRecorder,
    TidingsSnapshotRecorder,
)
from tidings.eventsourcing import store as store_module


@pytest.fixture
def store(server):
    return Store(server.client, f"An application/{uuid4()}")


@pytest.fixture
def recorder(store):
    return TidingsProcessRecorder(store)


def stored(id, version, topic="topic", state=b"state"):
    return StoredEvent(id, version, topic, state)


def test_a_snapshot_that_outlives_its_events_is_not_taken_for_the_current_state(server):
    with Application(server.environment() | {"IS_SNAPSHOTTING_ENABLED": "y"}) as app:
        aggregate = Aggregate()
        app.save(aggregate)
        app.take_snapshot(aggregate.id)
        aggregate.trigger_event(Aggregate.Event)
        app.save(aggregate)
        server.client.events.delete(f"Application/events/{aggregate.id}")
        with pytest.raises(OperationalError, match="its snapshot may be outdated"):
            app.repository.get(aggregate.id)
        assert app.recorder.select_events(uuid4(), gt=1) == []


def test_a_cached_aggregate_that_outlives_its_events_is_not_taken_for_the_current_state(server):
    with Application(server.environment() | {"AGGREGATE_CACHE_MAXSIZE": "10"}) as app:
        aggregate = Aggregate()
        app.save(aggregate)
        assert app.repository.get(aggregate.id) == aggregate
        server.client.events.delete(f"Application/events/{aggregate.id}")
        with pytest.raises(OperationalError, match="a cached copy may be outdated"):
            app.repository.get(aggregate.id)


class Named(Aggregate):
    def __init__(self, name, colour):
        self.name, self.colour = name, colour

    @staticmethod
    def create_id(name):
        return uuid5(NAMESPACE_URL, name)


@pytest.mark.parametrize("continue_versions", [False, True])
def test_an_id_is_not_reused_while_it_has_a_snapshot(server, continue_versions):
    with Application(server.environment() | {"IS_SNAPSHOTTING_ENABLED": "y"}) as app:
        old = Named(str(uuid4()), "red")
        app.save(old)
        app.take_snapshot(old.id)
        name = f"Application/events/{old.id}"
        server.client.events.delete(name, recreate=True, continue_versions=continue_versions)
        with pytest.raises(IntegrityError, match="its ID has a snapshot"):
            app.save(Named(old.name, "blue"))
            assert app.repository.get(old.id).colour == "blue"


def test_a_cached_aggregate_is_not_taken_for_a_new_one_with_its_id(server):
    with Application(server.environment() | {"AGGREGATE_CACHE_MAXSIZE": "10"}) as app:
        old = Named(str(uuid4()), "red")
        app.save(old)
        for _ in range(2):
            assert app.repository.get(old.id) == old
            assert app.repository.get(old.id) == old
            old.trigger_event(Aggregate.Event)
            app.save(old)
        server.client.events.delete(f"Application/events/{old.id}", recreate=True)
        app.save(Named(old.name, "blue"))
        assert app.repository.get(old.id, version=1).colour == "blue"
        with pytest.raises(OperationalError, match="was created again"):
            app.repository.get(old.id)


def test_readers_of_notifications_report_events_that_were_deleted(recorder):
    recorder.insert_events([stored("gone", 1), stored("gone", 2), stored("kept", 1)])
    name = recorder.store.name("events", "gone")
    recorder.store.log.delete(name)
    recorder.max_notification_id()
    missed = f"versions 1 to 2 of {name}"
    with pytest.raises(OperationalError, match=missed):
        recorder.select_notifications(None, 10)
    with recorder.subscribe() as subscription:
        for _ in range(2):
            with pytest.raises(OperationalError, match=missed):
                next(subscription)

    reported = []

    class LenientRecorder(TidingsProcessRecorder):
        def on_omitted(self, omitted):
            reported.extend(omitted)

    notifications = LenientRecorder(recorder.store).select_notifications(None, 10)
    assert [it.originator_id for it in notifications] == ["kept"]
    assert reported == [Omitted(name, 1, 1, 2)]


def test_two_workers_process_each_notification_once(store):
    def work(worker):
        recorder = TidingsProcessRecorder(store)
        for id in range(1, 21):
            with suppress(IntegrityError):
                effect = stored(f"{worker}-{id}", 1, state=bytes([id]))
                recorder.insert_events([effect], tracking=Tracking("upstream", id))

    with ThreadPoolExecutor() as pool:
        list(pool.map(work, "ab"))
    effects = TidingsProcessRecorder(store).select_notifications(None, 100)
    assert [effect.state[0] for effect in effects] == list(range(1, 21))


def test_notifications_are_selected_by_the_ids_that_inserts_return(recorder):
    assert recorder.max_notification_id() is None
    assert recorder.select_notifications(None, 3) == []
    a, b = uuid4(), uuid4()
    events = [stored(a, 1, "t1", b"1"), stored(a, 2, "t2", b"2"), stored(b, 1, "t3", b"3")]
    ids = [*recorder.insert_events(events[:2]), *recorder.insert_events(events[2:])]
    assert ids == sorted(set(ids))
    with pytest.raises(IntegrityError):
        recorder.insert_events(events[2:])
    recorder.store.log.append_atomically([Append(f"{recorder.store.org}/x/1", [Event("x")])] * 200)
    assert recorder.max_notification_id() == ids[2]

    bounds = [None, ids[0], ids[1], ids[2] - 1, ids[2], 10**12]
    filters = [(), ["t1", "t3"], ["t2", *(f"{n:0200}" for n in range(400))]]
    for start, stop, inclusive, topics, limit in product(
        bounds, [None, ids[1]], [True, False], filters, [1, 10]
    ):
        found = recorder.select_notifications(
            start, limit, stop, topics, inclusive_of_start=inclusive
        )
        assert [
            (it.id, stored(it.originator_id, it.originator_version, it.topic, it.state))
            for it in found
        ] == [
            (id, event)
            for id, event in zip(ids, events, strict=True)
            if (start is None or id > start or (inclusive and id == start))
            and (stop is None or id <= stop)
            and (not topics or event.topic in topics)
        ][:limit]


def test_save_returns_recordings_and_followers_process_each_once(server):
    class Source(Application):
        pass

    class Copier(ProcessApplication):
        def policy(self, domain_event, processing_event):
            processing_event.collect_events(Aggregate())

    with SingleThreadedRunner(System([[Source, Copier]]), server.environment()) as runner:
        source, copier = runner.get(Source), runner.get(Copier)
        assert source.save() == source.save(None) == []
        saved = source.save(Aggregate()) + source.save(Aggregate(), Aggregate())
        notifications = [recording.notification for recording in saved]
        assert source.notification_log.select(None, 10) == notifications
        assert copier.recorder.max_tracking_id(source.name) == notifications[2].id
        assert len(copier.notification_log.select(None, 10)) == 3


@pytest.mark.parametrize("versions", [[0, 1, 2, 3], [1, 2, 3, 4], [10, 0, 100, 2]])
def test_selects_match_the_in_memory_recorder(store, versions):
    is_sparse = versions != sorted(versions)
    create = TidingsSnapshotRecorder if is_sparse else TidingsProcessRecorder
    for id, version in product(["a", "a1", "a-"], versions):
        # A new recorder has nothing cached.
        create(store).insert_events([stored(id, version)])
        with pytest.raises(IntegrityError):
            create(store).insert_events([stored(id, version, state=b"other")])
    model = POPOAggregateRecorder()
    model.insert_events([stored("a", version) for version in sorted(versions)])
    bounds = [None, -1, 0, 2, 100]
    for gt, lte, desc, limit in product(bounds, bounds, [False, True], [None, 1]):
        query = {"gt": gt, "lte": lte, "desc": desc, "limit": limit}
        assert create(store).select_events("a", **query) == model.select_events("a", **query), query


def test_every_string_is_a_distinct_originator_id(recorder):
    uuid = "abcdef00-0000-0000-0000-000000000000"
    ids = ["", ".", "*", "a/b,c;d\n", "7", "007", "@7", "9" * 40, "é" * 300, uuid, uuid.upper()]
    recorder.insert_events([stored(id, 1) for id in ids])
    assert [recorder.select_events(id) for id in ids] == [[stored(id, 1)] for id in ids]
    assert [it.originator_id for it in recorder.select_notifications(None, 100)] == ids


@pytest.mark.parametrize("version", [-1, 0, 1, 3])
def test_a_conflict_in_one_aggregate_stores_nothing(store, recorder, version):
    recorder.insert_events([stored("a", 0), stored("a", 1)])
    for writer in (recorder, TidingsProcessRecorder(store)):
        with pytest.raises(IntegrityError):
            writer.insert_events([stored("b", 1), stored("a", version)], tracking=Tracking("up", 1))
    assert len(recorder.select_notifications(None, 10)) == 2
    assert (recorder.select_events("b"), recorder.max_tracking_id("up")) == ([], None)


@pytest.mark.parametrize("first", [0, 1])
def test_racing_writers_store_each_version_and_position_once(store, recorder, first):
    def write(_):
        writer, won = TidingsProcessRecorder(store), []
        for n in range(first, first + 15):
            with suppress(IntegrityError):
                writer.insert_events([stored("a", n)])
                won.append(("event", n))
            with suppress(IntegrityError):
                writer.insert_tracking(Tracking("up", n))
                won.append(("tracking", n))
        return won

    with ThreadPoolExecutor(4) as pool:
        won = sorted(sum(pool.map(write, range(4)), []))
    assert won == list(product(["event", "tracking"], range(first, first + 15)))
    assert recorder.select_events("a") == [stored("a", n) for n in range(first, first + 15)]


def test_tailing_readers_miss_nothing_under_concurrent_writers(recorder):
    def write(id):
        return [recorder.insert_events([stored(id, version)])[0] for version in range(50)]

    def poll():
        ids = [0]
        while len(ids) <= 200:
            ids += [it.id for it in recorder.select_notifications(ids[-1] + 1, 7)]
        return ids[1:]

    with ThreadPoolExecutor(5) as pool, recorder.subscribe() as subscription:
        polled, written = pool.submit(poll), pool.map(write, "abcd")
        subscribed = [it.id for it in islice(subscription, 200)]
        assert subscribed == polled.result() == sorted(sum(written, []))


@pytest.mark.parametrize("first", [0, 1])
def test_a_save_is_one_request_and_a_read_is_bounded(store, recorder, intercept, first):
    sizes = []

    def measure(request, send):
        response = send()
        sizes.append(len(response.read()))
        return response

    intercept(measure)
    recorder.insert_events([stored("a", n) for n in range(first, 500)], tracking=Tracking("up", 1))
    recorder.insert_events([stored("a", 500)], tracking=Tracking("up", 2))
    other = TidingsProcessRecorder(store)
    assert len(other.select_events("a", gt=498)) == 2
    assert len(other.select_events("a", lte=300, desc=True, limit=1)) == 1
    other.insert_events([stored("a", 501)])
    assert len(sizes) == 5
    assert max(sizes[1:]) < 2000


def test_a_lost_response_is_neither_a_conflict_nor_a_duplicate(recorder, intercept, monkeypatch):
    monkeypatch.setattr(store_module, "_RETRY_DELAYS", (0, 0))
    losses = 2

    def lose_responses(request, send):
        nonlocal losses
        response = send()
        if request.method == "POST" and losses:
            losses -= 1
            response.close()
            raise httpx.ReadError("connection reset")
        return response

    intercept(lose_responses)
    ids = recorder.insert_events([stored("a", 1)], tracking=Tracking("up", 1))
    assert [it.id for it in recorder.select_notifications(None, 10)] == ids
    losses = 3
    with pytest.raises(OperationalError, match="may have been stored"):
        recorder.insert_events([stored("a", 2)])
    assert recorder.select_events("a") == [stored("a", 1), stored("a", 2)]


def test_an_insert_beyond_the_limits_is_rejected(recorder):
    with pytest.raises(DataError, match="4096"):
        recorder.insert_events([stored("a", version) for version in range(4097)])
    with pytest.raises(DataError, match="too-large"):
        recorder.insert_events([stored("a", 1, state=bytes(13 << 20))])
    assert recorder.max_notification_id() is None


@pytest.mark.parametrize("routing", ["aggregate_id", "aggregate_type_id"])
def test_several_shards_must_be_routed_by_org(start_server, routing):
    server = start_server(f'[events]\nshards = 2\nrouting = "{routing}"')
    with pytest.raises(NotSupportedError, match="org_id"):
        Application(server.environment())


def test_a_token_for_the_org_is_enough(start_server):
    server = start_server()
    path = "/.events/Application/**"
    token = server.add_token("--read", path, "--publish", path)
    server.restart()
    env = server.environment() | {"TIDINGS_TOKEN": token, "IS_SNAPSHOTTING_ENABLED": "y"}
    with Application(env) as app, app.recorder.subscribe() as subscription:
        aggregate = Aggregate()
        app.save(aggregate)
        app.take_snapshot(aggregate.id)
        assert app.repository.get(aggregate.id) == aggregate
        assert next(subscription).id == app.recorder.max_notification_id()
