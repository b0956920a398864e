"""A backend below a path and with a `Host` of its own, on a platform that routes by both."""

import socket
import ssl
import subprocess
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from types import SimpleNamespace
from urllib.parse import parse_qsl, urlsplit

import pytest
from processes import Tidings, client
from waiting import PATIENCE_S, wait_for
from websockets.sync.client import connect

HOST = "internal.example"
EVENTS = "application/websocket-events"


class Handler(BaseHTTPRequestHandler):
    """Responds with the headers in its query string, and records each request."""

    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        url = urlsplit(self.path)
        hosts = self.headers["Host"], self.headers["X-Forwarded-Host"]
        self.server.requests.append((self.command, url.path, *hosts))
        headers = dict(parse_qsl(url.query))
        if self.headers["Content-Type"] == EVENTS:
            headers["Content-Type"] = EVENTS
        else:
            body = headers.pop("body", "").encode()
        self.send_response_only(200)
        for name, value in {**headers, "Content-Length": len(body)}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET


@contextmanager
def serve(folder, to, tls=None, **settings):
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as backend:
        backend.requests = []
        if tls:
            backend.socket = tls.wrap_socket(backend.socket, server_side=True)
        Thread(target=backend.serve_forever, args=[0.01], daemon=True).start()
        url = to.format(f"127.0.0.1:{backend.server_port}")
        front = Tidings(folder, SimpleNamespace(url=url), **settings)
        front.start()
        front.host = front.url.removeprefix("http://")
        front.requests = backend.requests
        try:
            yield front
        finally:
            front.stop()
            backend.shutdown()


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    folder = tmp_path_factory.mktemp("mounts")
    with serve(folder, f"http://{{}}/app/;host={HOST}", PROXY_OVER_HTTP="/echo") as front:
        yield front


@pytest.fixture
def front(shared):
    shared.requests.clear()
    return shared


def send_raw(front, target):
    """httpx would normalise the target."""
    with socket.create_connection(front.host.split(":"), PATIENCE_S) as connection:
        connection.sendall(f"GET {target} HTTP/1.0\r\nHost: {front.host}\r\n\r\n".encode())
        return connection.makefile("rb").read().decode()


def test_requests_go_below_the_path_with_the_chosen_host(front):
    paths = ["/", "/a/%62//c", "/app", "/a..b/.../.x", "/100%25"]
    for path in paths:
        assert " 200 " in send_raw(front, path)
    assert " 200 " in send_raw(front, f"http://{front.host}")
    assert front.requests == [("GET", f"/app{path}", HOST, front.host) for path in [*paths, "/"]]


def test_a_request_cannot_leave_the_path(front):
    for dots in ["..", "%2e%2E", ".%2e", "%252e%252e", "%25%32%65.", "..;a=1", "..%20", "..%00"]:
        for before, after in [("/", "/"), ("/a/", ""), ("/a%2f", "%2Fb"), ("/a%5c", "%5cb")]:
            response = send_raw(front, before + dots + after)
            assert " 400 " in response and "`..` segment" in response, (before, dots, after)
    assert "must start with a slash" in send_raw(front, "*")
    assert front.requests == []


def test_urls_in_response_headers_become_public(front):
    def mapped(name, value):
        return client.get(front.url, params={name: value}).headers[name]

    for own, public in {
        "/app/login?next=/app": "/login?next=/app",
        "/app": "/",
        "/app?a": "/?a",
        f"http://{HOST}/app/a": "/a",
        f"HTTP://{HOST.upper()}:80/app#b": "/#b",
        f"//{HOST}/app/a": "/a",
        f"{front.url}/app/a": f"{front.url}/a",
        "/app//other.example": "/.//other.example",
        "/app/\\other.example": "/./\\other.example",
    }.items():
        assert mapped("Location", own) == public
        assert mapped("Link", f'<{own}>; rel="a", <b>') == f'<{public}>; rel="a", <b>'
    others = ["/apple", "next", "?a", "http://other.example/app/a", f"http://{HOST}/a", "/é"]
    for url in [*others, f"https://{HOST}/app/a"]:
        assert mapped("Location", url) == url
    for own, public in {
        "path=/app; Path=/app; Secure": "path=/app; Path=/; Secure",
        f"a=1;path=/app/b; Domain=.{HOST}": "a=1;path=/b",
        "a=1; Path=/; Domain=other.example": "a=1; Path=/; Domain=other.example",
    }.items():
        assert mapped("Set-Cookie", own) == public


@pytest.mark.parametrize("folder", ["", "/app/a/", f"http://{HOST}/app/a/", "{url}/app/a/", "/a/"])
def test_grip_links_reach_the_backend(front, folder):
    link = f"<{folder.format(url=front.url)}more?body=second>; rel=next"
    response = client.get(f"{front.url}/a/first", params={"Grip-Link": link, "body": "first "})
    assert response.text == "first second"
    assert front.requests[1] == ("GET", "/app/a/more", HOST, front.host)


def test_held_websockets_reach_the_backend(front):
    with connect(f"ws://{front.host}/echo", open_timeout=PATIENCE_S) as echo:
        echo.send("a")
        assert echo.recv(PATIENCE_S) == "a"
    assert front.requests[1] == ("POST", "/app/echo", HOST, front.host)
    url = f"ws://{front.host}/join?M0-Hold=websocket&M0-Channel=room"
    with connect(url, open_timeout=PATIENCE_S) as held:
        held.send("a")
        wait_for(lambda: ("POST", "/app/ws/message", HOST, front.host) in front.requests)


def test_the_chosen_host_is_the_tls_server_name(tmp_path, monkeypatch):
    command = f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key
        -out cert -subj /CN={HOST} -addext subjectAltName=DNS:{HOST}
        -addext basicConstraints=critical,CA:FALSE"""
    subprocess.run(command.split(), cwd=tmp_path, check=True, capture_output=True)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "cert"))
    names = []
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "cert", tmp_path / "key")
    tls.sni_callback = lambda _socket, name, _context: names.append(name)
    with serve(tmp_path, f"https://{{}};host={HOST}:8443", tls) as front:
        response = client.get(f"{front.url}/a", params={"Location": f"https://{HOST}:8443/b"})
        assert response.headers["Location"] == "/b"
        assert front.requests == [("GET", "/a", f"{HOST}:8443", front.host)]
        assert names == [HOST]
