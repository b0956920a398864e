"""Cursors, which are `EPOCH:SEQUENCE`, and positions, which join one cursor per shard."""


def split_cursor(cursor: str) -> tuple[str, int]:
    """Returns the epoch and the sequence number."""
    epoch, _, sequence = cursor.partition(":")
    if not epoch or not sequence.isdecimal():
        raise ValueError(f"expected a cursor EPOCH:SEQUENCE, found {cursor!r}")
    return epoch, int(sequence)


def covers(cursor: str, other: str) -> bool:
    """True if `other` is in the same epoch as `cursor`, and not after it."""
    epoch, sequence = split_cursor(cursor)
    other_epoch, other_sequence = split_cursor(other)
    return epoch == other_epoch and other_sequence <= sequence


def split_position(position: str | None) -> list[str]:
    """Returns the cursors, with an empty string for a shard that has none."""
    position = (position or "").strip()
    cursors = position.split(",") if position else []
    for cursor in filter(None, cursors):
        split_cursor(cursor)
    return cursors


def fit_to_shards(cursors: list[str], shards: int) -> list[str]:
    """Returns one cursor per shard. Rejects a position from another scope or another log."""
    if len(cursors) not in (0, shards):
        raise ValueError(
            f"the position has {len(cursors)} cursor(s), but the scope covers {shards} shard(s)"
        )
    return cursors or [""] * shards
