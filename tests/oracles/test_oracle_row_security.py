"""Under generated row policies, a caller has the rows of a connection that nobody else has used.

`TIDINGS_TEST_BATCHES` repeats each test with further policies.
"""

import json
import os
import random
import uuid
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from itertools import combinations

import httpx
import psycopg
import pytest
from live import App, only
from pgbouncer import pgbouncer_url
from postgres import Postgres
from query_cases import Case, Subscriber, assert_none
from test_handles import Backend, rows

__all__ = ["pgbouncer_url"]

pytestmark = only("postgres")

SEED = int(os.environ.get("TIDINGS_TEST_SEED", "1"))
BATCHES = range(int(os.environ.get("TIDINGS_TEST_BATCHES", "1")))
POLICY_COUNT = 12
FIRST_READ_COUNT = 100
CLAIM_VALUES = {"org": ["a", "b", "guest"], "plan": ["a", "on"], "level": ["1", "2"]}
TEXTS = ["'a'", "'b'", "'guest'", "'on'", "''"]
PREFIX = "request.jwt.claim."
REFUSAL = "callers without `claims.{}` are refused"

Claims = dict[str, str]


@dataclass
class Generator:
    """Writes conditions on the columns `id` and `org`, and creates the functions that they call."""

    app: App
    rng: random.Random
    has_computed_names: bool
    function_count: int = 0

    def function(self, result: str, expression: str) -> str:
        language, body = self.rng.choice(
            [("sql", "select {}"), ("plpgsql", "begin return {}; end")]
        )
        self.function_count += 1
        name = f"{language}_{self.function_count}"
        self.app.sql(f"""create function {name}() returns {result} stable
            language {language} as $$ {body.format(expression)} $$""")
        return f"{name}()"

    def value(self, claim: str) -> str:
        call = f"current_setting('{PREFIX}{claim}', true)"
        forms = [
            *[lambda: call] * 6,
            lambda: f"nullif({call}, {self.rng.choice(TEXTS)})",
            lambda: f"nullif({call}, '')",
            lambda: f"coalesce({call}, {self.rng.choice(TEXTS)})",
            lambda: f"(select {call})",
            lambda: self.function("text", self.value(claim)),
            lambda: f"plpgsql_claim('{claim}')" if self.has_computed_names else call,
        ]
        return self.rng.choice(forms)()

    def test(self) -> str:
        claim, other = self.rng.choices(["org", "plan"], k=2)
        value = self.value(claim)
        text = self.rng.choice(TEXTS)
        negation = self.rng.choice(["", "not "])
        forms = [
            lambda: f"org = {value}",
            lambda: f"{value} = {text}",
            lambda: f"{value} <> {text}",
            lambda: f"{value} = {self.value(other)}",
            lambda: f"{value} is {negation}null",
            lambda: f"{value} is {negation}distinct from {self.rng.choice([text, 'org'])}",
            lambda: f"{value} {negation}in ({text}, {self.rng.choice([*TEXTS, 'org'])})",
            lambda: f"{value} {negation}in (select bans.org from bans)",
            lambda: f"{negation}exists (select from bans where bans.org = {value})",
            lambda: f"id <= current_setting('{PREFIX}level', true)::int",
            lambda: self.function("bool", f"{value} = {text}"),
        ]
        return self.rng.choice(forms)()

    def condition(self, depth: int = 2) -> str:
        if depth == 0:
            return self.test()
        inner = self.condition(depth - 1)
        truth = self.rng.choice(["true", "false"])
        forms = [
            *[lambda: inner] * 3,
            lambda: f"not ({inner})",
            lambda: f"({inner}) is {self.rng.choice(['', 'not '])}{truth}",
            lambda: f"coalesce({inner}, {truth})",
            lambda: f"case when {inner} then id > 2 else id < 2 end",
            lambda: f"({inner}) {self.rng.choice(['and', 'or'])} ({self.condition(depth - 1)})",
        ]
        return self.rng.choice(forms)()


class Site:
    """The table `tN` has the policy `conditions[N]`, and each caller lacks other claims."""

    def __init__(self, app: App, stack: ExitStack, seed: str, *, has_computed_names: bool) -> None:
        self.app = app
        self.rng = random.Random(seed)
        self.role = f"user_{uuid.uuid4().hex}"
        app.sql(f"""create role {self.role};
            create table bans (id int primary key, org text); insert into bans values (1, 'b');
            create function plpgsql_claim(name text) returns text stable language plpgsql as
                $$ begin return current_setting('{PREFIX}' || name, true); end $$;
            grant select on bans to {self.role}""")
        generator = Generator(app, self.rng, has_computed_names)
        self.conditions = [self.create_table(number, generator) for number in range(POLICY_COUNT)]
        self.callers = [
            {name: self.rng.choice(CLAIM_VALUES[name]) for name in names}
            for count in range(len(CLAIM_VALUES) + 1)
            for names in combinations(CLAIM_VALUES, count)
        ]
        self.connections = [stack.enter_context(self.connect(claims)) for claims in self.callers]
        self.counts: Counter[str] = Counter()
        self.failures: list[str] = []

    def create_table(self, number: int, generator: Generator) -> str:
        """Returns the condition of its policy."""
        self.app.sql(f"""create table t{number} (id int primary key, org text);
            insert into t{number} values (1, 'a'), (2, 'b'), (3, ''), (4, null);
            alter table t{number} enable row level security;
            grant select on t{number} to {self.role}""")
        while True:
            condition = generator.condition()
            # Postgres 15 cannot plan some of them: "cannot cope with variable-free clause".
            with suppress(psycopg.errors.InternalError_), self.app.db.transaction():
                self.app.sql(f"""create policy own on t{number} using ({condition});
                    set local role {self.role}; select from t{number}""")
                return condition

    def connect(self, claims: Claims) -> psycopg.Connection:
        connection = psycopg.connect(self.app.database, autocommit=True, prepare_threshold=None)
        connection.execute(f"set role {self.role}")
        for name, value in claims.items():
            connection.execute("select set_config(%s, %s, false)", [PREFIX + name, value])
        return connection

    def start(self, config: str = "", database: str = "") -> None:
        """Only callers without `org` can be refused, because the other claims may stay unset."""
        for number in range(POLICY_COUNT):
            config += f"""[queries.q{number}]
                sql = "select id from t{number} order by id"
                row_security = "{self.role}"
                reads = ["bans"]\n"""
        self.app.configure(f'[live]\ntables = ["*"]\n{config}')
        with (self.app.folder / "tidings.toml").open("a") as file:
            file.write(f"""connections = 2\n{database}
                settings = {{ "{PREFIX}plan" = "", "{PREFIX}level" = "" }}""")
        self.backend = Backend(self.app)
        self.app.expected_warnings.append("cannot rule out")
        self.app.start()

    def is_refused(self, caller: int, number: int) -> bool:
        lines = self.app.log().splitlines()
        return "org" not in self.callers[caller] and any(
            f"`q{number}`" in line and REFUSAL.format("org") in line for line in lines
        )

    def compare(self, path: str, caller: int, number: int, received: object) -> None:
        result = self.connections[caller].execute(f"select id from t{number} order by id")
        expected = [{"id": key} for (key,) in result]
        self.counts[path] += 1
        self.counts["with rows" if expected else "without rows"] += 1
        if received != expected:
            self.failures.append(
                f"{path}: {self.conditions[number]}\n  as {self.callers[caller]}\n"
                f"  received {received}\n  expected {expected}"
            )

    def first_reads(self) -> Iterator[tuple[int, int, httpx.Response]]:
        """Yields a caller, the number of a table, and the response. No result is cached."""
        for _ in range(FIRST_READ_COUNT):
            caller = self.rng.randrange(len(self.callers))
            number = self.rng.randrange(POLICY_COUNT)
            claims = self.callers[caller] | {"sub": uuid.uuid4().hex}
            response = None
            if self.rng.random() < 0.2:
                sql = f"select id from t{number} order by id"
                response = self.backend.post(sql, role=self.role, claims=claims)
            # A posted statement cannot list the tables of a PL/pgSQL function.
            if response is None or "may read tables" in response.text:
                response = self.app.get(f"q{number}", **claims)
            if self.is_refused(caller, number):
                assert response.status_code in (400, 403), response.text
                self.counts["refused"] += 1
            else:
                yield caller, number, response

    def compare_through_writes(self) -> None:
        # They only name the queries.
        cases = [Case("")] * POLICY_COUNT
        callers = self.rng.sample(range(len(self.callers)), len(self.callers))
        subscribers = {
            caller: Subscriber(self.app, cases, **self.callers[caller]) for caller in callers
        }
        for subscriber in subscribers.values():
            subscriber.results()
        for _ in range(2):
            tables = [*(f"t{number}" for number in range(POLICY_COUNT)), "bans"]
            self.app.sql("".join(map(self.random_write, tables)))
            for caller, subscriber in subscribers.items():
                for number, received in enumerate(subscriber.results()):
                    if not self.is_refused(caller, number):
                        self.compare("after a write", caller, number, received)

    def random_write(self, table: str) -> str:
        key = self.rng.randint(1, 4)
        values = f"({key}, {self.rng.choice([*TEXTS, 'null'])})"
        return f"delete from {table} where id = {key}; insert into {table} values {values};"

    def finish(self) -> None:
        print(f"{len(self.failures)} differ: {dict(self.counts)}")
        assert_none(self.failures)
        assert min(self.counts["with rows"], self.counts["without rows"]) > 0


def outcome(response: httpx.Response) -> object:
    return rows(response.json()) if response.is_success else response.text


def mutation(site: Site, caller: int, number: int) -> str:
    """Passes the caller's claims to the condition in settings, as for a trigger."""
    statements = [
        *(
            f"select set_config('{PREFIX}{name}', claims.{name}, true)"
            for name in site.callers[caller]
        ),
        f"update t{number} set org = org where {site.conditions[number]} returning id",
    ]
    return f"""[mutations.m{caller}]
        sql = {json.dumps(statements)}
        policy = "true"
        require_rows = false
        bypass_row_security = true\n"""


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def database(cluster: Postgres) -> Postgres:
    """The server behind `pgbouncer_url`."""
    return cluster


@pytest.fixture
def pool_mode() -> str:
    return "transaction"


def use_pooler(app: App, stack: ExitStack, pooler: str) -> None:
    app.database = pooler.removesuffix("postgres") + app.db.info.dbname
    # Otherwise the pooler stops first, and the server warns of that.
    stack.callback(app.stop)


@pytest.mark.parametrize("batch", BATCHES)
def test_reads_and_mutations(app: App, stack: ExitStack, batch: int) -> None:
    site = Site(app, stack, f"direct {SEED} {batch}", has_computed_names=True)
    targets = [site.rng.randrange(POLICY_COUNT) for _ in site.callers]
    site.start("".join(mutation(site, *target) for target in enumerate(targets)))
    for caller, number, response in site.first_reads():
        site.compare("first read", caller, number, outcome(response))
    site.compare_through_writes()
    for caller in site.rng.choices(range(len(site.callers)), k=20):
        response = app.mutate(f"m{caller}", {}, sub="ann", **site.callers[caller])
        assert response.is_success, response.text
        records = response.json()["records"].get(f"t{targets[caller]}", [])
        changed = sorted((record["row"] for record in records), key=lambda row: row["id"])
        site.compare("mutation", caller, targets[caller], changed)
    site.finish()


@pytest.mark.parametrize("batch", BATCHES)
def test_a_pooler_with_a_direct_address(
    app: App, pgbouncer_url: str, stack: ExitStack, batch: int
) -> None:
    site = Site(app, stack, f"bypassed {SEED} {batch}", has_computed_names=True)
    app.env["TIDINGS_DATABASE_REPLICATION_URL"] = app.database
    use_pooler(app, stack, pgbouncer_url)
    site.start()
    for caller, number, response in site.first_reads():
        site.compare("first read", caller, number, outcome(response))
    site.compare_through_writes()
    site.finish()


@pytest.mark.parametrize("batch", BATCHES)
def test_a_pooler_alone_has_the_right_rows_or_an_error(
    app: App, pgbouncer_url: str, stack: ExitStack, batch: int
) -> None:
    site = Site(app, stack, f"pooled {SEED} {batch}", has_computed_names=False)
    use_pooler(app, stack, pgbouncer_url)
    app.expected_warnings.append("in place of NULL")
    site.start(database='capture = "poll"')
    for caller, number, response in site.first_reads():
        if response.is_success:
            site.compare("first read", caller, number, outcome(response))
        else:
            assert "in place of NULL" in app.log() + response.text
            site.counts["without NULL"] += 1
    site.finish()
