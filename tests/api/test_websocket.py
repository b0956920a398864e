"""The cases of the Autobahn test suite, as kosoku runs them."""

import asyncio
import os
import subprocess

from kosoku import FailureError, run_fuzzingclient
from waiting import wait_or_kill

# Compression, which is not offered.
NOT_SPOKEN = ["12.*", "13.*"]
# Framing, control frames, text and the close handshake.
RULES = ["2.*", "3.*", "4.*", "5.*", "6.*", "7.*"]


def run(url, concurrency=16, **selection):
    """The result of every case, whether it passed or not."""
    try:
        return asyncio.run(run_fuzzingclient(url, concurrency=concurrency, **selection))
    except FailureError as failure:
        return failure.results


def asks_for_an_echo(result):
    """True if a case can only be passed by a server that repeats what it is told."""
    return any(kind == "message" for events in result.expected.values() for kind, *_ in events)


def faults(url, results):
    """What is wrong, also when a case has the machine to itself: some give a second and no more."""
    failed = [result.case_id for result in results if not result.passed]
    again = run(url, concurrency=1, cases=failed) if failed else []
    return [f"{it.case_id}: {it.result} {it.result_close}" for it in again if not it.passed]


def test_the_codec_passes_every_case_but_those_of_compression():
    echo = subprocess.Popen([os.environ["TIDINGS_ECHO"]], stdout=subprocess.PIPE, text=True)
    try:
        url = f"ws://{echo.stdout.readline().strip()}"
        results = run(url, exclude_cases=NOT_SPOKEN)
        assert len(results) > 290
        assert faults(url, results) == []
    finally:
        echo.kill()
        wait_or_kill(echo)


def test_the_server_passes_every_case_that_asks_for_no_echo(server):
    url = f"{server.url.replace('http', 'ws')}/v1/socket"
    judged = [it for it in run(url, cases=RULES) if not asks_for_an_echo(it)]
    assert len(judged) > 130
    assert faults(url, judged) == []
