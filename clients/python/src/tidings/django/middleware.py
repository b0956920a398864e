"""The middleware that records the statements of GET requests and of reads by POST."""

from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Any

from asgiref.sync import iscoroutinefunction, markcoroutinefunction, sync_to_async
from django.conf import settings
from django.utils.cache import patch_vary_headers

from ..recording.configuration import configured_recorder, is_off_for_tests
from ..recording.content import Content
from ..recording.context import propagate_to_threads, working_for
from ..recording.guard import RECORDER_HEADER, Guard
from ..recording.hooks import imported
from ..recording.paths import SKIPPED_HEADER, Paths
from ..recording.recorder import OFFLINE, warn_once
from ..recording.reload import mark_reload
from ..recording.spare_cookie import use_spare_cookies
from ..recording.user import is_shareable
from ..recording.visit import (
    REQUEST_HEADERS,
    RESPONSE_HEADER,
    ROTATED_HEADER,
    has_our_headers,
    wsgi_header,
)
from ..recording.workers import observe_workers
from ..recording.writes import WROTE_HEADER, Writes
from . import refetch
from .caches import observe_caches
from .configuration import setting
from .database import observe_statements
from .guard import guard_response, observe_exceptions
from .script import loader_path, loader_response, remove_tag, remove_user, response_content
from .visit import Visit, current_visit, is_outermost, route_name
from .writes import has_changed_session, observe_session, observe_session_store


class LiveMiddleware:
    """Makes each page that has `{% tidings_script %}` live. It belongs first in `MIDDLEWARE`."""

    sync_capable = True
    async_capable = True

    def __init__(self, get_response: Callable[[Any], Any]) -> None:
        self._get_response = get_response
        self._recorder = configured_recorder(setting)
        self._pages: dict[str | None, Content] = {}
        self._paths = Paths(
            getattr(settings, "TIDINGS_ROUTES", None), getattr(settings, "TIDINGS_POST_READS", None)
        )
        self._is_async = iscoroutinefunction(get_response)
        # Django would call a plain function in a thread, even for requests that are not recorded.
        self.process_view = _start_async if self._is_async else _start
        if self._is_async:
            markcoroutinefunction(self)
        observe_statements()
        observe_caches()
        observe_exceptions()
        propagate_to_threads()

    def __call__(self, request: Any) -> Any:
        if self._is_async:
            return self._call_async(request)
        if request.path == loader_path():
            return loader_response(request)
        visit, guard = self._begin(request)
        writes = self._watch_writes(request, visit or guard)
        with working_for(visit or guard or writes):
            response = self._get_response(request)
        return _complete(request, response, visit, guard, writes)

    async def _call_async(self, request: Any) -> Any:
        if request.path == loader_path():
            return loader_response(request)
        visit, guard = self._begin(request)
        writes = self._watch_writes(request, visit or guard)
        with working_for(visit or guard or writes):
            response = await self._get_response(request)
        return _complete(request, response, visit, guard, writes)

    def _watch_writes(self, request: Any, owner: Visit | Guard | None) -> Writes | None:
        if not self._paths.reports_writes(request.method, request.path_info):
            return None
        observe_workers()
        writes = Writes()
        if owner:
            owner.writes = writes
        return writes

    def _begin(self, request: Any) -> tuple[Visit | None, Guard | None]:
        if use_spare_cookies(request.META):
            vars(request).pop("COOKIES", None)
        header = partial(wsgi_header, request.META)
        method, path = request.method, request.path_info
        request._tidings_is_listed = self._paths.records(method, path, header)
        if not request._tidings_is_listed:
            request._tidings_skipped = self._paths.skipping_setting(method, path, header)
            return None, self._guard(request)
        # Django's test runner creates the outbox.
        is_off = is_off_for_tests(hasattr(imported("django.core.mail"), "outbox"), setting)
        is_offline = is_off and not has_our_headers(header)
        observe_workers()
        observe_session_store()
        is_reload = request.method == "GET" and mark_reload(request.META, request.path)
        recorder = OFFLINE if is_offline else self._recorder
        guard = self._guard(request, is_reload)
        visit = Visit(request, recorder, self._pages, guard)
        if visit.is_refetch:
            refetch.prepare(request, is_reload)
        return visit, guard

    def _guard(self, request: Any, is_reload: bool = False) -> Guard | None:
        header = partial(wsgi_header, request.META)
        if not self._paths.guards(request.method, request.path_info, header):
            return None
        observe_workers()
        guard = Guard(self._recorder, header, is_reload)
        guard.route = partial(route_name, request)
        return guard


def _start(*_view: Any) -> None:
    """Starts before the view's transaction, and before it reads a cache."""
    if visit := current_visit():
        observe_session(visit)
        visit.start()


async def _start_async(*_view: Any) -> None:
    if visit := current_visit():
        observe_session(visit)
    if visit and visit.needs_start():
        await sync_to_async(visit.start)()


def _complete(
    request: Any, response: Any, visit: Visit | None, guard: Guard | None, writes: Writes | None
) -> Any:
    try:
        if writes:
            _report_writes(response, writes)
        _annotate(request, response, visit)
    except Exception as error:
        # A page whose recording is never sent refetches. The message could quote a parameter.
        warn_once(f"a response was not recorded because of {type(error).__name__}")
    if guard:
        guard_response(response, guard, is_outermost())
    return response


def _report_writes(response: Any, writes: Writes) -> None:
    wrote = writes.finish(response.status_code, not response.streaming)
    # A proxied response can report the writes of its origin.
    if wrote == "1" or wrote and not response.has_header(WROTE_HEADER):
        response[WROTE_HEADER] = wrote
        _append(response, "Access-Control-Expose-Headers", WROTE_HEADER)


def _annotate(request: Any, response: Any, visit: Visit | None) -> None:
    if visit is None:
        if request.method == "OPTIONS" and response.has_header("Access-Control-Allow-Origin"):
            _append(response, "Access-Control-Allow-Headers", ", ".join(REQUEST_HEADERS))
        if excluding_setting := getattr(request, "_tidings_skipped", None):
            response[SKIPPED_HEADER] = excluding_setting
            _append(response, "Access-Control-Expose-Headers", SKIPPED_HEADER)
        return
    if request.META.get("HTTP_TIDINGS_REFETCH") == "1":
        response[RECORDER_HEADER] = "1"
    # A refetch must lack the user if its first view does.
    is_public = is_shareable(response.get("Cache-Control", ""))
    visit.compare_session(response.status_code)
    if visit.is_refetch:
        refetch.complete(request, response)
        if rotated := visit.session_changes.rotated:
            response[ROTATED_HEADER] = rotated
    if not 200 <= response.status_code < 300:
        visit.is_over = True
        if visit.has_tag:
            remove_tag(response)
        return
    if not visit.has_tag or is_public:
        remove_user(response)
    if not (visit.has_tag or response.streaming):
        visit.body_content = response_content(response)
    if visit.is_live:
        if not visit.is_from_page_cache:
            visit.start()
        response[RESPONSE_HEADER] = visit.response_id
        if visit.reports_write or has_changed_session(visit):
            response[WROTE_HEADER] = "1"
        _append(response, "Access-Control-Expose-Headers", RESPONSE_HEADER)
        patch_vary_headers(response, REQUEST_HEADERS)
    if visit.has_tag:
        visit.check_final_policy(response)
    visit.await_close(response)
    if _is_still_rendering(response, visit):
        visit.is_html = "html" in response.get("Content-Type", "")
        chunks = response.streaming_content
        response.streaming_content = (
            _record_async_stream(chunks, visit)
            if response.is_async
            else visit.record_stream(chunks)
        )
    else:
        visit.finish()


def _append(response: Any, header: str, value: str) -> None:
    response[header] = f"{response[header]}, {value}" if response.get(header) else value


def _is_still_rendering(response: Any, visit: Visit) -> bool:
    # Wrapping a file would keep the web server from sending it directly.
    if not response.streaming or getattr(response, "file_to_stream", None) is not None:
        return False
    return visit.is_live or "html" in response.get("Content-Type", "")


async def _record_async_stream(chunks: AsyncIterator[bytes], visit: Visit) -> AsyncIterator[bytes]:
    try:
        while True:
            with working_for(visit):
                chunk = await anext(chunks, None)
            if chunk is None:
                break
            visit.note_chunk(chunk)
            yield chunk
        visit.finish()
    finally:
        visit.is_over = True
