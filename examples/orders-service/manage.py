"""The commands of the orders service. It reads DATABASE_URL, TIDINGS_URL and TIDINGS_TOKEN.

work PROJECTION         follow the log
catch-up PROJECTION     follow it until no change is left
rebuild PROJECTION      empty the read model, and catch up
status PROJECTION       print the lag and the failures; exit with 1 if they need attention
retry PROJECTION        apply the failures again, and print the status
register TENANT ID NAME EMAIL
change-email TENANT ID EMAIL
erase TENANT ID
repeat-erasures         after a restore of the log
"""

import logging
import sys

import customers
import failures
import projector
from projections import PROJECTIONS, Projection
from psycopg import Connection
from tidings import Client, EventLog, TidingsError

LAG_MAX_S = 60


def run(log: EventLog, arguments: list[str]) -> None:
    match arguments:
        case ["work", name]:
            projection = find(name)
            print(f"Running {name}", flush=True)
            projector.work(log, projection)
        case ["catch-up" | "rebuild" as command, name]:
            db = projector.connect()
            if command == "rebuild":
                projector.reset(db, find(name))
            projector.follow(db, log, find(name), until_caught_up=True)
        case ["status" | "retry" as command, name]:
            db = projector.connect()
            if command == "retry":
                failures.retry(db, log, find(name))
            sys.exit(0 if print_status(db, log, find(name)) else 1)
        case ["register", tenant, customer_id, name, email]:
            customers.register(log, tenant, customer_id, name, email)
        case ["change-email", tenant, customer_id, email]:
            customers.change_email(log, tenant, customer_id, email)
        case ["erase", tenant, customer_id]:
            customers.erase(projector.connect(), log, tenant, customer_id)
        case ["repeat-erasures"]:
            customers.repeat_erasures(projector.connect(), log)
        case _:
            sys.exit(__doc__)


def find(name: str) -> Projection:
    by_name = {projection.name: projection for projection in PROJECTIONS}
    if name not in by_name:
        sys.exit(f"unknown projection {name!r}; expected one of {', '.join(by_name)}")
    return by_name[name]


def print_status(db: Connection, log: EventLog, projection: Projection) -> bool:
    """Returns true if the projection is healthy."""
    checkpoint = projector.load_checkpoint(db, projection)
    lag_s = projector.lag_seconds(log, projection.scope, checkpoint)
    query = """select name, incarnation, version, error from failures
        where projection = %s order by id"""
    rows = db.execute(query, [projection.name]).fetchall()
    print(f"{projection.name}: {lag_s:.0f} s behind, {len(rows)} not applied")
    for name, incarnation, version, error in rows:
        print(f"  {failures.Batch(name, incarnation, version)}: {error}")
    return lag_s <= LAG_MAX_S and not rows


if __name__ == "__main__":
    logging.basicConfig(format="%(levelname)s: %(message)s")
    try:
        with Client() as client:
            run(client.events, sys.argv[1:])
    except (TidingsError, customers.EmailTaken) as error:
        sys.exit(f"{type(error).__name__}: {error}")
