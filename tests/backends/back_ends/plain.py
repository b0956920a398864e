"""A plain Django under WSGI, without any library: views that hold a stream and publish to it."""

import gzip
import json
import os
import zlib
from compression import zstd
from urllib.request import Request, urlopen

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse, JsonResponse
from django.urls import path
from django.views.decorators.gzip import gzip_page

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


@gzip_page
def compressed(request):
    """Responds with the query's body and headers, through Django's own compression."""
    headers = request.GET.dict()
    return HttpResponse(headers.pop("body") * int(headers.pop("times", 1)), headers=headers)


def encoded(request, encoding):
    """Holds a stream with a body in `encoding`, if the request accepts that."""
    body, headers = b"data: first\n\n", {"M0-Hold": "stream", "M0-Channel": "encoded"}
    if encoding in request.headers["Accept-Encoding"]:
        known = {"deflate": zlib.compress, "x-gzip": gzip.compress, "zstd": zstd.compress}
        compress = known.get(encoding, bytes.hex)
        body, headers["Content-Encoding"] = compress(body), encoding.upper()
    return HttpResponse(body, headers=headers)


def link(request):
    """Responds with the forwarding headers of the request for its link."""
    if "next" in request.GET:
        return JsonResponse({k: v for k, v in request.headers.items() if "Forwarded" in k})
    return HttpResponse(headers={"Grip-Link": "<?next>; rel=next"})


def notes(request):
    return HttpResponse(headers={"Tidings-Hold": "doc:/notes/"})


def say(request, channel):
    url = f"{os.environ['TIDINGS_URL']}/v1/holds/{channel}"
    event = json.dumps({"data": request.GET["text"]}).encode()
    with urlopen(Request(url, event, {"Content-Type": "application/json"})) as answer:
        return JsonResponse(json.load(answer))


urlpatterns = [
    path("answer", answer),
    path("compressed", compressed),
    path("cookies", lambda request: JsonResponse(request.COOKIES)),
    path("encoded/<encoding>", encoded),
    path("follow/<channel>", follow),
    path("link", link),
    path("notes", notes),
    path("say/<channel>", say),
]
application = get_wsgi_application()
