"""What real back ends and GRIP publishers send: compression, many channels, any channel name."""

import base64
import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote, urlencode

import pytest
from gripcontrol import validate_sig
from processes import BackEnd, Tidings, client, events, stop_both
from waiting import wait_for

BINARY_KEY = bytes(range(224, 256))
FIRST = "data: first\n\n"
M0 = {"M0-Hold": "stream"}
GRIP = {"Grip-Hold": "stream", "Content-Type": "text/event-stream"}


@pytest.fixture(scope="module")
def proxy(tmp_path_factory):
    folder = tmp_path_factory.mktemp("proxy")
    back_end = BackEnd("plain:application", folder)
    key = f"base64:{base64.b64encode(BINARY_KEY).decode()}"
    proxy = Tidings(folder, back_end, PROXY_GRIP_KEY=key, PROXY_TRUST_FORWARDED="true")
    proxy.start()
    back_end.start()
    yield proxy
    stop_both(proxy, back_end)


def url_of(proxy, channel):
    return f"{proxy.api}/v1/holds/{quote(channel, safe='')}"


def publish(proxy, channel, data, **params):
    response = client.post(url_of(proxy, channel), json={"data": data}, params=params)
    return response.raise_for_status().json()


def publish_item(proxy, item):
    client.post(f"{proxy.door}/publish/", json={"items": [item]}).raise_for_status()


def compressed(headers, body="", times=1):
    return "/compressed?" + urlencode({"body": body, "times": times, **headers})


@pytest.mark.parametrize("channel", ["/messages/25", "a//b/", "/a", "100%2F", "a?b#c"])
def test_every_route_reaches_a_channel_by_its_encoded_name(proxy, channel):
    with proxy.follow(compressed(M0 | {"M0-Channel": channel})) as stream:
        assert client.get(url_of(proxy, channel)).json()["receivers"] == 1
        publish(proxy, channel, "path")
        results = publish(proxy, "other", "also", also=channel)["items"]
        assert [result["receivers"] for result in results] == [0, 1]
        command = [os.environ["TIDINGS_BIN"], "hold", "publish", channel, "command"]
        subprocess.run([*command, "--url", proxy.api], check=True, capture_output=True)
        client.delete(url_of(proxy, channel)).raise_for_status()
        assert [event["data"] for event in stream] == ["path", "also", "command"]


def channels(count):
    return ",".join(f"c{number}" for number in range(count))


@pytest.mark.parametrize("hold, name", [(M0, "M0-Channel"), (GRIP, "Grip-Channel")])
def test_a_hold_on_50_channels_resumes_by_one_id(proxy, hold, name):
    since = publish(proxy, "c0", "seen")["id"]
    publish(proxy, "c49", "missed")
    with proxy.follow(compressed(hold | {name: channels(50)}), since) as stream:
        publish(proxy, "c25", "live")
        assert [next(stream)["data"], next(stream)["data"]] == ["missed", "live"]


def test_the_number_of_channels_is_a_setting(plain):
    proxy = plain(HOLDS_CHANNELS_PER_HOLD="200")
    with proxy.follow(compressed(GRIP | {"Grip-Channel": channels(200)})):
        assert publish(proxy, "c199", "live")["receivers"] == 1
    proxy.expected_warnings.append("hold has more than 200 channels")
    refused = client.get(proxy.url + compressed(GRIP | {"Grip-Channel": channels(201)}))
    assert refused.status_code == 502
    assert "holds.channels_per_hold" in refused.text
    assert proxy.ask(compressed(M0 | {"M0-Channel": channels(201)}, "plain")).text == "plain"


INSTRUCTION = {
    "hold": {"mode": "stream", "channels": [{"name": "encoded"}]},
    "response": {"headers": {"Content-Type": "text/event-stream"}, "body": FIRST + ":\n" * 200},
}
COMPRESSED = {
    "m0": compressed(M0 | {"M0-Channel": "encoded"}, FIRST + ":\n" * 200),
    "filtered": compressed(
        GRIP | {"Grip-Channel": "encoded; filter=skip-self", "Grip-Expose-Headers": "Content-Type"},
        FIRST + ":\n" * 200,
    ),
    "instruct": compressed({"Content-Type": "application/grip-instruct"}, json.dumps(INSTRUCTION)),
    **{name: f"/encoded/{name}" for name in ["deflate", "x-gzip", "zstd", "compress"]},
}


@pytest.mark.parametrize("view", COMPRESSED)
def test_a_compressed_first_body_is_held(proxy, view):
    headers = {"Accept": "*/*", "Accept-Encoding": "gzip, x-gzip, deflate, zstd, compress"}
    with client.stream("GET", proxy.back_end.url + COMPRESSED[view], headers=headers) as direct:
        assert "Content-Encoding" in direct.headers
    with proxy.get(COMPRESSED[view], **headers) as response:
        assert response.status_code == 200
        stream = events(response.iter_lines())
        publish(proxy, "encoded", "second")
        assert [next(stream)["data"], next(stream)["data"]] == ["first", "second"]


def test_the_size_limit_applies_to_the_decompressed_body(proxy):
    proxy.expected_warnings.append("cannot decompress")
    response = client.get(proxy.url + compressed(M0 | {"M0-Channel": "a"}, ":\n", 1 << 20))
    assert response.status_code == 502
    assert "exceeds 1048576 bytes" in response.text


def test_a_patch_applies_to_a_compressed_long_poll(proxy):
    hold = {"Grip-Hold": "response", "Grip-Channel": "patched"}
    with ThreadPoolExecutor() as pool:
        poll = pool.submit(proxy.ask, compressed(hold, json.dumps({"a": "x" * 400, "b": 1})))
        wait_for(lambda: client.get(url_of(proxy, "patched")).json()["receivers"])
        patch = [{"op": "remove", "path": "/a"}]
        publish_item(proxy, {"channel": "patched", "http-response": {"body-patch": patch}})
        assert poll.result().json() == {"b": 1}


def test_a_text_stream_with_a_prev_id_is_held_unbuffered(proxy):
    hold = {"Grip-Hold": "stream", "Grip-Channel": "q; prev-id=5", "Content-Type": "text/plain"}
    with proxy.get(compressed(hold)) as response:
        assert response.headers["X-Accel-Buffering"] == "no"
        item = {"channel": "q", "id": "6", "prev-id": "5", "http-stream": {"content": "six\n"}}
        publish_item(proxy, item)
        assert next(response.iter_lines()) == "six"


def test_link_requests_repeat_forwarding_headers_only_if_they_are_trusted(proxy, plain):
    headers = {"X-Forwarded-Proto": "https", "X-Forwarded-Host": "app.example"}
    assert client.get(f"{proxy.url}/link", headers=headers).json() == headers
    untrusted = client.get(f"{plain().url}/link", headers=headers)
    assert untrusted.json() == {"X-Forwarded-Proto": "http"}


def test_a_base64_key_signs_with_its_decoded_bytes(proxy):
    assert validate_sig(proxy.ask("/answer").json()["Grip-Sig"], BINARY_KEY)


def test_the_publish_listener_accepts_what_pushpin_does(plain):
    proxy = plain()
    ping = {"items": [{"channel": "a", "ws-message": {"type": "ping"}}]}
    response = client.post(f"{proxy.door}/publish/", json=ping, headers={"Host": "pushpin:5561"})
    assert response.text == "Published\n"
    with proxy.follow("/follow/a") as stream:
        assert client.post(f"{proxy.door}/recover").text == "Updated\n"
        assert next(stream)["event"] == "m0-gap"
