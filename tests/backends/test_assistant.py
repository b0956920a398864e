"""`examples/assistant` in Chromium, behind `deploy/nginx.conf`, on one synchronous worker."""

import json
import re
import shutil
import signal
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import chromium
import pytest
from live_site import PYTHON_PATH
from processes import BackEnd, Tidings, client, stop_both
from scripted_model import TOKENS, Completion, Model, serving
from sse_readers import need_packages
from test_nginx import documented_settings, nginx
from waiting import PATIENCE_S, wait_for, wait_or_kill

EXAMPLE = Path(__file__).parents[2] / "examples/assistant"
# The default hasher takes most of a second for each sign-in.
FAST_HASHER = 'PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]'
SET_UP = """
from django.contrib.auth.models import User
from django.core.management import call_command
call_command("makemigrations", check=True, dry_run=True)
call_command("migrate")
for name in ["ann", "bob"]:
    User.objects.create_user(name, password="secret")
"""


class Device(chromium.Tab):
    """A signed-in page with its own cookies."""

    def __init__(self, devtools: Any, url: str, user: str) -> None:
        super().__init__(devtools, url, is_private=True)
        wait_for(lambda: "Sign in" in self.text(), self.text)
        self.submit({"username": user, "password": "secret"})
        self.wait_for_button("Send")

    def wait_for_button(self, label: str) -> None:
        wait_for(lambda: self.read("document.querySelector('main button')?.innerText") == label)

    def press(self, label: str) -> None:
        self.wait_for_button(label)
        self.evaluate("document.querySelector('main button').click()")

    def ask(self, question: str) -> None:
        self.wait_for_button("Send")
        self.evaluate("document.querySelector('main input').focus()")
        self.call("Input.insertText", text=question)
        self.press("Send")

    def messages(self) -> list[list[str]]:
        """The text and the state of each message."""
        pair = "(item) => [item.firstChild.textContent, item.dataset.state ?? 'question']"
        return json.loads(
            self.read(f"JSON.stringify([...document.querySelectorAll('li')].map({pair}))")
        )

    def expect(self, tokens: list[str], state: str) -> None:
        """Waits until the page has the question `Why?` and one answer, and no other message."""
        expected = [["Why?", "question"], ["".join(tokens), state]]
        wait_for(lambda: self.messages() == expected, lambda: (self.messages(), self.text()))

    def fetch(self, method: str, path: str, body: Any = None) -> list[Any]:
        """Sends a request as the page's script would, and returns the status and the body."""
        script = f"""fetch({path!r}, {{
            method: {method!r},
            body: {json.dumps(body and json.dumps(body))},
            headers: {{ "X-CSRFToken": document.querySelector("main").dataset.csrfToken }},
        }}).then(async (response) => [response.status, await response.text()])"""
        result = self.call(
            "Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True
        )
        return result["result"]["value"]


@pytest.fixture(scope="module")
def model() -> Iterator[Model]:
    with serving() as model:
        yield model


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    need_packages(EXAMPLE)
    folder = tmp_path_factory.mktemp("assistant")
    shutil.copytree(EXAMPLE / "assistant", folder / "assistant")
    with (folder / "assistant/settings.py").open("a") as settings:
        print(FAST_HASHER, file=settings)
    build = ["npm", "run", "--silent", "build", "--", f"--outdir={folder}/dist"]
    subprocess.run(build, cwd=EXAMPLE, check=True, timeout=PATIENCE_S)
    set_up = [
        sys.executable,
        "-m",
        "django",
        "shell",
        "--settings=assistant.settings",
        "-c",
        SET_UP,
    ]
    subprocess.run(set_up, cwd=folder, env={"PYTHONPATH": PYTHON_PATH}, check=True)
    return folder


@pytest.fixture(scope="module")
def proxy(folder: Path, model: Model) -> Iterator[Tidings]:
    backend = BackEnd("assistant.wsgi", folder, PYTHON_PATH)
    settings = documented_settings()
    proxy = Tidings(folder, backend, LIMITS_WEB_DRAIN_TIMEOUT_MS="500", **settings)
    proxy.start()
    backend.start(TIDINGS_URL=proxy.api, **model.environment)
    yield proxy
    stop_both(proxy, backend)


@pytest.fixture(scope="module")
def site(proxy: Tidings, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with nginx(proxy, tmp_path_factory.mktemp("nginx")) as url:
        yield url


@pytest.fixture(scope="module")
def devtools(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    with chromium.browser(
        tmp_path_factory.mktemp("chromium"), "--ignore-certificate-errors"
    ) as devtools:
        yield devtools


@pytest.fixture(scope="module")
def signed_in_laptop(devtools: Any, site: str) -> Device:
    return Device(devtools, site, "ann")


@pytest.fixture(scope="module")
def phone(devtools: Any, site: str) -> Device:
    return Device(devtools, site, "ann")


@pytest.fixture
def laptop(signed_in_laptop: Device, folder: Path) -> Device:
    """Ann's page, with an empty conversation."""
    sql(folder, "delete from assistant_turn")
    signed_in_laptop.reload()
    return signed_in_laptop


@pytest.fixture
def completion(laptop: Device, model: Model) -> Completion:
    """The model's response to Ann's question, after 200 tokens."""
    laptop.ask("Why?")
    completion = model.next_completion()
    completion.send_tokens(TOKENS[:200])
    laptop.expect(TOKENS[:200], "streaming")
    return completion


def sql(folder: Path, statement: str) -> list[tuple[str, ...]]:
    with closing(sqlite3.connect(folder / "db.sqlite3", timeout=PATIENCE_S)) as database, database:
        return database.execute(statement).fetchall()


def expect_saved(folder: Path, tokens: list[str], state: str) -> None:
    first = "select answer, state from assistant_turn order by id limit 1"
    wait_for(lambda: sql(folder, first) == [("".join(tokens), state)], lambda: sql(folder, first))


def test_an_answer_continues_after_a_reload_and_on_a_second_device(
    laptop: Device, phone: Device, completion: Completion, model: Model, folder: Path
) -> None:
    laptop.reload()
    completion.send_tokens(TOKENS[200:300])
    phone.reload()
    for device in [laptop, phone]:
        device.expect(TOKENS[:300], "streaming")
    completion.send_tokens(TOKENS[300:])
    completion.send_finish()
    for device in [laptop, phone]:
        device.expect(TOKENS, "done")
    expect_saved(folder, TOKENS, "done")
    laptop.reload()
    laptop.expect(TOKENS, "done")

    phone.ask("And then?")
    following = model.next_completion()
    following.send_finish()
    prompt = [message["content"] for message in following.body["messages"]]
    assert prompt == ["Why?", "".join(TOKENS), "And then?"]
    wait_for(lambda: sql(folder, "select distinct state from assistant_turn") == [("done",)])


def test_stop_on_another_device_reaches_the_model_and_keeps_the_text(
    laptop: Device, phone: Device, completion: Completion, folder: Path
) -> None:
    phone.reload()
    phone.press("Stop")
    laptop.expect(TOKENS[:200], "stopped")
    # The producer is still waiting for the model, and has saved nothing.
    phone.reload()
    phone.expect(TOKENS[:200], "stopped")
    completion.send_tokens(TOKENS[200:201])
    wait_for(completion.is_cancelled)
    expect_saved(folder, TOKENS[:200], "stopped")
    laptop.reload()
    laptop.expect(TOKENS[:200], "stopped")
    assert "Stopped" in laptop.text()


@pytest.mark.parametrize("stop_signal", [signal.SIGTERM, signal.SIGKILL], ids=["drain", "crash"])
def test_an_answer_survives_a_restart_of_tidings(
    laptop: Device, completion: Completion, proxy: Tidings, folder: Path, stop_signal: int
) -> None:
    proxy.process.send_signal(stop_signal)
    wait_or_kill(proxy.process)
    proxy.stop()
    requests = "performance.getEntriesByType('resource')"
    wait_for(lambda: laptop.read(f"{requests}.some((entry) => entry.responseStatus === 502)"))
    assert "Reconnecting" in laptop.text()
    completion.send_tokens(TOKENS[200:300])
    proxy.start()
    laptop.expect(TOKENS[:300], "streaming")
    completion.send_tokens(TOKENS[300:])
    completion.send_finish()
    laptop.expect(TOKENS, "done")
    assert "Reconnecting" not in laptop.text()
    expect_saved(folder, TOKENS, "done")


@pytest.mark.parametrize("end", [Completion.fail, Completion.close], ids=["broken", "cut-short"])
def test_an_answer_that_the_model_did_not_finish_looks_failed(
    laptop: Device, completion: Completion, folder: Path, end: Any
) -> None:
    end(completion)
    laptop.expect(TOKENS[:200], "failed")
    assert "This answer failed." in laptop.text()
    expect_saved(folder, TOKENS[:200], "failed")
    laptop.reload()
    laptop.expect(TOKENS[:200], "failed")


def test_the_answer_of_a_dead_producer_looks_failed(
    laptop: Device, proxy: Tidings, folder: Path
) -> None:
    columns = "user_id, key, question, answer, state"
    sql(
        folder,
        f"insert into assistant_turn ({columns}) values (1, 'dead', 'Why?', '', 'streaming')",
    )
    # Its stream has expired.
    laptop.reload()
    laptop.expect([], "failed")
    expect_saved(folder, [], "failed")

    sql(folder, "update assistant_turn set state = 'streaming'")
    stream = f"{proxy.api}/v1/holds/answer-1-dead"
    client.put(stream).raise_for_status()
    chunks = [
        {"type": "start", "messageId": "dead-answer", "messageMetadata": {"state": "streaming"}},
        {"type": "text-start", "id": "text"},
        {"type": "text-delta", "id": "text", "delta": TOKENS[0]},
    ]
    client.post(stream, json=[{"data": json.dumps(chunk)} for chunk in chunks]).raise_for_status()
    laptop.reload()
    laptop.expect(TOKENS[:1], "streaming")
    # The end of the idle time has the same effect.
    client.post(stream, json={"fail": True}).raise_for_status()
    laptop.expect(TOKENS[:1], "failed")
    expect_saved(folder, [], "failed")


def test_another_user_can_neither_read_nor_stop_an_answer(
    laptop: Device,
    completion: Completion,
    model: Model,
    proxy: Tidings,
    devtools: Any,
    site: str,
    folder: Path,
) -> None:
    [(key,)] = sql(folder, "select key from assistant_turn")
    bob = Device(devtools, site, "bob")
    assert bob.messages() == []
    assert bob.fetch("GET", f"/api/chat/{key}/stream")[0] == 404
    assert bob.fetch("POST", f"/api/chat/{key}/stop")[0] == 404
    assert client.get(f"{proxy.url}/api/chat/{key}/stream").status_code == 404

    # With the same key, Bob gets a stream of his own.
    with ThreadPoolExecutor() as pool:
        response = pool.submit(bob.fetch, "POST", "/api/chat", {"key": key, "question": "Mine"})
        own = model.next_completion()
        own.send_tokens(["For Bob"])
        own.send_finish()
        _, body = response.result()
    assert [message["content"] for message in own.body["messages"]] == ["Mine"]
    assert re.findall(r'"delta": ?"(.*?)"', body) == ["For Bob"]
    assert bob.fetch("POST", f"/api/chat/{key}/stop")[0] == 204

    completion.send_tokens(TOKENS[200:])
    completion.send_finish()
    laptop.expect(TOKENS, "done")
    expect_saved(folder, TOKENS, "done")
    for invalid in [{"key": key, "question": "Again"}, {"key": "a,b", "question": "Why?"}, [1]]:
        assert bob.fetch("POST", "/api/chat", invalid)[0] == 400


def test_without_a_url_the_scripted_model_answers(
    devtools: Any, folder: Path, tmp_path: Path
) -> None:
    sql(folder, "delete from assistant_turn")
    backend = BackEnd("assistant.wsgi", folder, PYTHON_PATH)
    proxy = Tidings(tmp_path, backend)
    proxy.start()
    backend.start(TIDINGS_URL=proxy.api, OPENAI_BASE_URL="")
    try:
        device = Device(devtools, proxy.url, "ann")
        device.ask("fail")
        expected = [["fail", "question"], ["I am a scripted model, ", "failed"]]
        wait_for(lambda: device.messages() == expected, device.text)
    finally:
        stop_both(proxy, backend)
