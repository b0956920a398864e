"""The FastAPI and Next.js routes of the guide to streaming answers."""

import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import islice
from pathlib import Path
from uuid import uuid4

import pytest
from live_site import PYTHON_PATH
from processes import BackEnd, Tidings, client, events, stop_both
from scripted_model import TOKENS, Completion, Model, serving
from sse_readers import FOLDER, NodeReader, need_packages, node_process
from waiting import wait_for

ANN = {"User": "1"}
BOB = {"User": "2"}


class Program(BackEnd):
    """A command whose last argument is the listening socket's descriptor."""

    farewell = signal.SIGKILL

    def start(self, **environment: str) -> None:
        descriptor = self.socket.fileno()
        command = [*self.application, str(descriptor)]
        environment["PYTHONPATH"] = str(PYTHON_PATH)
        self.process = subprocess.Popen(command, env=environment, pass_fds=[descriptor])


@pytest.fixture
def model() -> Iterator[Model]:
    with serving() as model:
        yield model


@contextmanager
def behind_proxy(command: list[str | Path], model: Model, folder: Path) -> Iterator[Tidings]:
    back_end = Program(command, folder)
    proxy = Tidings(folder, back_end)
    proxy.start()
    back_end.start(TIDINGS_URL=proxy.api, TIDINGS_TOKEN="ignored-with-dev", **model.environment)
    try:
        yield proxy
    finally:
        stop_both(proxy, back_end)


def test_fastapi_resumes_and_stops_only_the_users_own_answer(model: Model, tmp_path: Path) -> None:
    uvicorn = [sys.executable, "-m", "uvicorn", "streaming:app", "--log-level=warning", "--fd"]
    with behind_proxy(uvicorn, model, tmp_path) as proxy:
        url = f"{proxy.url}/answers/{uuid4()}"
        with client.stream("POST", url, json={"question": "Why?"}, headers=ANN) as response:
            completion = model.next_completion()
            completion.send_tokens(TOKENS[:1])
            assert json.loads(next(events(response.iter_lines()))["data"]) == TOKENS[0]

        assert client.get(url, headers=BOB).status_code == 204
        assert client.delete(url, headers=BOB).status_code == 204
        completion.send_tokens(TOKENS[1:])
        with client.stream("GET", url, headers=ANN) as response:
            resumed = events(response.iter_lines())
            assert [json.loads(event["data"]) for event in islice(resumed, len(TOKENS))] == TOKENS
            assert not completion.is_cancelled()
            client.delete(url, headers=ANN).raise_for_status()
            assert [(event["event"], event["data"]) for event in resumed] == [("done", "stopped")]
        wait_for(completion.is_cancelled)


def test_the_ai_sdk_resumes_stops_saves_and_reports_a_failure(model: Model, tmp_path: Path) -> None:
    server = [need_packages(FOLDER), FOLDER / "next-app/serve.js"]
    with behind_proxy(server, model, tmp_path) as proxy, node_process() as node:
        chat = f"{proxy.url}/api/chat/chat"

        def read(user: dict[str, str], is_first: bool = False) -> NodeReader:
            return NodeReader(node, "ai", url=proxy.url, headers=user, isFirst=is_first)

        def saved_answer() -> str:
            last = client.get(chat, headers=ANN).json()["messages"][-1]
            return "".join(part.get("text", "") for part in last["parts"])

        first = read(ANN, is_first=True)
        completion = model.next_completion()
        completion.send_tokens(TOKENS[:200])
        first.expect(TOKENS[:200])
        first.leave()
        completion.send_tokens(TOKENS[200:])
        reloaded = read(ANN)
        reloaded.expect(TOKENS)
        stranger = read(BOB)
        assert (stranger.outcome(), stranger.view()["text"]) == ("done", "")
        assert not completion.is_cancelled()

        client.delete(f"{chat}/stream", headers=ANN).raise_for_status()
        assert reloaded.outcome() == "done"
        wait_for(completion.is_cancelled)
        wait_for(lambda: saved_answer() == "".join(TOKENS), saved_answer)

        def ask_again() -> tuple[NodeReader, Completion]:
            reader = read(ANN, is_first=True)
            completion = model.next_completion()
            completion.send_tokens(TOKENS[:3])
            reader.expect(TOKENS[:3])
            return reader, completion

        reader, completion = ask_again()
        completion.fail()
        assert (reader.outcome(), reader.view()["finishReason"]) == ("done", "interrupted")

        reader, _ = ask_again()
        proxy.expected_warnings = ["upstream response body was interrupted"]
        proxy.back_end.process.kill()
        assert reader.outcome() == "error"
