"""A shutdown lets a proxied request finish, although its view still calls the API."""

import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import httpx
from processes import Tidings
from waiting import PATIENCE_S, wait_for


def test_a_view_can_publish_during_a_drain(tmp_path):
    has_begun = threading.Event()

    class View(BaseHTTPRequestHandler):
        def do_POST(self):
            has_begun.set()
            wait_for(lambda: "waiting for proxied requests" in (tmp_path / "log").read_text())
            published = httpx.post(f"{front.api}/v1/holds/news", json={"data": "saved"})
            self.send_response(published.status_code)
            self.send_header("Content-Length", "0")
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), View) as backend, ThreadPoolExecutor() as threads:
        threads.submit(backend.handle_request)
        url = f"http://127.0.0.1:{backend.server_port}"
        # Only the end of the request can let the server exit within the test's patience.
        front = Tidings(tmp_path, SimpleNamespace(url=url), LIMITS_WEB_DRAIN_TIMEOUT_MS="600000")
        front.start()
        try:
            saving = threads.submit(httpx.post, f"{front.url}/save", timeout=PATIENCE_S)
            assert has_begun.wait(PATIENCE_S)
            front.process.terminate()
            response = saving.result()
            assert (response.status_code, response.headers["connection"]) == (200, "close")
            assert front.process.wait(PATIENCE_S) == 0
        finally:
            front.kill()
