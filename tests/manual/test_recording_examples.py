"""Makes each write in the reference on recorded statements, and checks whether it refetches."""

import re
from datetime import UTC, datetime

from live import only
from test_manual import ROOT
from test_recorded_statements import Site

PAGE = (ROOT / "docs/reference/recordings.md").read_text()
SCHEMA = """
create table issues (id int primary key, team int, priority int, title text, published timestamp);
"""
ROW = re.compile(r"^\| (\d) \| (\d) \| (\d) \| ([\w ]+) \| ([\d-]+) \|$", re.MULTILINE)
EXAMPLE = re.compile(r"```sql\n(.+)\n```\n\n\| Write \| Refetches \|\n((?:\|.+\n)+)")
WRITE = re.compile(r"^\| `(.+?)` \| (Yes|No)", re.MULTILINE)


@only("sqlite")
def test_each_write_refetches_as_stated(app):
    site = Site(app, schema=SCHEMA)
    rows = ", ".join(map(repr, ROW.findall(PAGE)))
    examples = EXAMPLE.findall(PAGE)
    assert len(examples) == PAGE.count("| Write | Refetches |") > 0
    for sql, table in examples:
        statement = recorded(site, sql)
        for write, refetches in WRITE.findall(table):
            app.sql(f"delete from issues; insert into issues values {rows}")
            if refetches == "Yes":
                site.check(statement, loud=write)
            else:
                site.check(statement, quiet=[write], loud="delete from issues")


def recorded(site, sql):
    """The page has two examples with a parameter: the current time, and one that is not sent."""
    text = sql.replace("$1", "?")
    if "published <= $1" in sql:
        return site.statement(text, str(datetime.now(UTC).replace(tzinfo=None)))
    statement = site.statement(text)
    return {"sql": statement["sql"]} if "$1" in sql else statement
