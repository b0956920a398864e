"""Makes the pages and endpoints of an ASGI application live, such as FastAPI's or Starlette's."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, MutableMapping
from contextlib import suppress
from functools import partial
from typing import Any
from urllib.parse import parse_qs

from .gateway import visit as gateway
from .gateway.engines import engine_filter
from .gateway.guard import (
    BODY,
    BODY_TYPES,
    START,
    AsgiResponse,
    Message,
    Send,
    decode_headers,
    encode_headers,
)
from .gateway.helpers import follow, is_loader_path, is_refetch, script_tag
from .gateway.routes import Routes
from .gateway.starlette import find_user, is_outermost, observe_sessions, request_header
from .gateway.visit import allow_our_headers, mark_skipped, without_our_headers
from .gateway.writes import Writes
from .recording.configuration import configured_recorder, is_off_for_tests, public_url
from .recording.context import propagate_to_threads, working_for
from .recording.guard import Guard, Headers
from .recording.manual import record
from .recording.paths import Paths
from .recording.recorder import OFFLINE, PLACEHOLDER, warn_once
from .recording.reload import is_reload
from .recording.script import serve_loader
from .recording.spare_cookie import with_spare_cookies
from .recording.visit import has_our_headers
from .recording.workers import observe_workers

__all__ = ["LiveMiddleware", "follow", "is_refetch", "record", "script_tag"]

_Scope = MutableMapping[str, Any]
_Receive = Callable[[], Awaitable[Message]]

_PREFLIGHT_HEADER = b"access-control-request-headers"
_CONDITIONS = (b"if-none-match", b"if-modified-since")
# A page is not followed until its recording is sent, so a long background task cannot be awaited.
_LATE_WRITES_WAIT_S = 1.0


class LiveMiddleware:
    """Records what requests read through SQLAlchemy. It belongs outside other middleware."""

    def __init__(
        self,
        app: Callable[[_Scope, _Receive, Send], Awaitable[None]],
        engine: Any = None,
        *,
        routes: Iterable[str] | None = None,
        post_reads: Iterable[str] | None = None,
    ) -> None:
        """`engine` is an engine or several, sync or async. Without it, all are recorded.

        `routes` restricts recording to these paths, where `*` matches any text.
        `post_reads` lists those whose POST can be recorded, such as `/graphql`.
        """
        self.app = app
        self._paths = Paths(routes, post_reads)
        self._recorder = configured_recorder()
        self._routes = Routes()
        self._is_followed = engine_filter(engine)
        propagate_to_threads()

    async def __call__(self, scope: _Scope, receive: _Receive, send: Send) -> None:
        method = scope["method"] if scope["type"] == "http" else None
        if method and (cookies := with_spare_cookies(request_header(scope, "cookie"))):
            others = [pair for pair in scope["headers"] if pair[0] != b"cookie"]
            scope["headers"] = [*others, (b"cookie", cookies.encode("latin-1"))]
        if method == "OPTIONS":
            await self._preflight(scope, receive, send)
        elif method == "GET" and is_loader_path(scope["path"]):
            await _send_loader(scope, send)
        elif gateway.is_nested():
            await self.app(scope, receive, send)
        elif method:
            await self._guard(scope, receive, send)
        else:
            # The connection's earlier request can have left its context.
            with working_for(None):
                await self.app(scope, receive, send)

    async def _guard(self, scope: _Scope, receive: _Receive, send: Send) -> None:
        header = partial(request_header, scope)
        root = _application_root(scope)
        path = scope["path"].removeprefix(root)
        is_recorded = self._paths.records(scope["method"], path, header)
        query = scope.get("query_string", b"").decode("latin-1")
        is_get = scope["method"] == "GET"
        is_reloading = is_recorded and is_get and is_reload(header, root + path, query)
        if is_reloading and not header("tidings-refetch"):
            scope["headers"] = [*scope["headers"], (b"tidings-refetch", b"1")]
        if not self._paths.guards(scope["method"], path, header):
            await self._handle(scope, receive, path, False, None, send)
            return
        observe_workers()
        guard = Guard(self._recorder, header, is_reloading)
        guard.route = partial(_route_name, scope)
        if not is_recorded:
            await guard.start_async()
        respond = partial(self._handle, scope, receive, path, is_reloading, guard)
        await AsgiResponse(guard, send).run(respond)

    async def _handle(
        self,
        scope: _Scope,
        receive: _Receive,
        path: str,
        is_reloading: bool,
        guard: Guard | None,
        send: Send,
    ) -> None:
        header = partial(request_header, scope)
        writes = None
        if self._paths.reports_writes(scope["method"], path):
            writes = Writes()
            send = _reporting(send, writes)
        try:
            if self._paths.records(scope["method"], path, header):
                visit = self._create_visit(scope, path, is_reloading, guard)
                visit.writes = writes
                await self._record(scope, receive, send, visit)
                return
            if setting := self._paths.skipping_setting(scope["method"], path, header):
                send = _editing_headers(send, partial(mark_skipped, setting))
            if guard:
                guard.writes = writes
            with working_for(guard or writes):
                await self.app(scope, receive, send)
        finally:
            # The connection's next request can inherit this context.
            if writes:
                writes.is_over = True

    def _create_visit(
        self, scope: _Scope, path: str, is_reloading: bool, guard: Guard | None
    ) -> _Visit:
        observe_sessions()
        observe_workers()
        header = partial(request_header, scope)
        # Starlette's `TestClient` offers this extension.
        is_off = is_off_for_tests("http.response.debug" in (scope.get("extensions") or ()))
        recorder = OFFLINE if is_off and not has_our_headers(header) else self._recorder
        return _Visit(recorder, self._routes, self._is_followed, path, header, is_reloading, guard)

    async def _record(self, scope: _Scope, receive: _Receive, send: Send, visit: _Visit) -> None:
        visit.attach(self, scope, send)
        if visit.needs_start:
            await visit.start_async()
        try:
            with working_for(visit):
                await self.app(scope, receive, visit.send)
        finally:
            visit.close()

    async def _preflight(self, scope: _Scope, receive: _Receive, send: Send) -> None:
        requested = dict(scope["headers"]).get(_PREFLIGHT_HEADER, b"").decode("latin-1")
        scope["headers"] = [pair for pair in scope["headers"] if pair[0] != _PREFLIGHT_HEADER]
        if others := without_our_headers(requested):
            scope["headers"].append((_PREFLIGHT_HEADER, others.encode("latin-1")))
        await self.app(scope, receive, _editing_headers(send, allow_our_headers))


class _Visit(gateway.Visit):
    def attach(self, middleware: LiveMiddleware, scope: _Scope, send: Send) -> None:
        """Runs before the application. It keeps `scope`, where the router names the route."""
        self._is_outermost = is_outermost(middleware, scope)
        self._scope = scope
        self._send_message = send
        self._held_start: Message | None = None
        self._held_body = b""
        self._deadline: asyncio.TimerHandle | None = None
        if not self.is_refetch:
            return
        scope["headers"] = [pair for pair in scope["headers"] if pair[0] not in _CONDITIONS]
        if "session" in scope:
            warn_once(
                "refetches can renew and overwrite the session, because its middleware is outside "
                "LiveMiddleware; add LiveMiddleware last"
            )

    @property
    def root_path(self) -> str:
        return str(self._scope.get("root_path", ""))

    @property
    def is_outermost(self) -> bool:
        return self._is_outermost

    @property
    def user(self) -> str:
        return find_user(self._scope)

    async def send(self, message: Message) -> None:
        """Passes on a message of the application."""
        is_last = message["type"] in BODY_TYPES and not message.get("more_body")
        if message["type"] == START:
            await self._send_start(message)
            return
        if self._held_start and message["type"] == BODY:
            self._held_body += message.get("body", b"")
            if not is_last:
                return
            start = self._held_start
            headers, body = self.respond_with(
                start["status"], decode_headers(start), self._held_body
            )
            await self._send_message({**start, "headers": encode_headers(headers)})
            message = {**message, "body": body}
        elif self._held_start and message["type"] in BODY_TYPES:
            await self._send_headers(self._held_start)
        elif "body" in message:
            self.note_chunk(message["body"])
            message = {**message, "body": self.without_shared_user(message["body"])}
        if is_last:
            self.finish()
        await self._send_message(message)
        if is_last and self.takes_writes and self.id != PLACEHOLDER:
            loop = asyncio.get_running_loop()
            self._deadline = loop.call_later(_LATE_WRITES_WAIT_S, self._stop_waiting)

    def close(self) -> None:
        if self._deadline:
            self._deadline.cancel()
        super().close()

    def _stop_waiting(self) -> None:
        self.statements.has_unknown_writes = True
        self._warnings.add(
            f"a background task or dependency still ran {_LATE_WRITES_WAIT_S:g} s after the "
            "response, so its writes are unknown; pass that work to a job queue"
        )
        self.close()

    async def _send_start(self, message: Message) -> None:
        # The headers can be an iterator.
        message = {**message, "headers": list(message.get("headers", ()))}
        # Another framework can use these keys of the scope differently.
        with suppress(AttributeError, LookupError, TypeError):
            self.route = self.route or _route(self._scope)
        if getattr(self._scope.get("session"), "modified", False):
            self.has_written = True
        if self.needs_body(message["status"], decode_headers(message)):
            self._held_start = message
        else:
            await self._send_headers(message)

    async def _send_headers(self, start: Message) -> None:
        self._held_start = None
        headers = self.respond(start["status"], decode_headers(start))
        await self._send_message({**start, "headers": encode_headers(headers)})


def _editing_headers(send: Send, edit: Callable[[Headers], Headers]) -> Send:
    async def send_edited(message: Message) -> None:
        if message["type"] == START:
            message = {**message, "headers": encode_headers(edit(decode_headers(message)))}
        await send(message)

    return send_edited


def _reporting(send: Send, writes: Writes) -> Send:
    async def send_reported(message: Message) -> None:
        if message["type"] == START:
            headers = writes.report(message["status"], decode_headers(message))
            message = {**message, "headers": encode_headers(headers)}
        await send(message)

    return send_reported


def _application_root(scope: _Scope) -> str:
    """Returns the prefix that a proxy adds, without those of mounts."""
    return str(scope.get("app_root_path", scope.get("root_path", "")))


def _route_name(scope: _Scope) -> str | None:
    # Another framework can use these keys of the scope differently.
    with suppress(AttributeError, LookupError, TypeError):
        return gateway.route_name(_route(scope))
    return None


def _route(scope: _Scope) -> str | None:
    """Returns the pattern that Starlette's routers have matched, with the prefixes of mounts."""
    prefix = scope.get("root_path", "").removeprefix(_application_root(scope))
    mounts, router = _mounts(scope.get("router"), prefix)
    route = scope.get("route")
    # Newer versions of FastAPI keep the prefixes of `include_router` apart from the route.
    included = scope.get("fastapi", {}).get("effective_route_context")
    if route is not None and getattr(included, "original_route", None) is route:
        route = included.starlette_route or included
    # Older versions of Starlette name only the endpoint.
    candidates: list[Any] = [route, *getattr(router, "routes", ())]
    for candidate in candidates:
        if "endpoint" in scope and getattr(candidate, "endpoint", None) is scope["endpoint"]:
            return mounts + str(candidate.path)
    return f"{mounts}/{{path:path}}" if "app_root_path" in scope else None


def _mounts(router: Any, prefix: str) -> tuple[str, Any]:
    """Returns the pattern of the mounts that have matched `prefix`, and the innermost of them."""
    if not prefix:
        return "", router
    for mount in getattr(router, "routes", ()):
        is_mount = hasattr(mount, "routes") and hasattr(mount, "path_regex")
        if is_mount and (match := mount.path_regex.match(f"{prefix}/")):
            pattern, innermost = _mounts(mount, f"/{match['path']}".removesuffix("/"))
            return mount.path + pattern, innermost
    # The prefix itself can hold values.
    return "/{prefix}", None


async def _send_loader(scope: _Scope, send: Send) -> None:
    query = parse_qs(scope.get("query_string", b"").decode("latin-1"))
    headers, source = serve_loader(public_url(), query.get("v", [""])[0])
    await send({"type": START, "status": 200, "headers": encode_headers(list(headers.items()))})
    await send({"type": BODY, "body": source})
