"""Gives the forms of a refetch a session for their CSRF token, after the earlier one has ended.

Replacing the dead cookie could undo a sign-in in another tab. So the new session gets a spare
cookie, which counts only while the browser still has the dead one:

    the request has                                   the application gets
    session=DEAD; session-tidings=DIGEST.NEW          session=NEW
    session=LOGIN; session-tidings=DIGEST.NEW         session=LOGIN
"""

from hashlib import sha256
from typing import Any

_SUFFIX = "-tidings"


def spare_cookie(name: str, value: str, request_cookies: str) -> tuple[str, str]:
    """Returns the name and value to set in place of these."""
    cookies = _parse(request_cookies)
    digest, _dot, earlier = cookies.get(name + _SUFFIX, "").partition(".")
    # The dead session can itself have come from a spare cookie.
    if not (digest.isalnum() and earlier == cookies.get(name)):
        digest = _digest(cookies.get(name, ""))
    return name + _SUFFIX, f"{digest}.{value}"


def with_spare_cookies(request_cookies: str) -> str | None:
    """Returns the header `Cookie` for the application, if that differs."""
    if f"{_SUFFIX}=" not in request_cookies:
        return None
    cookies = _parse(request_cookies)

    def replace(pair: str) -> str:
        name, _equals, value = pair.partition("=")
        digest, _dot, spare = cookies.get(name.strip() + _SUFFIX, "").partition(".")
        return f"{name}={spare}" if spare and digest == _digest(value.strip()) else pair

    replaced = ";".join(map(replace, request_cookies.split(";")))
    return None if replaced == request_cookies else replaced


def use_spare_cookies(environ: dict[str, Any]) -> bool:
    """True if it has changed the cookies of this WSGI request."""
    if cookies := with_spare_cookies(environ.get("HTTP_COOKIE", "")):
        environ["HTTP_COOKIE"] = cookies
    return bool(cookies)


def _parse(request_cookies: str) -> dict[str, str]:
    pairs = (pair.strip().partition("=") for pair in request_cookies.split(";"))
    return {name: value for name, _equals, value in pairs}


def _digest(value: str) -> str:
    return sha256(value.encode(errors="replace")).hexdigest()[:16]
