"""Makes the pages and endpoints of a WSGI application live, such as Flask's."""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any
from urllib.parse import parse_qs
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from .gateway import visit as gateway
from .gateway.engines import engine_filter
from .gateway.flask import find_user, is_outermost, is_testing, observe_flask
from .gateway.flask_caching import is_in_cached_function
from .gateway.guard import WsgiResponse
from .gateway.helpers import follow, is_loader_path, is_refetch, script_tag
from .gateway.routes import Routes
from .gateway.visit import allow_our_headers, mark_skipped, without_our_headers
from .gateway.writes import Writes
from .recording.configuration import configured_recorder, is_off_for_tests, public_url
from .recording.context import propagate_to_threads, working_for
from .recording.guard import Guard, Headers
from .recording.manual import record
from .recording.paths import Paths
from .recording.recorder import OFFLINE
from .recording.reload import mark_reload
from .recording.script import serve_loader
from .recording.spare_cookie import use_spare_cookies
from .recording.visit import has_our_headers, wsgi_header
from .recording.workers import observe_workers

__all__ = ["LiveMiddleware", "follow", "is_refetch", "record", "script_tag"]

_PREFLIGHT_HEADER = "HTTP_ACCESS_CONTROL_REQUEST_HEADERS"
_CONDITIONS = ("HTTP_IF_NONE_MATCH", "HTTP_IF_MODIFIED_SINCE")


class LiveMiddleware:
    """Records what requests read through SQLAlchemy. It belongs outside other middleware."""

    def __init__(
        self,
        app: WSGIApplication,
        engine: Any = None,
        *,
        routes: Iterable[str] | None = None,
        post_reads: Iterable[str] | None = None,
    ) -> None:
        """`engine` is an engine, several, or Flask-SQLAlchemy's object. Without it, all count.

        `routes` restricts recording to these paths, where `*` matches any text.
        `post_reads` lists those whose POST can be recorded, such as `/graphql`.
        """
        self.app = app
        self._paths = Paths(routes, post_reads)
        self._recorder = configured_recorder()
        self._routes = Routes()
        self._is_followed = engine_filter(engine)
        observe_flask()
        propagate_to_threads()

    def __call__(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        use_spare_cookies(environ)
        method = environ["REQUEST_METHOD"]
        if method == "OPTIONS":
            return self._preflight(environ, start_response)
        if method == "GET" and is_loader_path(environ.get("PATH_INFO", "")):
            query = parse_qs(environ.get("QUERY_STRING", ""))
            headers, source = serve_loader(public_url(), query.get("v", [""])[0])
            start_response("200 OK", list(headers.items()))
            return [source]
        if gateway.is_nested():
            return self.app(environ, start_response)
        header = partial(wsgi_header, environ)
        path = _text(environ.get("PATH_INFO", ""))
        full_path = _text(environ.get("SCRIPT_NAME", "")) + path
        is_recorded = self._paths.records(method, path, header)
        is_reload = is_recorded and method == "GET" and mark_reload(environ, full_path)
        if not self._paths.guards(method, path, header):
            return self._handle(environ, path, False, None, start_response)
        observe_workers()
        guard = Guard(self._recorder, header, is_reload)
        respond = partial(self._handle, environ, path, is_reload, guard)
        return WsgiResponse(guard, start_response).run(respond)

    def _handle(
        self,
        environ: WSGIEnvironment,
        path: str,
        is_reload: bool,
        guard: Guard | None,
        start_response: StartResponse,
    ) -> Iterable[bytes]:
        header = partial(wsgi_header, environ)
        method = environ["REQUEST_METHOD"]
        writes = None
        if self._paths.reports_writes(method, path):
            writes = Writes()
            start_response = _reporting(start_response, writes)
        if not self._paths.records(method, path, header):
            if setting := self._paths.skipping_setting(method, path, header):
                start_response = _editing_headers(start_response, partial(mark_skipped, setting))
            if guard:
                guard.writes = writes
            with working_for(guard or writes):
                return self.app(environ, start_response)
        observe_workers()
        is_off = is_off_for_tests(is_testing(self.app)) and not has_our_headers(header)
        recorder = OFFLINE if is_off else self._recorder
        visit = _Visit(recorder, self._routes, self._is_followed, path, header, is_reload, guard)
        visit.writes = writes
        visit.attach(self, environ, start_response)
        if visit.needs_start:
            visit.start()
        try:
            with working_for(visit):
                return visit.wrap_body(self.app(environ, visit.start_response))
        except BaseException:
            visit.is_over = True
            raise

    def _preflight(
        self, environ: WSGIEnvironment, start_response: StartResponse
    ) -> Iterable[bytes]:
        if others := without_our_headers(environ.pop(_PREFLIGHT_HEADER, "")):
            environ[_PREFLIGHT_HEADER] = others
        return self.app(environ, _editing_headers(start_response, allow_our_headers))


class _Visit(gateway.Visit):
    def attach(
        self, middleware: LiveMiddleware, environ: WSGIEnvironment, start_response: StartResponse
    ) -> None:
        """Runs before the application."""
        self._middleware = middleware
        self._environ = environ
        self._start_response = start_response
        self._has_returned = False
        self._has_responded = False
        self._held_start: tuple[str, Headers] | None = None
        self._held_chunks: list[bytes] = []
        if self.is_refetch:
            for name in _CONDITIONS:
                environ.pop(name, None)

    @property
    def root_path(self) -> str:
        return _text(self._environ.get("SCRIPT_NAME", ""))

    @property
    def nonce(self) -> str:
        """That of Flask-Talisman."""
        return str(getattr(self._environ.get("werkzeug.request"), "csp_nonce", None) or "")

    @property
    def is_outermost(self) -> bool:
        return is_outermost(self._middleware)

    @property
    def user(self) -> str:
        return "" if self.may_fill_cache or is_in_cached_function() else find_user()

    def start_response(
        self, status: str, headers: Headers, *error: Any
    ) -> Callable[[bytes], object]:
        """Takes the application's status and headers."""
        self._has_responded = True
        if not (self._has_returned or any(error)) and self.needs_body(int(status[:3]), headers):
            self._held_start = (status, headers)
            return self._held_chunks.append
        self._held_start = None
        return self._start_response(status, self.respond(int(status[:3]), headers), *error)

    def wrap_body(self, body: Iterable[bytes]) -> Iterable[bytes]:
        """Takes what the application has returned."""
        self._has_returned = True
        if self._held_start:
            status, headers = self._held_start
            try:
                content = b"".join([*self._held_chunks, *body])
            finally:
                _close(body)
            headers, content = self.respond_with(int(status[:3]), headers, content)
            self.finish()
            self.close()
            self._start_response(status, headers)
            return [content]
        if self._has_responded and not self._runs_code(body):
            if isinstance(body, list | tuple) and body:
                self.note_chunk(body[0])
            self.finish()
            self.close()
        return body if self.is_over else _Stream(self, body)

    def _runs_code(self, body: Iterable[bytes]) -> bool:
        # Wrapping a file would keep the web server from sending it directly.
        file_wrapper = self._environ.get("wsgi.file_wrapper")
        is_file = type(body) is file_wrapper or hasattr(body, "fileno")
        return not (is_file or isinstance(body, list | tuple))


class _Stream:
    """A body that can run statements. Unlike a generator, it can be closed before it starts."""

    def __init__(self, visit: _Visit, body: Iterable[bytes]) -> None:
        self._visit = visit
        self._body = body

    def __iter__(self) -> Iterator[bytes]:
        with working_for(self._visit):
            chunks = map(self._visit.without_shared_user, self._body)
        yield from self._visit.record_stream(chunks)

    def close(self) -> None:
        self._visit.is_over = True
        try:
            with working_for(self._visit):
                _close(self._body)
        finally:
            self._visit.close()

    def __del__(self) -> None:
        # Some middleware never calls `close`.
        self._visit.close()


def _editing_headers(
    start_response: StartResponse, edit: Callable[[Headers], Headers]
) -> Callable[..., Any]:
    def start_edited(status: str, headers: Headers, *error: Any) -> Callable[[bytes], object]:
        return start_response(status, edit(headers), *error)

    return start_edited


def _reporting(start_response: StartResponse, writes: Writes) -> Callable[..., Any]:
    def start_reported(status: str, headers: Headers, *error: Any) -> Callable[[bytes], object]:
        return start_response(status, writes.report(int(status[:3]), headers), *error)

    return start_reported


def _close(body: Iterable[bytes]) -> None:
    if hasattr(body, "close"):
        body.close()


def _text(path: str) -> str:
    """WSGI gives each byte of a path as one character."""
    return path.encode("latin-1", errors="replace").decode(errors="replace")
