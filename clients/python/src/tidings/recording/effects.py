"""Counts mail, queued jobs and work in other processes as writes."""

import smtplib
from collections.abc import Callable
from functools import partial
from typing import Any

from .context import current
from .guard import current_guard
from .hooks import hook, hook_if_imported
from .visit import Visit

# The public method through which each library queues a job.
_QUEUES = [
    ("celery.app.base", "Celery.send_task"),
    ("django.tasks.base", "Task.aenqueue"),
    ("django.tasks.base", "Task.enqueue"),
    ("dramatiq.actor", "Actor.send_with_options"),
    ("huey.api", "Huey.enqueue"),
    ("rq.queue", "Queue.enqueue_job"),
    ("rq.queue", "Queue.schedule_job"),
]


def observe_effects() -> None:
    """Each request calls this, because an application can import a library late."""
    hook(smtplib.SMTP, "sendmail", _send_mail)
    hook_if_imported("django.core.mail.message", "EmailMessage.send", _send_mail)
    for module, method in _QUEUES:
        hook_if_imported(module, method, _queue_job)


def note_effect(name: str) -> None:
    """Raises `WriteStopped` if the current request must not cause it."""
    if guard := current_guard():
        guard.check_effect(name)
    elif isinstance(visit := current.get(), Visit) and visit.takes_writes:
        visit.effects.add(name)


def _cause(name: str, run: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    note_effect(name)
    return run(*args, **kwargs)


_send_mail = partial(_cause, "mail")
_queue_job = partial(_cause, "job")
