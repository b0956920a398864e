"""The raw SQL and the HTML that all applications in Python share."""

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


def own_statements(encoded: str) -> set[str]:
    sql = bytes.fromhex(encoded).decode()
    return {sql.replace("NUMBER", str(number)) for number in range(1, 1006)}
