"""`deploy/nginx.conf` under Debian's nginx, with Chromium as the client."""

import json
import re
import socket
import ssl
import subprocess
import tomllib
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlencode

import chromium
import httpx
import pytest
import tools
from ports import free_port, is_open
from processes import BackEnd, Tidings, client, stop_both
from waiting import PATIENCE_S, wait_for, wait_or_kill

CONFIG = (Path(__file__).parents[2] / "deploy/nginx.conf").read_text()
MAIN_CONFIG = """
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
    access_log off;
    client_body_temp_path body;
    proxy_temp_path proxy;
    fastcgi_temp_path fastcgi;
    scgi_temp_path scgi;
    uwsgi_temp_path uwsgi;
    include tidings.conf;
}
"""
SIGN = "openssl req -x509 -nodes -subj /CN=app.example -out fullchain.pem -keyout privkey.pem"
DOWNTIME_MS = 10_000

PAGE = """
function follow(url, name = "message") {
  const source = new EventSource(url, { withCredentials: true });
  const stream = { source, received: [], errors: [] };
  for (const type of [name, "gap", "m0-gap"]) {
    source.addEventListener(type, ({ data }) => stream.received.push(type === name ? data : type));
  }
  source.onerror = () => stream.errors.push(performance.now());
  return stream;
}
function open(url, ...frames) {
  const socket = Object.assign(new WebSocket(url), { received: [] });
  socket.onopen = () => frames.forEach((frame) => socket.send(JSON.stringify(frame)));
  socket.onmessage = ({ data }) => socket.received.push(data);
  return socket;
}
"""


def documented_settings():
    """Returns the `tidings.toml` in the file's opening comment, as environment settings."""
    sections = tomllib.loads("\n".join(re.findall(r"^#   (.*)", CONFIG, re.MULTILINE)))
    del sections["proxy"]["to"]
    return {
        f"{section}_{key}".upper(): json.dumps(value).strip('[]"')
        for section, keys in sections.items()
        for key, value in keys.items()
    }


@pytest.fixture(scope="module")
def proxy(tmp_path_factory):
    folder = tmp_path_factory.mktemp("proxy")
    back_end = BackEnd("plain:application", folder)
    proxy = Tidings(folder, back_end, SERVE_ORIGINS="http://127.0.0.1:*", **documented_settings())
    proxy.start()
    back_end.start()
    yield proxy
    stop_both(proxy, back_end)


@pytest.fixture(scope="module")
def site(proxy, tmp_path_factory):
    with nginx(proxy, tmp_path_factory.mktemp("nginx")) as url:
        yield url


@contextmanager
def nginx(proxy, folder):
    """Yields nginx's URL. Only the addresses and the certificate's directory are replaced."""
    port = free_port()
    config = CONFIG
    for old, new in {
        "listen 443": f"listen 127.0.0.1:{port}",
        "127.0.0.1:8080": proxy.api.removeprefix("http://"),
        "127.0.0.1:8081": proxy.url.removeprefix("http://"),
        "/etc/ssl/app.example": str(folder),
    }.items():
        assert old in config
        config = config.replace(old, new)
    (folder / "tidings.conf").write_text(config)
    (folder / "nginx.conf").write_text(MAIN_CONFIG)
    subprocess.run(SIGN.split(), cwd=folder, check=True, capture_output=True)
    program = tools.need("nginx")
    command = [program, "-p", folder, "-c", "nginx.conf", "-e", "stderr"]
    process = subprocess.Popen(command, env=tools.environment("nginx"))
    wait_for(lambda: is_open(port) or process.poll() is not None)
    yield f"https://127.0.0.1:{port}"
    process.kill()
    wait_or_kill(process)


@pytest.fixture(scope="module")
def open_tab(tmp_path_factory):
    home = tmp_path_factory.mktemp("chromium")
    with chromium.browser(home, "--ignore-certificate-errors") as devtools:

        def open_tab(origin):
            tab = chromium.Tab(devtools, f"{origin}/compressed?body=page")
            wait_for(lambda: tab.text() == "page")
            tab.evaluate(PAGE)
            return tab

        yield open_tab


@pytest.fixture
def https(site):
    with httpx.Client(base_url=site, verify=False, timeout=PATIENCE_S) as https:
        yield https


def view(headers):
    return f"/compressed?{urlencode({'body': '', **headers})}"


def test_the_application_sees_the_real_client(https, site):
    names = ["For", "Host", "Port", "Prefix", "Proto", "Ssl"]
    forged = {f"X-Forwarded-{name}": "forged" for name in names} | {"X-Real-IP": "forged"}
    headers = https.get("/answer", headers=forged).json()
    assert "forged" not in str(headers)
    assert f"{headers['X-Forwarded-Proto']}://{headers['Host']}" == site


def test_the_host_is_forwarded_without_its_header(site):
    """Debian's nginx lacks HTTP/3, over which the host likewise arrives only with the path."""
    address = ("127.0.0.1", httpx.URL(site).port)
    tls = ssl._create_unverified_context()
    with tls.wrap_socket(socket.create_connection(address, PATIENCE_S)) as connection:
        connection.sendall(b"GET https://app.example/answer HTTP/1.0\r\n\r\n")
        assert '"Host": "app.example"' in connection.makefile().read()


def test_streams_are_not_buffered(https):
    hold = {"Grip-Hold": "stream", "Grip-Channel": "/a/b", "Content-Type": "text/plain"}
    for path in [view(hold), "/tidings/v1/watch?scope=hold:/a/b"]:
        with https.stream("GET", path) as response:
            https.post("/tidings/v1/holds/%2Fa%2Fb", json={"data": "live"}).raise_for_status()
            assert any("live" in line for line in response.iter_lines())


def test_websockets_pass(https, site, open_tab):
    tab = open_tab(site)
    frames = [{"t": "hello", "v": 1}, {"t": "subscribe", "id": "1", "scope": "hold:chat"}]
    held = view({"M0-Hold": "websocket", "M0-Channel": "chat"})
    tab.evaluate(f"var sockets = [open('{held}'), open('/tidings/v1/socket', ...{frames})]")
    wait_for(lambda: https.get("/tidings/v1/holds/chat").json()["receivers"] == 2)
    https.post("/tidings/v1/holds/chat", json={"data": "live"}).raise_for_status()
    wait_for(lambda: tab.evaluate("sockets.every((it) => it.received.join().includes('live'))"))


def test_event_sources_survive_downtime_and_miss_nothing(proxy, https, site, open_tab):
    def publish(server, name):
        server.write(f"/notes/{name}.md")
        client.post(f"{server.api}/v1/holds/news", json={"data": name}).raise_for_status()

    def all_streams(condition):
        return all(tab.evaluate(f"streams.every((it) => {condition})") for tab in tabs)

    # The second page has another origin.
    tabs = [open_tab(site), open_tab(proxy.url)]
    hold = {"M0-Hold": "stream", "M0-Channel": "news", "Access-Control-Allow-Credentials": "true"}
    held = site + view(hold | {"Access-Control-Allow-Origin": proxy.url})
    for tab in tabs:
        watch = f"follow('{site}/tidings/v1/watch?scope=/notes/', 'publish')"
        tab.evaluate(f"var streams = [follow('{held}'), {watch}]")
    wait_for(lambda: all_streams("it.source.readyState === EventSource.OPEN"))
    publish(proxy, "before")
    wait_for(lambda: all_streams("it.received.length === 1"))

    proxy.kill()
    assert https.get("/answer").status_code == 502
    # The same data directory, on ports that nginx does not know.
    hidden = Tidings(proxy.folder, proxy.back_end)
    hidden.start()
    publish(hidden, "during")
    hidden.kill()
    has_waited = f"it.errors.at(-1) - it.errors[0] >= {DOWNTIME_MS}"
    wait_for(lambda: all_streams(f"{has_waited} || it.source.readyState === EventSource.CLOSED"))
    assert all_streams("it.source.readyState !== EventSource.CLOSED")
    proxy.start()

    wait_for(lambda: all_streams("it.received.length === 2"))
    publish(proxy, "after")
    wait_for(lambda: all_streams("it.received.length === 3"))
    for tab in tabs:
        held, changes = json.loads(tab.evaluate("JSON.stringify(streams.map((it) => it.received))"))
        assert held == ["before", "during", "after"]
        assert [re.search(r"/notes/(\w+)\.md", change)[1] for change in changes] == held
