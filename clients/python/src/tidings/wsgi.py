"""Makes the pages and endpoints of a WSGI application live, such as Flask's."""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any
from urllib.parse import parse_qs
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from .gateway import visit as gateway
from .gateway.engines import engine_filter
from .gateway.flask import find_user, is_outermost, observe_flask
from .gateway.helpers import follow, is_loader_path, is_refetch, script_tag
from .gateway.routes import Routes
from .gateway.visit import Headers, allow_our_headers, remove_tag, without_our_headers
from .recording.configuration import configured_recorder, public_url
from .recording.context import propagate_to_threads, working_for
from .recording.reload import mark_reload
from .recording.script import serve_loader

__all__ = ["LiveMiddleware", "follow", "is_refetch", "script_tag"]

_PREFLIGHT_HEADER = "HTTP_ACCESS_CONTROL_REQUEST_HEADERS"
_CONDITIONS = ("HTTP_IF_NONE_MATCH", "HTTP_IF_MODIFIED_SINCE")


class LiveMiddleware:
    """Records what GET requests read through SQLAlchemy. It belongs outside other middleware."""

    def __init__(self, app: WSGIApplication, engine: Any = None) -> None:
        """`engine` is an engine, several, or Flask-SQLAlchemy's object. Without it, all count."""
        self.app = app
        self._create_visit = partial(_Visit, configured_recorder(), Routes(), engine_filter(engine))
        observe_flask()
        propagate_to_threads()

    def __call__(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        method = environ["REQUEST_METHOD"]
        if method == "OPTIONS":
            return self._preflight(environ, start_response)
        if method == "GET" and is_loader_path(environ.get("PATH_INFO", "")):
            query = parse_qs(environ.get("QUERY_STRING", ""))
            headers, source = serve_loader(public_url(), query.get("v", [""])[0])
            start_response("200 OK", list(headers.items()))
            return [source]
        # The statements of a mounted application or a subrequest belong to the outer request.
        if method != "GET" or gateway.current_visit():
            return self.app(environ, start_response)
        return self._record(environ, start_response)

    def _record(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        is_reload = mark_reload(environ)
        visit = self._create_visit(
            _text(environ.get("PATH_INFO", "")),
            accepts_html="text/html" in environ.get("HTTP_ACCEPT", ""),
            is_refetch=environ.get("HTTP_TIDINGS_REFETCH") == "1",
            is_reload=is_reload,
            is_requested=environ.get("HTTP_TIDINGS_RECORD") == "1",
        )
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

        def start_allowing(status: str, headers: Headers, *error: Any) -> Callable[[bytes], object]:
            return start_response(status, allow_our_headers(headers), *error)

        return self.app(environ, start_allowing)


class _Visit(gateway.Visit):
    def attach(
        self, middleware: LiveMiddleware, environ: WSGIEnvironment, start_response: StartResponse
    ) -> None:
        """Runs before the application."""
        self._middleware = middleware
        self._environ = environ
        self.is_htmx = "HTTP_HX_REQUEST" in environ
        self._start_response = start_response
        self._has_returned = False
        self._has_responded = False
        self._error_start: tuple[str, Headers] | None = None
        self._error_chunks: list[bytes] = []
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
        return "" if self.may_fill_cache else find_user()

    def start_response(
        self, status: str, headers: Headers, *error: Any
    ) -> Callable[[bytes], object]:
        """Takes the application's status and headers."""
        self._has_responded = True
        headers = self.respond(int(status[:3]), headers)
        if self.is_over and self.has_tag and not self._has_returned and not any(error):
            self._error_start = (status, headers)
            return self._error_chunks.append
        self._error_start = None
        return self._start_response(status, headers, *error)

    def wrap_body(self, body: Iterable[bytes]) -> Iterable[bytes]:
        """Takes what the application has returned."""
        self._has_returned = True
        if self._error_start:
            status, headers = self._error_start
            try:
                content = b"".join([*self._error_chunks, *body])
            finally:
                _close(body)
            headers, content = remove_tag(headers, content)
            self._start_response(status, headers)
            return [content]
        if self._has_responded and not self._runs_code(body):
            self.finish()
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
            return self._visit.record_stream(map(self._visit.without_shared_user, self._body))

    def close(self) -> None:
        self._visit.is_over = True
        with working_for(self._visit):
            _close(self._body)


def _close(body: Iterable[bytes]) -> None:
    if hasattr(body, "close"):
        body.close()


def _text(path: str) -> str:
    """WSGI gives each byte of a path as one character."""
    return path.encode("latin-1", errors="replace").decode(errors="replace")
