"""Notifications of a real Postgres, on held streams."""

import json

import pytest
from waiting import wait_for

LISTENERS = "pg_stat_activity WHERE application_name = 'tidings' AND query LIKE 'LISTEN%'"

is_secure = pytest.mark.parametrize("database", [[True]], indirect=True, ids=["secure"])


def test_what_the_database_notifies_is_told_and_so_is_that_it_was_away(database, plain):
    front = plain(HOLDS_NOTIFY_URL=database.url)

    def notify(**notice):
        database.ask(f"NOTIFY tidings, '{json.dumps(notice)}'")

    wait_for(lambda: database.ask(f"SELECT count(*) FROM {LISTENERS}") == "1")
    with front.follow("/follow/news") as stream:
        notify(channel="news", event="tick", data=1)
        notify(channel="news", event="tick", data="one")
        told = next(event for event in stream if event["event"] != "m0-gap")
        assert (told["event"], told["data"]) == ("tick", "1")
        second = next(stream)
        assert (second["event"], second["data"]) == ("tick", "one")
        front.expected_warnings.append("Postgres LISTEN failed")
        database.ask(f"SELECT pg_terminate_backend(pid) FROM {LISTENERS}")
        assert next(stream)["event"] == "m0-gap"
        notify(channel="news", event="tick", data="two")
        assert next(stream)["data"] == "two"


@is_secure
@pytest.mark.parametrize("is_checked", [False, True])
def test_the_database_is_listened_to_over_tls(database, plain, is_checked):
    checked = {"HOLDS_NOTIFY_ROOT": database.certificate} if is_checked else {}
    front = plain(HOLDS_NOTIFY_URL=database.url, **checked)
    secure = f"SELECT ssl FROM pg_stat_ssl NATURAL JOIN {LISTENERS}"
    wait_for(lambda: database.ask(secure) == "t")
    with front.follow("/follow/news") as stream:
        notice = {"channel": "news", "event": "tick", "data": "one"}
        database.ask(f"NOTIFY tidings, '{json.dumps(notice)}'")
        assert "one" in (event["data"] for event in stream)


@is_secure
def test_a_database_that_nobody_vouches_for_is_not_told_the_password(database, plain):
    front = plain(HOLDS_NOTIFY_URL=database.url, HOLDS_NOTIFY_ROOT="system")
    front.expected_warnings.append("is not trusted")
    log = front.folder / "log"
    wait_for(lambda: "is not trusted" in log.read_text())
    assert database.ask(f"SELECT count(*) FROM {LISTENERS}") == "0"
