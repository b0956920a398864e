"""Tells the renewal of a user's session, which a refetch suppresses, from its other changes.

    before                           after                            the refetch saves
    {user: 7, last_activity: 10}     {user: 7, last_activity: 20}     nothing
    {once: 1, last_activity: 10}     {last_activity: 20}              {last_activity: 10}
    a dead session's cookie          {cart: []}                       nothing
    a dead session's cookie          {user: 7}                        {user: 7}

Signing in makes the user's other tabs refetch with the old cookie, so a response to a dead cookie
can arrive after a newer one.
"""

import re
from collections.abc import Mapping, MutableMapping
from email.utils import mktime_tz, parsedate_tz
from time import time
from typing import Any

# Those of django-session-timeout, django-session-security and django-auto-logout, and usual names.
_ACTIVITY_KEY = re.compile(
    "_session_init_timestamp_|_session_security|django_auto_logout_last_request"
    "|_?last_?(active|activity|seen)(_at|_time)?"
)
_USER_KEY = re.compile("(?i)user(_?id|_?name)?$")
_CSRF_KEY = re.compile("(?i)[cx]srf")


class InitialSession:
    """A session as a refetch has loaded it."""

    def __init__(self, data: Mapping[str, Any], *, is_dead: bool, is_reload: bool) -> None:
        """`is_dead` is true if the request has a cookie, but its session is gone or invalid."""
        self.is_dead = is_dead
        self._is_reload = is_reload
        self._values = dict(data)
        self._texts = _texts(data)

    def undo_renewal(self, data: MutableMapping[str, Any]) -> bool:
        """Resets the stamps in `data`. True if what remains must be saved."""
        if self.is_dead:
            # The forms of a reloaded page would be refused if their CSRF token were discarded.
            needs_token = self._is_reload and any(_CSRF_KEY.search(str(key)) for key in data)
            return needs_token or any(_USER_KEY.search(str(key)) and data[key] for key in data)
        for key, initial in self._values.items():
            if key in data and _is_renewed(str(key), initial, data[key]):
                data[key] = initial
        return _texts(data) != self._texts


def is_resent(set_cookie: str, request_cookies: str) -> bool:
    """True if this value of `Set-Cookie` only prolongs a cookie of the request."""
    pair, _semicolon, attributes = set_cookie.partition(";")
    if pair.strip() not in map(str.strip, request_cookies.split(";")):
        return False
    if max_age := re.search(r"(?i)max-age=(-?\d+)", attributes):
        return int(max_age[1]) > 0
    expires = re.search("(?i)expires=([^;]+)", attributes)
    date = parsedate_tz(expires[1]) if expires else None
    return date is None or mktime_tz(date) > time()


def _is_renewed(key: str, initial: object, value: object) -> bool:
    # Django stores a fixed end in ISO format. An earlier one is no renewal.
    if key == "_session_expiry":
        return isinstance(initial, str) and isinstance(value, str) and value > initial
    return bool(_ACTIVITY_KEY.fullmatch(key)) and value != initial


def _texts(data: Mapping[str, Any]) -> dict[str, str]:
    """A view can change a list in place, and not every value can be copied."""
    return {key: repr(value) for key, value in data.items()}
