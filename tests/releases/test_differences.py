"""Lists where the release's server and the working tree's respond differently to the corpus.

A difference can be a fix, so it fails no test. Cursors and the texts of errors are not compared.
"""

import json
import os
import random
import re
from collections import defaultdict
from contextlib import ExitStack
from dataclasses import dataclass, field
from operator import itemgetter

import corpus
import pytest
from live import App
from postgres import Postgres
from query_cases import Case, Subscriber, declare
from recorder import Page, Recorder, Socket, add_token
from test_oracle_generated import canonical

CORPORA = [(create, "sqlite") for create in corpus.COMMON]
CORPORA += [(create, "postgres") for create in corpus.COMMON + corpus.POSTGRES]


@dataclass
class Outcome:
    value: object
    detail: str = field(default="", compare=False)

    def __str__(self):
        return f"{self.value} {self.detail}".strip()


def rows_outcome(sql, rows):
    # The digest of a hidden key is opaque to clients.
    rows = json.loads(re.sub(r'\["[0-9a-f]{32}"\]', '["hidden"]', json.dumps(rows)))
    return Outcome(json.dumps(canonical(rows, "order by" in sql.rpartition("from")[2])))


def response_outcome(sql, response):
    body = response.json()
    if not response.is_success:
        error = body["error"]
        return Outcome(f"{response.status_code} {error['code']}", error.get("detail", ""))
    return rows_outcome(sql, list(map(itemgetter("key", "row"), body.get("rows", []))))


def title(case):
    return " ".join(f"{case.sql} [policy = {case.policy!r} {case.options}]".split())


def plain_statements(inputs):
    for case in inputs.cases:
        if case.policy == "true" and not case.options:
            sql = case.sql
            for name, value in case.params.items():
                sql = re.sub(rf"(?<!:):{name}\b", repr(value), sql)
            yield sql


def requests(app, inputs, backend):
    """Like `changes`, yields a subject, its circumstances and the outcome."""
    for claims in inputs.callers:
        for number, sql in enumerate(inputs.mutations):
            response = app.mutate(f"m{number}", {}, **claims)
            yield sql, f"as {claims}", response_outcome(sql, response)
        for number, case in enumerate(inputs.cases):
            response = app.get(case.target(number), **claims)
            yield title(case), f"as {claims}", response_outcome(case.sql, response)
    statements = [*({"sql": sql} for sql in plain_statements(inputs)), *inputs.statements]
    for statement in statements:
        body = statement() if callable(statement) else statement
        response = app.http.post("/v1/live", json={"user": "ann"} | body, headers=backend)
        options = {name: body[name] for name in body if name not in ("sql", "params")}
        yield body["sql"], f"posted with {options}", response_outcome(body["sql"], response)


def changes(app, inputs, recorder):
    subscriber = Subscriber(app, inputs.cases, **inputs.callers[0])
    subscriber.results()
    for step, write in enumerate(inputs.writes, 1):
        socket = recorder and Socket(app)
        pages = {
            sql: Page(app, recorder.record({"sql": sql}, name=f"{step} {number}"), socket)
            for number, sql in enumerate(plain_statements(inputs) if recorder else [])
        }
        rows_before = {sql: canonical(app.select(sql)) for sql in pages}
        app.sql(f"begin {'' if app.is_postgres else 'immediate'}; {write}; commit")
        for case, rows in zip(inputs.cases, subscriber.results(), strict=True):
            yield title(case), f"after write {step}", rows_outcome(case.sql, rows)
        for sql, page in pages.items():
            has_changed = canonical(app.select(sql)) != rows_before[sql]
            outcome = Outcome(signal(page) if has_changed else "unchanged")
            yield sql, f"recorded before write {step}", outcome


def signal(page):
    try:
        page.reason()
    except TimeoutError:
        return "missed"
    return "signalled"


def start(app):
    """Some declarations fail a first start, while a later start only disables them."""
    try:
        app.start()
        return Outcome("starts")
    except AssertionError:
        if app.process.poll() is None:
            raise
    path = app.folder / "tidings.toml"
    config = path.read_text()
    app.start(declare([Case("select 1 as one")]))
    app.stop(is_crash=False)
    path.write_text(config)
    app.start()
    return Outcome("fails")


def observe(create, database, folder, has_recordings):
    """Runs a corpus on a new database server, because roles outlive a database."""
    folder.mkdir()
    with ExitStack() as stack:
        postgres = database == "postgres" and Postgres()
        if postgres:
            postgres.start()
            stack.callback(postgres.stop)
            postgres.ask("alter role all set jit = off")
        app = App(folder, postgres)
        stack.callback(app.db.close)
        stack.callback(app.stop)
        # The corpus has declarations that are refused, or served with a warning.
        app.expected_warnings.append("")
        inputs = create(app, random.Random(os.environ.get("TIDINGS_TEST_SEED", "1")))
        config = f'[live]\ntables = ["*"]\n{declare(inputs.cases)}'
        for number, sql in enumerate(inputs.mutations):
            config += f'[mutations.m{number}]\nsql = "{sql}"\npolicy = "claims.sub != null"\n'
        app.configure(config + "[recordings]\nrefetch_budget = 1000" * has_recordings)
        backend = add_token(app, "--sql")
        recorder = has_recordings and Recorder(app, add_token(app, "--record"))
        yield "tidings serve", "first start", start(app)
        yield "tidings check", "exit code", Outcome(app.run("check")[0])
        yield "/readyz", "status", Outcome(app.http.get(f"{app.admin}/readyz").status_code)
        yield from requests(app, inputs, backend)
        yield from changes(app, inputs, inputs.is_recorded and recorder)


@pytest.mark.parametrize(("create", "database"), CORPORA)
def test_corpus(create, database, release, has_recordings, tmp_path, monkeypatch, record_property):
    current = list(observe(create, database, tmp_path / "current", has_recordings))
    monkeypatch.setenv("TIDINGS_BIN", str(release / "tidings"))
    released = list(observe(create, database, tmp_path / "released", has_recordings))
    assert any(str(outcome).startswith("[[") for *_, outcome in released), "no query had rows"
    differences = defaultdict(list)
    for (subject, circumstances, old), (*_, new) in zip(released, current, strict=True):
        if old != new:
            lines = f"  {circumstances}\n    {release.name}: {old}\n    current: {new}\n"
            differences[subject].append(lines)
    count = sum(map(len, differences.values()))
    record_property(
        f"{create.__name__} on {database}: {count} of {len(current)} outcomes differ",
        "".join(f"{subject}\n{''.join(lines)}" for subject, lines in differences.items()),
    )
