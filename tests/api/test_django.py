"""A stock Django project, which knows nothing of Tidings, drives the `/queries` page."""

import json
import os
import re
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import chromium
import pytest
from postgres import Postgres
from terminal import Terminal
from waiting import wait_for

MODELS = """
from django.db import models

class Task(models.Model):
    title = models.CharField(max_length=100)
    done = models.BooleanField(default=False)
"""

QUERY = """
[queries.by_state]
sql = "select id, title, done from todo_task where done = :done order by title"
policy = "true"
"""


class Project:
    """A directory, and the processes that run in it."""

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        self.folder = folder
        self.cleanup = cleanup
        self.database = "sqlite:db.sqlite3"

    def spawn(self, *command: str) -> Terminal:
        folder = str(self.folder)
        terminal = Terminal(command, {"PATH": os.environ["PATH"], "HOME": folder, "PWD": folder})
        self.cleanup.callback(terminal.stop)
        return terminal

    def run(self, *command: str) -> None:
        terminal = self.spawn(*command)
        assert terminal.wait() == 0, terminal.text()

    def listen(self, url_pattern: str, *command: str) -> str:
        """Starts a server, and returns the URL that it prints."""
        terminal = self.spawn(*command)
        return wait_for(lambda: re.search(url_pattern, terminal.text()), terminal.text)[1]

    def append(self, name: str, text: str) -> None:
        with (self.folder / name).open("a") as file:
            file.write(text)

    def manage(self, *arguments: str) -> None:
        self.run(sys.executable, "manage.py", *arguments)

    def migrate(self, models: str) -> None:
        self.append("todo/models.py", models)
        self.manage("makemigrations", "todo")
        self.manage("migrate")

    def write(self, *calls: str) -> None:
        self.manage("shell", "-c", "\n".join(f"Task.objects.{call}" for call in calls))

    def use_postgres(self) -> None:
        postgres = Postgres()
        postgres.start()
        self.cleanup.callback(postgres.stop)
        self.database = postgres.url
        settings = {
            "ENGINE": "django.db.backends.postgresql",
            "HOST": "127.0.0.1",
            "PORT": postgres.port,
            "NAME": "postgres",
            "USER": "app",
        }
        self.append("mysite/settings.py", f"DATABASES['default'] = {settings}\n")

    def open_page(self) -> chromium.Tab:
        tidings = os.environ["TIDINGS_BIN"]
        self.run(tidings, "init", "--database", self.database)
        self.append("tidings.toml", QUERY)
        ports = [f"--{name}=127.0.0.1:0" for name in ("http", "mark", "admin")]
        page = self.listen(r"(http://\S+/queries)\n", tidings, "serve", "--dev", *ports)
        devtools = chromium.browser(self.folder)
        return chromium.Tab(self.cleanup.enter_context(devtools), page)


@pytest.fixture(params=["sqlite", "postgres"])
def project(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Project]:
    with ExitStack() as cleanup:
        project = Project(tmp_path, cleanup)
        project.run(sys.executable, "-m", "django", "startproject", "mysite", ".")
        project.manage("startapp", "todo")
        project.append("mysite/settings.py", "INSTALLED_APPS.append('todo')\n")
        if request.param == "postgres":
            project.use_postgres()
        project.migrate(MODELS)
        yield project


def expect(tab: chromium.Tab, query: str, *lines: str) -> None:
    """Waits until the query's table has exactly these lines."""
    script = f"""JSON.stringify([...document.querySelectorAll("#query-{query} tr")]
        .map((line) => [...line.cells].map((cell) => cell.textContent).join(" ")))"""
    wait_for(lambda: json.loads(tab.evaluate(script)) == list(lines), tab.text)


def test_the_page_follows_writes_and_migrations(project: Project) -> None:
    tab = project.open_page()
    expect(tab, "todo_task", "id title done")
    assert tab.evaluate("document.querySelectorAll('details').length") == 2, tab.text()
    tab.evaluate("document.querySelector('[name=done]').value = 'false'")
    tab.evaluate("document.querySelector('#query-by_state button').click()")

    project.write("create(title='tea')", "create(title='milk<br>')")
    expect(tab, "todo_task", "id title done", "2 milk<br> false", "1 tea false")
    expect(tab, "by_state", "id title done", "2 milk<br> false", "1 tea false")

    # On SQLite, Django rebuilds the table, which drops its triggers.
    project.migrate("    votes = models.IntegerField(default=3)\n")
    expect(tab, "by_state", "id title done", "2 milk<br> false", "1 tea false")

    project.write("filter(id=1).update(title='chai', votes=4)")
    expect(tab, "by_state", "id title done", "1 chai false", "2 milk<br> false")

    project.write("filter(id=1).update(done=True)", "filter(id=2).delete()")
    expect(tab, "by_state", "id title done")
    expect(tab, "todo_task", "id title done", "1 chai true")
