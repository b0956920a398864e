"""A page stays live in Chromium with each mix of versions of its script, recorder and server."""

import os
import select
import socket
import subprocess
import threading
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from itertools import combinations
from socketserver import BaseRequestHandler, ThreadingTCPServer

import pytest
from applications import APPLICATIONS, ROOT
from chromium import Tab, browser
from harness import TEAMS, Backend, running
from waiting import wait_for

PARTS = ["script", "recorder", "server"]
MIXES = [*combinations(PARTS, 1), *combinations(PARTS, 2)]
SCRIPT_PATH = "/v1/recordings/script.js"
# The last application with pages of each recorder.
RECORDERS = {
    application.recorder: application
    for application in APPLICATIONS
    if application.has_page and application.database == "postgres"
}
# More than the cache bypasses that a route grants at once to a refetch that names no recording.
CHANGE_COUNT = 5


class ScriptProxy(ThreadingTCPServer):
    """Forwards connections to a backend's server, but serves `script` in place of its script."""

    daemon_threads = True

    def __init__(self, backend, script):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.upstream = ("127.0.0.1", backend.app.http.base_url.port)
        self.script = script
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def close(self):
        self.shutdown()
        self.server_close()


class _Handler(BaseRequestHandler):
    def handle(self):
        with suppress(OSError), socket.create_connection(self.server.upstream) as upstream:
            peers = {self.request: upstream, upstream: self.request}
            while data := (source := select.select(peers, [], [])[0][0]).recv(65536):
                if data.startswith(f"GET {SCRIPT_PATH}".encode()):
                    headers = b"Content-Type: text/javascript\r\nCache-Control: no-store"
                    source.sendall(b"HTTP/1.0 200 OK\r\n%s\r\n\r\n" % headers + self.server.script)
                    return
                peers[source].sendall(data)


@pytest.fixture(scope="module")
def sources(release):
    """The root of each version, with its JavaScript client compiled."""
    client = release / "source/clients/js"
    with suppress(FileExistsError):
        (client / "node_modules").symlink_to(ROOT / "clients/js/node_modules")
    subprocess.run(["npm", "run", "--silent", "build"], cwd=client, check=True)
    return {"released": release / "source", "current": ROOT}


@pytest.fixture(scope="module")
def backends(release, cluster, tmp_path_factory):
    programs = {"released": str(release / "tidings"), "current": os.environ["TIDINGS_BIN"]}
    started = {}
    with ExitStack() as stack:
        for version, program in programs.items():
            with pytest.MonkeyPatch.context() as patch:
                patch.setenv("TIDINGS_BIN", program)
                started[version] = Backend(tmp_path_factory.mktemp(version), cluster)
            stack.callback(started[version].stop)
        yield started


@pytest.fixture(scope="module")
def devtools(tmp_path_factory):
    with browser(tmp_path_factory.mktemp("home")) as connection:
        yield connection


def with_recorder(application, source, backend, public_url):
    """The application with the recorder in `source`, calling the server without a mock between."""
    variables = [
        f"PYTHONPATH={source}/clients/python/src",
        f"TIDINGS_PUBLIC_URL={public_url}",
        f"TIDINGS_TOKEN={backend.recorder.headers['Authorization'].removeprefix('Bearer ')}",
        f"TIDINGS_URL={backend.app.url}",
    ]
    # An application in a client's folder loads the recorder beside it.
    root = source if application.directory.startswith("clients/") else ROOT
    command = ["env", *variables, *application.command]
    return replace(application, command=command, directory=root / application.directory)


def assert_follows(devtools, site, route, team):
    tab = Tab(devtools, str(site.http.base_url.join(f"/{route}/{team}")))
    try:
        wait_for(lambda: tab.evaluate("document.readyState") == "complete" and tab.text())
        tab.evaluate("window.isFirstLoad = true")
        for _ in range(CHANGE_COUNT):
            name = site.backend.change("teams", "name", team)
            wait_for(lambda name=name: name in tab.text(), tab.text)
        assert tab.evaluate("window.isFirstLoad"), "the page was reloaded"
    finally:
        tab.call("Page.close")


@pytest.mark.parametrize("released", MIXES, ids=lambda parts: f"released_{'_and_'.join(parts)}")
@pytest.mark.parametrize("name", RECORDERS)
def test_pages_follow_changes(name, released, sources, backends, devtools, tmp_path):
    script, recorder, server = ("released" if part in released else "current" for part in PARTS)
    directory = RECORDERS[name].directory
    if directory.startswith("clients/") and not (sources[recorder] / directory).exists():
        pytest.skip(f"{name}: the release has no such recorder")
    backend = backends[server]
    script_text = backends[script].app.http.get(SCRIPT_PATH).raise_for_status().content
    with closing(ScriptProxy(backend, script_text)) as proxy:
        application = with_recorder(RECORDERS[name], sources[recorder], backend, proxy.url)
        with running(application, backend, tmp_path) as site:
            assert_follows(devtools, site, "page", TEAMS[0])
            if application.has_page_cache:
                assert_follows(devtools, site, "cached", TEAMS[1])
