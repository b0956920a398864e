"""Tells the renewal of a user's session, which a refetch suppresses, from its other changes.

    before                           after                            the refetch saves
    {user: 7, last_activity: 10}     {user: 7, last_activity: 20}     nothing
    {once: 1, last_activity: 10}     {last_activity: 20}              {last_activity: 10}
    {token: 1, expires: 12:00}       {token: 1, expires: 12:05}       nothing
    {token: 1, expires: 12:00}       {token: 2, expires: 12:05}       both
    a dead session's cookie          {cart: []}                       nothing
    a dead session's cookie          {user: 7}                        {user: 7}

Signing in makes the user's other tabs refetch with the old cookie, so a response to a dead cookie
can arrive after a newer one.
"""

import re
from collections.abc import Mapping, MutableMapping
from contextlib import suppress
from datetime import UTC, datetime
from email.utils import mktime_tz, parsedate_tz
from math import nan
from time import time
from typing import Any
from zlib import crc32

from .rules import RULES

_ISO_TIME = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d")
# A number that is further from the present is taken for a counter or an ID.
_TIME_DISTANCE_MAX_S = 400 * 24 * 3600
# Proxies limit the size of headers.
_ROTATED_MAX = 20


class InitialSession:
    """A session as a request has loaded it."""

    def __init__(
        self, data: Mapping[str, Any], *, is_dead: bool = False, is_reload: bool = False
    ) -> None:
        """`is_dead` is true if the request has a cookie, but its session is gone or invalid."""
        self.is_dead = is_dead
        self.needs_spare_cookie = False
        self._is_reload = is_reload
        self._values = dict(data)
        self._copy = {key: _comparable(value) for key, value in data.items()}

    def replaced_values(self, data: Mapping[str, Any]) -> dict[str, set[str]]:
        """Returns each key whose value `data` has replaced, with the strings that it has lost."""
        return {
            str(key): _strings_in(self._copy[key]) - _strings_in(value)
            for key, value in data.items()
            if value is not None
            and self._values.get(key) is not None
            and not any(
                RULES[name].search(str(key)) for name in ("activity_key", "bookkeeping_key")
            )
            and not _is_same_or_later(self._copy[key], _comparable(value), str(key))
        }

    def added_keys(self, data: Mapping[str, Any]) -> list[str]:
        return [str(key) for key in data if data[key] is not None and self._values.get(key) is None]

    def undo_renewal(self, data: MutableMapping[str, Any]) -> bool:
        """Resets the stamps in `data`. True if what remains must be saved."""
        if self.is_dead:
            has_user = any(RULES["user_key"].search(str(key)) and data[key] for key in data)
            self.needs_spare_cookie = not (has_user or self._is_reload)
            # The page's forms would be refused if their CSRF token were discarded.
            return has_user or any(RULES["csrf_key"].search(str(key)) for key in data)
        for key, initial in self._values.items():
            if key in data and _is_renewed(str(key), initial, data[key]):
                data[key] = initial
        return not _is_same_or_later(self._copy, _comparable(data))


def has_token(texts: set[str]) -> bool:
    return any(RULES["token"].search(text) for text in texts)


def rotated_header(replaced: dict[str, set[str]]) -> str:
    """Returns the value of `Tidings-Rotated`, which can be empty."""
    tokens = [text for texts in replaced.values() for text in texts if RULES["token"].search(text)]
    return ",".join(f"{crc32(token.encode()):x}" for token in tokens[:_ROTATED_MAX])


def _strings_in(value: object) -> set[str]:
    if isinstance(value, Mapping):
        return {text for item in value.values() for text in _strings_in(item)}
    return {value} if isinstance(value, str) else set()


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
    return bool(RULES["activity_key"].search(key)) and value != initial


def _comparable(value: object) -> object:
    """A view can change a list in place, and not every value can be copied."""
    if isinstance(value, Mapping):
        return {key: _comparable(item) for key, item in value.items()}
    return value if isinstance(value, str | int | float | datetime) else [repr(value)]


def _is_same_or_later(before: object, after: object, name: str = "") -> bool:
    if isinstance(before, dict) and isinstance(after, dict):
        has_same_keys = before.keys() == after.keys()
        return has_same_keys and all(
            _is_same_or_later(before[key], after[key], str(key)) for key in before
        )
    return before == after or (
        bool(RULES["stamp_key"].search(name)) and _seconds(before) <= _seconds(after)
    )


def _seconds(value: Any) -> float:
    """Returns NaN unless the value is a time, its ISO text, or a Unix time in s or ms."""
    with suppress(OverflowError, TypeError, ValueError):
        if isinstance(value, str) and _ISO_TIME.match(value):
            value = datetime.fromisoformat(value)
        if isinstance(value, datetime):
            # Flask stores a naive time as UTC.
            return value.replace(tzinfo=value.tzinfo or UTC).timestamp()
        for seconds in (float(value), float(value) / 1000):
            if abs(seconds - time()) < _TIME_DISTANCE_MAX_S:
                return seconds
    return nan
