"""A Django project under a real WSGI or ASGI server."""

import os
import signal
from pathlib import Path
from urllib.parse import urlsplit

from processes import BackEnd

CLIENT_SOURCE = Path(__file__).parents[2] / "clients/python/src"


class DjangoBackend(BackEnd):
    """One process with several threads. An `application` that ends in `asgi` is served as such."""

    def __init__(self, application, folder, path):
        super().__init__(application, folder, f"{path}{os.pathsep}{CLIENT_SOURCE}")
        self.is_asgi = application.endswith("asgi")
        self.farewell = signal.SIGTERM if self.is_asgi else signal.SIGQUIT

    def command(self):
        if self.is_asgi:
            return ["hypercorn", "--log-level", "error", "--workers", "0", self.application]
        return [*super().command(), "--threads", "4"]


def database_settings(app):
    """Returns the item of `DATABASES` for an `App`."""
    if not app.is_postgres:
        name = app.database.removeprefix("sqlite:")
        return {"ENGINE": "django.db.backends.sqlite3", "NAME": name}
    url = urlsplit(app.database)
    address = {"HOST": url.hostname, "PORT": url.port, "USER": url.username, "NAME": url.path[1:]}
    return {"ENGINE": "django.db.backends.postgresql", **address}
