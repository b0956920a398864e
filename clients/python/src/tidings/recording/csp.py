"""Finds what a Content Security Policy lacks for a live page, as `clients/csp-vectors.json` shows.

It errs towards silence: the paths of sources are ignored, and any host could be the page's own.
"""

import re
from functools import lru_cache

from .rules import RULES

_NONCE = re.compile(r"'nonce-([^']*)'", re.IGNORECASE)
_TAG_NONCE = "'tag-nonce'"
_DEFAULT_PORT = re.compile(r":(?:80|443)\b")
_FALLBACKS = {
    "script-src": ("script-src-elem", "script-src", "default-src"),
    "connect-src": ("connect-src", "default-src"),
}


def find_fixes(header: str, nonce: str, server_url: str, page_host: str) -> tuple[str, ...]:
    """`nonce` is that of the tag. Headers that differ only in nonces are evaluated once."""
    header = _NONCE.sub(lambda found: _TAG_NONCE if found[1] == nonce else "", header)
    return _evaluate(header, server_url, page_host)


@lru_cache(maxsize=64)
def _evaluate(*texts: str) -> tuple[str, ...]:
    header, server_url, page_host = (_DEFAULT_PORT.sub("", text.lower()) for text in texts)
    server = _Server(server_url, page_host.split(",")[0], "upgrade-insecure-requests" in header)
    fixes = [_fix(policy, kind, server) for policy in header.split(",") for kind in _FALLBACKS]
    return tuple(dict.fromkeys(filter(None, fixes)))


class _Server:
    """Tidings, as a page reaches it. `host` is empty if no source can name it."""

    def __init__(self, url: str, page_host: str, is_upgraded: bool) -> None:
        found = RULES["csp_server"].match(url)
        self.scheme, self.host, self.port, path = found.groups("") if found else ("",) * 4
        self.may_use_tls = self.scheme != "http" or is_upgraded
        # A proxy can have replaced the page's host with an unrelated one, or dropped its port.
        is_related = page_host.split(":")[0].split(".")[-2:] == self.host.split(".")[-2:]
        is_known = self.host and (is_related or self.host in ("localhost", "127.0.0.1"))
        is_same = page_host in ("", self.host, self.host + self.port)
        self.may_be_self = bool(path) or not is_known or is_same

    def source(self, is_script: bool) -> str:
        scheme = self.scheme if is_script else (self.scheme or "http").replace("http", "ws")
        return (scheme and f"{scheme}://") + self.host + self.port

    def matches(self, source: str, is_script: bool) -> bool:
        if source == "*" or (source == "'self'" and self.may_be_self):
            return True
        if not (found := RULES["csp_source"].match(source)):
            return False
        scheme, host, port = found.groups("")
        plain = "http" if is_script else "ws"
        has_scheme = (scheme or "http") == plain or (self.may_use_tls and scheme == f"{plain}s")
        has_host = self.host.endswith(host[1:]) if host.startswith("*") else host == self.host
        return has_scheme and (not host or (has_host and port in (":*", self.port)))


def _fix(policy: str, kind: str, server: _Server) -> str | None:
    # Browsers ignore a directive that is not ASCII.
    directives = [text.split() for text in policy.split(";") if text.isascii()]
    applicable = [words for name in _FALLBACKS[kind] for words in directives if words[:1] == [name]]
    if not applicable:
        return None
    name, *sources = applicable[0]
    is_script = kind == "script-src"
    if is_script and _TAG_NONCE in sources:
        return None
    if is_script and "'strict-dynamic'" in sources:
        return f"give the tag a nonce that {name} lists"
    has_server = not server.host or any(server.matches(source, is_script) for source in sources)
    if has_server and any(map(RULES["csp_own_origin"].match, sources)):
        return None
    missing = [] if "'self'" in sources else ["'self'"]
    missing += [] if has_server else [server.source(is_script)]
    place = f"{kind} (create it as a copy of {name})" if name == "default-src" else name
    return f"add `{' '.join(missing)}` to {place}"
