"""What the server's metrics say about its reads."""

import re
from collections import Counter


def counters(app):
    text = app.metrics()
    found = re.findall(r"\ntidings_queries_(\w+)_total (\d+)", text)
    return Counter({name: int(value) for name, value in found})


def reads(app):
    """Those for queries and for recorded pages."""
    found = re.findall(r"\ntidings_(?:queries|recordings)_reads_total (\d+)", app.metrics())
    return sum(map(int, found))


def assert_no_repairs(app):
    totals = counters(app)
    assert (totals["repairs"], totals["untraced"]) == (0, 0), app.log()
