"""The events that every projection applies in place of a bad batch."""

from tidings import Event

# By the batch's aggregate, incarnation and version. An empty list ignores the batch.
CORRECTIONS: dict[tuple[str, int, int], list[Event]] = {}
