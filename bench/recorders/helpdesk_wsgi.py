"""Calls the WSGI application of `examples/helpdesk`, in a process that does nothing else."""

import os
import sys
from pathlib import Path
from wsgiref.util import setup_testing_defaults

import django
from django.conf import settings
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application
from django.test import Client

ROOT = Path(__file__).resolve().parents[2]
TICKETS = 100

_environ: dict[str, str] = {}


def set_up(env: dict[str, str], connection_age_max_s: int | None) -> int:
    """Returns the ID of the process."""
    global _application
    sys.path += [str(ROOT / "examples/helpdesk"), str(ROOT / "clients/python/src")]
    os.environ |= env | {"DJANGO_SETTINGS_MODULE": "helpdesk.settings"}
    settings.DEBUG = False
    settings.ALLOWED_HOSTS = ["127.0.0.1"]
    settings.DATABASES["default"]["CONN_MAX_AGE"] = connection_age_max_s
    if not env.get("IS_RECORDED"):
        settings.MIDDLEWARE.remove("tidings.django.LiveMiddleware")
    if env.get("FIXED_RECORDING"):
        settings.MIDDLEWARE.insert(0, "calls.middleware")
    django.setup()
    _application = get_wsgi_application()
    return os.getpid()


def create_data() -> None:
    from django.contrib.auth.models import User
    from helpdesk.models import Comment, Ticket

    call_command("migrate", verbosity=0)
    user = User.objects.create(username="ann")
    tickets = Ticket.objects.bulk_create(Ticket(title=f"{n}", author=user) for n in range(TICKETS))
    Comment.objects.bulk_create(Comment(ticket=ticket, author=user) for ticket in tickets * 3)


def sign_in() -> None:
    from django.contrib.auth.models import User

    client = Client()
    client.force_login(User.objects.get())
    _environ["HTTP_COOKIE"] = f"sessionid={client.cookies['sessionid'].value}"
    setup_testing_defaults(_environ)


def request() -> str | None:
    response = _application(dict(_environ), lambda *_: None)
    response.close()
    assert response.status_code == 200, response.headers
    return response.get("Tidings-Recording")
