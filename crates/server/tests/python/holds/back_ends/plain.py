"""A plain Django under WSGI, without any library: views that hold a stream and publish to it."""

import json
import os
from urllib.request import Request, urlopen

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse, JsonResponse
from django.urls import path

settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="of a test")


def follow(request, channel):
    hold = {"M0-Hold": "stream", "M0-Channel": channel}
    if user := request.GET.get("user"):
        hold["Tidings-Session"] = f'user="{user}"'
    return HttpResponse(headers=hold)


def answer(request):
    """Answers with the status and the fields of the query, and with what it was asked."""
    fields = request.GET.dict()
    return JsonResponse(dict(request.headers), status=fields.pop("status", 200), headers=fields)


def notes(request):
    return HttpResponse(headers={"Tidings-Hold": "doc:/notes/"})


def say(request, channel):
    url = f"{os.environ['TIDINGS_URL']}/v1/holds/{channel}"
    event = json.dumps({"data": request.GET["text"]}).encode()
    with urlopen(Request(url, event, {"Content-Type": "application/json"})) as answer:
        return JsonResponse(json.load(answer))


urlpatterns = [
    path("answer", answer),
    path("cookies", lambda request: JsonResponse(request.COOKIES)),
    path("follow/<channel>", follow),
    path("notes", notes),
    path("say/<channel>", say),
]
application = get_wsgi_application()
