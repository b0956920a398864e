"""Finite streams, as the AI SDK, `openai`, `EventSource` and htmx read them.

Each test runs for each client, and for both ways to produce a stream. Its URLs start with
`/MODE/NAME`. In the mode `resumable`, the first request for a name gets the streamed response.
Every other request is held.
"""

import subprocess
from collections import Counter
from collections.abc import Callable, Iterator
from itertools import islice
from uuid import uuid4

import chromium
import pytest
from processes import Tidings, client
from scripted_model import TOKENS, Completion, Model, serving
from sse_readers import (
    FOLDER,
    FORMATS,
    Event,
    NodeReader,
    PageReader,
    PythonReader,
    Reader,
    node_process,
)
from waiting import wait_for

PAGES = ["event-source", "htmx-2", "htmx-4"]

request_counts: Counter[str] = Counter()


class Views(Completion):
    def do_GET(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        match self.path.split("/")[1:]:
            case ["node_modules", *_]:
                self.send_file(self.path[1:], "text/javascript")
            case [_, _, page] if page in PAGES:
                self.send_file(f"pages/{page}.html", "text/html")
            case [mode, name, *_]:
                request_counts[name] += 1
                if mode == "resumable" and request_counts[name] == 1:
                    self.stream({"Tidings-Resumable": name})
                else:
                    self.respond({"M0-Hold": "finite", "M0-Channel": name, "Content-Length": "0"})
            case _:
                self.send_error(404)

    do_POST = do_GET

    def send_file(self, path: str, content_type: str) -> None:
        content = (FOLDER / path).read_bytes()
        self.respond({"Content-Type": content_type, "Content-Length": str(len(content))})
        self.wfile.write(content)


class Publisher:
    """Produces a stream over the HTTP API, with the methods of a `Completion`."""

    def __init__(self, url: str) -> None:
        self.url = url
        client.put(url).raise_for_status()

    def send(self, events: list[Event]) -> None:
        client.post(self.url, json=events).raise_for_status()

    def close(self) -> None:
        client.post(self.url, json={"close": True}).raise_for_status()

    def fail(self) -> None:
        client.post(self.url, json={"fail": True}).raise_for_status()


class Answer:
    """A stream that has begun, with its first reader."""

    def __init__(self, proxy: Tidings, mode: str, kind: str, open_reader: Callable[..., Reader]):
        self.name = f"answer-{uuid4()}"
        self.url = f"{proxy.url}/{mode}/{self.name}"
        self.api_url = f"{proxy.api}/v1/holds/{self.name}"
        self.format = FORMATS[kind]
        self.open_reader = lambda is_first=False: open_reader(kind, self.url, is_first)
        publisher = Publisher(self.api_url) if mode == "finite" else None
        self.reader = self.open_reader(is_first=True)
        self.producer = publisher or proxy.back_end.next_completion()
        self.producer.send(self.format.opening)

    def send(self, tokens: list[str]) -> None:
        self.producer.send([{"data": self.format.token(token)} for token in tokens])

    def finish(self) -> None:
        self.producer.send(self.format.ending)
        self.producer.close()

    def wait_for_status(self, **members: object) -> None:
        wait_for(lambda: members.items() <= client.get(self.api_url).json().items())


@pytest.fixture(scope="module")
def views() -> Iterator[Model]:
    with serving(Views) as views:
        yield views


@pytest.fixture(scope="module")
def proxy(views: Model, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Tidings]:
    proxy = Tidings(tmp_path_factory.mktemp("proxy"), views, LIMITS_WEB_HEARTBEAT_MS="100")
    proxy.expected_warnings = ["upstream response body was interrupted"]
    proxy.start()
    yield proxy
    proxy.stop()


@pytest.fixture(scope="module")
def node() -> Iterator[subprocess.Popen[str]]:
    with node_process() as process:
        yield process


@pytest.fixture(scope="module")
def tab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[chromium.Tab]:
    with chromium.browser(tmp_path_factory.mktemp("chromium")) as devtools:
        yield chromium.Tab(devtools, "about:blank")


@pytest.fixture(params=["ai", "openai-node", "openai-python", *PAGES])
def kind(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(params=["finite", "resumable"])
def answer(
    request: pytest.FixtureRequest,
    kind: str,
    proxy: Tidings,
    node: subprocess.Popen[str],
    tab: chromium.Tab,
) -> Answer:
    def open_reader(kind: str, url: str, is_first: bool) -> Reader:
        if kind in PAGES:
            return PageReader(tab, f"{url}/{kind}")
        if kind == "openai-python":
            return PythonReader(url)
        return NodeReader(node, kind, url=url, isFirst=is_first)

    return Answer(proxy, request.param, kind, open_reader)


def assert_done(reader: Reader, tokens: list[str]) -> None:
    assert reader.outcome() == "done", reader.view()
    assert reader.view()["text"] == "".join(tokens)


def test_an_answer_arrives_live_between_heartbeats_and_its_end_stops_the_reader(answer: Answer):
    answer.send(TOKENS[:2])
    answer.reader.expect(TOKENS[:2])
    # The first reader has been idle for longer than this one, so it has had any heartbeats too.
    with client.stream("GET", f"{answer.url}/stream", headers={"Last-Event-ID": ""}) as response:
        heartbeats = (line for line in response.iter_lines() if line == ":")
        assert len(list(islice(heartbeats, 3))) == 3
    answer.send(TOKENS[2:4])
    answer.reader.expect(TOKENS[:4])
    answer.finish()
    assert_done(answer.reader, TOKENS[:4])
    assert request_counts[answer.name] == 2


def test_a_reload_after_hundreds_of_tokens_loses_and_repeats_none(answer: Answer):
    answer.send(TOKENS[:200])
    answer.reader.expect(TOKENS[:200])
    answer.reader.leave()
    answer.wait_for_status(receivers=0)
    answer.send(TOKENS[200:300])
    reloaded = answer.open_reader()
    reloaded.expect(TOKENS[:300])
    answer.send(TOKENS[300:])
    answer.finish()
    assert_done(reloaded, TOKENS)


def test_a_late_reader_receives_the_whole_answer_and_its_end(answer: Answer):
    answer.send(TOKENS[:1])
    answer.reader.expect(TOKENS[:1])
    answer.reader.leave()
    answer.send(TOKENS[1:100])
    answer.finish()
    answer.wait_for_status(state="closed")
    assert_done(answer.open_reader(), TOKENS[:100])


def test_a_failed_stream_is_an_error_for_live_and_late_readers(answer: Answer):
    answer.send(TOKENS[:3])
    answer.reader.expect(TOKENS[:3])
    answer.producer.fail()
    assert answer.reader.outcome() == "error"
    assert answer.open_reader().outcome() == "error"


@pytest.mark.parametrize("kind", ["event-source"])
def test_without_a_named_last_event_a_204_stops_an_event_source(answer: Answer, tab: chromium.Tab):
    answer.send(TOKENS[:3])
    answer.reader.expect(TOKENS[:3])
    tab.evaluate("events.onerror = null")
    answer.producer.close()
    assert_done(answer.reader, TOKENS[:3])
    # The request that has produced a stream does not reach the backend again.
    assert request_counts[answer.name] == (1 if "/resumable/" in answer.url else 2)
