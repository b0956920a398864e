"""The digest of the signed-in user, whose change or loss the page takes as a sign-out.

A first view can safely lack it, so it is left out wherever a cache could pass it to another user.
"""

import hmac
import re

USER_ATTRIBUTE = re.compile(rb' data-tidings-user="[0-9a-f]{16}"')


def user_digest(user_id: object, secret: object) -> str:
    """Returns an empty string if the ID is None."""
    if user_id is None:
        return ""
    key = secret if isinstance(secret, bytes) else str(secret).encode()
    return hmac.new(key, f"tidings.user:{user_id}".encode(), "sha256").hexdigest()[:16]


def is_shareable(cache_control: str) -> bool:
    """True if this header invites a shared cache to store the response."""
    is_private = re.search("private|no-store", cache_control)
    return not is_private and bool(re.search("public|s-maxage|max-age=[1-9]", cache_control))


def blank_user(html: bytes) -> bytes:
    """Overwrites the digest with spaces, which keeps `Content-Length` valid."""
    return USER_ATTRIBUTE.sub(lambda attribute: b" " * len(attribute[0]), html)
