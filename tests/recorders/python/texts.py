"""The raw SQL, the HTML and the effects that all applications in Python share."""

import os
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path

LITERAL_WRITES = [
    "update counters set label = 'hunter2' /* hunter2 */ where id <= 70002",
    "update counters set label = 'hunter2' /* hunter2 */ where id <= 70003",
    "delete from counters where id = 0",
]
COMMITTED_WRITE = "update counters set views = views where id <= 70002"
UNDONE_WRITES = ["update counters set label = ''", "delete from counters"]
FAILING_WRITE = "insert into visits values (1, '')"
REPORT = "<!doctype html><html><body>{name}</body></html>"
LATE_WRITE = "delete from counters where id = 0"
FIRST_TEAM = 70_001


def own_statements(encoded: str) -> set[str]:
    sql = bytes.fromhex(encoded).decode()
    return {sql.replace("NUMBER", str(number)) for number in range(1, 1006)}


def receive_effect() -> None:
    with Path(os.environ["TMPDIR"], "effects").open("a") as file:
        file.write("received\n")


def start_worker() -> None:
    # Any other kind of process would import the application, and so start its server.
    with ProcessPoolExecutor(1, get_context("fork")) as pool:
        pool.submit(receive_effect).result()
