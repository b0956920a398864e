"""Cookies that an HTTP/2 client sends as separate headers (RFC 9113, section 8.2.3)."""

import httpx
from waiting import PATIENCE_S


def test_http2_cookies_reach_django_separately(plain):
    proxy = plain(PROXY_TLS="true")
    headers = [("cookie", "csrftoken=a"), ("cookie", "sessionid=b")]
    with httpx.Client(http2=True, verify=False, timeout=PATIENCE_S) as client:
        response = client.get(f"{proxy.url}/cookies", headers=headers)
    assert response.http_version == "HTTP/2"
    assert response.json() == {"csrftoken": "a", "sessionid": "b"}
