"""Encodes JSON in which a `Decimal` is a number with all its digits."""

import json
from decimal import Decimal
from uuid import uuid4


def encode_json(value: object) -> bytes:
    """Its bytes must stay the same, since the server compares those of a repeated request."""
    # `json` cannot write a number's own text, so it writes a marked string, which we unquote.
    mark = uuid4().hex

    def mark_decimal(other: object) -> str:
        if not isinstance(other, Decimal):
            raise TypeError(f"an object of type {type(other).__name__} is not JSON serializable")
        if not other.is_finite():
            raise ValueError(f"JSON has no number {other}")
        return f"{mark}{other}"

    text = json.dumps(
        value, default=mark_decimal, ensure_ascii=False, separators=(",", ":"), allow_nan=False
    )
    first, *marked = text.split(f'"{mark}')
    return "".join([first, *(rest.replace('"', "", 1) for rest in marked)]).encode()
