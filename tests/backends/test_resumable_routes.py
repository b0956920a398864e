"""The FastAPI and Next.js routes of the guide to streaming answers."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import islice
from pathlib import Path
from typing import Any
from uuid import uuid4

import chromium
import pytest
from live_site import PYTHON_PATH
from processes import BackEnd, Tidings, client, events, stop_both
from scripted_model import TOKENS, Completion, Model, serving
from sse_readers import FOLDER, need_packages
from waiting import PATIENCE_S, wait_for

ROOT = Path(__file__).parents[2]
BEGINNING = "Because "
INCOMPLETE = "This answer is incomplete."
ANN = {"User": "1"}
BOB = {"User": "2"}


class Program(BackEnd):
    """A command whose last argument is the listening socket's descriptor."""

    farewell = signal.SIGKILL
    environment: dict[str, str]

    def start(self) -> None:
        descriptor = self.socket.fileno()
        command = [*self.application, str(descriptor)]
        self.process = subprocess.Popen(command, env=self.environment, pass_fds=[descriptor])


@pytest.fixture(scope="module")
def model() -> Iterator[Model]:
    with serving() as model:
        yield model


@contextmanager
def behind_proxy(
    command: list[str | Path], folder: Path, environment: dict[str, str]
) -> Iterator[Tidings]:
    backend = Program(command, folder)
    proxy = Tidings(folder, backend)
    proxy.start()
    backend.environment = environment | {"TIDINGS_URL": proxy.api, "PYTHONPATH": str(PYTHON_PATH)}
    backend.start()
    try:
        yield proxy
    finally:
        stop_both(proxy, backend)


def test_fastapi_resumes_and_stops_only_the_users_own_answer(model: Model, tmp_path: Path) -> None:
    uvicorn = [sys.executable, "-m", "uvicorn", "streaming:app", "--log-level=warning", "--fd"]
    with behind_proxy(uvicorn, tmp_path, model.environment) as proxy:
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


class ChatPage(chromium.Tab):
    """The page of `next-app`. Its user is the one without a `User` header."""

    VIEW = """JSON.stringify([
        document.querySelector("main")?.dataset.status,
        [...document.querySelectorAll(".assistant")].map((answer) => answer.textContent),
    ])"""

    def expect(self, status: str, *answers: str) -> None:
        def view() -> list[Any]:
            return json.loads(self.read(self.VIEW))

        wait_for(lambda: view() == [status, list(answers)], view)

    def press(self, button: str) -> None:
        self.evaluate(f"document.getElementById({button!r}).click()")


def bundle(entry: str, output: Path, *flags: str) -> Path:
    """Uses the assistant example's esbuild and React, and the source of our client."""
    need_packages(ROOT / "examples/assistant")
    modules = ROOT / "examples/assistant/node_modules"
    command = [modules / ".bin/esbuild", FOLDER / "next-app" / entry, f"--outfile={output}"]
    command += ["--bundle", "--jsx=automatic", "--log-level=error", *flags]
    environment = os.environ | {"NODE_PATH": str(modules)}
    subprocess.run(command, env=environment, check=True, timeout=PATIENCE_S)
    return output


@pytest.fixture(scope="module")
def next_app(model: Model, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Tidings]:
    node = need_packages(FOLDER)
    folder = tmp_path_factory.mktemp("next-app")
    alias = f"--alias:@tidings/client/server={ROOT}/clients/js/src/backend/adapters/server.ts"
    server = bundle("serve.js", folder / "serve.cjs", "--platform=node", alias)
    script = bundle("render.jsx", folder / "page.js", "--format=esm", "--minify")
    files = {"PAGE_SCRIPT": str(script), "CHATS_FILE": str(folder / "chats.json")}
    with behind_proxy([node, server], folder, model.environment | files) as proxy:
        yield proxy


@pytest.fixture(scope="module")
def tab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ChatPage]:
    with chromium.browser(tmp_path_factory.mktemp("chromium")) as devtools:
        yield ChatPage(devtools, "about:blank")


@pytest.fixture
def chat_url(next_app: Tidings) -> str:
    return f"{next_app.url}/api/chat/{uuid4()}"


@pytest.fixture
def page(tab: ChatPage, chat_url: str) -> ChatPage:
    tab.navigate("Page.navigate", url=chat_url.replace("/api/", "/"))
    tab.expect("ready")
    return tab


@pytest.fixture
def completion(page: ChatPage, model: Model) -> Completion:
    """The model's response to the page's question, after its first token."""
    page.press("ask")
    completion = model.next_completion()
    completion.send_tokens([BEGINNING])
    page.expect("streaming", BEGINNING)
    return completion


def expect_saved(page: ChatPage, chat_url: str, *answers: str) -> None:
    """Waits until the answer is saved, and checks what a reload shows."""
    wait_for(lambda: client.get(chat_url).json()["messages"][-1]["role"] == "assistant")
    page.reload()
    page.expect("ready", *answers)


def test_next_resumes_only_the_users_own_answer_and_saves_it_as_complete(
    page: ChatPage, completion: Completion, chat_url: str
) -> None:
    page.reload()
    assert client.get(f"{chat_url}/stream", headers=BOB).status_code == 204
    assert client.delete(f"{chat_url}/stream", headers=BOB).status_code == 204
    completion.send_tokens(TOKENS)
    whole = BEGINNING + "".join(TOKENS)
    page.expect("streaming", whole)
    completion.send_finish()
    page.expect("ready", whole)
    expect_saved(page, chat_url, whole)
    # A page that was rendered just before the end resumes just after it.
    assert client.get(f"{chat_url}/stream").text.endswith("data: [DONE]\n\n")


def test_next_saves_a_stopped_answer_as_incomplete(
    page: ChatPage, completion: Completion, chat_url: str
) -> None:
    page.press("stop")
    page.expect("ready", BEGINNING + INCOMPLETE)
    wait_for(completion.is_cancelled)
    expect_saved(page, chat_url, BEGINNING + INCOMPLETE)


@pytest.mark.parametrize("is_stopped", [True, False])
def test_next_stops_and_resumes_before_the_first_byte(
    tab: ChatPage, next_app: Tidings, model: Model, is_stopped: bool
) -> None:
    chat_url = f"{next_app.url}/api/chat/search-{uuid4()}"
    tab.navigate("Page.navigate", url=chat_url.replace("/api/", "/"))
    tab.expect("ready")
    tab.press("ask")
    search = model.next_completion()
    with client.stream("GET", f"{chat_url}/stream") as second_tab:
        assert second_tab.status_code == 200
        if is_stopped:
            tab.press("stop")
            assert second_tab.read() == b""
            search.close()
            tab.expect("ready")
            wait_for(lambda: client.get(chat_url).json()["messages"][-1]["role"] == "assistant")
            while not model.completions.empty():
                wait_for(model.next_completion().is_cancelled)
        else:
            search.close()
            completion = model.next_completion()
            completion.send_tokens([BEGINNING])
            completion.send_finish()
            assert BEGINNING.encode() in second_tab.read()
            tab.expect("ready", BEGINNING)


@pytest.mark.parametrize("end", [Completion.fail, Completion.close], ids=["broken", "cut-short"])
def test_next_saves_an_answer_that_the_model_did_not_finish_as_incomplete(
    page: ChatPage,
    completion: Completion,
    chat_url: str,
    next_app: Tidings,
    end: Callable[[Completion], None],
) -> None:
    # If the model's connection breaks, the application aborts its own response.
    next_app.expected_warnings = ["upstream response body was interrupted"]
    end(completion)
    wait_for(lambda: INCOMPLETE in page.text(), page.text)
    expect_saved(page, chat_url, BEGINNING + INCOMPLETE)


def test_next_saves_an_answer_as_incomplete_when_tidings_crashes(
    page: ChatPage, completion: Completion, chat_url: str, next_app: Tidings
) -> None:
    next_app.kill()
    next_app.start()
    page.expect("error", BEGINNING + INCOMPLETE)
    wait_for(completion.is_cancelled)
    expect_saved(page, chat_url, BEGINNING + INCOMPLETE)


def test_next_keeps_a_newer_questions_stream_when_an_older_answer_ends(
    page: ChatPage, completion: Completion, chat_url: str, model: Model, next_app: Tidings
) -> None:
    question = {"id": "newer", "role": "user", "parts": [{"type": "text", "text": "How?"}]}
    body = {"id": chat_url.rpartition("/")[2], "messages": [question]}
    with client.stream("POST", f"{next_app.url}/api/chat", json=body):
        newer = model.next_completion()
    completion.send_finish()
    page.expect("ready", BEGINNING)
    page.reload()
    newer.send_tokens(["Newer"])
    page.expect("streaming", "Newer")
    newer.send_finish()
    expect_saved(page, chat_url, "Newer")


@pytest.mark.usefixtures("completion")
def test_next_replays_the_answer_of_a_killed_application_as_incomplete(
    page: ChatPage, next_app: Tidings
) -> None:
    next_app.expected_warnings = ["upstream response body was interrupted"]
    next_app.back_end.process.kill()
    next_app.back_end.process.wait()
    page.expect("error", BEGINNING + INCOMPLETE)
    next_app.back_end.start()
    page.reload()
    page.expect("error", BEGINNING + INCOMPLETE)
