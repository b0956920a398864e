"""Django's settings, which take precedence over the environment."""

from django.conf import settings

from ..recording.configuration import variable

MIDDLEWARE = "tidings.django.LiveMiddleware"


def setting(name: str) -> str:
    """Returns the Django setting or else the environment variable, or an empty string."""
    return str(getattr(settings, name, None) or variable(name))
