"""Parses a page of events, of which one may have a payload that Python's parser rejects.

The log stores any JSON, but `json` gives up on deep nesting and on an integer of thousands of
digits. Such a payload becomes a string with its text, so that it cannot stop every reader.
"""

import json
import logging
import re
from collections.abc import Iterator
from functools import partial
from typing import Any

from .transport import Loads, ParseFloat

_TOKEN = re.compile(rb'"[^"\\]*(?:\\.[^"\\]*)*"|[\[\]{},:]')
_PAYLOAD_KEYS = (b'"data"', b'"meta"')
# A payload is tested at this depth, which exceeds its depth in a page.
_DEPTH_MARGIN = 16
_PARSER_LIMITS = (RecursionError, ValueError, ArithmeticError)


def parse_page(text: bytes, parse_float: ParseFloat | None) -> Any:
    loads = partial(json.loads, parse_float=parse_float)
    try:
        return loads(text)
    except json.JSONDecodeError:
        raise
    except _PARSER_LIMITS:
        pass
    parts = []
    copied_to = 0
    for start, end in _payload_ranges(text):
        parts += [text[copied_to:start], _parsable(text[start:end], loads)]
        copied_to = end
    return loads(b"".join([*parts, text[copied_to:]]))


def _parsable(payload: bytes, loads: Loads) -> bytes:
    try:
        loads(b"[" * _DEPTH_MARGIN + payload + b"]" * _DEPTH_MARGIN)
    except _PARSER_LIMITS as error:
        message = "cannot parse an event's payload (%s); it is a string with its JSON text instead"
        logging.getLogger("tidings").warning(message, type(error).__name__)
        return json.dumps(payload.decode()).encode()
    return payload


def _payload_ranges(text: bytes) -> Iterator[tuple[int, int]]:
    """Outside a payload, only an event has a member with one of those keys."""
    start = None
    depth = 0
    previous = b""
    for match in _TOKEN.finditer(text):
        token = match[0]
        if start is None:
            if token == b":" and previous in _PAYLOAD_KEYS:
                start = match.end()
        elif depth == 0 and token in (b",", b"}"):
            yield start, match.start()
            start = None
        elif token in (b"[", b"{"):
            depth += 1
        elif token in (b"]", b"}"):
            depth -= 1
        previous = token
