"""WebSockets of a Django that can't hold one itself, as a client from PyPI sees them."""

import httpx
import pytest
from processes import BackEnd, Tidings, stop_both
from waiting import PATIENCE_S
from websockets.exceptions import ConnectionClosedError, InvalidStatus
from websockets.sync.client import connect


def dial(front, path):
    return connect(front.url.replace("http", "ws", 1) + path, open_timeout=PATIENCE_S)


def hear(socket):
    return socket.recv(timeout=PATIENCE_S)


def test_a_view_of_the_library_talks_to_its_socket_and_publishes_to_it(grip):
    with dial(grip, "/echo/room") as socket:
        for text in ["hello", "c:{}", "m:"]:
            socket.send(text)
            assert hear(socket) == f"you said {text}"
        grip.ask("/say/room?text=news")
        assert hear(socket) == "news"
        assert socket.ping().wait(PATIENCE_S)


def test_a_view_that_opens_no_socket_has_its_answer(grip):
    with pytest.raises(InvalidStatus) as refused, dial(grip, "/caller"):
        pass
    assert refused.value.response.status_code != 101


def test_a_view_without_a_library_holds_a_socket_and_gets_its_messages(tmp_path):
    back_end = BackEnd("sockets:application", tmp_path)
    front = Tidings(tmp_path, back_end)
    front.start()
    back_end.start(TIDINGS_URL=front.api)
    try:
        with dial(front, "/join/room") as one, dial(front, "/join/room") as other:
            for number in range(50):
                one.send(f"{number}")
            for socket in (one, other):
                assert [hear(socket) for _ in range(50)] == [f"{it}" for it in range(50)]
            url = f"{front.api}/v1/holds/room"
            published = httpx.post(url, json={"data": "last"}, timeout=PATIENCE_S)
            event = published.raise_for_status().json()
            httpx.post(url, json={"data": "missed"}, timeout=PATIENCE_S).raise_for_status()
        with dial(front, f"/join/room?last_event_id={event['id']}") as back:
            assert hear(back) == "missed"
            assert front.end("room") == 200
            with pytest.raises(ConnectionClosedError) as closed:
                hear(back)
            assert closed.value.rcvd.code == 1008
    finally:
        stop_both(front, back_end)
