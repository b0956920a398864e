"""The HTML that makes a page live, and the loader that it refers to.

The application serves the loader, so a page that opens while Tidings is down still has code that
retries. It is not inline, so a Content Security Policy can allow it by origin or by nonce.
"""

import gzip
import json
import re
import zlib
from contextlib import suppress
from functools import cache
from hashlib import sha256
from importlib.resources import files
from typing import Any

from django.http import HttpResponse
from django.urls import get_script_prefix
from django.utils.html import format_html
from django.utils.safestring import mark_safe

from .configuration import public_url, setting
from .visit import current_visit

_TAG = re.compile(r'<meta name="tidings-recording" content="[\w-]+"><script [^>]*></script>')
_TAG_BYTES = re.compile(_TAG.pattern.encode())


def script_tag() -> Any:
    """Returns the HTML of `{% tidings_script %}`, which is empty unless the page can be live."""
    visit = current_visit()
    if visit is None or visit.is_exempt:
        return mark_safe("")
    visit.has_tag = True
    # Middleware can render a page without a view or a statement.
    visit.start()
    nonce = _nonce(visit.request)
    return format_html(
        '<meta name="tidings-recording" content="{}"><script src="{}?v={}" async{}></script>',
        visit.id,
        loader_path(),
        _loader(public_url())[1],
        format_html(' nonce="{}"', nonce) if nonce else "",
    )


def renew_tag(fragment: Any) -> Any:
    """Replaces a tag in a cached fragment, where it has the ID of another page."""
    if not isinstance(fragment, str) or not _TAG.search(fragment):
        return fragment
    return mark_safe(_TAG.sub(lambda _tag: script_tag(), fragment))


def contains_tag(response: Any) -> bool:
    """True if the response's content is at hand, and has the tag."""
    is_html = "html" in response.get("Content-Type", "")
    return is_html and _TAG_BYTES.search(_plain_content(response)) is not None


def remove_tag(response: Any) -> None:
    """Keeps an error page from subscribing. Its status was not known when the tag was rendered."""
    content, count = _TAG_BYTES.subn(b"", _plain_content(response))
    if count:
        response.content = content
        response["Content-Length"] = len(content)
        del response["Content-Encoding"]


def loader_path() -> str:
    """Returns the path that the middleware answers with the loader."""
    return setting("TIDINGS_LOADER_PATH") or f"{get_script_prefix()}_tidings/loader"


def loader_response(request: Any) -> Any:
    """Returns the loader. Its URL has a digest of its content, so browsers can keep it."""
    source, digest = _loader(public_url())
    is_current = request.GET.get("v") == digest
    headers = {
        "Cache-Control": "public, max-age=31536000, immutable" if is_current else "no-cache",
        "Content-Length": len(source),
        "X-Content-Type-Options": "nosniff",
    }
    return HttpResponse(source, content_type="text/javascript; charset=utf-8", headers=headers)


@cache
def _loader(server_url: str) -> tuple[bytes, str]:
    template = files(__package__).joinpath("loader.js").read_text(encoding="utf-8")
    script_url = json.dumps(f"{server_url}/v1/recordings/script.js")
    source = template.replace('"SCRIPT_URL"', script_url).encode()
    return source, sha256(source).hexdigest()[:12]


def _nonce(request: Any) -> str:
    """Returns the nonce of django-csp or of Django 6. Both are lazy, and false until used."""
    for name in ("csp_nonce", "_csp_nonce"):
        # django-csp raises an error once it has written its header, as in a streamed response.
        with suppress(Exception):
            if (nonce := getattr(request, name, None)) is not None:
                return str(nonce)
    return ""


def _plain_content(response: Any) -> bytes:
    content: bytes = b"" if response.streaming else response.content
    if response.get("Content-Encoding") == "gzip":
        with suppress(OSError, EOFError, zlib.error):
            return gzip.decompress(content)
    return content
