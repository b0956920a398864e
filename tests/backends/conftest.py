"""Back ends behind the built server."""

import httpx
import postgres
import pushpin
import pytest
from processes import KEY, BackEnd, Tidings, client, stop_both
from waiting import wait_for


@pytest.fixture
def plain(tmp_path):
    """Starts a server with the flags of a test in front of a plain Django.

    Request it after `database`, so that the server stops first.
    """
    running = []

    def start(*flags, served_by=BackEnd, **settings):
        back_end = served_by("plain:application", tmp_path)
        front = Tidings(tmp_path, back_end, *flags, **settings)
        running.append((front, back_end))
        front.start()
        back_end.start(TIDINGS_URL=front.api)
        return front

    yield start
    for front, back_end in running:
        stop_both(front, back_end)


def is_forwarding(front):
    """Pushpin's ports can open before its processes are connected to each other."""
    try:
        return client.get(f"{front.url}/caller").status_code != 502
    except httpx.TransportError:
        return False


@pytest.fixture(scope="module", params=["tidings", "pushpin"])
def grip(request, tmp_path_factory):
    """A Django with the libraries of GRIP, behind our server and behind the reference."""
    folder = tmp_path_factory.mktemp("grip")
    back_end = BackEnd("grip:application", folder)
    if request.param == "tidings":
        front = Tidings(folder, back_end, PROXY_OVER_HTTP="/echo,/caller")
    else:
        front = pushpin.Pushpin(folder, back_end)
    front.start()
    back_end.start(GRIP_URL=f"{front.door}?key={KEY}")
    if request.param == "pushpin":
        wait_for(lambda: is_forwarding(front))
    yield front
    stop_both(front, back_end)


@pytest.fixture
def database(request):
    database = postgres.Postgres(*getattr(request, "param", []))
    database.start()
    yield database
    database.stop()
