"""A Django site with one view for each way to run a statement or to build a response.

`SITE` is JSON with `database`, `driver` and further `settings`.
"""

import asyncio
import json
import os
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, date, datetime
from decimal import Decimal
from functools import cache

SITE = json.loads(os.environ["SITE"])
if SITE["driver"] == "psycopg2":
    sys.modules["psycopg"] = None

import django  # noqa: E402
from django.conf import settings  # noqa: E402

TEMPLATES = {
    "page": "{% load tidings %}{% tidings_script %}"
    "{% for message in messages %}[{{ message }}]{% endfor %}"
    "{% for row in rows %}{{ row }}{% endfor %}",
    "fragment": "{% load cache tidings %}{% cache 600 list key %}{% tidings_script %}"
    "{% for row in rows %}{{ row }}{% endfor %}{% endcache %}",
}
settings.configure(
    TIDINGS_POST_READS=["/save"],
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={
        "default": SITE["database"],
        "other": {"ENGINE": "django.db.backends.sqlite3", "NAME": "other.db"},
    },
    INSTALLED_APPS=[
        "django.contrib.auth",
        "django.contrib.contenttypes",
        "django.contrib.sessions",
        "django.contrib.messages",
        "tidings.django",
        *SITE.get("apps", []),
    ],
    MIDDLEWARE=[
        *SITE.get("outer_middleware", []),
        "tidings.django.LiveMiddleware",
        "django.middleware.gzip.GZipMiddleware",
        "django.middleware.http.ConditionalGetMiddleware",
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.middleware.common.CommonMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
        "django.contrib.messages.middleware.MessageMiddleware",
        f"{__name__}.early_middleware",
        *SITE.get("middleware", []),
    ],
    ROOT_URLCONF=__name__,
    SECRET_KEY="of a test",
    SESSION_SAVE_EVERY_REQUEST=True,
    TEMPLATES=[
        {
            "BACKEND": "django.template.backends.django.DjangoTemplates",
            "OPTIONS": {
                "loaders": [("django.template.loaders.locmem.Loader", TEMPLATES)],
                "context_processors": ["django.contrib.messages.context_processors.messages"],
            },
        }
    ],
    TIDINGS_PUBLIC_URL="https://tidings.example/",
    TIDINGS_TIMEOUT_S=60,
    TIME_ZONE="UTC",
    **SITE.get("settings", {}),
)
django.setup()

from asgiref.sync import iscoroutinefunction, sync_to_async  # noqa: E402
from django.contrib import auth, messages  # noqa: E402
from django.contrib.auth.decorators import login_required, permission_required  # noqa: E402
from django.contrib.sessions.models import Session  # noqa: E402
from django.core.asgi import get_asgi_application  # noqa: E402
from django.core.cache import caches  # noqa: E402
from django.core.management import call_command  # noqa: E402
from django.core.wsgi import get_wsgi_application  # noqa: E402
from django.db import DatabaseError, connection, connections, models, transaction  # noqa: E402
from django.http import HttpRequest, HttpResponse, JsonResponse, StreamingHttpResponse  # noqa: E402
from django.middleware.csrf import get_token  # noqa: E402
from django.shortcuts import render  # noqa: E402
from django.template.loader import render_to_string  # noqa: E402
from django.template.response import TemplateResponse  # noqa: E402
from django.urls import include, path, register_converter  # noqa: E402
from django.utils.decorators import sync_and_async_middleware  # noqa: E402
from django.utils.functional import SimpleLazyObject  # noqa: E402
from django.views.decorators.cache import cache_control, cache_page, never_cache  # noqa: E402
from django.views.decorators.http import etag  # noqa: E402
from tidings.django import database as recorder_hooks  # noqa: E402
from tidings.django import exempt, follow, is_refetch  # noqa: E402
from tidings.recording import sessions as recorder_sessions  # noqa: E402
from tidings.recording.recorder import _Link, _warnings  # noqa: E402


class Note(models.Model):
    title = models.TextField()

    class Meta:
        app_label = "site"
        db_table = "note"


class UnusedNonce(SimpleLazyObject):
    def __bool__(self):
        return False


POOL = ThreadPoolExecutor(1)
MEETING = threading.Barrier(2, timeout=60)
INSPECTIONS = []
SENT_IDS = []
describe_connection = recorder_hooks.describe_session
put_recording = _Link._put


def count_inspection(vendor, raw):
    INSPECTIONS.append(vendor)
    return describe_connection(vendor, raw)


def put_and_note(link, recording_id, *rest):
    put_recording(link, recording_id, *rest)
    SENT_IDS.append(recording_id)


recorder_hooks.describe_session = count_inspection
_Link._put = put_and_note
recorder_sessions.DESCRIPTION_MAX_AGE_S = 3600


@sync_and_async_middleware
def early_middleware(get_response):
    """Runs a statement before the URL is resolved, or responds without a view."""

    def respond(request):
        if "nonce" in request.GET:
            setattr(request, request.GET["nonce"], UnusedNonce(lambda: "abc"))
        if "urlconf" in request.GET:
            request.urlconf = request.GET["urlconf"]
        if "early" in request.GET:
            read("early")
        return render(request, "page") if request.path == "/no-view" else None

    async def async_middleware(request):
        return await sync_to_async(respond)(request) or await get_response(request)

    def middleware(request):
        return respond(request) or get_response(request)

    return async_middleware if iscoroutinefunction(get_response) else middleware


def titles(marker):
    """Every note. The marker is a parameter, by which a test recognises the statement."""
    return Note.objects.exclude(title=marker).values_list("title", flat=True)


def read(marker):
    return list(titles(marker))


def read_and_close(marker):
    read(marker)
    connection.close()


def page(request, marker="page"):
    return render(
        request, "page", {"rows": read(marker)}, status=int(request.GET.get("status", 200))
    )


def lazy(request):
    return TemplateResponse(request, "page", {"rows": titles("lazy")})


async def asynchronous(request):
    await titles("await").afirst()
    await asyncio.gather(
        sync_to_async(read_and_close, thread_sensitive=False)("other thread"),
        asyncio.get_running_loop().run_in_executor(None, read_and_close, "executor"),
    )
    return HttpResponse(render_to_string("page"))


def threads(request):
    thread = threading.Thread(target=read_and_close, args=["thread"])
    thread.start()
    thread.join()
    POOL.submit(read, request.GET["marker"]).result()
    return render(request, "page")


def outlived(request):
    """Writes in a thread, once another request has come to the meeting."""

    def write():
        MEETING.wait()
        with connections["default"].cursor() as cursor:
            cursor.execute("delete from note where id = 0")
        connections.close_all()
        MEETING.wait()

    threading.Thread(target=write).start()
    return render(request, "page")


def meeting(request, marker):
    MEETING.wait()
    read(marker)
    MEETING.wait()
    return render(request, "page")


def stream(request):
    def chunks():
        yield render_to_string("page")
        yield from titles("last chunk").iterator()

    async def async_chunks():
        yield render_to_string("page")
        async for title in titles("last chunk"):
            yield title

    return StreamingHttpResponse(async_chunks() if hasattr(request, "scope") else chunks())


def raw(request):
    """Runs the statements in the query string. `many` is for `executemany`."""
    for step in json.loads(request.GET["steps"]):
        with suppress(DatabaseError), connections[step.get("alias", "default")].cursor() as cursor:
            if "many" in step:
                cursor.executemany(step["sql"], iter(step["many"]))
            else:
                cursor.execute(step["sql"], step.get("params"))
    return render(request, "page")


def save(request: HttpRequest) -> HttpResponse:
    """Changes the session, and writes as the query's `how` says."""

    def write() -> None:
        connection.cursor().execute("delete from note where id < 0")

    request.session["saved"] = request.GET["how"]
    match request.GET["how"]:
        case "directly":
            write()
        case "on_commit":
            transaction.on_commit(write)
        case "in_thread":
            # Under ATOMIC_REQUESTS, only the view's own connection is in a transaction.
            with ThreadPoolExecutor(1) as pool:
                pool.submit(lambda: (write(), connection.close())).result()
        case "rolled_back":
            with transaction.atomic(savepoint=False):
                write()
                transaction.set_rollback(True)
    return HttpResponse()


def local_search_path(request):
    with transaction.atomic(), connection.cursor() as cursor:
        cursor.execute("select set_config(%s, %s, true)", ["search_path", "acme, public"])
        read("inside")
        transaction.set_rollback(True)
    return page(request, "outside")


def values(request):
    moment = datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)
    with connection.cursor() as cursor:
        cursor.execute("select %s, %s, %s", [date(2026, 1, 2), Decimal("1.50"), b"\x00\xff"])
        cursor.execute("select %s, %s", [moment, 2**60])
        cursor.execute("select id from note where 0.5 < %s", [float("inf")])
        reused = ["before"]
        cursor.execute("select %s", reused)
        reused[0] = "after"
    return render(request, "page")


def many(request):
    for number in range(1500):
        Note.objects.filter(id=number).exists()
    return page(request)


def hidden(request):
    follow(Note, "other", max_age_s=60)
    follow(max_age_s=600)
    return JsonResponse({"is_refetch": is_refetch(request)})


def fragment(request):
    return render(request, "fragment", {"rows": titles("fragment"), "key": request.GET["key"]})


def sign_in(request):
    request.session["visits"] = 0
    messages.info(request, "Welcome")
    return HttpResponse()


def login(request, name):
    auth.login(request, auth.get_user_model().objects.get_or_create(username=name)[0])
    return HttpResponse()


def greeting(request):
    return render(request, "page", {"rows": [] if is_refetch(request) else [str(request.user)]})


def form(request):
    return render(request, "page", {"rows": ["|", get_token(request)]})


@cache
def memoized_page():
    return render_to_string("page", {"rows": ["long enough for gzip"] * 100})


def count_visit(request):
    request.session["visits"] = request.session.get("visits", 0) + 1
    if "cycle" in request.GET:
        request.session.cycle_key()
    return render(request, "page", {"rows": [request.session["visits"]]})


async def count_async(request):
    visits = await request.session.aget("visits") + 1
    await request.session.aset("visits", visits)
    await request.session.asave()
    return HttpResponse(visits)


async def remembered(request):
    await caches["default"].aget_or_set("attempts", 0, 300)
    await caches["default"].aget_or_set("permanent", lambda: 1, None)
    return HttpResponse(
        await caches["default"].aget_or_set("total", default=lambda: 7, timeout=900)
    )


def api(request, name):
    response = JsonResponse({"rows": read("api")})
    response["Access-Control-Allow-Origin"] = "*"
    response["Access-Control-Expose-Headers"] = "Link"
    return response


def sometimes(request):
    return page(request) if "full" in request.GET else HttpResponse(str(read("partial")))


class ReadingConverter:
    """Its value is the number of times that it has run for this marker."""

    regex = "[a-z]+"
    calls = Counter()

    def to_python(self, marker):
        read(marker)
        self.calls[marker] += 1
        return f"{marker} {self.calls[marker]}"


register_converter(ReadingConverter, "reading")


@never_cache
def state(request):
    sessions = Session.objects.order_by("pk").values_list("pk", "session_data", "expire_date")
    return JsonResponse(
        {
            "inspections": len(INSPECTIONS),
            "sent_ids": SENT_IDS,
            "sessions": repr(list(sessions)),
            "warnings": sorted(_warnings),
        }
    )


urlpatterns = [
    *(
        path(view.__name__, transaction.non_atomic_requests(view))
        for view in [asynchronous, count_async, raw, remembered, threads, outlived]
    ),
    *(
        path(view.__name__, view)
        for view in [count_visit, fragment, hidden, lazy, local_search_path, many, page]
        + [form, greeting, save, sign_in, sometimes, stream, values]
    ),
    path("login/<name>", login),
    path("account/plain", login_required(page)),
    path("account/cached", login_required(cache_page(600)(page))),
    path("account/public", login_required(cache_control(public=True)(page))),
    path("account/memoized", login_required(lambda request: HttpResponse(memoized_page()))),
    path("account/fragment", login_required(fragment)),
    path("forbidden", permission_required("none", raise_exception=True)(page)),
    path("notes/<marker>", page),
    path("converted/<reading:marker>", page),
    path("nested/<int:number>/", include([path("<marker>", lambda request, **_: page(request))])),
    path("meeting/<marker>", meeting),
    path("api/<name>", api),
    path("cached/<marker>", cache_page(600)(page)),
    path("cached-api/<name>", cache_page(600)(api)),
    path("etag", etag(lambda request: "same")(page)),
    path("exempt-hidden", exempt(hidden)),
    path("exempt", exempt(page)),
    path("exempt-async", transaction.non_atomic_requests(exempt(asynchronous))),
    path("state", exempt(state)),
]

if SITE.get("is_under_test"):
    from django.test.utils import setup_test_environment
    from tidings.recording import configuration

    configuration.DEFAULT_URL = os.environ.pop("TIDINGS_URL")
    setup_test_environment()

call_command("migrate", verbosity=0)
connections.close_all()
wsgi = get_wsgi_application()
asgi = get_asgi_application()
