"""What the server's metrics say about its reads."""

import re
from collections import Counter


def counters(app):
    text = app.http.get(f"{app.admin}/metrics").text
    found = re.findall(r"\ntidings_queries_(\w+)_total (\d+)", text)
    return Counter({name: int(value) for name, value in found})


def reads(app):
    """Counts reads of results, less the periodic checks. Compare it only with an upper bound."""
    totals = counters(app)
    return totals["reads"] - totals["checks"]


def assert_no_repairs(app):
    assert counters(app)["repairs"] == 0, app.log()
