"""`examples/helpdesk` in Chromium, beside `tidings dev`. A page at rest must equal a fresh load."""

import json
import os
import random
import re
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import chromium
import pytest
from django_backend import CLIENT_SOURCE, DjangoBackend
from live import any_database
from terminal import Terminal
from waiting import PATIENCE_S, wait_for

EXAMPLE = Path(__file__).parents[2] / "examples/helpdesk"
# `cargo xtask test` installs `requirements-django.txt` beside the environment of the tests.
OLDEST_DJANGO = Path(sys.prefix).with_name("python-django") / "bin/python"
# The example, under a policy that allows no inline script.
SETTINGS = """
import os
from helpdesk.settings import *

MIDDLEWARE.append("strict.policy")
TRUSTED_TYPES = "require-trusted-types-for 'script'; trusted-types tidings tidings-loader test"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]

def policy(get_response):
    url = os.environ["TIDINGS_URL"]
    sources = f"'self' {url} {url.replace('http', 'ws')}"
    def respond(request):
        response = get_response(request)
        response["Content-Security-Policy"] = f"default-src {sources}; {TRUSTED_TYPES}"
        return response
    return respond
"""
PREPARE = """
from django.contrib.auth.models import User
from django.core.management import call_command
from helpdesk.models import Ticket

call_command("migrate", verbosity=0)
for name in ["ann", "bob"]:
    user = User.objects.create_user(name, password="secret")
    Ticket.objects.bulk_create(Ticket(title=f"{name} {n}", author=user) for n in range(8))
"""
LIVE_TEXT = "?.querySelector('[data-live]')?.textContent.replace(/\\s+/g, ' ').trim() ?? ''"
FRESH_LOAD = f"""fetch(location.href).then((response) => response.text())
    .then((html) => (window.policy ??= trustedTypes.createPolicy('test', {{createHTML: String}}))
        .createHTML(html))
    .then((html) => new DOMParser().parseFromString(html, 'text/html'){LIVE_TEXT})"""


class Helpdesk:
    """The application, Tidings and a browser in which Ann has signed in."""

    def __init__(self, app, cleanup, python):
        self.app = app
        self.cleanup = cleanup
        self.address = "127.0.0.1:0"
        self.env = os.environ | {"HOME": str(app.folder), "PWD": str(app.folder)}
        (app.folder / "strict.py").write_text(SETTINGS)
        django = {"DATABASE_URL": app.database, "DJANGO_SETTINGS_MODULE": "strict"}
        path = os.pathsep.join(map(str, [app.folder, EXAMPLE, CLIENT_SOURCE]))
        prepare = [python, EXAMPLE / "manage.py", "shell", "-v0", "-c", PREPARE]
        environment = os.environ | django | {"PYTHONPATH": path, "TIDINGS_URL": ""}
        subprocess.run(prepare, env=environment, check=True, timeout=PATIENCE_S)
        self.start_tidings()
        self.backend = DjangoBackend("django.core.wsgi:get_wsgi_application()", app.folder, path)
        self.backend.python = python
        self.backend.start(TIDINGS_URL=f"http://{self.address}", TIDINGS_TIMEOUT_S="2", **django)
        cleanup.callback(self.backend.stop)
        self.devtools = cleanup.enter_context(chromium.browser(app.folder))
        self.tickets = self.open("/")
        self.submit(self.tickets, "login", username="ann", password="secret")
        wait_for_text(self.tickets, "16 open tickets")

    def spawn(self, command):
        terminal = Terminal(command, self.env)
        self.cleanup.callback(terminal.stop)
        return terminal

    def start_tidings(self):
        command = [os.environ["TIDINGS_BIN"], "dev", "--database", self.app.database]
        command += ["--http", self.address, "--mark", "127.0.0.1:0", "--admin", "127.0.0.1:0"]
        tidings = self.tidings = self.spawn(command)
        banner = re.compile(r"API +http://([\d.:]+)/")
        self.address = wait_for(lambda: banner.search(tidings.text()), tidings.text)[1]

    def open(self, path):
        tab = chromium.Tab(self.devtools, self.backend.url + path)
        is_loaded = "document.readyState === 'complete' && location.protocol === 'http:'"
        wait_for(lambda: tab.evaluate(is_loaded), tab.text)
        return tab

    def submit(self, tab, form, **fields):
        """Returns once the response has replaced the document."""
        for name, value in fields.items():
            tab.evaluate(f"document.forms.{form}.elements.{name}.value = {json.dumps(value)}")
        tab.navigate("Runtime.evaluate", expression=f"document.forms.{form}.submit()")


@pytest.fixture
def helpdesk(request, app):
    python = getattr(request, "param", Path(sys.executable))
    if not python.exists():
        pytest.skip("a page on the current Django: run `cargo xtask test adapters --install`")
    with ExitStack() as cleanup:
        yield Helpdesk(app, cleanup, python)


def live_text(tab):
    return tab.read(f"document{LIVE_TEXT}")


def wait_for_text(tab, text):
    wait_for(lambda: text in live_text(tab), lambda: f"expected {text!r} in {live_text(tab)!r}")


def wait_until_fresh(tab):
    """Returns the content, once it equals that of a fresh load."""
    fresh = tab.call("Runtime.evaluate", expression=FRESH_LOAD, awaitPromise=True)["result"][
        "value"
    ]
    assert "Sign in" not in fresh
    wait_for(lambda: live_text(tab) == fresh, lambda: f"{live_text(tab)!r} is not {fresh!r}")
    return fresh


def write_at_random(app, seed):
    """Writes rows that the pages show and rows that they do not, and changes some back."""
    generator = random.Random(seed)
    with closing(app.connect()) as db:
        for step in range(40):
            ticket = generator.choice([1, 1, 16, generator.randint(1, 16)])
            user = generator.randint(1, 2)
            text = f"'{seed}-{step}'"
            writes = [
                f"update helpdesk_ticket set title = {text} where id = {ticket}",
                f"update helpdesk_ticket set is_closed = not is_closed where id = {ticket}",
                f"update helpdesk_ticket set author_id = 3 - author_id where id = {ticket}",
                "insert into helpdesk_ticket (title, is_closed, author_id) "
                f"values ({text}, {step % 4 != 0}, {user})",
                "insert into helpdesk_comment (text, ticket_id, author_id) "
                f"values ({text}, {ticket}, {user})",
                "delete from helpdesk_comment where id = (select min(id) from helpdesk_comment)",
                f"update auth_user set username = {text} where id = 2",
            ]
            db.execute(generator.choice(writes))


@any_database
def test_a_form_in_one_tab_updates_the_other_and_keeps_its_input(helpdesk):
    other = helpdesk.open("/")
    other.evaluate("document.forms.new.title.focus()")
    other.call("Input.insertText", text="half a thought")
    helpdesk.submit(helpdesk.tickets, "new", title="The kettle leaks")
    wait_for_text(other, "The kettle leaks")
    assert other.evaluate("document.activeElement.value") == "half a thought"
    wait_for(lambda: "Ticket 17 is open." in helpdesk.tickets.text(), helpdesk.tickets.text)


@pytest.mark.parametrize(("app", "helpdesk"), [("sqlite", OLDEST_DJANGO)], indirect=True)
def test_a_page_is_live_on_the_oldest_django(helpdesk: Helpdesk) -> None:
    for title in ["follows the first response", "follows a refetch"]:
        helpdesk.app.sql(f"update helpdesk_ticket set title = '{title}' where id = 16")
        wait_for_text(helpdesk.tickets, title)


def test_signing_out_ends_the_other_tab(helpdesk):
    other = helpdesk.open("/tickets/1")
    helpdesk.app.sql("update helpdesk_ticket set title = 'confidential' where id = 1")
    wait_for_text(other, "confidential")
    helpdesk.submit(helpdesk.tickets, "logout")
    wait_for(lambda: "confidential" not in live_text(other), other.text)


@any_database
@pytest.mark.parametrize("is_hanging", [False, True], ids=["down", "hanging"])
def test_a_page_that_opens_during_an_outage_becomes_live(helpdesk, is_hanging):
    helpdesk.tidings.stop()
    helpdesk.tickets.call("Network.clearBrowserCache")
    with ExitStack() as outage:
        if is_hanging:
            host, port = helpdesk.address.split(":")
            outage.enter_context(socket.create_server((host, int(port))))
        # This waits for the `load` event.
        tab = helpdesk.open("/tickets/1")
        assert "ann 0" in live_text(tab)
        helpdesk.app.sql("update helpdesk_ticket set title = 'during' where id = 1")
    helpdesk.start_tidings()
    wait_for_text(tab, "during")
    helpdesk.app.sql("update helpdesk_ticket set title = 'afterwards' where id = 1")
    wait_for_text(tab, "afterwards")


def test_pages_at_rest_equal_a_fresh_load(helpdesk):
    tabs = [helpdesk.tickets, helpdesk.open("/tickets/1")]
    contents = set()
    for burst, event in enumerate(["open", None, "crash", "open", None]):
        with ThreadPoolExecutor(3) as pool:
            seeds = range(3 * burst, 3 * burst + 3)
            writers = [pool.submit(write_at_random, helpdesk.app, seed) for seed in seeds]
            if event == "open":
                tabs.append(helpdesk.open("/" if burst else "/tickets/16"))
            elif event == "crash":
                helpdesk.tidings.stop()
                helpdesk.start_tidings()
        for writer in writers:
            writer.result()
        contents.update(wait_until_fresh(tab) for tab in tabs)
    assert len(contents) >= 12
