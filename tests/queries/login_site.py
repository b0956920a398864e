"""A Django site with the stock login views, and the session view of the login guide."""

import logging
import re
import sys
from pathlib import Path
from wsgiref.simple_server import make_server

from django.conf import settings
from django.contrib.auth import get_user_model
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application
from django.http import JsonResponse
from django.urls import include, path

GUIDE = Path(__file__).parents[2] / "docs/guide/login.md"

logging.basicConfig()
settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": sys.argv[1]}},
    INSTALLED_APPS=[f"django.contrib.{name}" for name in ["auth", "contenttypes", "sessions"]],
    LOGOUT_REDIRECT_URL="/",
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
    ],
    PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="a secret of these tests",
    SESSION_SAVE_EVERY_REQUEST=True,
)
application = get_wsgi_application()
call_command("migrate", verbosity=0)
get_user_model().objects.create_user("ann", password="secret")

guide = {"__name__": "guide"}
exec(re.search(r"(?s)```python\n(.*?)```", GUIDE.read_text())[1], guide)
urlpatterns = [
    path("accounts/", include("django.contrib.auth.urls")),
    path("session", guide["session"]),
    path("action", lambda request: JsonResponse({"user": request.user.username})),
]

with make_server("127.0.0.1", 0, application) as server:
    print(server.server_port, flush=True)
    server.serve_forever()
