"""Django on Postgres or MySQL, under two of Gunicorn's threads, each with one connection."""

import json
import os
import threading
from contextlib import suppress
from datetime import UTC, datetime
from functools import cache as memoize
from urllib.parse import urlsplit

import django
import pymysql
from django.conf import settings
from django.contrib import auth
from django.core.cache import cache
from django.core.mail import send_mail
from django.core.mail.backends.base import BaseEmailBackend
from django.core.signals import request_finished
from django.core.wsgi import get_wsgi_application
from django.db import DatabaseError, connection, models, transaction
from django.http import HttpRequest, HttpResponse, JsonResponse, StreamingHttpResponse
from django.middleware.csrf import get_token
from django.shortcuts import get_object_or_404, redirect
from django.template import Context, Template
from django.urls import path
from django.views.decorators.cache import cache_page
from django.views.decorators.csrf import csrf_protect
from gunicorn_server import Server
from psycopg.conninfo import conninfo_to_dict
from texts import (
    COMMITTED_WRITE,
    FAILING_WRITE,
    FIRST_TEAM,
    LATE_WRITE,
    LITERAL_WRITES,
    REPORT,
    UNDONE_WRITES,
    own_statements,
    receive_effect,
    start_worker,
)
from tidings.django import script_tag

URL = os.environ["DATABASE_URL"]
if URL.startswith("mysql:"):
    pymysql.install_as_MySQLdb()
    url = urlsplit(URL)
    OPTIONS = {"host": url.hostname, "port": url.port, "user": url.username}
    DATABASE = {"ENGINE": "django.db.backends.mysql", "NAME": url.path[1:]}
else:
    OPTIONS = conninfo_to_dict(URL)
    DATABASE = {"ENGINE": "django.db.backends.postgresql", "NAME": OPTIONS["dbname"]}
MAIL = {"MAILERS": {"default": {"BACKEND": f"{__name__}.Mailer"}}}
if django.VERSION < (6, 1):
    MAIL = {"EMAIL_BACKEND": f"{__name__}.Mailer"}
settings.configure(
    USE_TZ=True,
    ALLOWED_HOSTS=["127.0.0.1"],
    AUTHENTICATION_BACKENDS=[f"{__name__}.AnyUser"],
    CSRF_HEADER_NAME="HTTP_X_CSRF_TOKEN",
    CSRF_USE_SESSIONS=True,
    DATABASES={"default": {"CONN_MAX_AGE": None, "OPTIONS": OPTIONS, **DATABASE}},
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "tidings.django"],
    LOGGING={
        "version": 1,
        "disable_existing_loggers": False,
        "handlers": {"output": {"class": "logging.StreamHandler"}},
        "root": {"handlers": ["output"]},
    },
    MIDDLEWARE=[
        "tidings.django.LiveMiddleware",
        "django.middleware.http.ConditionalGetMiddleware",
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
    ],
    ROOT_URLCONF=__name__,
    SECRET_KEY="scenarios",
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
    TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates"}],
    TIME_ZONE=os.environ["TZ"],
    **MAIL,
)
django.setup()
auth.user_logged_in.disconnect(dispatch_uid="update_last_login")
cached_tag = memoize(script_tag)
urlpatterns = []


class AnyUser:
    """The database has no table of users."""

    def get_user(self, user_id):
        return auth.get_user_model()(pk=user_id)


class Mailer(BaseEmailBackend):
    def send_messages(self, messages):
        receive_effect()


class Team(models.Model):
    name = models.TextField()

    class Meta:
        app_label = "site"
        db_table = "teams"


class Note(models.Model):
    team_id = models.IntegerField()
    title = models.TextField()
    is_done = models.BooleanField()
    created_at = models.DateTimeField(null=True)

    class Meta:
        app_label = "site"
        db_table = "notes"


class Visit(models.Model):
    secret = models.TextField()

    class Meta:
        app_label = "site"
        db_table = "visits"


class Counter(models.Model):
    views = models.IntegerField()
    label = models.TextField()

    class Meta:
        app_label = "site"
        db_table = "counters"


class Draft(models.Model):
    title = models.TextField()

    class Meta:
        app_label = "site"
        db_table = "drafts"


def route(view):
    urlpatterns.append(path(f"{view.__name__}/<int:team_id>", view))
    return view


def read_team(team_id, *conditions):
    team = get_object_or_404(Team, pk=team_id)
    notes = Note.objects.filter(*conditions, team_id=team_id).order_by("id")
    return {"name": team.name, "titles": list(notes.values_list("title", flat=True))}


def render(body, **context):
    template = Template("{% load cache tidings %}{% tidings_script %}" + body)
    return HttpResponse(template.render(Context(context)))


@route
def teams(request, team_id):
    return JsonResponse(read_team(team_id))


def search(request):
    return teams(request, json.loads(request.body)["team"])


@route
def stream(request, team_id):
    def chunks():
        yield " "
        yield json.dumps(read_team(team_id))

    return StreamingHttpResponse(chunks(), content_type="application/json")


@route
def error(request, team_id):
    read_team(team_id)
    raise RuntimeError("on purpose")


@route
def caught(request, team_id):
    try:
        with transaction.atomic():
            return JsonResponse({"title": Draft.objects.get(pk=team_id).title})
    except DatabaseError:
        return JsonResponse({"title": None})


@route
def many(request, team_id):
    for note_id in range(1, 1101):
        Note.objects.filter(pk=note_id).first()
    return teams(request, team_id)


@route
def values(request, team_id):
    has_title = models.Q(title__in=["it's ? $1 %s :a é", "x"])
    has_time = models.Q(created_at=datetime(2020, 1, 2, 3, 4, 5, tzinfo=UTC))
    return JsonResponse(read_team(team_id, ~has_title, models.Q(is_done=True) | has_time))


@route
def write(request, team_id):
    Visit.objects.filter(pk=1).update(secret="hunter2")
    return teams(request, team_id)


@route
def late(request: HttpRequest, team_id: int) -> HttpResponse:
    thread = threading.current_thread()

    def write_once(**_arguments: object) -> None:
        if thread is threading.current_thread():
            request_finished.disconnect(write_once)
            connection.cursor().execute(LATE_WRITE)

    request_finished.connect(write_once, weak=False)
    return teams(request, team_id)


def own(request: HttpRequest, encoded: str) -> HttpResponse:
    # This application also runs with the recorder of 0.3.0, which has no `record`.
    from tidings.django import record

    for sql in own_statements(encoded):
        record(sql)
    return JsonResponse({})


@route
def literal(request, team_id):
    with connection.cursor() as cursor:
        for sql in LITERAL_WRITES:
            cursor.execute(sql)
    return teams(request, team_id)


@transaction.atomic
def run(sql: str) -> None:
    connection.cursor().execute(sql)
    transaction.set_rollback(sql in UNDONE_WRITES)


@route
def undone(request, team_id):
    run(COMMITTED_WRITE)
    run(UNDONE_WRITES[0])
    return partly(request, team_id)


@route
def refused(request: HttpRequest, team_id: int) -> HttpResponse:
    run(UNDONE_WRITES[0])
    with suppress(DatabaseError):
        connection.cursor().execute(FAILING_WRITE)
    return teams(request, team_id)


@route
def partly(request: HttpRequest, team_id: int) -> HttpResponse:
    transaction.atomic(run)(UNDONE_WRITES[1])
    return teams(request, team_id)


@route
def counted(request, team_id):
    counter = Counter.objects.filter(pk=team_id)
    counter.update(views=models.F("views") + 1)
    return JsonResponse(counter.values("views", "label").get())


def run_encoded(request: HttpRequest, encoded: str) -> HttpResponse:
    def respond() -> bytes:
        with suppress(*[Exception] * ("caught" in request.GET)):
            connection.cursor().execute(bytes.fromhex(encoded).decode())
        return teams(request, FIRST_TEAM).content

    def chunks():
        yield " "
        yield respond()

    if "stream" in request.GET:
        return StreamingHttpResponse(chunks(), content_type="application/json")
    return HttpResponse(respond(), "application/json")


def effect(request: HttpRequest, name: str) -> HttpResponse:
    match name:
        case "mail":
            send_mail("Viewed", "", "site@example.com", ["owner@example.com"])
        case "job":
            # Django 5.2 has no tasks.
            from django.tasks import task

            task(receive_effect).enqueue()
        case "worker":
            start_worker()
    return teams(request, FIRST_TEAM)


@route
def tenant(request, team_id):
    with transaction.atomic(), connection.cursor() as cursor:
        cursor.execute("SET LOCAL search_path = tenant, public")
        return teams(request, team_id)


@route
def page(request, team_id):
    response = render("{{ name }}", **read_team(team_id))
    if "header" in request.GET:
        response[request.GET["header"]] = request.GET["value"]
    return response


@route
def fragment(request, team_id):
    return HttpResponse(read_team(team_id)["name"], "text/vnd.turbo-stream.html")


@route
@cache_page(600)
def report(request, team_id):
    return HttpResponse(REPORT.format(**read_team(team_id)))


@route
def cached(request, team_id):
    # The block changes a variable of its own key.
    body = "{% cache 600 team team_id %}{{ team.name }}{% now 'Y' as team_id %}{% endcache %}"
    return render(body, team_id=team_id, team=lambda: read_team(team_id))


@route
def remembered(request, team_id):
    team = cache.get_or_set(f"hunter2-{team_id}", lambda: read_team(team_id), 600)
    return render("{{ name }}", **team)


@csrf_protect
def account(request, action):
    session = request.session
    # The tag has only a user who is loaded. `Vary` should show what the recorder does afterwards.
    str(request.user)
    session.accessed = False
    match action:
        case "login":
            auth.login(request, AnyUser().get_user(request.GET["user"]))
            return redirect("/account/plain")
        case "logout":
            auth.logout(request)
        case "renew" | "extend":
            session.modified = True
        case "rotate":
            session["token"] = session.get("token", 0) + 1
            return render(f"|{session['token']}")
        case "store":
            earlier = session.get("stored")
            session["stored"] = json.loads(request.GET["json"])
            return JsonResponse([earlier], safe=False)
        case "assign":
            values, removed = json.loads(request.GET["json"])
            session.update(values)
            for key in removed:
                del session[key]
        case "document":
            return HttpResponse(f"<!doctype html>{request.GET.get('head', '')}{get_token(request)}")
        case "grant":
            session["once"] = True
        case "download":
            return HttpResponse("", "text/plain", 200 if session.pop("once", False) else 403)
        case "cart":
            session["cart"] = [*session.get("cart", []), "tea"]
        case "public":
            return HttpResponse(script_tag(), headers={"Cache-Control": "public, max-age=60"})
        case "cached":
            return HttpResponse(cached_tag())
        case "form":
            context = {
                "token": get_token(request),
                "refetch": request.headers.get("Tidings-Refetch", ""),
            }
            return render("|{{ token }}|{{ refetch }}", **context)
    return render("")


urlpatterns += [
    path("transaction/<int:team_id>", transaction.atomic(teams)),
    path("search", search),
    path("own/<encoded>", own),
    path("run/<encoded>", run_encoded),
    path("effect/<name>", effect),
    path("account/<action>", account),
]
Server(get_wsgi_application(), threads=2).run()
