"""The HTML that makes a page live, and the loader that it refers to.

The application serves the loader, so a page that opens while Tidings is down still has code that
retries. It is not inline, so a Content Security Policy can allow it by origin or by nonce.
"""

import json
from functools import cache
from hashlib import sha256
from html import escape
from importlib.resources import files

from .visit import Visit

LOADER_PATH = "/_tidings/loader"


def render_tag(visit: Visit, loader_path: str, server_url: str, nonce: str, user: str) -> str:
    """Returns the HTML that `content.TAG` matches, and notes its nonce."""
    visit.tag_nonce = nonce
    source = f"{escape(loader_path)}?v={_loader(server_url)[1]}"
    attributes = " data-tidings-recorder" if visit.is_outermost else ""
    attributes += f' data-tidings-user="{user}"' if user else ""
    attributes += f' nonce="{escape(nonce)}"' if nonce else ""
    return (
        f'<meta name="tidings-recording" content="{visit.id}">'
        f'<script src="{source}"{attributes}></script>'
    )


def serve_loader(server_url: str, version: str | None) -> tuple[dict[str, str], bytes]:
    """Returns the headers and the body. The URL has a digest, so browsers can keep the loader."""
    source, digest = _loader(server_url)
    headers = {
        "Cache-Control": "public, max-age=31536000, immutable" if version == digest else "no-cache",
        "Content-Length": str(len(source)),
        "Content-Type": "text/javascript; charset=utf-8",
        "X-Content-Type-Options": "nosniff",
    }
    return headers, source


@cache
def _loader(server_url: str) -> tuple[bytes, str]:
    template = files("tidings.recording").joinpath("loader.js").read_text(encoding="utf-8")
    script_url = json.dumps(f"{server_url}/v1/recordings/script.js")
    source = template.replace('"SCRIPT_URL"', script_url).encode()
    return source, sha256(source).hexdigest()[:12]
