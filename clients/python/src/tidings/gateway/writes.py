"""Adds `Tidings-Wrote: 0` to the response of an ASGI or WSGI application."""

from http import HTTPStatus

from ..recording.visit import WROTE_HEADER
from ..recording.writes import WriteTracker
from .engines import has_run_statement
from .visit import Headers, append_header, header


def report_no_write(writes: WriteTracker, status: int, headers: Headers) -> Headers:
    """Returns the headers to send. A body without a length can still run statements."""
    is_complete = status == HTTPStatus.NO_CONTENT or header(headers, "content-length")
    if not (200 <= status < 300 and is_complete) or header(headers, WROTE_HEADER.lower()):
        return headers
    if not (has_run_statement.is_set() and writes.has_written_nothing):
        return headers
    headers = append_header(headers, "Access-Control-Expose-Headers", WROTE_HEADER)
    return [*headers, (WROTE_HEADER, "0")]
