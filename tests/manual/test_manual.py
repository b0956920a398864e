"""Follows the README and each guide from top to bottom against the binary in TIDINGS_BIN.

By default a shell block must exit with 0 (an HTTP error status fails curl), and a TOML block must
be a valid configuration. Variables and the working directory carry over between shell blocks.
Markers of the form `<!-- test: VERB ARGS -->`, with arguments quoted as in a shell, describe the
rest. These apply to the block on the next line:

    skip REASON         do not run it
    start NAME TEXT     run its one command in the background and wait until it prints TEXT
    file PATH           save it as PATH
    append PATH         append it to PATH
    output NAME         wait until NAME has printed its lines, in order
    excerpt PATH...     it quotes tested code; see test_excerpts.py

These stand alone:

    expect NAME TEXT...         like `output`, for text that the page does not show
    stop NAME, kill NAME        send SIGTERM or SIGKILL, and wait for the exit
    open NAME URL               open a tab in Chromium; its visible text is its output
    submit NAME FIELD=VALUE...  fill in and submit the tab's form
    pairs TEXT...               for each table cell with `WATCH`<br>`WRITE`, start both commands,
                                and wait until the first prints the words of that cell's TEXT

The NAME `shell` is the last foreground block. In expected output, `…` matches anything within a
line, and SAMPLE_EPOCH matches the real epoch, which replaces it in the rest of the page.
Default ports are replaced by free ones, so a developer's own server is not affected.
"""

import contextlib
import os
import random
import re
import shlex
import shutil
import signal
import socket
import sys
import tomllib
from pathlib import Path

import chromium
import pytest
from terminal import Terminal
from waiting import wait_for

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
PAGES = [
    ROOT / "README.md",
    *sorted(ROOT.glob("docs/guide/*.md")),
    *sorted(ROOT.glob("docs/operations/*.md")),
    ROOT / "examples/chat/README.md",
]
PUSHER_JS = ROOT / "clients/js/node_modules/pusher-js"
SAMPLE_EPOCH = "7f3a9c21d0be"
LISTENERS = {
    ("serve", "mark"): "6309",
    ("serve", "http"): "8080",
    ("serve", "admin"): "9309",
    ("proxy", "listen"): "8081",
    ("holds", "publish_listen"): "5561",
}
SAMPLE_APP_PORTS = ["3000", "8000", "8001"]
# Any other language is an error, so that a shell block cannot go untested by being mislabelled.
NOT_EXECUTED = {
    "text",
    "blade",
    "django",
    "erb",
    "html",
    "http",
    "java",
    "js",
    "jsx",
    "nginx",
    "php",
    "python",
    "ruby",
    "rust",
    "sql",
    "ts",
    "tsx",
}
STEP = re.compile(
    r"^(?=<!-- test:|```)(?:<!-- test: (?P<marker>[^\n]+) -->\n)?"
    r"(?:```(?P<language>\w*)\n(?P<block>.*?)^```$)?",
    re.MULTILINE | re.DOTALL,
)
COMMAND_PAIR = re.compile(r"`([^`]+)`<br>`([^`]+)`")


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_page(page, session):
    follow(page, session)


def follow(page, session):
    text = page.read_text()
    assert not re.search(r"```|~~~|<!--\s*test", STEP.sub("", text)), "malformed block or marker"
    session.pairs = COMMAND_PAIR.findall(text)
    for step in STEP.finditer(text):
        line = text.count("\n", 0, step.start()) + 1
        print(f"{page}:{line}")  # On failure, the last line is the failed step.
        session.step(*(session.substitute(part or "") for part in step.groups()))


def test_replaced_ports_are_the_defaults(session):
    session.run('env -i "$TIDINGS_BIN" serve --print-config')
    defaults = tomllib.loads(session.outputs["shell"].text())
    for (section, key), port in LISTENERS.items():
        assert defaults[section][key] == f"127.0.0.1:{port}"


def test_chat_example_runs_the_binary_that_cargo_built(session):
    session.run(r"""
        mkdir ~/bin elsewhere
        ln -s "$TIDINGS_BIN" elsewhere/tidings
        printf '%s\n' '#!/bin/sh' 'echo Compiling >&2' \
            'echo "{\"executable\": \"$PWD/$CARGO_TARGET_DIR/tidings\"}"' > ~/bin/cargo
        chmod +x ~/bin/cargo
    """)
    session.env |= {"PATH": f"{session.home}/bin", "CARGO_TARGET_DIR": "elsewhere"}
    del session.env["TIDINGS_BIN"]
    session.outputs["chat"] = session.spawn([sys.executable, "examples/chat/run"])
    session.expect("chat", ["Building", "Compiling", session.env["TIDINGS_PROXY_LISTEN"]])


@pytest.fixture
def session(tmp_path):
    if not os.environ.get("TIDINGS_BIN"):
        pytest.skip("TIDINGS_BIN is not set: run cargo xtask test --all")
    for program in ["bash", "curl", "openssl"]:
        if not shutil.which(program):
            pytest.skip(f"{program} is not on PATH: apt-get install {program}")
    with contextlib.ExitStack() as cleanup:
        yield Session(tmp_path, cleanup)


class Session:
    """The files, terminals and browser tabs of someone following one page."""

    def __init__(self, home, cleanup):
        self.home = home
        self.cleanup = cleanup
        self.outputs = {}
        self.pairs = []
        self.devtools = None
        ports = dict(zip([*LISTENERS.values(), *SAMPLE_APP_PORTS], free_ports(), strict=False))
        self.replacements = ports
        checkout = home / "checkout"
        generated = shutil.ignore_patterns(
            ".next", ".venv", "node_modules", "tidings-data", "*.sqlite3"
        )
        for directory in ["docs", "examples", "clients/js/dist"]:
            if (ROOT / directory).exists():
                shutil.copytree(ROOT / directory, checkout / directory, ignore=generated)
        # The reader of the guide to Pusher's protocol has this package in their application.
        (checkout / "node_modules").mkdir()
        (checkout / "node_modules/pusher-js").symlink_to(PUSHER_JS)
        (home / ".curlrc").write_text("fail-with-body\nsilent\nshow-error\n")
        self.env = {
            "HOME": str(home),
            "PWD": str(checkout),
            "PATH": f"{HERE / 'shims'}:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "PYTHONUNBUFFERED": "1",
            "TIDINGS_BIN": str(Path(os.environ["TIDINGS_BIN"]).resolve()),
            "BACK_END": f"127.0.0.1:{ports['8000']}",
        }
        for (section, key), port in LISTENERS.items():
            self.env[f"TIDINGS_{section}_{key}".upper()] = f"127.0.0.1:{ports[port]}"

    def substitute(self, text):
        return re.sub(r"\w+", lambda word: self.replacements.get(word[0], word[0]), text)

    def step(self, marker, language, block):
        match shlex.split(marker), language:
            case [], "sh":
                self.run(block)
            case [], "toml":
                (self.home / "sample.toml").write_text(block)
                self.run('env -i "$TIDINGS_BIN" serve --print-config --config ~/sample.toml')
            case [] | ["excerpt", _, *_], _ if language in NOT_EXECUTED:
                pass
            case ["skip", _reason, *_], "sh":
                pass
            case ["start", name, text], "sh":
                assert block.count("\n") == 1, "a `start` block must be one command"
                # A second server must not open the publish port that `LISTENERS` gave the first.
                unset = "-u TIDINGS_HOLDS_PUBLISH_LISTEN" if "tidings relay" in block else ""
                self.outputs[name] = self.shell(f"exec env {unset} {block}")
                self.expect(name, [text])
            case ["file" | "append" as verb, path], _ if block:
                with Path(self.env["PWD"], path).open("w" if verb == "file" else "a") as file:
                    file.write(block)
            case ["output", name], "text":
                self.expect(name, block.splitlines())
            case [_, *_] as words, _:
                self.act(words)
                if block:
                    self.step("", language, block)
            case _:
                pytest.fail(f"unsupported block language {language!r}")

    def act(self, marker):
        match marker:
            case ["expect", name, *lines] if lines:
                self.expect(name, lines)
            case ["stop" | "kill" as verb, name]:
                terminal = self.outputs.pop(name)
                assert terminal.running(), f"{name} exited early:\n{terminal.text()}"
                terminal.stop(signal.SIGTERM if verb == "stop" else signal.SIGKILL)
            case ["open", name, url]:
                self.outputs[name] = chromium.Tab(self.browser(), url)
            case ["submit", name, *fields]:
                self.outputs[name].submit(dict(field.split("=", 1) for field in fields))
            case ["pairs", *texts]:
                for (watch, write), text in zip(self.pairs, texts, strict=True):
                    watcher = self.outputs[watch] = self.shell(f"exec {watch}")
                    # A watcher prints nothing before it has subscribed.
                    wait_for_output(watcher, r"\S")
                    self.shell(f"exec {write}")
                    self.expect(watch, text.split())
            case _:
                pytest.fail(f"invalid or misplaced marker: {shlex.join(marker)}")

    def spawn(self, command):
        terminal = Terminal(command, self.env)
        self.cleanup.callback(terminal.stop)
        return terminal

    def shell(self, script):
        assert not re.search(r"0\.0\.0\.0|\[::\]", script), "samples must listen on loopback only"
        if "clients/js/dist" in script and not (ROOT / "clients/js/dist").exists():
            pytest.skip("clients/js/dist is missing: run npm ci && npm run build in clients/js")
        if "pusher-js" in script and not PUSHER_JS.exists():
            pytest.skip("pusher-js is missing: run npm ci in clients/js")
        if "php -S" in script and not shutil.which("php"):
            pytest.skip("php is not on PATH: apt-get install php-cli")
        return self.spawn(["bash", "-aeuo", "pipefail", "-c", script])

    def run(self, script):
        terminal = self.outputs["shell"] = self.shell(f"{script}\nenv -0 > ~/environment")
        assert terminal.wait() == 0, f"{script}\n{terminal.text()}"
        variables = (self.home / "environment").read_text().split("\0")[:-1]
        self.env = dict(variable.split("=", 1) for variable in variables)

    def expect(self, name, lines):
        pattern = "(?s:.*?)".join(re.escape(line.strip()) for line in lines if line.strip())
        pattern = pattern.replace("…", ".*").replace(SAMPLE_EPOCH, "([0-9a-f]+)")
        found = wait_for_output(self.outputs[name], pattern)
        if found.groups():
            self.replacements[SAMPLE_EPOCH] = found[1]

    def browser(self):
        if not self.devtools:
            self.devtools = self.cleanup.enter_context(chromium.browser(self.home))
        return self.devtools


def wait_for_output(source, pattern):
    """Returns the match of `pattern` in a terminal or tab; fails early if the process exits."""

    def failure():
        return f"expected {pattern} in:\n{source.text()}"

    wait_for(lambda: not source.running() or re.search(pattern, source.text()), failure)
    found = re.search(pattern, source.text())
    assert found, failure()
    return found


def free_ports():
    """Yields ports below the ephemeral range, which no client socket can take during a restart."""
    for port in random.sample(range(28000, 32768), 1000):
        try:
            for kind in [socket.SOCK_STREAM, socket.SOCK_DGRAM]:
                with socket.socket(type=kind) as probe:
                    probe.bind(("127.0.0.1", port))
        except OSError:
            continue
        yield str(port)
