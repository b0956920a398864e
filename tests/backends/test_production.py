"""The setup that `tidings init --site` writes, and the mistakes that `tidings doctor URL` finds."""

import socket
import sqlite3
import tomllib
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from tempfile import TemporaryDirectory

import chromium
import httpx
import pytest
from deployment import Deployment
from live_site import wait_for_state, wait_for_text
from ports import free_port
from postgres import Postgres
from waiting import PATIENCE_S, wait_for

SCHEMA = """
create role site login;
create table articles (id integer primary key, title text);
alter table articles owner to site;
insert into articles values (1, 'First');
"""
PUBLICATIONS = "select count(*) from pg_publication"
REPLICA_IDENTITY = "select relreplident from pg_class where relname = 'articles'"
CHECK_PAGE = "tidings doctor --env-file"
SOCKET_PATH = "/tidings/v1/socket?only=recordings"
UPGRADE = {
    "Connection": "upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": "A" * 22 + "==",
}
# WebSocket frames without a payload. The client's has a mask of zeros.
PING, PONG = b"\x89\x80\0\0\0\0", b"\x8a\x00"


@pytest.fixture(scope="module")
def site() -> Iterator[Deployment]:
    with ExitStack() as stack:
        postgres = Postgres()
        postgres.start()
        stack.callback(postgres.stop)
        postgres.ask(SCHEMA)
        # Another user cannot enter pytest's folders.
        folder = Path(stack.enter_context(TemporaryDirectory(prefix="production-"))).resolve()
        folder.chmod(0o755)
        site = Deployment(folder, postgres)
        site.unpack_server()
        site.follow("install")
        assert "s3cret" not in site.follow("tidings init")
        assert postgres.ask(PUBLICATIONS) == "0"
        site.follow("-u postgres psql .*/setup.sql")
        assert postgres.ask(REPLICA_IDENTITY) == "d"
        site.follow("-u postgres psql .*/replica-identity.sql")
        assert postgres.ask(REPLICA_IDENTITY) == "f"
        site.follow("chown")
        stack.callback(site.kill_service)
        site.start_service()
        yield site


@pytest.fixture(scope="module")
def application(site: Deployment) -> Iterator[str]:
    with site.application() as url:
        yield url


def test_only_their_owner_can_read_the_secrets(site: Deployment) -> None:
    for secret in ["s3cret", site.variables()["TIDINGS_TOKEN"]]:
        [path] = [path for path in site.etc.iterdir() if secret in path.read_text()]
        assert path.stat().st_mode & 0o777 == 0o600


def test_init_writes_all_files_or_none(site: Deployment, tmp_path: Path) -> None:
    config, existing = tmp_path / "tidings.toml", tmp_path / "setup.sql"
    init = f"sudo tidings init --site https://app.example --database app.db --config {config}"
    with closing(sqlite3.connect(site.folder / "app.db")) as db:
        db.execute("create table notes (id integer primary key)")
    existing.write_text("mine")
    assert f"{existing}: File exists" in site.run(init).stderr
    assert [path.read_text() for path in tmp_path.iterdir()] == ["mine"]

    existing.unlink()
    assert site.run(init).returncode == 0
    assert tomllib.loads(config.read_text())["database"]["url"] == f"sqlite:{site.folder}/app.db"
    assert f'ReadWritePaths="{site.folder}"' in (tmp_path / "tidings.service").read_text()


def test_too_many_tabs_do_not_fail_the_site(site: Deployment, application: str) -> None:
    # TLS handshakes would only take time.
    port = free_port()
    with site.nginx(application, f"listen 127.0.0.1:{port};"), ExitStack() as tabs:
        statuses = set()
        for _ in range(400):
            tab = HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S)
            tabs.callback(tab.close)
            tab.request("GET", SOCKET_PATH, headers=UPGRADE)
            statuses.add(tab.getresponse().status)
        site.assert_site_works()
        assert statuses == {101, 502}


@contextmanager
def open_socket(site: Deployment) -> Iterator[socket.socket | None]:
    """Yields the connection of a WebSocket, or None if the upgrade is refused.

    `websockets.sync` reads and writes in two threads, which OpenSSL does not allow. If a session
    ticket arrives while it writes the request, it can wait without a deadline.
    """
    tab = HTTPSConnection("127.0.0.1", site.port, timeout=PATIENCE_S, context=site.tls)
    origin = {"Origin": f"https://127.0.0.1:{site.port}"}
    with closing(tab):
        tab.request("GET", SOCKET_PATH, headers=UPGRADE | origin)
        with tab.getresponse() as response:
            yield tab.sock if response.status == 101 else None


@pytest.mark.parametrize(
    ("proxy", "settings"),
    [
        ("caddy", "try_files {path} /index.html"),
        ("caddy", "handle /* {\ntry_files {path} /index.html\nfile_server\n}"),
        ("caddy", "@missing not file\nrewrite @missing /index.html"),
        ("nginx", "root www; location ~ . { try_files $uri /index.html; }"),
    ],
    ids=["try_files", "handle", "rewrite", "nginx"],
)
def test_a_single_page_application_does_not_hide_tidings(
    site: Deployment, proxy: str, settings: str
) -> None:
    (site.folder / "www").mkdir(exist_ok=True)
    (site.folder / "www/index.html").write_text("the application")
    if proxy == "caddy":
        running = site.caddy(f"root * www\nfile_server\n{settings}")
    else:
        running = site.nginx(f"http://127.0.0.1:{free_port()}", settings)
    direct = site.variables()["TIDINGS_URL"]
    with running, httpx.Client(base_url=f"https://127.0.0.1:{site.port}", verify=site.tls) as https:
        assert https.get("/issues/7").text == "the application"
        for path in ["/tidings/v1/recordings/script.js", "/tidings/v1/channels/a%2Fb%20c?d=%26"]:
            assert https.get(path).text == httpx.get(direct + path).text
        assert https.get("/tidings/v1/recordings/script.js").is_success
        with open_socket(site) as tab:
            assert tab
            tab.sendall(PING)
            assert tab.recv(len(PONG)) == PONG


def test_a_page_is_live_behind_caddy(site: Deployment, application: str) -> None:
    with site.caddy(f"encode gzip\nreverse_proxy {application}"):
        assert "fix:" not in site.follow(CHECK_PAGE)


def test_caddy_limits_the_tabs_and_keeps_the_site(site: Deployment, application: str) -> None:
    def is_admitted() -> bool:
        with open_socket(site) as tab:
            return tab is not None

    with site.edited("tidings.caddy", "10000", "2"), site.caddy(f"reverse_proxy {application}"):
        with open_socket(site) as first, open_socket(site) as second:
            assert first and second and not is_admitted()
            site.assert_site_works()
        wait_for(is_admitted)


def test_nginx_names_the_host_of_a_request_without_that_header(site: Deployment) -> None:
    """Debian's nginx lacks HTTP/3, over which the host likewise arrives only with the path."""
    port = free_port()
    with (
        site.nginx(f"http://127.0.0.1:{free_port()}", f"listen 127.0.0.1:{port};"),
        socket.create_connection(("127.0.0.1", port), PATIENCE_S) as client,
    ):
        client.sendall(b"GET http://app.example/tidings/v1/recordings/script.js HTTP/1.0\r\n\r\n")
        assert client.makefile().readline() == "HTTP/1.1 200 OK\n"


@pytest.mark.parametrize(
    ("pattern", "replacement", "fixes"),
    [
        ("TIDINGS_URL=.*", r"\g<0>/wrong", ["correct TIDINGS_URL", "restart the application"]),
        ("TIDINGS_TOKEN=.*", "TIDINGS_TOKEN=old", ["set TIDINGS_TOKEN", "restart the application"]),
        ("TIDINGS_PUBLIC_URL=.*", "", ["set the application's TIDINGS_PUBLIC_URL"]),
        ("#.*", "TIDINGS_ROUTES=/inbox", ["add the path to TIDINGS_ROUTES"]),
    ],
)
def test_doctor_names_a_wrong_variable(
    site: Deployment, pattern: str, replacement: str, fixes: list[str]
) -> None:
    with site.edited("app.env", pattern, replacement), site.application() as url, site.nginx(url):
        output = site.follow(CHECK_PAGE, status=1)
    assert all(f"fix: {fix}" in output for fix in fixes), output


def test_doctor_names_a_missing_middleware(site: Deployment) -> None:
    with ExitStack() as stack:
        with site.edited("app.env", "TIDINGS_.*", ""):
            url = stack.enter_context(site.application())
        with site.nginx(url):
            assert "fix: add the middleware" in site.follow(CHECK_PAGE, status=1)


@pytest.mark.parametrize(
    ("file", "pattern", "replacement", "fix"),
    [
        ("nginx-server.conf", "/tidings/", "/live/", "pass this path to Tidings"),
        ("nginx-server.conf", ".* Upgrade .*", "", "forward the headers Upgrade"),
        ("nginx-http.conf", "max_fails=0;", "down;", "start Tidings"),
    ],
)
def test_doctor_names_a_wrong_snippet(
    site: Deployment, application: str, file: str, pattern: str, replacement: str, fix: str
) -> None:
    with site.edited(file, pattern, replacement), site.nginx(application):
        assert fix in site.follow(CHECK_PAGE, status=1)


@pytest.mark.parametrize(
    ("settings", "status", "fix"),
    [
        ("location ~ loader { return 404; }", 1, "pass this path to the application"),
        ('add_header Content-Security-Policy "connect-src https:";', 1, "add `wss://127.0.0.1:"),
        ("proxy_cache pages; proxy_ignore_headers Vary;", 1, "Tidings-Refetch bypass it"),
        ("proxy_cache pages; proxy_cache_key other$uri;", 0, "cache it in the application"),
        ('proxy_set_header Tidings-Refetch "";', 0, "forward the Tidings-* headers"),
        ("sub_filter tidings-recording other;", 0, "render it in the layout"),
        ("if ($uri ~ /v1/watch) { return 200; }", 0, "the subscription ended early"),
    ],
)
def test_doctor_names_a_harmful_setting_of_the_site(
    site: Deployment, application: str, settings: str, status: int, fix: str
) -> None:
    with site.nginx(application, settings):
        output = site.follow(CHECK_PAGE, status)
    assert fix in output and output.count("fix:") == 1, output


@pytest.mark.parametrize(
    ("mode", "finding"), [("notify", "shows a notice"), ("off", "does not update")]
)
def test_doctor_names_a_page_that_may_not_refetch(
    site: Deployment, application: str, mode: str, finding: str
) -> None:
    reload = "sudo tidings reload --config /etc/tidings/tidings.toml"
    route = f'[[recordings.routes]]\nname = "*"\nmode = "{mode}"'
    with site.edited("tidings.toml", "# This turns.*", route), site.nginx(application):
        site.run(reload).check_returncode()
        output = site.follow(CHECK_PAGE)
    site.run(reload).check_returncode()
    assert finding in output and output.count("fix:") == 1, output


def test_doctor_passes_a_login(site: Deployment, application: str) -> None:
    with site.nginx(application, "if ($cookie_user != ann) { return 403; }"):
        assert "--cookie" in site.follow(CHECK_PAGE, status=1)
        assert site.run(f"sudo tidings doctor {site.page} --cookie user=ann").returncode == 0


def test_a_page_is_live_until_tidings_is_removed(
    site: Deployment, application: str, tmp_path: Path
) -> None:
    """It is last, because it ends the shared service."""
    browser = chromium.browser(tmp_path, "--ignore-certificate-errors")
    with site.nginx(application), browser as devtools:
        site.follow("tidings doctor --config")
        assert "fix:" not in site.follow(CHECK_PAGE)
        tab = chromium.Tab(devtools, site.page)
        wait_for_state(tab, "live")
        site.postgres.ask("update articles set title = 'Second'")
        wait_for_text(tab, "Second")

        site.kill_service()
        site.postgres.ask("update articles set title = 'Third'")
        site.start_service()
        wait_for_text(tab, "Third")
        wait_for_state(tab, "live")

        site.follow("install")
        site.stop_service()
        site.assert_site_works()
        site.postgres.ask("update articles set title = 'Fourth'")
        site.start_service()
        wait_for_text(tab, "Fourth")
        wait_for_state(tab, "live")

        with site.edited("tidings.toml", r"# (\[\[|name|mode)", r"\1"):
            assert site.service.reload()[0] == 0
            wait_for_state(tab, "offline")
        site.assert_site_works()

        site.kill_service()
        site.follow("tidings uninstall")
        site.binary.unlink()
        assert site.postgres.ask(PUBLICATIONS) == "0"
        site.assert_site_works()
