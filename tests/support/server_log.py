"""The check that every fixture runs on the log of a server that has stopped."""

import re
from pathlib import Path

REPAIR = "repaired a result that differed from the database"
PROBLEM = re.compile(r'\dZ +(WARN|ERROR) |"level":"(WARN|ERROR)"|panicked at')
TOLERATED_FILE = Path(__file__).resolve().parents[1] / "testkit/tolerated-warnings.txt"
TOLERATED = re.findall(r"^[^#\n].*", TOLERATED_FILE.read_text(), re.MULTILINE)


def assert_quiet(log, expected=()):
    """Fails on a warning, error or panic whose line contains none of the `expected` texts.

    A repair can hide a missed change, so only a text that includes `REPAIR` allows one.
    """

    def is_allowed(line):
        texts = [text for text in [*expected, *TOLERATED] if REPAIR in text or REPAIR not in line]
        return any(text in line for text in texts)

    lines = [line for line in log.splitlines() if PROBLEM.search(line) and not is_allowed(line)]
    assert not lines, "unexpected in the server's log:\n" + "\n".join(lines)
