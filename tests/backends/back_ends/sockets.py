"""A plain Django under WSGI, without any library, whose view holds a WebSocket."""

import json
import os
from urllib.request import Request, urlopen

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path

settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="of a test")


def join(request, channel):
    return HttpResponse(headers={"M0-Hold": "websocket", "M0-Channel": channel})


def message(request):
    """What somebody says is told to everybody on the channel."""
    url = f"{os.environ['TIDINGS_URL']}/v1/holds/{request.headers['M0-Channel']}"
    event = json.dumps({"data": request.body.decode()}).encode()
    with urlopen(Request(url, event, {"Content-Type": "application/json"})):
        return HttpResponse()


urlpatterns = [path("join/<channel>", join), path("ws/message", message)]
application = get_wsgi_application()
