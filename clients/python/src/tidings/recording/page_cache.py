"""What a page cache's entry and a request must have for the entry to be shared or renewed."""

import re

from .content import TAG_BYTES
from .recorder import PLACEHOLDER

# Our own, and those of analytics and CDNs: Google, Meta, Hotjar, Matomo and Cloudflare.
_IMPERSONAL_COOKIE = re.compile(
    r"tidings-reload(-url)?|_ga(_\w+)?|_gat(_.+)?|_gid|_gcl_\w+|__utm\w|_fb[cp]|_hj\w+|_pk_.+"
    r"|__cf_bm|_cfuvid|cf_clearance"
)


def personal_cookies(header: str) -> set[str]:
    """Returns the names in a `Cookie` header that the application may have read."""
    names = (pair.partition("=")[0].strip() for pair in header.split(";") if pair.strip())
    return {name for name in names if not _IMPERSONAL_COOKIE.fullmatch(name)}


def recording_of(page: bytes | str) -> str | None:
    """Returns the ID in the tag of a cached page, if its request was recorded."""
    page = page.encode(errors="replace") if isinstance(page, str) else page
    tag = TAG_BYTES.search(page)
    recording = tag[0].split(b'"')[3].decode() if tag else None
    return None if recording == PLACEHOLDER else recording
