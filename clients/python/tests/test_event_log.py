"""Appending, reading, listing, trimming and deleting."""

import json
import pickle
from dataclasses import replace
from datetime import date, datetime
from decimal import Decimal
from functools import partial

import httpx
import pytest
import tidings
from tidings import Append, Client, Conflict, Delete, Event

EVENT = Event("tick")


@pytest.fixture
def log(server):
    return server.client.events


def versions(batches):
    return [batch.version for batch in batches]


@pytest.mark.parametrize("id", [str(2**64), str(2**128 - 1), "0", "@007", "a b?c#d%2F+é\u2028"])
def test_names_and_payloads_round_trip(log, id):
    name = f"names/things/{id}"
    events = [
        Event("json", {"big": 2**100, "text": "é\n"}, meta={"by": 1}, time="2026-01-31T12:00:00Z"),
        Event("bytes", bytes(range(256))),
        Event("empty", b""),
        Event("false", False),
        Event("null"),
    ]
    with log.watch(f"{name};op=write") as watch:
        appended = log.append(name, events, expect=0)
        assert next(watch).name == name
    [batch] = log.read(name)
    assert (batch.version, batch.cursor, batch.events) == (1, appended.cursor, events)
    assert [entry.events for entry in log.read_log(name).entries] == [events]
    assert name in [item.name for item in log.list("names/things")]


@pytest.mark.parametrize("name", ["a/b", "a/b/c/d", "a//c", "a/b/..", "a/./c"])
def test_a_name_cannot_select_another_route(log, name):
    with pytest.raises(ValueError):
        log.delete(name)


def test_arguments_are_converted_or_rejected_with_the_cause(log):
    name, time = "arguments/things/1", "2026-01-31T12:00:00+00:00"
    with pytest.raises(TypeError, match=r"tidings\.Event"):
        log.append(name, [{"type": "a"}])
    with pytest.raises(ValueError, match="must be ASCII"):
        log.append(name, [EVENT], idempotency_key="é")
    with pytest.raises(TypeError, match="must be a string"):
        log.append(name, [EVENT], idempotency_key=7)
    log.append(name, [Event("a", time=datetime.fromisoformat(time))], expect=0)
    [batch] = log.read(name)
    assert datetime.fromisoformat(batch.events[0].time) == datetime.fromisoformat(time)


def test_a_failed_guard_rejects_the_whole_append(log):
    log.append("guard/customers/7", [EVENT])
    order = Append("guard/orders/1", [EVENT], expect=0)
    with pytest.raises(tidings.VersionConflict) as raised:
        log.append_atomically([order, Append("guard/customers/7", expect=5)])
    error = pickle.loads(pickle.dumps(raised.value))
    assert (error.code, error.number, error.current_version) == ("version-conflict", 2003, 1)
    assert error.conflicts == [Conflict("guard/customers/7", 5, 1, False)]
    with pytest.raises(tidings.NotFound):
        log.read_page("guard/orders/1")
    result = log.append_atomically([order, Append("guard/customers/7", expect=1)])
    assert isinstance(result, tidings.AppendedAtomically) and versions(result.appends) == [1]
    assert isinstance(result.appends[0], tidings.Appended)
    assert isinstance(log.read_page("guard/orders/1"), tidings.AggregatePage)


def test_the_log_of_several_shards_is_not_read_at_once(log):
    with pytest.raises(tidings.MultipleShards) as raised:
        log.read_log("*/orders")
    assert raised.value.num_shards == 4


def test_idempotency_keys(log):
    first = log.append("keys/a/1", [EVENT], expect=0, idempotency_key="me:5")
    again = log.append("keys/a/1", [EVENT], expect=0, idempotency_key="me:5")
    assert (first.replayed, again.replayed, again.cursor) == (False, True, first.cursor)
    with pytest.raises(tidings.IdempotencyKeyReused):
        log.append("keys/a/1", [Event("other")], idempotency_key="me:5")
    with pytest.raises(tidings.IdempotencyKeySuperseded) as raised:
        log.append("keys/a/1", [EVENT], idempotency_key="me:4")
    assert raised.value.sequence == 5


def test_reads_and_lists_continue_across_pages(log):
    name = "pages/long/1"
    log.append_atomically(Append(name, [Event("odd" if n % 2 else "even")]) for n in range(1, 2501))
    assert versions(log.read(name)) == list(range(1, 2501))
    assert versions(log.read(name, backwards=True, limit=1200)) == list(range(2500, 1300, -1))
    assert versions(log.read(name, from_version=4, to_version=9, types=["odd"])) == [5, 7, 9]
    names = [f"pages/many/n{n:04}" for n in range(1500)]
    log.append_atomically(Append(it, [EVENT]) for it in names)
    assert [item.name for item in log.list("pages/many")] == names
    page = log.list_page("pages/many", after=names[0], limit=1)
    assert isinstance(page, tidings.ListPage) and isinstance(page.items[0], tidings.Listed)
    assert [item.name for item in page.items] == [names[1]]
    part = log.read_log("pages/long", limit=3, split=True)
    assert isinstance(part, tidings.LogPage) and len(part.entries) == 3

    batches = log.read(name)
    next(batches)
    log.delete(name, recreate=True)
    log.append(name, [EVENT])
    with pytest.raises(tidings.AggregateRecreated):
        list(batches)


def test_trim_and_delete(log):
    name = "trim/a/1"
    log.append_atomically([Append(name, [EVENT])] * 3)
    log.trim(name, 3, expect=3)
    with pytest.raises(tidings.EventsTrimmed) as trimmed:
        log.read_page(name, from_version=1)
    assert trimmed.value.floor == 3
    log.delete(name, continue_versions=True)
    appended = log.append(name, [EVENT], expect=0)
    assert (appended.incarnation, appended.version) == (2, 4)
    log.delete(name)
    with pytest.raises(tidings.AggregateDeleted) as deleted:
        log.append(name, [EVENT])
    assert (deleted.value.version, deleted.value.recreate) == (4, False)
    assert [item.deleted for item in log.list("trim/a", deleted=True)] == [True]


def test_a_write_for_an_earlier_incarnation_leaves_the_next_one_alone(log):
    name = "incarnations/carts/1"
    log.append_atomically([Append(name, [EVENT])] * 2)
    removals = [
        partial(log.trim, name, 2, idempotency_key="trim"),
        partial(log.delete, name, expect=2, recreate=True, idempotency_key="delete"),
    ]
    results = [remove() for remove in removals]
    log.append_atomically([Append(name, [EVENT], incarnation=0), Append(name, [EVENT])])
    assert [remove() for remove in removals] == [replace(it, replayed=True) for it in results]
    for write in [
        partial(log.append, name, [EVENT], expect=2, incarnation=1),
        partial(log.trim, name, 2, incarnation=1),
        partial(log.delete, name, incarnation=1),
        partial(log.append_atomically, [Append(name, incarnation=1)]),
        partial(log.append_atomically, [Delete(name, incarnation=1)]),
    ]:
        with pytest.raises(tidings.VersionConflict, match="incarnation 2, expected 1") as raised:
            write()
        assert raised.value.conflicts == [Conflict(name, 2, 2, False, 1, 2)]
    assert [(batch.incarnation, batch.version) for batch in log.read(name)] == [(2, 1), (2, 2)]

    close = Delete(name, incarnation=2, continue_versions=True)
    with pytest.raises(tidings.ApiError, match="could never be read"):
        log.append_atomically([Append(name, [EVENT]), close])
    closed = log.append_atomically([Append("incarnations/closed/1", [EVENT]), close])
    assert versions(closed.appends) == [1, 2]
    assert log.append(name, [EVENT]).version == 3


def test_a_removal_fails_if_its_key_does_not_reach_the_server(log, intercept):
    def drop_key(request, send):
        request.headers.pop("Idempotency-Key", None)
        return send()

    name = "keys/a/2"
    log.append(name, [EVENT])
    intercept(drop_key)
    for remove in [partial(log.trim, name, 1), partial(log.delete, name)]:
        with pytest.raises(tidings.ApiError, match="needs the header"):
            remove(idempotency_key="once")


def test_url_and_token_default_to_the_environment(server, monkeypatch):
    monkeypatch.setenv("TIDINGS_URL", server.url)
    monkeypatch.setenv("TIDINGS_TOKEN", server.token)
    with Client() as client:
        assert client.events.append("env/a/1", [EVENT]).version == 1
    with Client(token="") as client, pytest.raises(tidings.NotPermitted):
        client.events.watch("env")


def test_the_log_is_read_by_time_backwards_and_in_parts(log):
    def names(scope="ranges", **options):
        return [entry.name for entry in log.read_log(scope, **options).entries]

    written = [f"ranges/things/{number}" for number in range(6)]
    for name in written:
        log.append(name, [EVENT])
    assert names(backwards=True, limit=2) == written[:-3:-1]
    middle = datetime.fromisoformat(str(log.read_log("ranges").entries[3].at))
    assert names(to_time=middle) + names(from_time=middle) == written
    assert written[3] in names(from_time=middle)
    assert names(to_time=date(2020, 1, 1)) == []
    assert sorted(names("ranges;part=0/2") + names("ranges;part=1/2")) == written
    with pytest.raises(tidings.TidingsError, match="a time with an offset"):
        names(from_time=middle.replace(tzinfo=None))


def test_decimals_are_appended_and_read_exactly(server):
    name, rate = "exact/rates/1", Decimal("0.1234567890123456789")
    event = Event("priced", {"rates": [rate, Decimal("1.10")], "text": "1.5"}, meta=rate)
    server.client.events.append(name, [event])
    with Client(server.url, server.token, parse_event_float=Decimal) as client:
        client.events.append_atomically([Append(name, [event], expect=1)])
        assert [repr(batch.events) for batch in client.events.read(name)] == [repr([event])] * 2
        with client.events.project(name) as projection:
            assert next(projection).entries[0].events == [event]
    assert next(server.client.events.read(name)).events[0].meta == float(rate)


def test_a_payload_that_is_not_json_is_rejected(log):
    for number in [Decimal("NaN"), Decimal("Infinity"), float("nan")]:
        with pytest.raises(ValueError, match="JSON"):
            log.append("exact/rates/2", [Event("priced", number)])
    with pytest.raises(TypeError, match="set"):
        log.append("exact/rates/2", [Event("priced", {1})])


@pytest.mark.parametrize(
    "payload",
    ["9" * 5_000, "[" * 200_000 + "]" * 200_000, '{"rate":1e99999999999999999999}'],
    ids=["digits", "depth", "exponent"],
)
def test_a_payload_that_python_cannot_parse_is_read_as_its_text(server, payload, request, caplog):
    name = f"unparsable/{request.node.callspec.id}/1"
    good = {"data": ['"meta":}', {"meta": 1}]}
    body = f"""[{{"type":"data","data":{payload},"meta":{json.dumps(good)}}},
        {{"type":"b","data":{json.dumps(good)},"meta":{payload}}}]"""
    headers = {"Authorization": f"Bearer {server.token}"}
    httpx.post(f"{server.url}/v1/events/{name}", content=body, headers=headers).raise_for_status()
    expected = [Event("data", payload, good), Event("b", good, payload)]
    with Client(server.url, server.token, parse_event_float=Decimal) as client:
        assert client.events.read_page(name).batches[0].events == expected
        with client.events.project(name) as steps:
            assert next(steps).entries[0].events == expected
    assert "cannot parse an event's payload" in caplog.text
