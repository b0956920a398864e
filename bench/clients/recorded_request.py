"""Times the ticket list of `examples/helpdesk`, with or without the recorder's middleware.

`prepare` creates the data. `plain COUNT` and `recorded COUNT` call the WSGI application, and print
its median time in milliseconds: with a persistent connection, and with one for each request.
"""

import json
import os
import statistics
import sys
import time
from pathlib import Path
from wsgiref.util import setup_testing_defaults

import django
from django.conf import settings
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.test import Client

ROOT = Path(__file__).resolve().parents[2]
WARM_UP_REQUESTS = 10


def prepare() -> None:
    from django.contrib.auth.models import User
    from helpdesk.models import Comment, Ticket

    call_command("migrate", verbosity=0)
    user = User.objects.create(username="ann")
    tickets = Ticket.objects.bulk_create(Ticket(title=f"{n}", author=user) for n in range(100))
    Comment.objects.bulk_create(Comment(ticket=ticket, author=user) for ticket in tickets * 3)


def median_ms(count: int, is_recorded: bool, connection_age_max_s: int | None) -> float:
    from django.contrib.auth.models import User

    connection.close()
    connection.settings_dict["CONN_MAX_AGE"] = connection_age_max_s
    client = Client()
    client.force_login(User.objects.get())
    environ = {"HTTP_COOKIE": f"sessionid={client.cookies['sessionid'].value}"}
    setup_testing_defaults(environ)
    application = get_wsgi_application()
    times = []
    for _ in range(WARM_UP_REQUESTS + count):
        started = time.perf_counter()
        response = application(dict(environ), lambda *_: None)
        response.close()
        times.append(time.perf_counter() - started)
        has_id = response.get("Tidings-Recording", "unavailable") != "unavailable"
        assert (response.status_code, has_id) == (200, is_recorded), response.headers
    return 1000 * statistics.median(times[WARM_UP_REQUESTS:])


def main(mode: str, count: str = "0") -> None:
    sys.path += [str(ROOT / "examples/helpdesk"), str(ROOT / "clients/python/src")]
    os.environ["DJANGO_SETTINGS_MODULE"] = "helpdesk.settings"
    settings.DEBUG = False
    settings.ALLOWED_HOSTS = ["127.0.0.1"]
    if mode != "recorded":
        settings.MIDDLEWARE.remove("tidings.django.LiveMiddleware")
    django.setup()
    if mode == "prepare":
        prepare()
    else:
        print(json.dumps([median_ms(int(count), mode == "recorded", age) for age in (None, 0)]))


main(*sys.argv[1:])
