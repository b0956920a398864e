"""The HTTP API in the hands of schemathesis, curl and httpx."""

import json
import subprocess
import sys
from pathlib import Path

import httpx
from waiting import PATIENCE_S

SCHEMATHESIS = Path(sys.executable).with_name("st")

# A stream never ends, and schemathesis waits for the end.
STREAMS = ["/v1/watch", "/v1/socket", "/v1/status/stream"]

PUSHER_APP = """
[pusher.shop]
id = "1"
key = "shop-key"
secret = "shop-secret"
"""

# No made-up name would be that of a channel or an application. The statuses are all that a request
# may be refused with, whatever is wrong with it first.
HINTS = """
[parameters]
"path.name" = "lobby"

[checks]
negative_data_rejection.expected-statuses = [400, 401, 403, 404, 409, 412, 413, 415, 422, 429, 503]

[[operations]]
include-operation-id = "publishPusherEvent"
parameters = { "path.app" = "shop", "path.channel" = "orders" }
"""


def test_every_answer_to_made_up_requests_is_one_that_is_described(server, tmp_path):
    server.kill()
    with (server.folder / "tidings.toml").open("a") as config:
        config.write(PUSHER_APP)
    server.expected_warnings.append("refused a Pusher client")
    server.start()
    hints = tmp_path / "schemathesis.toml"
    hints.write_text(HINTS)
    command = [SCHEMATHESIS, "--config-file", hints, "run", f"{server.url}/v1/openapi.json"]
    command += ["--phases", "coverage,fuzzing", "--max-examples", "20", "--warnings", "off"]
    # The same requests each time, so that what fails does so again.
    command += ["--seed", "1"]
    # A schema can't say that two parameters exclude each other, so some good input is refused.
    command += ["--exclude-checks", "positive_data_acceptance"]
    for path in STREAMS:
        command += ["--exclude-path", path]
    ran = subprocess.run(command, capture_output=True, text=True, cwd=tmp_path, timeout=480)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    [app] = httpx.get(f"{server.url}/v1/console/activity", timeout=PATIENCE_S).json()["pusher"]
    assert app["events"] > 0, "no made-up Pusher event was valid"


def test_curl_writes_reads_and_follows(server):
    def curl(*arguments):
        command = ["curl", "--silent", "--show-error", "--max-time", "60", *arguments]
        return subprocess.run(command, capture_output=True, check=True, timeout=PATIENCE_S).stdout

    tea = f"{server.url}/v1/documents/curl/tea.md"
    written = json.loads(curl("--request", "PUT", "--data-binary", "# Tea", tea))
    assert written["version"] == 1
    assert curl("--http2-prior-knowledge", tea) == b"# Tea"
    watch = f"{server.url}/v1/watch?scope=/curl/&since={written['cursor']}"
    following = ["curl", "--silent", "--no-buffer", "--max-time", "60"]
    for accept, expected in [
        ("application/x-ndjson", '"version":2'),
        ("text/event-stream", "event: append"),
    ]:
        header = ["--header", f"Accept: {accept}"]
        with subprocess.Popen([*following, *header, watch], stdout=subprocess.PIPE) as stream:
            # The first words say that it follows.
            stream.stdout.readline()
            curl("--data-binary", "More.", f"{tea}?append")
            assert any(expected in line.decode() for line in stream.stdout)
            stream.kill()


def test_httpx_meets_conditions_and_shares_one_connection_among_streams(server):
    with httpx.Client(base_url=server.url, http1=False, http2=True, timeout=60) as client:
        tea = "/v1/documents/httpx/tea.md"
        written = client.put(tea, content="# Tea")
        assert written.http_version == "HTTP/2"
        tag = written.headers["ETag"]
        assert client.get(tea, headers={"If-None-Match": tag}).status_code == 304
        refused = client.put(tea, content="# Milk", headers={"If-Match": '"sha256-0"'})
        assert (refused.status_code, refused.json()["error"]["code"]) == (412, "condition-failed")

        # More than a browser would open without HTTP/2.
        accept = {"Accept": "application/x-ndjson"}
        open_streams = [
            client.stream("GET", "/v1/watch?scope=/httpx/", headers=accept) for _ in range(7)
        ]
        lines = [stream.__enter__().iter_lines() for stream in open_streams]
        for each in lines:
            assert json.loads(next(each))["op"] == "beat"
        client.put(tea, content="# Milk").raise_for_status()
        for each in lines:
            assert json.loads(next(each))["version"] == 2
        for stream in open_streams:
            stream.__exit__(None, None, None)
