"""A primary and its standby, both in the URL of one server."""

import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from live import App
from postgres import Postgres

CONFIG = """
[queries.items]
sql = "select id from items order by id"
policy = "true"
"""


class Pair:
    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self.primary = Postgres()
        self.primary.start()
        stack.callback(self.primary.stop)
        self.primary.ask("create table items (id int primary key); insert into items values (1)")
        self.standby = Postgres()
        self.standby.start(primary=self.primary)
        stack.callback(self.standby.stop)
        self.app = App(folder)
        self.app.db.close()
        hosts = ",".join(f"127.0.0.1:{server.port}" for server in [self.primary, self.standby])
        self.app.database = f"postgres://app@{hosts}/postgres"
        self.app.configure(CONFIG)

    @contextmanager
    def frozen_primary(self) -> Iterator[None]:
        """It accepts connections, and responds to nothing."""
        parent = self.primary.process.pid
        os.kill(parent, signal.SIGSTOP)
        children = [*map(int, Path(f"/proc/{parent}/task/{parent}/children").read_text().split())]
        for child in children:
            os.kill(child, signal.SIGSTOP)
        try:
            yield
        finally:
            for process in [*children, parent]:
                os.kill(process, signal.SIGKILL)

    def promote(self) -> None:
        """The new primary gets the item 2."""
        assert self.standby.ask("select pg_promote()") == "t"
        self.standby.ask("insert into items values (2)")

    def is_current(self) -> bool:
        response = self.app.get("items")
        return response.is_success and len(response.json()["rows"]) == 2
