"""The client, and publishing to channels and held streams."""

import os
import ssl
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Self, Unpack

from .event_log import EventLog
from .live import LiveOptions, parse_response, request_body
from .transport import Json, Transport, path_segment


@dataclass(frozen=True, slots=True)
class HoldPublished:
    """The result of publishing to held streams. A repeated message has no ID or receivers.

    With several channels, `id` is the last channel's and `receivers` is the sum.
    """

    id: str | None
    receivers: int
    repeated: bool

    @classmethod
    def _from_json(cls, json: Json) -> Self:
        results = json.get("items") or [json]
        published = [it for it in results if not (it.get("repeated") or it.get("waiting"))]
        return cls(
            id=published[-1]["id"] if published else None,
            receivers=sum(it["receivers"] for it in published),
            repeated=not published,
        )


class Client:
    """A connection pool for one server or cluster. It can be shared between threads.

    After a fork, each process opens its own connections.

    For a cluster, `url` is a list or a comma-separated string, and the client fails over.

    `url` and `token` default to `TIDINGS_URL` and `TIDINGS_TOKEN`. `timeout` is the number of
    seconds that connecting, or one read or write, may take; a whole response body may take ten
    times as long. `tls` replaces the default context.
    """

    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        token: str | None = None,
        *,
        timeout: float = 30.0,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        url = url or os.environ.get("TIDINGS_URL") or "http://127.0.0.1:8080"
        token = os.environ.get("TIDINGS_TOKEN", "") if token is None else token
        urls = [it.strip() for it in url.split(",")] if isinstance(url, str) else url
        self._transport = Transport(urls, token, timeout, tls)
        self.events = EventLog(self._transport)

    def live(self, sql: str, params: Sequence[object] = (), **options: Unpack[LiveOptions]) -> Json:
        """Returns the JSON that a page passes to `useQuery`: a SELECT's rows and its handle.

        Placeholders are `$1` on Postgres and `?` on SQLite. `params` are JSON values or bytes.
        """
        body = request_body(sql, params, options)
        return self._transport.request("POST", "/v1/live", parse_response, body=body, is_read=True)

    def publish(
        self,
        channel: str,
        event: str,
        data: object = None,
        *,
        params: Mapping[str, str | int] | None = None,
    ) -> str | None:
        """Publishes on a declared channel. Returns the event's cursor if it keeps a history."""
        path = f"/v1/channels/{path_segment(channel)}"
        body = {"event": event, "data": data}
        return self._transport.request("POST", path, _published_cursor, params, body)

    def publish_hold(
        self,
        channel: str,
        data: object,
        *,
        event: str | None = None,
        id: str | None = None,
        also: Sequence[str] = (),
        must_reach: bool = False,
    ) -> HoldPublished:
        """Publishes a string or another JSON value to the streams held on `channel` and `also`.

        A message that repeats a recent `id` is not delivered again. With `must_reach`, a message
        without subscribers fails with the code `nobody-listens`.
        """
        params = {"also": also, "must_reach": must_reach}
        body = {"event": event, "data": data, "id": id}
        path = _hold_path(channel)
        return self._transport.request("POST", path, HoldPublished._from_json, params, body)

    def hold_position(self, channel: str) -> str:
        """Returns the ID that a page passes as `since` to receive every later message."""
        return str(self._transport.request("GET", _hold_path(channel), HoldPublished._from_json).id)

    def end_holds(self, channel: str, session: Mapping[str, str | int] | None = None) -> None:
        """Ends the streams on `channel` whose `Tidings-Session` matches `session`, or all."""
        # An omitted parameter would widen the match, so `None` is sent as text too.
        params = {name: str(value) for name, value in (session or {}).items()}
        self._transport.request("DELETE", _hold_path(channel), HoldPublished._from_json, params)

    def close(self) -> None:
        """Closes the client's watches, projections and connections."""
        self.events._close_streams()
        self._transport.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


def _published_cursor(json: Json) -> str | None:
    return None if json == {} else str(json["cursor"])


def _hold_path(channel: str) -> str:
    return f"/v1/holds/{path_segment(channel)}"
