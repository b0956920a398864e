"""A server finds the new primary, whatever has become of the former one."""

import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from failover import Pair
from live import STREAM_STOPPED
from waiting import wait_for, wait_or_kill


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    with ExitStack() as stack:
        pair = Pair(tmp_path, stack)
        yield pair
        pair.app.stop()


@pytest.mark.skipif(sys.platform != "linux", reason="the test of a frozen primary: run it on Linux")
def test_no_connection_waits_for_a_silent_first_host(pair: Pair) -> None:
    pair.app.env["PGCONNECT_TIMEOUT"] = "3600"
    pair.app.expected_warnings.append(STREAM_STOPPED)
    pair.app.start()
    assert pair.app.rows("items") == [{"id": 1}]
    with pair.frozen_primary():
        pair.promote()
        wait_for(lambda: pair.app.metric("database_interruptions_total"))
        wait_for(pair.is_current)


def test_a_server_that_starts_before_the_promotion_waits_for_it(pair: Pair) -> None:
    pair.primary.process.terminate()
    wait_or_kill(pair.primary.process)
    pair.app.expected_warnings.append("unless it is about to be promoted")
    pair.app.start(is_connected=False)
    wait_for(lambda: "unless it is about to be promoted" in pair.app.log())
    assert pair.app.http.get("/readyz").status_code == 503
    pair.promote()
    wait_for(pair.is_current)
    wait_for(lambda: pair.app.http.get("/readyz").is_success)
