"""Takes the statements of a database layer that the recorder does not hook."""

from collections.abc import Mapping, Sequence

from . import portable
from .calls import classify, converter
from .context import current
from .recorder import PLACEHOLDER
from .rules import RULES
from .text import Kind
from .visit import Visit
from .writes import Writes, current_writes


def record(sql: str, params: Sequence[object] | Mapping[str, object] | None = None) -> None:
    """Adds a statement to the current request's recording. Outside one, it does nothing.

    Pass what you pass to `cursor.execute`. The connection must have the database and the settings
    of Tidings.
    """
    _note_outcome(sql)
    visit = current.get()
    if not isinstance(visit, Visit) or visit.id == PLACEHOLDER:
        return
    try:
        if visit.takes_writes:
            _add(visit, sql, params)
        elif _is_write(sql):
            visit.warn_of_late_write()
    except Exception as error:
        visit.note_lost_statement(error)


def _is_write(sql: str) -> bool:
    return any(part.kind is Kind.WRITE for part in classify(sql, portable.guess_vendor(sql)))


def _note_outcome(sql: str) -> None:
    """Such a write can fail or be rolled back unseen."""
    Writes.has_seen_driver = True
    if writes := current_writes():
        try:
            writes.is_uncertain |= _is_write(sql)
        except Exception:
            writes.is_uncertain = True


def _add(visit: Visit, sql: str, params: object) -> None:
    vendor = portable.guess_vendor(sql)
    parts = classify(sql, vendor)
    is_percent_style = portable.has_percent_placeholders(sql)
    for part in parts:
        if part.kind is Kind.READ and not visit.is_over:
            bind = portable.bind if len(parts) == 1 else None
            # An outline must not take Postgres's operator `#>` for a comment.
            read_vendor = "sqlite" if vendor == "mysql" and "`" not in sql else vendor
            convert = converter(part.sql, params, bind, is_percent_style)
            visit.statements.add(convert, read_vendor, {})
        elif part.kind is Kind.WRITE:
            visit.has_written = True
            if vendor == "mysql" and RULES["ambiguous_string"].search(part.sql):
                # What seems to follow it can be the content of a string.
                if part is parts[-1]:
                    visit.statements.add_write_target(part.sql, vendor, {})
                else:
                    visit.statements.note_loss()
                return
            text, _values = converter(part.sql, params, None)()
            visit.statements.add_write(text, vendor, {}, rows=None)
