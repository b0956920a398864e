"""The advice for a Content Security Policy."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from tidings.recording import csp

VECTORS = json.loads((Path(__file__).parents[2] / "csp-vectors.json").read_text("utf-8"))


@pytest.mark.parametrize("group", VECTORS["groups"])
def test_the_shared_vectors(group: str) -> None:
    for vector in VECTORS["groups"][group]:
        case = VECTORS["defaults"] | vector
        fixes = csp.find_fixes(case["policy"], case["nonce"], case["server"], case["host"])
        assert list(fixes) == case["fixes"], vector


def test_policies_that_differ_only_in_nonces_are_evaluated_once() -> None:
    first, second = (
        csp.find_fixes(f"default-src 'nonce-{nonce}' 'nonce-other{nonce}'", nonce, "/tidings", "")
        for nonce in ["a", "b"]
    )
    assert first and first is second


DJANGO_SITE = """
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.test import RequestFactory
from django.urls import path
from tidings.django import script_tag

def policy(get_response):
    def middleware(request):
        request.csp_nonce = "abc"
        response = get_response(request)
        response["Content-Security-Policy"] = "script-src 'nonce-abc'; connect-src 'none'"
        return response
    return middleware

settings.configure(
    MIDDLEWARE=["__main__.policy", "tidings.django.LiveMiddleware"],
    ROOT_URLCONF="__main__",
    TIDINGS_PUBLIC_URL="/tidings",
    TIDINGS_URL="no server",
)
urlpatterns = [path("", lambda request: HttpResponse(script_tag()))]
get_wsgi_application()(RequestFactory().get("/").environ, print).close()
"""


def test_django_sees_the_policy_and_the_nonce_of_outer_middleware() -> None:
    source = Path(__file__).parents[1] / "src"
    command = [sys.executable, "-c", DJANGO_SITE]
    log = subprocess.run(command, cwd=source, capture_output=True, text=True).stderr
    assert "blocks live updates; add `'self'` to connect-src\n" in log
