"""Records the batches that a projection cannot apply, and applies them after a fix."""

from typing import NamedTuple

from corrections import CORRECTIONS
from projections import Projection
from psycopg import Connection, DataError, IntegrityError
from psycopg.errors import ProgramLimitExceeded
from tidings import AggregateDeleted, Event, EventLog, EventsTrimmed, NotFound

# The errors that an event's content causes, and would cause at every attempt.
BAD_EVENT = (KeyError, TypeError, ValueError, DataError, IntegrityError, ProgramLimitExceeded)

# An error can quote a whole payload.
ERROR_LEN_MAX = 300


class Batch(NamedTuple):
    """Identifies the events of one append."""

    name: str
    incarnation: int
    version: int

    def __str__(self) -> str:
        return f"{self.name} (incarnation {self.incarnation}, version {self.version})"


def apply_or_record(
    db: Connection, projection: Projection, batch: Batch, events: list[Event]
) -> bool:
    """Returns true if it has applied the batch."""
    error: str | None
    if first_failure(db, projection, batch.name):
        error = "waits for an earlier version"
    else:
        error = try_to_apply(db, projection, batch, events)
    if error:
        record(db, projection, batch, error)
    return error is None


def try_to_apply(
    db: Connection, projection: Projection, batch: Batch, events: list[Event]
) -> str | None:
    """Applies all the events, or none and returns the error. The caller has a transaction."""
    try:
        with db.transaction():  # a savepoint
            for event in CORRECTIONS.get(batch, events):
                projection.apply(db, batch.name, event)
    except BAD_EVENT as error:
        return repr(error)[:ERROR_LEN_MAX]
    return None


def record(db: Connection, projection: Projection, batch: Batch, error: str) -> None:
    db.execute(
        """insert into failures (projection, name, incarnation, version, error)
        values (%s, %s, %s, %s, %s) on conflict do nothing""",
        [projection.name, *batch, error],
    )


def first_failure(db: Connection, projection: Projection, name: str) -> int | None:
    """The ID of the aggregate's oldest failure."""
    query = "select min(id) from failures where projection = %s and name = %s"
    [(failure_id,)] = db.execute(query, [projection.name, name])
    return None if failure_id is None else int(failure_id)


def retry(db: Connection, log: EventLog, projection: Projection) -> None:
    """Tries each failure once, in order, including those that workers record meanwhile."""
    query = """select id, name, incarnation, version from failures
        where projection = %s and id > %s order by id limit 1"""
    failure_id = 0
    while row := db.execute(query, [projection.name, failure_id]).fetchone():
        failure_id = row[0]
        batch = Batch(*row[1:])
        events = CORRECTIONS[batch] if batch in CORRECTIONS else read_events(log, batch)
        if events is None:
            continue
        with db.transaction():
            lock = "select from checkpoints where projection = %s for update"
            db.execute(lock, [projection.name])
            if first_failure(db, projection, batch.name) != failure_id:
                continue
            if error := try_to_apply(db, projection, batch, events):
                db.execute("update failures set error = %s where id = %s", [error, failure_id])
            else:
                db.execute("delete from failures where id = %s", [failure_id])


def read_events(log: EventLog, batch: Batch) -> list[Event] | None:
    """Returns `None` if the log no longer has the batch."""
    if batch.version == 0:  # It stands for all that retention has removed from a type.
        return None
    try:
        page = log.read_page(batch.name, from_version=batch.version, to_version=batch.version)
    except AggregateDeleted, EventsTrimmed, NotFound:
        return None
    return page.batches[0].events if page.incarnation == batch.incarnation else None
