"""GRIP as its own Python libraries speak it: holding, publishing, verifying."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from processes import Tidings, client
from waiting import wait_for


def test_the_library_knows_our_signature_and_no_client_can_make_one(grip):
    assert grip.ask("/caller").json() == {"proxied": True, "signed": True}
    forged = grip.back_end.url + "/caller"
    answer = client.get(forged, headers={"Grip-Sig": "forged"})
    assert answer.json() == {"proxied": False, "signed": False}


@pytest.mark.parametrize("view", ["stream", "instruct"])
def test_what_the_library_publishes_follows_the_words_of_the_view(grip, view):
    with grip.get(f"/{view}/lines") as answer:
        assert answer.headers["Content-Type"] == "text/plain"
        lines = answer.iter_lines()
        assert next(lines) == "first"
        grip.ask("/say/lines?text=second")
        assert next(lines) == "second"
        assert not [name for name in answer.headers if name.startswith("grip-")]


def test_a_request_waits_until_something_is_published(grip):
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(grip.ask, "/poll/turn")
        # Nothing tells when it waits, so it is told until it heard.
        wait_for(lambda: grip.ask("/say/turn?text=yours") and waiting.done())
        assert waiting.result().text == "yours\n"


def test_a_hint_repeats_the_request_of_a_long_poll(grip):
    hint = {"items": [{"channel": "hinted", "http-response": {"action": "hint"}}]}
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(grip.ask, "/poll-once/hinted")
        wait_for(lambda: client.post(f"{grip.door}/publish/", json=hint) and waiting.done())
        assert waiting.result().text == "repeated\n"


@pytest.mark.parametrize(
    "fields",
    [
        {"Grip-Hold": "strem", "Grip-Channel": "a"},
        {"Grip-Hold": "stream", "Grip-Channel": "a", "Grip-Keep-Alive": "x; format=rot13"},
        {"Content-Type": "application/grip-instruct"},
    ],
)
def test_an_instruction_that_cannot_be_followed_is_no_answer_for_a_client(grip, fields):
    if isinstance(grip, Tidings):
        grip.expected_warnings.append("invalid hold instruction")
    answer = client.get(f"{grip.url}/answer", params=fields)
    assert answer.status_code == 502
    assert "not for clients" not in answer.text


def test_the_door_takes_items_and_says_what_is_wrong_with_others(grip):
    def publish(body, **headers):
        return client.post(f"{grip.door}/publish/", content=body, headers=headers)

    item = '{"items": [{"channel": "a", "http-stream": {"content": "x"}, "unknown": 1}]}'
    assert publish(item).text.strip() == "Published"
    assert publish(item, accept="application/json").json()["message"] == "Published"
    for wrong in ["{", '{"items": [{"channel": "a"}]}', '{"items": [{"http-stream": {}}]}']:
        assert publish(wrong).status_code == 400
    refused = client.get(f"{grip.door}/publish/")
    assert (refused.status_code, refused.headers["Allow"]) == (405, "POST")
