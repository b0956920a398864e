"""What stands between a webhook and its receiver: gateways, proxies and certificates."""

import json
import ssl
import subprocess
import threading
from base64 import b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import pytest
from live import TLS
from ports import free_port
from tcp_link import forward
from test_webhooks import DECLARATIONS, SCHEMA, Server, sqlite
from webhook_receiver import FAILING, SECRET, Receiver

pytestmark = sqlite

SIGN = "openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=127.0.0.1"
PROXY_CREDENTIALS = "Basic " + b64encode(b"ada:hunter2").decode()


class ProxyHandler(BaseHTTPRequestHandler):
    def do_CONNECT(self):
        self.server.requests.append((self.path, self.headers["proxy-authorization"]))
        self.reply(200)
        forward(self.connection, int(self.path.split(":")[1]))

    def do_POST(self):
        self.server.requests.append((self.path, self.headers["proxy-authorization"]))
        body = self.rfile.read(int(self.headers["content-length"]))
        with httpx.Client(trust_env=False, verify=TLS) as client:
            self.reply(client.post(self.path, content=body, headers=dict(self.headers)).status_code)

    def reply(self, status):
        self.send_response_only(status)
        self.end_headers()


@pytest.fixture
def proxy(app):
    app.env = {name: value for name, value in app.env.items() if "_proxy" not in name.lower()}
    with ThreadingHTTPServer(("127.0.0.1", 0), ProxyHandler) as proxy:
        proxy.requests = []
        proxy.url = f"http://ada:hunter2@127.0.0.1:{proxy.server_port}"
        threading.Thread(target=proxy.serve_forever, args=[0.02], daemon=True).start()
        yield proxy
        proxy.shutdown()


@pytest.fixture
def receiver():
    with Receiver() as receiver:
        yield receiver


def shown(app, server):
    """Everything that the server and its commands report."""
    commands = [app.run("check"), app.run("serve", "--print-config"), app.doctor()]
    return json.dumps([server.reports(), commands]) + app.log() + app.metrics()


def test_headers_come_from_the_file_or_the_environment_and_are_never_shown(app, receiver):
    app.expected_warnings.append(FAILING)
    app.env["TIDINGS_WEBHOOKS_MY_HOOK_HEADERS_X_API_KEY"] = "hunter3\n"
    app.env["TIDINGS_WEBHOOKS_MY_HOOK_HEADERS_X_TEAM"] = "hunter4"
    table = receiver.table("my-hook", "/")
    table += 'headers = { Authorization = "Bearer hunter2", X_Team = "", User-Agent = "shop" }\n'
    receiver.always(401)
    server = Server(app, table)
    server.write("/a.md")
    server.failure("401")
    expected = {"authorization": "Bearer hunter2", "x-api-key": "hunter3", "x_team": "hunter4"}
    assert (expected | {"user-agent": "shop"}).items() <= receiver.attempts[0].headers.items()
    assert "hunter" not in shown(app, server)

    receiver.respond = lambda request: (204 if "5" in request.headers["authorization"] else 401, {})
    status, output = server.reload(table.replace("hunter2", "hunter5"))
    assert (status, "webhooks.my-hook" in output, "hunter" in output) == (0, True, False)
    receiver.until("my-hook", name="/a.md")


def test_check_names_a_mistake_without_its_secret(app, receiver):
    app.sql(SCHEMA)
    for line, message in [
        ('headers = "Authorization: hunter2"', "expected a table of strings"),
        ('headers = { "Authorization: hunter2" = "a" }', "a header's name has"),
        (r'headers = { A = "hunter2\r\nB: c" }', "line break"),
        ('headers = { Webhook-Id = "hunter2" }', "Tidings sets `webhook-id` itself"),
        ('headers = { A = "hunter2", a = "b" }', "differ only in case"),
        ('headers = { X-Key = "" }', "TIDINGS_WEBHOOKS_A_HEADERS_X_KEY"),
        ("headers = { Authorization = Bearer hunter2 }", "tidings.toml:"),
        ('headers = { Authorization = "Bearer hunter2 }', "tidings.toml:"),
        ('proxy = "socks5://ada:hunter2@127.0.0.1:1"', "webhooks.a.proxy: expected true, false"),
    ]:
        app.configure(f"{receiver.table('a', '/')}{line}\n{DECLARATIONS}")
        status, output = app.run("check")
        assert (status, message in output, "hunter2" in output) == (2, True, False), output


def test_a_typed_url_and_a_pasted_secret_work(app, receiver):
    app.env["TIDINGS_WEBHOOKS_A_SECRET"] = f'"{SECRET.removesuffix("=")}"'
    assert SECRET.endswith("=")
    Server(app, receiver.table("a", "/").replace("/hook", "/my thé?q=\u200b")).write("/a.md")
    receiver.until("a", name="/a.md")
    assert receiver.attempts[0].path == "/my%20th%C3%A9?q=%E2%80%8B"


def test_only_a_webhook_that_asks_for_the_proxy_uses_it(app, receiver, proxy):
    app.expected_warnings.append(FAILING)
    app.env["HTTP_PROXY"] = proxy.url
    unreachable = receiver.table("a", "/").replace(str(receiver.server_port), str(free_port()))
    proxied = receiver.table("proxied", "/") + "proxy = true\n"
    server = Server(app, unreachable + receiver.table("direct", "/") + proxied)
    server.write("/a.md")
    for name in ["direct", "proxied"]:
        receiver.until(name, name="/a.md")
    assert proxy.requests == [(receiver.url, PROXY_CREDENTIALS)]
    advice = "HTTP_PROXY applies only with `proxy = true`"
    assert advice in server.failure("connection")["last_error"]["message"]

    app.env["NO_PROXY"] = "127.0.0.1"
    server.restart()
    server.write("/b.md")
    receiver.until("proxied", name="/b.md")
    later = [request for request in receiver.attempts if b"/b.md" in request.body]
    assert not any("proxy-authorization" in request.headers for request in later)


def test_a_self_signed_certificate_is_verified_through_a_tunnel(app, proxy):
    app.expected_warnings += [FAILING, "failed to verify TLS certificate"]
    subprocess.run(SIGN.split(), cwd=app.folder, check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(app.folder / "cert", app.folder / "key")
    with Receiver(tls) as receiver:
        server = Server(app, receiver.table("docs", "/") + f'proxy = "{proxy.url}"\n')
        server.write("/a.md")
        assert "set SSL_CERT_FILE" in server.failure("connection")["last_error"]["message"]
        assert "hunter2" not in shown(app, server)
        app.env["SSL_CERT_FILE"] = str(app.folder / "cert")
        server.restart()
        receiver.until("docs", name="/a.md")
    assert set(proxy.requests) == {(f"127.0.0.1:{receiver.server_port}", PROXY_CREDENTIALS)}
    assert "proxy-authorization" not in receiver.attempts[0].headers
