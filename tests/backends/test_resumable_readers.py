"""Each reader gets the same result from each kind of backend, directly and through Tidings."""

import json
import sys
from base64 import urlsafe_b64encode
from uuid import uuid4

import httpx
import pytest
from httpx_sse import connect_sse
from processes import client
from scripted_model import TOKENS
from sse_readers import FOLDER, FORMATS, NodeReader, PythonReader, need_packages, node_process
from test_resumable_routes import behind_proxy

READERS = [
    "ai",
    "event-source-node",
    "fetch-event-source",
    "google-genai",
    "handwritten",
    "httpx-sse",
    "langgraph",
    "openai-node",
    "openai-python",
    "tanstack-ai",
]
# These readers fail on that backend's line ends or IDs, also without Tidings.
INCOMPATIBLE = [
    ("crlf", "handwritten"),
    ("sse", "google-genai"),
    ("sse", "handwritten"),
    ("sse", "openai-python"),
]
ANSWER = TOKENS[:4]
CUT = ["a resumable response has failed", "upstream response body was interrupted"]


@pytest.fixture(scope="module")
def node():
    with node_process() as process:
        yield process


@pytest.fixture(scope="module")
def express(tmp_path_factory):
    command = [need_packages(FOLDER), FOLDER / "express-backend.js"]
    with behind_proxy(command, tmp_path_factory.mktemp("express"), {}) as proxy:
        proxy.expected_warnings = CUT
        yield proxy


@pytest.fixture(scope="module")
def fastapi(tmp_path_factory):
    command = [sys.executable, "-m", "uvicorn", "scripted_events:app", "--log-level=critical"]
    with behind_proxy([*command, "--fd"], tmp_path_factory.mktemp("fastapi"), {}) as proxy:
        proxy.expected_warnings = CUT
        yield proxy


def read_with_httpx(url):
    # A backend that fails after its last event closes the connection, so none is used again.
    headers = {"Connection": "close"}
    try:
        with connect_sse(client, "POST", f"{url}/stream", headers=headers) as source:
            events = [(event.event, event.data, event.id) for event in source.iter_sse()]
    except httpx.TransportError:
        return {"state": "error"}
    text = "".join(json.loads(data) for _, data, _ in events if data)
    return {"state": "done", "text": text, "events": events}


def read(node, proxy, origin, backend, reader, end, final=None):
    """The reader's result, and the number of runs that it has caused."""
    format = FORMATS[reader]
    events = format.opening + [{"data": format.token(token)} for token in ANSWER]
    events += format.ending if end == "whole" else []
    key = uuid4().hex
    plan = json.dumps({"key": key, "events": events, "end": end, "final": final})
    url = f"{origin}/{backend}/{urlsafe_b64encode(plan.encode()).decode()}"
    if reader == "httpx-sse":
        result = read_with_httpx(url)
    else:
        is_python = reader == "openai-python"
        opened = PythonReader(url) if is_python else NodeReader(node, reader, url=url, isFirst=True)
        result = {"state": opened.outcome(), "text": opened.view()["text"]}
    return result | {"runs": client.get(f"{proxy.back_end.url}/runs/{key}").json()}


@pytest.mark.parametrize("reader", READERS)
@pytest.mark.parametrize(
    ("server", "backend"),
    [("express", "compressed"), ("express", "crlf"), ("fastapi", "streaming"), ("fastapi", "sse")],
)
def test_the_result_is_the_same_through_tidings(request, node, server, backend, reader):
    proxy = request.getfixturevalue(server)
    for end in ["whole", "stopped", "broken"]:
        origins = [proxy.back_end.url, proxy.url]
        direct, proxied = (read(node, proxy, origin, backend, reader, end) for origin in origins)
        if end == "broken":
            # A client can discard what it has buffered when the connection breaks.
            direct["text"] = proxied["text"] = None
        assert proxied == direct, end
        assert proxied["runs"] == 1, end
        if end == "whole" and (backend, reader) not in INCOMPATIBLE:
            assert (proxied["state"], proxied["text"]) == ("done", "".join(ANSWER))


def test_an_event_source_that_reconnects_causes_no_second_run(node, express):
    result = read(node, express, express.url, "compressed", "reconnecting", "stopped")
    assert result == {"state": "done", "text": "".join(ANSWER), "runs": 1}


@pytest.mark.parametrize(("end", "state"), [("whole", "done"), ("broken", "error")])
def test_a_stream_fails_without_its_final_event(node, fastapi, end, state):
    result = read(node, fastapi, fastapi.url, "sse", "httpx-sse", end, final="done")
    assert result["state"] == state
