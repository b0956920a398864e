"""Finds the signed-in user, without loading the user or the session."""

from typing import Any

from django.conf import settings
from django.utils.functional import LazyObject

from ..recording.user import user_digest


def loaded_user_digest(request: Any) -> str:
    """Returns an empty string unless the request has already loaded a user."""
    attributes = vars(request)
    user = attributes.get("user")
    if isinstance(user, LazyObject):
        user = attributes.get("_cached_user") or attributes.get("_acached_user")
    if not getattr(user, "is_authenticated", False):
        return ""
    return user_digest(getattr(user, "pk", None), settings.SECRET_KEY)
