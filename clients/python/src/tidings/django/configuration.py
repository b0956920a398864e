"""The recorder's settings."""

import os
from functools import cache

from django.conf import settings

from ..recording.recorder import DEFAULT_TIMEOUT_S, DEFAULT_URL, Recorder

# Django's test client creates a middleware for each test.
_shared_recorder = cache(Recorder)


def setting(name: str) -> str:
    """Returns the Django setting or else the environment variable, or an empty string."""
    return str(getattr(settings, name, None) or os.environ.get(name, ""))


def configured_recorder() -> Recorder:
    """Returns the client for `TIDINGS_URL`."""
    url = setting("TIDINGS_URL") or DEFAULT_URL
    timeout_s = float(setting("TIDINGS_TIMEOUT_S") or DEFAULT_TIMEOUT_S)
    return _shared_recorder(url, setting("TIDINGS_TOKEN"), timeout_s)


def public_url() -> str:
    """Returns the URL at which browsers reach Tidings."""
    url = setting("TIDINGS_PUBLIC_URL") or setting("TIDINGS_URL").split(",")[0] or DEFAULT_URL
    return url.strip().rstrip("/")
