"""A Django with django-grip and django-eventstream, set up as their manuals say."""

import os

import django
from django.conf import settings

settings.configure(
    ALLOWED_HOSTS=["*"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "events.sqlite3"}},
    DEFAULT_AUTO_FIELD="django.db.models.AutoField",
    EVENTSTREAM_CHANNELMANAGER_CLASS="grip.Readers",
    EVENTSTREAM_STORAGE_CLASS="django_eventstream.storage.DjangoModelStorage",
    GRIP_URL=os.environ["GRIP_URL"],
    INSTALLED_APPS=[
        "django.contrib.auth",
        "django.contrib.contenttypes",
        "django_eventstream",
    ],
    MIDDLEWARE=["django_grip.GripMiddleware"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="of a test, and long enough for a signature",
    USE_TZ=True,
)
django.setup()

# What follows needs the settings.
from django.core.management import call_command  # noqa: E402
from django.core.wsgi import get_wsgi_application  # noqa: E402
from django.http import HttpResponse, JsonResponse  # noqa: E402
from django.urls import include, path  # noqa: E402
from django_eventstream import channel_permission_changed, send_event  # noqa: E402
from django_eventstream.channelmanager import DefaultChannelManager  # noqa: E402
from django_eventstream.models import Event  # noqa: E402
from django_grip import publish, set_hold_longpoll, set_hold_stream, websocket_only  # noqa: E402
from gripcontrol import (  # noqa: E402
    HttpResponseFormat,
    HttpStreamFormat,
    Response,
    WebSocketMessageFormat,
    create_hold_stream,
)

closed = set()
polled = set()


class Readers(DefaultChannelManager):
    """Who may read: everybody, but for channels that were closed."""

    def can_read_channel(self, user, channel):
        return channel not in closed


def send(request, channel):
    send_event(channel, "message", {"text": request.GET["text"]}, async_publish=False)
    return HttpResponse()


def forget(request, channel):
    Event.objects.filter(channel=channel).delete()
    return HttpResponse()


def close(request, channel):
    closed.add(channel)
    channel_permission_changed(None, channel)
    return HttpResponse()


def caller(request):
    return JsonResponse({"proxied": request.grip.proxied, "signed": request.grip.signed})


def stream(request, channel):
    set_hold_stream(request, channel)
    return HttpResponse("first\n", content_type="text/plain")


def instruct(request, channel):
    """The instruction as a body, for who can't set headers."""
    first = Response(headers={"Content-Type": "text/plain"}, body="first\n")
    body = create_hold_stream(channel, first)
    return HttpResponse(body, content_type="application/grip-instruct")


def answer(request):
    """What the request asks for, right or wrong."""
    return HttpResponse("not for clients\n", headers=request.GET.dict())


def poll(request, channel):
    set_hold_longpoll(request, channel, timeout=request.GET.get("timeout"))
    return HttpResponse("nothing\n", content_type="text/plain")


def poll_once(request, channel):
    if channel in polled:
        return HttpResponse("repeated\n")
    polled.add(channel)
    return poll(request, channel)


@websocket_only
def echo(request, channel):
    socket = request.wscontext
    if socket.is_opening():
        socket.accept()
        socket.subscribe(channel)
    while socket.can_recv():
        text = socket.recv()
        if text is None:
            socket.close()
            break
        socket.send(f"you said {text}")


def say(request, channel):
    text = request.GET["text"]
    formats = [HttpStreamFormat(f"{text}\n"), HttpResponseFormat(body=f"{text}\n")]
    publish(channel, [*formats, WebSocketMessageFormat(text)], blocking=True)
    return HttpResponse()


urlpatterns = [
    path("events/", include("django_eventstream.urls")),
    path("events/<channel>/", include("django_eventstream.urls")),
    path("send/<channel>", send),
    path("forget/<channel>", forget),
    path("close/<channel>", close),
    path("caller", caller),
    path("stream/<channel>", stream),
    path("instruct/<channel>", instruct),
    path("answer", answer),
    path("poll/<channel>", poll),
    path("poll-once/<channel>", poll_once),
    path("echo/<channel>", echo),
    path("say/<channel>", say),
]
application = get_wsgi_application()
call_command("migrate", verbosity=0)
