"""A refusal names the limit that was reached and its value, and its fix names no other setting."""

import json
import re
import socket
import subprocess

from live import App, Client, only
from test_login import CONFIG, ORIGIN, SCHEMA
from waiting import PATIENCE_S

pytestmark = only("sqlite")

LOGIN = CONFIG.format(url="http://127.0.0.1:1", ttl="1h", origin=ORIGIN, subject="sub")
LOBBY = '[channels.lobby]\nparams = { id = "int" }\npolicy = "true"\n'


def start(app, **limits):
    app.env |= {f"TIDINGS_LIMITS_{key.upper()}": str(value) for key, value in limits.items()}
    app.sql(SCHEMA)
    app.start(LOGIN + LOBBY)


def check(error, code, value, *settings):
    assert error["code"] == code, error
    assert re.search(rf"\b{value}\b", error["detail"]), error
    assert re.findall(r"`(\w+\..*?)`", error["fix"]) == list(settings), error


def test_limits_on_a_request(app):
    start(app)

    def refusal(headers):
        return app.http.get("/v1/whoami", headers=headers).json()["error"]

    cookies = "; ".join(f"sessionid.{index}={'a' * 4000}" for index in range(5))
    check(refusal({"Cookie": cookies}), "head-too-large", 16384)
    many = {f"x-{index}": "a" for index in range(100)}
    check(refusal(many), "head-too-large", 100, "limits.web.head_bytes", "limits.web.head_fields")
    body = {"id": [{"a": 0}] * 100_000}
    response = app.http.post("/v1/mutations/nothing", json=body)
    check(response.json()["error"], "too-large", 16 << 20)


def test_limits_on_connections(app):
    start(app, web_streams=1, channels_topics_per_socket=1)
    client = Client(app, sub=1)
    error = app.http.get("/v1/watch?scope=doc:/").json()["error"]
    check(error, "busy", 1, "limits.web.streams")
    client.send(t="unsubscribe", id="a" * 65, scope="doc:/")
    check(client.next("error"), "bad-frame", 64)
    for index in [1, 2]:
        client.send(t="subscribe", id=f"{index}", scope=f"channel:lobby?id={index}")
    check(client.next("error"), "subscription-limit", 1, "limits.channels.topics_per_socket")
    client.socket.close()


def test_a_full_socket_reports_its_limit_as_a_number_and_in_words(app: App) -> None:
    start(app, web_watches_per_socket=1)
    client = Client(app, sub=1)
    for index in [1, 2]:
        client.send(t="subscribe", id=f"{index}", scope=f"channel:lobby?id={index}")
    error = client.next("error")
    check(error, "subscription-limit", "1 per connection", "limits.web.watches_per_socket")
    assert error["per_connection"] == 1
    client.socket.close()


def test_a_backend_is_referred_to_its_own_rate(app):
    app.configure("")
    _, output = app.run("token", "add", "--sql")
    token = re.search("[0-9a-f]{64}", output)[0]
    start(app, web_backend_rate_per_second=1, web_rate_burst=1)
    request = f"GET /v1/whoami HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {token}\r\n"
    with socket.create_connection(app.url.removeprefix("http://").split(":"), PATIENCE_S) as raw:
        raw.sendall((f"{request}\r\n" * 200 + f"{request}Connection: close\r\n\r\n").encode())
        responses = raw.makefile("rb").read().decode()
    body, _ = json.JSONDecoder().raw_decode(responses, responses.index('{"error"'))
    settings = ["limits.web.backend_rate_per_second", "limits.web.rate_burst"]
    check(body["error"], "rate-limited", 1, *settings)


def test_a_command_does_not_cut_its_input_short(app):
    start(app)
    command = [app.env["TIDINGS_BIN"], "emit", "channel:room", "ping", "-", "--url", app.url]
    data = json.dumps("a" * (1 << 20))
    done = subprocess.run(command, input=data, capture_output=True, text=True, timeout=PATIENCE_S)
    assert "limit of 1048576 bytes" in done.stderr
