"""Renders Django's admin with the template that the guide gives for it."""

import os
import re
import socket
import subprocess
import sys

from test_manual import ROOT, STEP

PROGRAM = """
import django
from django.conf import settings

APPS = [f"django.contrib.{name}" for name in ("admin", "auth", "contenttypes", "sessions")]
ENGINE = "django.template.backends.django.DjangoTemplates"
settings.configure(
    ALLOWED_HOSTS=["testserver"],
    INSTALLED_APPS=[*APPS, "tidings.django"],
    MIDDLEWARE=[
        "tidings.django.LiveMiddleware",
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
    ],
    ROOT_URLCONF=__name__,
    SECRET_KEY="test",
    STATIC_URL="/static/",
    TEMPLATES=[{"BACKEND": ENGINE, "DIRS": ["."], "APP_DIRS": True}],
)
django.setup()

from django.contrib import admin
from django.test import Client
from django.urls import path

urlpatterns = [path("", admin.site.urls)]
print(Client().get("/login/").text)
"""


def test_the_loader_precedes_the_scripts_of_the_admin(tmp_path):
    blocks = STEP.findall((ROOT / "docs/guide/django.md").read_text())
    [template] = [block for _, language, block in blocks if language == "django"]
    (tmp_path / "admin").mkdir()
    (tmp_path / "admin/base.html").write_text(template)
    # The tag is also rendered while Tidings is down, so this port does not listen.
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        environment = os.environ | {
            "PYTHONPATH": str(ROOT / "clients/python/src"),
            "TIDINGS_URL": f"http://127.0.0.1:{closed.getsockname()[1]}",
        }
        command = [sys.executable, "-B", "-c", PROGRAM]
        html = subprocess.check_output(command, cwd=tmp_path, env=environment, text=True)
    sources = re.findall(r'<script src="([^"?]+)', html)
    assert sources[:2] == ["/_tidings/loader", "/static/admin/js/theme.js"]
