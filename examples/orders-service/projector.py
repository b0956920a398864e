"""Runs a projection in any number of workers.

Every write to a projection's tables happens while its row of `checkpoints` is locked. A step
commits with its checkpoint and its failures, so each batch is either applied once or recorded once.
"""

import logging
import os
import time
from datetime import UTC, datetime

import psycopg
from failures import Batch, apply_or_record, record
from projections import Projection
from psycopg import Connection, sql
from tidings import EventLog, Step, TidingsError

RETRY_DELAY_S = 1

logger = logging.getLogger("projector")


def connect() -> Connection:
    db = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True, connect_timeout=10)
    # Otherwise a worker that freezes within a step would keep the others waiting.
    db.execute("set idle_in_transaction_session_timeout = '30s'")
    return db


def work(log: EventLog, projection: Projection) -> None:
    """Follows the log for ever, through outages of Tidings and of the database."""
    while True:
        try:
            with connect() as db:
                follow(db, log, projection, until_caught_up=False)
        except (psycopg.Error, TidingsError) as error:
            if isinstance(error, TidingsError) and not error.is_transient:
                raise
            logger.warning("%s is waiting: %s", projection.name, error)
            time.sleep(RETRY_DELAY_S)


def follow(db: Connection, log: EventLog, projection: Projection, until_caught_up: bool) -> None:
    while True:
        checkpoint = load_checkpoint(db, projection)
        with log.project(projection.scope, checkpoint, warn_omitted=False) as steps:
            for step in steps:
                if not commit(db, projection, step):
                    break
                if until_caught_up and step.is_caught_up:
                    return


def commit(db: Connection, projection: Projection, step: Step) -> bool:
    """Returns false, and changes nothing, if another worker has moved the checkpoint."""
    with db.transaction():
        moved = db.execute(
            "update checkpoints set position = %s where projection = %s and position = %s",
            [step.checkpoint, projection.name, step.previous],
        )
        if moved.rowcount == 0:
            return False
        failed = apply_step(db, projection, step)
    for batch in failed:
        logger.error("%s has not applied %s", projection.name, batch)
    return True


def apply_step(db: Connection, projection: Projection, step: Step) -> list[Batch]:
    """Returns the batches that it has recorded as failures."""
    failed = []
    # A sum lacks the events that were removed before it read them. A mirror does not need them.
    for omitted in [] if projection.remove else step.omitted:
        batch = Batch(omitted.name, omitted.incarnation, omitted.from_version)
        record(db, projection, batch, f"removed from the log, up to version {omitted.to_version}")
        failed.append(batch)
    for entry in step.entries:
        if entry.version is not None and entry.op == "write":
            batch = Batch(entry.name, entry.incarnation, entry.version)
            if not apply_or_record(db, projection, batch, entry.events):
                failed.append(batch)
        elif entry.op == "delete" and projection.remove:
            projection.remove(db, entry.name)
            forget = "delete from failures where projection = %s and name = %s"
            db.execute(forget, [projection.name, entry.name])
    return failed


def reset(db: Connection, projection: Projection) -> None:
    """Empties the read model, and moves its checkpoint to the beginning of the log."""
    with db.transaction():
        db.execute("update checkpoints set position = '' where projection = %s", [projection.name])
        db.execute("delete from failures where projection = %s", [projection.name])
        db.execute(sql.SQL("truncate {}").format(sql.Identifier(projection.name)))


def load_checkpoint(db: Connection, projection: Projection) -> str:
    query = "select position from checkpoints where projection = %s"
    row = db.execute(query, [projection.name]).fetchone()
    if row is None:
        raise LookupError(f"`checkpoints` has no row for {projection.name}; run its SQL file")
    return str(row[0])


def lag_seconds(log: EventLog, scope: str, checkpoint: str) -> float:
    """The age of the oldest change after `checkpoint`, in a scope that covers every shard."""
    now = datetime.now(UTC)
    oldest = now
    cursors = checkpoint.split(",")
    shard_count = len(log.list_page(limit=1).position.split(","))
    for shard in range(shard_count):
        since: str | None = cursors[shard] if checkpoint else ""
        while since is not None:
            page = log.read_log(f"{scope};shard={shard}", since, limit=1)
            if page.entries:
                oldest = min(oldest, page.entries[0].at)
                break
            since = page.next
    return (now - oldest).total_seconds()
