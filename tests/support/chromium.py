"""Headless Chromium, driven through the DevTools protocol."""

import contextlib
import json
import os
import re
import shutil

import pytest
from terminal import Terminal
from waiting import PATIENCE_S, wait_for
from websockets.sync.client import connect

# The loader would take what a test reads for what the page's scripts depend on, and cause reloads.
UNTRACED = """{
    const trace = globalThis[Symbol.for("tidings.trace")] ?? {};
    const wasOn = trace.isOn;
    trace.isOn = false;
    try { %s } finally { trace.isOn = wasOn; }
}"""
# Fewer processes pass fewer messages. The full browser keeps its processes, as users have it.
SHELL_FLAGS = ["--in-process-gpu", "--enable-features=NetworkServiceInProcess2"]


class NavigatedError(AssertionError):
    """The page has left the document in which a call began."""


@contextlib.contextmanager
def browser(home, *flags):
    """Starts a browser that can reach only 127.0.0.1, and yields its DevTools connection."""
    names = [os.environ.get("TIDINGS_CHROMIUM"), "chromium-headless-shell"]
    names += ["chromium", "chromium-browser", "google-chrome"]
    executable = next(filter(None, map(shutil.which, filter(None, names))), None)
    if not executable:
        pytest.skip("Chromium is not on PATH: apt-get install chromium")
    command = [
        executable,
        "--headless",
        "--disable-gpu",
        "--disable-background-networking",
        "--disable-component-update",
        "--no-first-run",
        "--no-proxy-server",
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
        "--remote-debugging-port=0",
        f"--user-data-dir={home}/chromium",
        *(["--no-sandbox"] if os.geteuid() == 0 else []),
        *(SHELL_FLAGS if executable.endswith("headless-shell") else []),
    ]
    terminal = Terminal([*command, *flags], os.environ | {"HOME": str(home), "PWD": str(home)})
    try:
        url = wait_for(lambda: re.search(r"(ws://\S+)\n", terminal.text()), terminal.text)[1]
        with connect(url, proxy=None, open_timeout=PATIENCE_S, ping_interval=None) as devtools:
            yield devtools
    finally:
        terminal.stop()


class Tab:
    """A page, opened through the browser's DevTools WebSocket."""

    def __init__(self, devtools, url, is_visible=True, is_private=False):
        self.devtools = devtools
        self.session = {}
        context = self.call("Target.createBrowserContext") if is_private else {}
        target = self.call("Target.createTarget", url="about:blank", **context)
        self.session = self.call("Target.attachToTarget", flatten=True, **target)
        self.set_visible(is_visible)
        navigation = self.call("Page.navigate", url=url)
        assert "errorText" not in navigation, f"{url}: {navigation}"

    def call(self, method, **params):
        request = {"id": 1, "method": method, "params": params, **self.session}
        self.devtools.send(json.dumps(request))
        while "id" not in (response := json.loads(self.devtools.recv(PATIENCE_S))):
            pass
        if re.search("navigated|context", response.get("error", {}).get("message", "")):
            raise NavigatedError(f"{method}: {response}")
        assert "error" not in response, f"{method}: {response}"
        return response["result"]

    def evaluate(self, expression):
        result = self.call("Runtime.evaluate", expression=UNTRACED % expression)
        assert "exceptionDetails" not in result, f"{expression}: {result}"
        return result["result"].get("value")

    def read(self, expression):
        """Evaluates an expression without side effects, in a page that can reload meanwhile."""

        def attempt():
            with contextlib.suppress(NavigatedError):
                return [self.evaluate(expression)]

        return wait_for(attempt)[0]

    def set_visible(self, is_visible):
        """Shows or hides this tab alone. By itself, Chromium hides a tab when another opens."""
        # Emulated focus keeps a tab visible, even in a minimised window.
        self.call("Emulation.setFocusEmulationEnabled", enabled=is_visible)
        if not is_visible:
            window = self.call("Browser.getWindowForTarget")["windowId"]
            # A tab that opened in a minimised window is visible until that is minimised again.
            for state in ["normal", "minimized"]:
                self.call("Browser.setWindowBounds", windowId=window, bounds={"windowState": state})
        wait_for(
            lambda: self.evaluate("document.hidden") != is_visible,
            lambda: f"the tab is still {self.evaluate('document.visibilityState')}",
        )

    def reload(self):
        self.navigate("Page.reload")

    def navigate(self, method, **params):
        """Returns once the new document has replaced the old, in which a call would fail."""
        self.call("Page.enable")
        self.devtools.send(
            json.dumps({"id": 1, "method": method, "params": params, **self.session})
        )
        awaited = {"response", "Page.frameNavigated"}
        while awaited:
            awaited.discard(json.loads(self.devtools.recv(PATIENCE_S)).get("method", "response"))

    def text(self):
        """The text of the page, and of its frames of the same origin."""
        frames = "Array.from(document.querySelectorAll('iframe'), (frame) => frame.contentDocument)"
        return self.read(f"[document, ...{frames}].map((page) => page?.body?.innerText).join('')")

    def running(self):
        return True

    def submit(self, fields):
        """Fills in the page's form and clicks its first button."""
        for name, value in fields.items():
            self.evaluate(f"document.forms[0].elements.{name}.value = {json.dumps(value)}")
        self.evaluate("document.querySelector('form button').click()")
