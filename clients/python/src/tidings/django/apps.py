"""The installed app, and its system checks."""

from typing import Any

from django.apps import AppConfig
from django.conf import settings
from django.core import checks

from ..recording.configuration import NAMES, parse, variable
from .configuration import MIDDLEWARE, setting
from .database import observe_statements


class TidingsConfig(AppConfig):  # type: ignore[misc]
    """Provides `{% load tidings %}`."""

    name = "tidings.django"
    label = "tidings"

    def ready(self) -> None:
        # A connection that is opened before the first request can run `SET` too.
        observe_statements()
        checks.register(_check_middleware)
        checks.register(_check_settings)
        checks.register(_check_production, deploy=True)


def _check_middleware(**_options: Any) -> list[Any]:
    if MIDDLEWARE not in settings.MIDDLEWARE:
        message = "no page is live, because LiveMiddleware is not in MIDDLEWARE"
        return [checks.Warning(message, hint=f"Put {MIDDLEWARE!r} first.", id="tidings.W001")]
    if settings.MIDDLEWARE[0] != MIDDLEWARE:
        message = f"statements of {settings.MIDDLEWARE[0]} are not recorded"
        return [checks.Warning(message, hint=f"Put {MIDDLEWARE!r} first.", id="tidings.W002")]
    return []


def _check_settings(**_options: Any) -> list[Any]:
    values = {name: getattr(settings, name, None) or variable(name) for name in NAMES}
    problems = [parse(name, text)[1] for name, text in values.items() if isinstance(text, str)]
    return [checks.Warning(problem, id="tidings.W004") for problem in problems if problem]


def _check_production(**_options: Any) -> list[Any]:
    hints = {
        "TIDINGS_TOKEN": "Set it to a token from `tidings token add --record`.",
        "TIDINGS_PUBLIC_URL": "Set it to the URL at which browsers reach Tidings.",
    }
    return [
        checks.Warning(f"{name} is not set", hint=hint, id="tidings.W003")
        for name, hint in hints.items()
        if not setting(name)
    ]
