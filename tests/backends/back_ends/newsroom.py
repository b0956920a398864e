"""A Django site with public pages for a proxy's cache, and with pages that write.

It uses Tidings if `TIDINGS_URL` is set. Its tables are in `live_site.py`.
"""

import os
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect
from django.template import engines
from django.urls import path
from django.views.decorators.cache import cache_control

IS_LIVE = "TIDINGS_URL" in os.environ
SCRIPT = "{% load tidings %}{% tidings_script %}" if IS_LIVE else ""
PAGE = """
<link rel="stylesheet" href="/styles/{{ release }}.css">
<script>
  sessionStorage.loads = Number(sessionStorage.loads ?? 0) + 1;
  document.addEventListener("tidings:state", ({ detail }) => (window.announced = detail));
</script>
</head><body>
<main id="content" data-live>{% for row in rows %}<p>{{ row.0 }}</p>{% endfor %}</main>
<form method="post"><input name="command"><input name="text"><button>Save</button></form>
</body></html>
"""
COMMANDS = {
    "rename": "update tickets set title = %s",
    "categorize": "insert into categories (name) values (%s)",
    "send": "insert into messages (body) values (%s)",
}
SQLITE = {"ENGINE": "django.db.backends.sqlite3", "NAME": "app.db"}
POSTGRES = {
    "ENGINE": "django.db.backends.postgresql",
    "HOST": "127.0.0.1",
    "PORT": os.environ.get("NEWSROOM_POSTGRES_PORT"),
    "NAME": "postgres",
    "USER": "site",
}

settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={"default": POSTGRES if POSTGRES["PORT"] else SQLITE},
    INSTALLED_APPS=["tidings.django"] if IS_LIVE else [],
    MIDDLEWARE=["tidings.django.LiveMiddleware"] if IS_LIVE else [],
    ROOT_URLCONF=__name__,
    SECRET_KEY="of a test",
    TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates"}],
    TIDINGS_TIMEOUT_S=60,
)


def sql(statement: str, *params: object) -> list[Any]:
    with connection.cursor() as cursor:
        cursor.execute(statement, params)
        return cursor.fetchall()


def page(rows: Iterable[Any], release: int = 0) -> HttpResponse:
    template = engines["django"].from_string(f"<!doctype html><html><head>{SCRIPT}{PAGE}")
    return HttpResponse(template.render({"rows": rows, "release": release}))


def page_for(user: str, rows: Iterable[Any]) -> HttpResponse:
    sql("update users set last_seen = %s where name = %s", time.time_ns(), user)
    return page(rows)


@cache_control(public=True, s_maxage=600)
def article(request: HttpRequest, setup: str, number: int) -> HttpResponse:
    with open("renders", "a") as renders:
        print(number, file=renders)
    rows = sql("select title from articles where id = %s", number)
    return page(rows, release=int(Path(f"deployed-{number}").exists()))


def overview(request: HttpRequest, user: str) -> HttpResponse:
    if request.method == "POST":
        sql(COMMANDS[request.POST["command"]], request.POST["text"])
        return redirect(request.path)
    lists = ["title from tickets", "name from categories", "body from messages"]
    return page_for(user, [row for source in lists for row in sql(f"select {source} order by id")])


def ticket(request: HttpRequest, user: str) -> HttpResponse:
    """Counts a visit by saving the whole row, as an ORM does."""
    [(title, status, views)] = sql("select title, status, views from tickets where id = 1")
    save = "update tickets set title = %s, status = %s, views = %s where id = 1"
    sql(save, title, status, views + 1)
    return page_for(user, [[title]])


def editor(request: HttpRequest, user: str) -> HttpResponse:
    sql("insert into drafts (author) values (%s)", user)
    return page_for(user, sql("select name from categories order by id"))


def inbox(request: HttpRequest, user: str) -> HttpResponse:
    sql("update messages set is_read = 1 where not is_read")
    return page_for(user, sql("select body from messages order by id"))


urlpatterns = [
    path("styles/<name>", lambda request, name: HttpResponse(content_type="text/css")),
    *(path(f"<user>/{view.__name__}", view) for view in [overview, ticket, editor, inbox]),
    # Each test has a route of its own.
    *(path(f"<setup>/{number}", article, {"number": number}) for number in range(100)),
]
application = get_wsgi_application()
