"""The declarations, tokens and statements that both servers receive.

Each function creates its tables, and returns the same corpus for the same random generator.
"""

import json
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from itertools import zip_longest

import routing_rules
import test_forms
import test_oracle
import test_oracle_generated
import test_routing
import test_row_security
import test_sql
import test_values
from psycopg.types.string import TextLoader
from query_cases import Case


@dataclass
class Corpus:
    # These are declared. Those without a policy are also posted and recorded.
    cases: list[Case]
    # Subscriptions and recordings are compared after each of these.
    writes: list[str] = field(default_factory=list)
    # The claims of each token. A caller without claims sends none.
    callers: list[dict] = field(default_factory=lambda: [{"sub": "ann", "teams": [1, 2]}])
    # Further bodies for `POST /v1/live`, or functions that return one.
    statements: list = field(default_factory=list)
    # Each caller runs these first.
    mutations: list[str] = field(default_factory=list)
    is_recorded: bool = True


def scans(app, rng):
    app.sql(test_oracle.SCHEMA)
    writes = [test_oracle.statement(rng) for _ in range(200)]
    writes = [sql for sql in writes if "set id" not in sql and "truncate" not in sql]
    app.sql(";".join(writes[:100]))
    cases = [
        Case(
            sql.replace("POLICY", "true").replace("TIE", ", t.id"),
            {"team": 1} if ":team" in sql else {},
            policy,
        )
        for sql in test_oracle.COMPLEX + [test_oracle.scan(rng) for _ in range(15)]
        for policy in test_oracle.POLICIES
    ]
    callers = [{"sub": "a"}, {"sub": "b", "teams": [0, 2]}, {}]
    return Corpus(cases, [";".join(writes[100:])], callers)


def names(app, rng):
    app.sql(test_oracle_generated.SCHEMA)
    for table in [*test_oracle_generated.TABLES] * 12:
        test_oracle_generated.write(app, rng, table)
    writes = ["update docs set team = 3 - team", "update members set login = 'ann'"]
    return Corpus(test_oracle_generated.generate(app, rng), writes)


def routing(app, _rng):
    own = routing_rules.POSTGRES if app.is_postgres else routing_rules.SQLITE
    rules = (routing_rules.COMMON | own).values()
    rules = [test_routing.install(app, rule, number) for number, rule in enumerate(rules)]
    cases = [
        Case(rule.sql, {"team": 1} if ":team" in rule.sql else {}, rule.policy) for rule in rules
    ]
    steps = [[rule.ignored.replace("\n", ";"), *rule.followed.splitlines()] for rule in rules]
    return Corpus(cases, [";".join(step) for step in zip_longest(*steps, fillvalue="")])


def forms(app, rng):
    app.sql(test_forms.SCHEMA)
    for item in range(40):
        test_forms.write_item(app, rng, item)
    own = test_forms.POSTGRES_CONDITIONS if app.is_postgres else test_forms.SQLITE_CONDITIONS
    texts = [
        test_forms.fill(select.replace("CONDITION", condition), rng, is_bound=True)
        for select in test_forms.SELECTS
        for condition in test_forms.CONDITIONS + own
    ]
    return Corpus(
        [Case(inlined) for _, _, inlined in texts],
        ["update items set org = 4 - org"],
        statements=[{"sql": sql, "params": params} for sql, params, _ in texts],
    )


def tokens(app, _rng):
    app.sql("""create table notes (owner text primary key, team bigint);
        insert into notes values ('ann', 1), ('42', 42), ('eve', 9007199254740992)""")
    policies = [
        "owner = claims.sub",
        "team = claims.team",
        "claims.teams contains team",
        "claims.sub != null",
        "claims.sub == 42",
        "claims.team >= 2",
        "not claims.banned",
        "claims.role != 'guest'",
        "claims.role contains 'admin'",
        "claims.sub == null or owner = claims.sub",
    ]
    subjects = ["ann", "", "é", 42, "42", 42.0, 1.5, -1, True, None]
    subjects += [2**53, 2**53 + 1, 2**63, 2**63 + 1, 10**20 + 1, 10**20 + 2]
    teams = [1, "1", 1.0, 2.5, None, 2**53 + 1, 10**20 + 1, 1e30]
    others = [{"banned": True}, {"role": "guest"}, {"role": "an admin"}, {"role": ["admin"]}]
    others += [{"unused": 10**30}, {"tenant": 10**20 + 1}, {"exp": 1}, {"exp": 7e9 + 0.5}]
    others += [{"team": team, "teams": [team]} for team in teams]
    sql = "select owner from notes where team is not null order by owner"
    return Corpus(
        [Case(sql, policy=policy) for policy in policies]
        + [Case("select owner from notes", policy=policies[0])],
        callers=[{}, *({"sub": sub} for sub in subjects), *({"sub": "bo"} | own for own in others)],
        statements=[{"sql": sql, "user": sub} for sub in subjects],
        mutations=["insert into notes (owner) values (claims.sub) on conflict do nothing"],
    )


def times(app, _rng):
    app.sql(f"""create table messages (
            id integer primary key, at {"timestamptz" if app.is_postgres else "text"});
        insert into messages values (1, '2020-01-01T00:00:00Z'), (2, null)""")

    def just_before_a_message(condition, options):
        def body():
            now = datetime.now(UTC)
            app.sql(f"update messages set at = '{(now - second).isoformat()}' where id = 2")
            sql = f"select id from messages where {condition} order by id"
            return {"sql": sql, "params": [(now - 2 * second).isoformat()], **options}

        return body

    second = timedelta(seconds=1)
    past = "select id from messages where id = 1 and at < current_timestamp"
    return Corpus(
        [Case(past), Case(past, options='refresh = "1s"')],
        statements=[
            just_before_a_message(condition, options)
            for condition in ["at > $1", "$1 <= at", "at < $1", "at = $1"]
            for options in [{}, {"refresh": "1s"}]
        ],
    )


def values(app, _rng):
    app.sql("create type mood as enum ('glad'); create table t (id int primary key)")
    app.sql("insert into t values (1)")
    # Python has no infinite timestamp.
    app.db.adapters.register_loader("timestamp", TextLoader)
    cases = []
    for number, (kind, literal, _) in enumerate(test_values.POSTGRES_VALUES):
        app.sql(f"alter table t add c{number} {kind} default '{literal}'")
        cases.append(Case(f"select id, c{number} from t order by id"))
    return Corpus(cases, ["insert into t values (2)"])


def functions(app, _rng):
    app.sql(test_sql.SCHEMA + test_sql.FUNCTIONS)
    options = ["", 'reads = ["members"]']
    cases = [Case(sql, options=reads) for sql in test_sql.HIDDEN_READS for reads in options]
    # A recording cannot follow all of these reads, and each miss takes a timeout to show.
    return Corpus(cases, test_sql.WRITES, is_recorded=False)


def row_security(app, _rng):
    app.sql(test_row_security.SCHEMA.format(role="member"))
    for table in test_row_security.TABLES[:-1]:
        app.sql(f"insert into {table} values (1, 1, 'ann'), (2, 0, 'bob'), (3, 1, 'bob')")
    queries = test_row_security.QUERIES
    callers = [*test_row_security.USERS, {"sub": "ann"}, {"team": 1}, {}]
    return Corpus(
        [Case(sql, options='row_security = "member"') for sql in queries],
        ["insert into auth.bans values (1, 1, 'ann')"],
        callers,
        [{"sql": sql, "role": "member", "claims": claims} for sql in queries for claims in callers],
    )


CLAIMS = "current_setting('request.jwt.claims', true)::json"
SUB = f"({CLAIMS} ->> 'sub')"
ORG = "current_setting('request.jwt.claim.org', true)"
UNSET = "current_setting('app.unset', true)"
SETTING_CONDITIONS = [
    f"org is null or org = coalesce({ORG}, {CLAIMS} ->> 'org')",
    f"org is null or org = {ORG}",
    f"org is null or org = nullif({ORG}, '')",
    f"{ORG} is null or org = {ORG}",
    f"owner = coalesce(nullif({UNSET}, ''), {SUB})",
    f"owner = {SUB} and coalesce(nullif({UNSET}, ''), 'en') = 'en'",
    f"owner = {UNSET} or owner = {SUB}",
    f"{UNSET} = 'admin' or owner = {SUB}",
    f"{UNSET} is null or org = {UNSET}",
    f"org = coalesce({UNSET}, org)",
    f"owner = {SUB} -- was: current_setting('app.user_id')\n",
    f"owner = {SUB} /* was: current_setting('app.user_id') */",
]
FUNCTION_BODIES = [
    "sql as $$ select {} $$",
    "plpgsql as $$ begin return {}; end $$",
    f"plpgsql as $$ begin if {SUB} is null then return false; end if; return {{}}; end $$",
]


def settings(app, _rng):
    """Each condition on a setting as a row policy, and in each kind of function."""
    app.sql(f"""create role reader;
        create table docs (id int primary key, owner text, org text);
        insert into docs values (1, 'ann', 'a'), (2, 'bob', 'b'), (3, 'bob', null);
        create function locale() returns text stable language plpgsql
            as $$ begin return coalesce(nullif({UNSET}, ''), 'en'); end $$""")
    cases = [Case("select id, locale() from docs order by id", options="reads = []")]
    for condition in SETTING_CONDITIONS:
        for body in [None, *FUNCTION_BODIES]:
            table = f"docs_{len(cases)}"
            definition = body.format(condition) if body else condition
            if body:
                app.sql(f"""create function allows_{table}(owner text, org text) returns bool
                    stable language {definition}""")
            policy = f"allows_{table}(owner, org)" if body else condition
            app.sql(f"""create table {table} as table docs;
                alter table {table} add primary key (id), enable row level security;
                grant select on {table} to reader;
                create policy own on {table} using ({policy})""")
            reads = "reads = []" if "plpgsql" in definition else ""
            options = f'row_security = "reader"\n{reads} # {json.dumps(definition)}'
            sql = f"select id from {table} order by id"
            cases.append(Case(sql, policy="claims.sub != null", options=options))
    # The caller without the claim is first, because a connection that has had it returns ''.
    return Corpus(cases, callers=[{"sub": "ann"}, {"sub": "bob", "org": "b"}])


COMMON = [scans, names, routing, forms, tokens, times]
POSTGRES = [values, functions, row_security, settings]
