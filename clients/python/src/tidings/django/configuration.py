"""The recorder's settings."""

import os

from django.conf import settings

from ..recording.recorder import DEFAULT_TIMEOUT_S, DEFAULT_URL, Recorder


def setting(name: str) -> str:
    """Returns the Django setting or else the environment variable, or an empty string."""
    return str(getattr(settings, name, None) or os.environ.get(name, ""))


def new_recorder() -> Recorder:
    """Returns a client for `TIDINGS_URL`, which has not connected yet."""
    timeout_s = float(setting("TIDINGS_TIMEOUT_S") or DEFAULT_TIMEOUT_S)
    return Recorder(setting("TIDINGS_URL") or DEFAULT_URL, setting("TIDINGS_TOKEN"), timeout_s)


def public_url() -> str:
    """Returns the URL at which browsers reach Tidings."""
    url = setting("TIDINGS_PUBLIC_URL") or setting("TIDINGS_URL").split(",")[0] or DEFAULT_URL
    return url.strip().rstrip("/")
