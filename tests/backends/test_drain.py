"""A shutdown lets a proxied request finish, although its view still calls the API."""

import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import httpx
import pytest
from processes import Tidings
from waiting import PATIENCE_S, wait_for


@pytest.mark.parametrize("is_streaming", [False, True])
def test_a_view_can_publish_during_a_drain(tmp_path, is_streaming):
    has_begun = threading.Event()

    class View(BaseHTTPRequestHandler):
        def do_POST(self):
            self.send_response(200)
            self.send_header("Content-Length", "3")
            if is_streaming:
                self.end_headers()
            else:
                has_begun.set()
            wait_for(lambda: "waiting for proxied requests" in (tmp_path / "log").read_text())
            published = httpx.post(f"{front.api}/v1/holds/news", json={"data": "saved"})
            if not is_streaming:
                self.end_headers()
            self.wfile.write(b"%d" % published.status_code)

    def save():
        with httpx.stream("POST", f"{front.url}/save", timeout=PATIENCE_S) as response:
            has_begun.set()
            response.read()
            return response

    with ThreadingHTTPServer(("127.0.0.1", 0), View) as backend, ThreadPoolExecutor() as threads:
        threads.submit(backend.handle_request)
        url = f"http://127.0.0.1:{backend.server_port}"
        # Only the end of the request can let the server exit within the test's patience.
        front = Tidings(tmp_path, SimpleNamespace(url=url), LIMITS_WEB_DRAIN_TIMEOUT_MS="600000")
        front.start()
        try:
            saving = threads.submit(save)
            assert has_begun.wait(PATIENCE_S)
            front.process.terminate()
            response = saving.result()
            assert (response.text, response.headers["content-length"]) == ("200", "3")
            assert is_streaming or response.headers["connection"] == "close"
            assert front.process.wait(PATIENCE_S) == 0
        finally:
            front.kill()
