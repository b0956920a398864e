"""The tag and the loader, in Django's requests and responses."""

import re
from contextlib import suppress
from typing import Any

from django.http import HttpResponse
from django.urls import get_script_prefix
from django.utils.safestring import mark_safe

from ..recording.configuration import public_url
from ..recording.content import TAG, TAG_BYTES, Content, content_of, decompress
from ..recording.script import LOADER_PATH, render_tag, serve_loader
from ..recording.user import USER_ATTRIBUTE
from .configuration import setting
from .visit import current_visit


def script_tag() -> Any:
    """Returns the HTML of `{% tidings_script %}`, which is empty unless the page can be live."""
    visit = current_visit()
    if visit is None or visit.is_exempt:
        return mark_safe("")
    visit.has_tag = True
    # Middleware can render a page without a view or a statement.
    visit.start()
    is_for_page_cache = getattr(visit.request, "_cache_update_cache", False)
    # The next refetch can get the cached page, and the loss of a user looks like a sign-out.
    user = "" if is_for_page_cache or visit.has_bypassed_page_cache else visit.settle_user()
    return mark_safe(
        render_tag(visit, loader_path(), public_url(setting), _nonce(visit.request), user)
    )


def renew_tag(fragment: Any) -> Any:
    """Replaces a tag in a cached fragment, where it has the ID of another page."""
    if not isinstance(fragment, str) or not TAG.search(fragment):
        return fragment
    return mark_safe(TAG.sub(lambda _tag: script_tag(), fragment))


def response_content(response: Any) -> Content:
    """A stream counts as data."""
    is_html = "html" in response.get("Content-Type", "")
    return content_of(plain_content(response)) if is_html else Content.DATA


def remove_tag(response: Any) -> None:
    """Keeps an error page from subscribing. Its status was not known when the tag was rendered."""
    _remove(TAG_BYTES, response)


def remove_user(response: Any) -> None:
    """Takes a response that may have come from a shared cache, or may go to one."""
    if "html" in response.get("Content-Type", ""):
        _remove(USER_ATTRIBUTE, response)


def loader_path() -> str:
    """Returns the path that the middleware answers with the loader."""
    return setting("TIDINGS_LOADER_PATH") or get_script_prefix() + LOADER_PATH[1:]


def loader_response(request: Any) -> Any:
    """Returns the loader."""
    headers, source = serve_loader(public_url(setting), request.GET.get("v"))
    return HttpResponse(source, headers=headers)


def _nonce(request: Any) -> str:
    """Returns the nonce of django-csp or of Django 6. Both are lazy, and false until used."""
    for name in ("csp_nonce", "_csp_nonce"):
        # django-csp raises an error once it has written its header, as in a streamed response.
        with suppress(Exception):
            if (nonce := getattr(request, name, None)) is not None:
                return str(nonce)
    return ""


def _remove(pattern: re.Pattern[bytes], response: Any) -> None:
    content, count = pattern.subn(b"", plain_content(response))
    if count:
        response.content = content
        response["Content-Length"] = len(content)
        del response["Content-Encoding"]


def plain_content(response: Any) -> bytes:
    content = b"" if response.streaming else response.content
    return decompress(content, response.get("Content-Encoding"))
