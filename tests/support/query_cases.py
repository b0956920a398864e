"""Runs a table of queries on one server, and compares each with the database's own result."""

import json
import re
from collections import Counter
from dataclasses import dataclass, field
from urllib.parse import quote, urlencode

from jsonschema import Draft202012Validator
from live import DISABLED, Client, bearer, seq
from waiting import wait_for

FAILED = "query-failed"
FALLBACK = "is read again after every change to its tables"
CLAIMS = {"sub": "ann"}


@dataclass
class Case:
    """A declared query, and the parameters of one subscription to it."""

    sql: str
    params: dict = field(default_factory=dict)
    policy: str = "true"
    # Plain SQL with the same rows, if `sql` with its parameters written out is not that.
    reference: str | None = None
    # Further lines of TOML.
    options: str = ""

    def target(self, number):
        query_string = urlencode(sorted(self.params.items()), quote_via=quote)
        return f"q{number}?{query_string}".removesuffix("?")

    def expected(self, app):
        sql = self.reference or self.sql
        for name, value in self.params.items():
            sql = re.sub(rf"(?<!:):{name}\b", repr(value), sql)
        result = app.db.execute(sql)
        counts = Counter()
        names = []
        for name, *_ in result.description:
            counts[name] += 1
            names.append(name if counts[name] == 1 else f"{name}_{counts[name]}")
        return [dict(zip(names, row, strict=True)) for row in result]


def declare(cases):
    """Returns a configuration with the queries `q0`, `q1` and so on."""
    return "".join(
        f"[queries.q{number}]\nsql = {json.dumps(case.sql)}\n"
        f"policy = {json.dumps(case.policy)}\n{case.options}\n"
        for number, case in enumerate(cases)
    )


def describe(app):
    response = app.http.get("/v1/queries", headers=bearer(CLAIMS))
    return {query["name"]: query for query in response.json()["queries"]}


def assert_none(failures):
    assert not failures, f"{len(failures)} failed:\n" + "\n".join(map(str, failures))


def type_errors(columns, rows):
    """Yields each value that its column's `nullable` or `schema` does not allow."""
    for column in columns:
        if rows and column["name"] not in rows[0]:
            yield f"{rows[0]} lacks {column}"
            continue
        validator = Draft202012Validator(column["schema"])
        values = {repr(row[column["name"]]): row[column["name"]] for row in rows}
        for value in values.values():
            if not (column["nullable"] if value is None else validator.is_valid(value)):
                yield f"{value!r} does not fit {column}"


class Subscriber(Client):
    """Subscribes to every case, and carries on when some of them fail."""

    def __init__(self, app, cases, **claims):
        self.cases = cases
        targets = [case.target(number) for number, case in enumerate(cases)]
        super().__init__(app, *targets, **(CLAIMS | claims))

    def results(self):
        """Returns each query's rows after all commits so far, or its error code."""
        position = self.app.position()
        errors = {}

        def is_settled():
            while self.pending:
                frame = self.next("ack", "error")
                if frame["t"] == "error":
                    self.cursors[frame["scope"]] = None
                    # Clients retry this one, as after a migration that changes a parameter's type.
                    if frame["code"] != "database-unavailable":
                        errors[frame["scope"]] = frame["code"]
                    # Without an ID it ends a subscription, and a request may still be pending.
                    if "id" in frame:
                        self.pending.discard(frame["scope"])
            for scope in self.states:
                cursor = self.cursors[scope]
                if scope not in errors and (cursor is None or seq(cursor) < position):
                    self.subscribe(scope)
            return not self.pending

        wait_for(is_settled)
        return [errors.get(scope) or states[-1] for scope, states in self.states.items()]

    def differences(self):
        """Describes each result that differs from the database's, by the number of its case."""
        return {
            number: f"{case}\n  received {rows}\n  expected {expected}"
            for number, (case, rows) in enumerate(zip(self.cases, self.results(), strict=True))
            if rows != (expected := case.expected(self.app))
        }


def assert_live(app, cases, writes, **claims):
    """Starts a server, whose results must equal the database's before and after each write."""
    app.start(declare(cases))
    subscriber = Subscriber(app, cases, **claims)
    failures = subscriber.differences()
    for write in writes:
        app.sql(write)
        for number, difference in subscriber.differences().items():
            failures.setdefault(number, f"{difference}\n  after {write}")
    print(app.log())
    assert_none(list(failures.values()))
    return subscriber


def assert_refused(app, refusals):
    """Each refusal is a case, followed by the strings that its message must contain."""
    cases = [case for case, *_ in refusals]
    config = declare([*cases, Case("select 1 as one")])
    app.expected_warnings.append(DISABLED)
    app.start(config)
    status, output = app.run("check")
    lines = config.splitlines()
    failures = []
    for number, (case, *fragments) in enumerate(refusals):
        response = app.get(case.target(number), **CLAIMS)
        if response.json().get("error", {}).get("code") != FAILED:
            failures.append(f"{case}\n  is not disabled: {response.text}")
        reports = re.findall(rf"tidings\.toml:(\d+): queries\.q{number}\.(\w+): (.*)", output)
        if len(reports) != 1:
            failures.append(f"{case}\n  needs one line from `check`: {reports}")
            continue
        [(line, key, message)] = reports
        own_lines = range(*(lines.index(f"[queries.q{at}]") for at in (number, number + 1)))
        index = int(line) - 1
        if index not in own_lines or not lines[index].startswith(f"{key} ="):
            failures.append(f"{case}\n  `{key}` is not on line {line}")
        if not all(fragment in message for fragment in fragments):
            failures.append(f"{case}\n  expected {fragments} in: {message}")
    assert_none(failures)
    assert status != 0
    assert app.rows(f"q{len(cases)}") == [{"one": 1}]
