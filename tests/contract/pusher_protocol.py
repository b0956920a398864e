"""The writes of Pusher's protocol, and their observers.

Pusher has applications and secrets where the other paths have users and tokens. Bob therefore has
an application of his own, and the other callers differ in the secret with which they sign.
"""

import hashlib
import hmac
import json
import time
import uuid
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from effects import Case
from nodes import Caller, Node
from waiting import PATIENCE_S
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect
from writes import Exchange, Http, Reply, fill

CHANNEL = "presence-$name"
CACHE_CHANNEL = "cache-$name"
SUBSCRIBED = "pusher_internal:subscription_succeeded"


@dataclass(frozen=True)
class Signer:
    """`app` is the application's name, ID and key."""

    app: str
    secret: str

    def sign(self, text: str) -> str:
        return hmac.new(self.secret.encode(), text.encode(), "sha256").hexdigest()

    def signed_target(self, path: str, body: str) -> str:
        prefix = "" if path.startswith("/") else f"/apps/{self.app}/"
        query = f"auth_key={self.app}&auth_timestamp={int(time.time())}&auth_version=1.0"
        query += f"&body_md5={hashlib.md5(body.encode()).hexdigest()}"
        signature = self.sign(f"POST\n{prefix}{path}\n{query}")
        return f"{prefix}{quote(path)}?{query}&auth_signature={signature}"


SHOP = Signer("shop", "permanent")
BLOG = Signer("blog", "another")
SIGNERS = {
    "admin": SHOP,
    "ann": SHOP,
    "bob": BLOG,
    "temporary": Signer("shop", "temporary"),
    "nobody": Signer("shop", BLOG.secret),
}


class Socket:
    """A client that the backend `signer` authorises."""

    def __init__(self, node: Node, signer: Signer) -> None:
        url = f"{node.url.replace('http', 'ws')}/app/{signer.app}?protocol=7"
        self.connection = connect(url, proxy=None).__enter__()
        self.signer = signer
        self.channel = ""
        self.id = json.loads(next(self.frames())["data"])["socket_id"]

    def send(self, event: str, data: object, **members: str) -> None:
        with suppress(ConnectionClosed):
            self.connection.send(json.dumps({"event": event, "data": data, **members}))

    def frames(self) -> Iterator[dict[str, Any]]:
        """Ends when the server closes the socket."""
        deadline = time.monotonic() + PATIENCE_S
        with suppress(ConnectionClosed):
            while True:
                yield json.loads(self.connection.recv(deadline - time.monotonic()))

    def auth(self, text: str) -> str:
        return f"{self.signer.app}:{self.signer.sign(f'{self.id}:{text}')}"

    def subscribe(self, channel: str, user: str | None = None) -> bool:
        """Returns whether the server has accepted it. A presence channel needs `user`."""
        self.channel = channel
        request = {"channel": channel}
        if user:
            member = json.dumps({"user_id": user})
            request |= {"channel_data": member, "auth": self.auth(f"{channel}:{member}")}
        self.send("pusher:subscribe", request)
        return next(self.frames())["event"] == SUBSCRIBED

    def close(self) -> None:
        self.connection.close()


@dataclass
class Signed:
    """A POST to `path` below the caller's `/apps/ID/`, unless it starts with a slash."""

    path: str
    body: object
    key: str | None = None

    def begin(self, node: Node, name: str, caller: Caller) -> Exchange:
        body = fill(self.body, name)
        target = SIGNERS[caller.name].signed_target(fill(self.path, name), body)
        return Http("POST", target, body, self.key).begin(node, name, Caller(caller.name, ""))


@dataclass
class ClientEvent:
    """An event from a socket that has subscribed to `joined`. It has succeeded if no error precedes
    the response to the next ping."""

    event: str = "client-said"
    data: object = "tea"
    channel: str = CHANNEL
    joined: str = CHANNEL

    def begin(self, node: Node, name: str, caller: Caller) -> Exchange:
        socket = Socket(node, SIGNERS[caller.name])
        socket.subscribe(fill(self.joined, name), caller.name)

        def send() -> None:
            socket.send(self.event, self.data, channel=fill(self.channel, name))
            socket.send("pusher:ping", {})

        def receive() -> Reply:
            for frame in socket.frames():
                if frame["event"] in ["pusher:pong", "pusher:error"]:
                    return Reply(frame["event"] == "pusher:pong", str(frame))
            return Reply(False, f"close code {socket.connection.close_code}")

        return Exchange(send, receive, socket.close)


def join(case: Case) -> None:
    """Joins the case's presence channel in both applications."""
    for socket in _open_sockets(case, [SHOP, BLOG]):
        assert socket.subscribe(fill(CHANNEL, case.name), "observer")


def received(case: Case) -> list[str]:
    """The user who sent each event that those members have received, or else its application."""
    _read_sockets(case)
    assert len(case.pusher_sockets) == 2, "a member was disconnected"
    return list(case.heard)


def sign_in(case: Case, signers: Sequence[Signer] = (SHOP, BLOG)) -> None:
    """Signs in to each application, as a user who has the case's name."""
    user = json.dumps({"id": case.name})
    for socket in _open_sockets(case, signers):
        socket.send("pusher:signin", {"user_data": user, "auth": socket.auth(f":user::{user}")})
        assert next(socket.frames())["event"] == "pusher:signin_success"
        assert socket.subscribe(f"#server-to-user-{case.name}")


def signed_in(case: Case) -> list[str]:
    """The application of each socket that has not been closed."""
    _read_sockets(case)
    return [socket.signer.app for socket in case.pusher_sockets]


def cached(case: Case) -> list[str]:
    """Such as `shop tea`: the event with which a new subscriber of the cache channel starts."""
    events = []
    for signer in [SHOP, BLOG]:
        with closing(Socket(case.node, signer)) as socket:
            assert socket.subscribe(fill(CACHE_CHANNEL, case.name))
            first = next(socket.frames())
            if first["event"] != "pusher:cache_miss":
                events.append(f"{signer.app} {first['data']}")
    return events


def _open_sockets(case: Case, signers: Sequence[Signer]) -> list[Socket]:
    sockets = [Socket(case.node, signer) for signer in signers]
    case.pusher_sockets += [case.resources.enter_context(closing(socket)) for socket in sockets]
    return sockets


def _read_sockets(case: Case) -> None:
    """Triggers a marker, and reads each socket up to it. Drops the sockets that close first."""

    def reaches_marker(socket: Socket) -> bool:
        marker = uuid.uuid4().hex
        body = json.dumps({"name": marker, "channel": socket.channel, "data": ""})
        target = socket.signer.signed_target("events", body)
        case.node.http.post(target, content=body).raise_for_status()
        for frame in socket.frames():
            if frame["event"] == marker:
                return True
            if not frame["event"].startswith("pusher"):
                case.heard.append(frame.get("user_id", socket.signer.app))
        return False

    case.pusher_sockets = [socket for socket in case.pusher_sockets if reaches_marker(socket)]
