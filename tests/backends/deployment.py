"""`docs/operations/production.md` on loopback, with a folder in place of `/etc/tidings`.

Under root, `nobody` stands for the users `tidings` and `postgres`. Otherwise all users are one.
"""

import os
import re
import shutil
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx
import tools
from live_site import PYTHON_PATH
from ports import free_port, is_open
from postgres import Postgres, program
from processes import HERE, BackEnd
from systemd import SERVICE_UID, Machine, Service
from test_nginx import MAIN_CONFIG, SIGN
from waiting import PATIENCE_S, wait_for

ROOT = HERE.parents[1]
MANUAL = (ROOT / "docs/operations/production.md").read_text()
INSTALLING = (ROOT / "docs/guide/installing.md").read_text()
EXTENSIONS = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
DEBIAN_CONFIG = MAIN_CONFIG.replace("events {}", "events { worker_connections 768; }")
SITE_SETTINGS = """
listen 127.0.0.1:{port} ssl;
ssl_certificate fullchain.pem;
ssl_certificate_key privkey.pem;
location / {{ proxy_pass {application}; }}
"""
CADDYFILE = """{{
admin off
auto_https off
}}
https://127.0.0.1:{port} {{
bind 127.0.0.1
tls fullchain.pem privkey.pem
{settings}
}}
"""


class Deployment:
    def __init__(self, folder: Path, postgres: Postgres) -> None:
        self.folder = folder
        self.postgres = postgres
        self.etc = folder / "etc"
        self.machine = Machine(folder / "machine")
        self.binary = self.machine.path("/usr/local/bin/tidings")
        self.data = self.machine.path("/var/lib/tidings")
        self.port = free_port()
        self.page = f"https://127.0.0.1:{self.port}/news/1"
        self.environment = tools.environment("postgres") | {
            "SSL_CERT_FILE": str(folder / "fullchain.pem"),
            "TIDINGS_SERVE_DATA": str(self.data),
            # The sockets that stand for open tabs send nothing.
            "TIDINGS_LIMITS_WEB_HELLO_TIMEOUT_MS": "600000",
        }
        for listener in ["HTTP", "MARK", "ADMIN"]:
            self.environment[f"TIDINGS_SERVE_{listener}"] = f"127.0.0.1:{free_port()}"
        subprocess.run(f"{SIGN} {EXTENSIONS}".split(), cwd=folder, check=True, capture_output=True)
        self.tls = ssl.create_default_context(cafile=folder / "fullchain.pem")

    def localize(self, text: str) -> str:
        for old, new in {
            "/etc/tidings": str(self.etc),
            "/usr/local/bin/tidings": str(self.binary),
            "sudo tidings": str(self.binary),
            "sudo install": "install",
            "sudo chown tidings": f"chown {SERVICE_UID}",
            "sudo -u postgres psql": " ".join([*self.postgres.user, str(program("psql"))]),
            "postgres://app@127.0.0.1/app": self.postgres.url.replace("app@", "site:s3cret@"),
            "-d app": f"-d {self.postgres.url}",
            "https://app.example/board": self.page,
            "https://app.example": f"https://127.0.0.1:{self.port}",
        }.items():
            text = text.replace(old, new)
        return text

    def run(self, command: str) -> subprocess.CompletedProcess[str]:
        words = ["sh", "-c", f"umask 022; {self.localize(command)}"]
        return subprocess.run(
            words, cwd=self.folder, env=self.environment, capture_output=True, text=True
        )

    def follow(self, start: str, status: int = 0) -> str:
        """Runs the manual's command that begins with `start`."""
        [command] = re.findall(rf"sudo {start}[^`\n]*", MANUAL)
        result = self.run(command)
        assert result.returncode == status, result.stdout + result.stderr
        return result.stdout + result.stderr

    def unpack_server(self) -> None:
        """The archive has only the server, because `xtask dist` would also compile the clients."""
        contents = self.folder / "tidings-test"
        archive = self.folder / "tidings-test.tar.gz"
        contents.mkdir()
        subprocess.run(["strip", "-o", contents / "tidings", os.environ["TIDINGS_BIN"]], check=True)
        pack = ROOT / "xtask/src/dist/tarball.py"
        subprocess.run([sys.executable, pack, "0", contents, archive], check=True)
        shutil.rmtree(contents)
        [unpack] = re.findall(r"^tar .*", INSTALLING, re.MULTILINE)
        self.run(unpack).check_returncode()

    def start_service(self) -> None:
        # The configuration has the address of HTTP, and the unit has the data directory.
        names = ["SERVE_ADMIN", "SERVE_MARK", "LIMITS_WEB_HELLO_TIMEOUT_MS"]
        drop_in = {f"TIDINGS_{name}": self.environment[f"TIDINGS_{name}"] for name in names}
        self.service = Service(self.machine, self.etc / "tidings.service", **drop_in)
        self.service.start()
        wait_for(lambda: self.run("sudo tidings health").returncode == 0)

    def stop_service(self) -> None:
        self.service.stop()

    def kill_service(self) -> None:
        self.service.kill()

    def variables(self) -> dict[str, str]:
        return dict(re.findall(r"^(\w+)=(.*)", (self.etc / "app.env").read_text(), re.MULTILINE))

    @contextmanager
    def application(self) -> Iterator[str]:
        back_end = BackEnd("newsroom:application", self.folder, PYTHON_PATH)
        back_end.start(NEWSROOM_POSTGRES_PORT=str(self.postgres.port), **self.variables())
        try:
            yield back_end.url
        finally:
            back_end.stop()

    @contextmanager
    def nginx(self, application: str, more_settings: str = "") -> Iterator[None]:
        [block] = re.findall(r"```nginx\n(.*?)```", MANUAL, re.DOTALL)
        settings = SITE_SETTINGS.format(port=self.port, application=application) + more_settings
        site = re.sub("#.*", settings, self.localize(block))
        cache = "proxy_cache_path cache keys_zone=pages:1m;\n"
        (self.folder / "tidings.conf").write_text(cache + site)
        (self.folder / "nginx.conf").write_text(DEBIAN_CONFIG)
        command = [tools.need("nginx"), "-p", self.folder, "-c", "nginx.conf", "-e", "nginx.log"]
        with subprocess.Popen(command, env=tools.environment("nginx")) as process:
            try:
                wait_for(lambda: is_open(self.port) or process.poll() is not None)
                yield
            finally:
                process.kill()

    @contextmanager
    def caddy(self, settings: str) -> Iterator[None]:
        [line] = re.findall("`(import /etc/.*?)`", MANUAL)
        config = CADDYFILE.format(port=self.port, settings=f"{self.localize(line)}\n{settings}")
        (self.folder / "Caddyfile").write_text(config)
        command = [tools.need("caddy"), "run", "--config", "Caddyfile"]
        with subprocess.Popen(command, cwd=self.folder, env={"HOME": self.folder}) as process:
            try:
                wait_for(lambda: is_open(self.port) or process.poll() is not None)
                yield
            finally:
                process.kill()

    @contextmanager
    def edited(self, name: str, pattern: str, replacement: str) -> Iterator[None]:
        path = self.etc / name
        original = path.read_text()
        text, count = re.subn(pattern, replacement, original)
        assert count
        path.write_text(text)
        try:
            yield
        finally:
            path.write_text(original)

    def assert_site_works(self) -> None:
        assert httpx.get(self.page, verify=self.tls, timeout=PATIENCE_S).status_code == 200
