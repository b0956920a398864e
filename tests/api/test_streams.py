"""Readers of server-sent events that others wrote: each reads, is cut and resumes."""

import json

import httpx
import pytest
from httpx_sse import EventSource
from sseclient import SSEClient

READERS = {
    "httpx-sse": lambda response: EventSource(response).iter_sse(),
    "sseclient-py": lambda response: SSEClient(response.iter_bytes()).events(),
}


@pytest.mark.parametrize("name", READERS)
def test_a_reader_that_is_cut_by_a_crash_resumes_with_all_it_missed(server, name):
    url = f"{server.url}/v1/watch?scope=/{name}/"
    told = []

    def follow(last_id, count):
        """Reads `count` changes and returns the id of the last."""
        headers = {"Accept": "text/event-stream"}
        if last_id:
            headers["Last-Event-ID"] = last_id
        with httpx.stream("GET", url, headers=headers, timeout=60) as response:
            for event in READERS[name](response):
                assert event.event in ("beat", "publish"), event.data
                last_id = event.id
                if event.event == "publish":
                    told.append(json.loads(event.data)["name"])
                if count == 0 or event.event == "publish" and len(told) >= count:
                    return last_id

    start = follow(None, 0)
    names = [f"/{name}/caf\u00e9 {number}: \u2028x.md" for number in range(3)]
    server.write(names[0])
    last_id = follow(start, 1)
    server.write(names[1])
    server.kill()
    server.start()
    server.write(names[2])
    follow(last_id, 3)
    assert told == names
