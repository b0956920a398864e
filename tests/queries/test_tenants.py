"""The forms that ORMs write cause no read for a commit in a tenant that nobody follows."""

import re
import uuid

import pytest
from live import Client, only
from query_cases import Case, assert_none, declare
from read_counts import assert_no_repairs, counters, reads
from test_handles import Backend, page


def numbers(count):
    return f"with recursive n (k) as (select 1 union all select k + 1 from n where k < {count})"


# Organisation 1 has the projects 1 and 21, and user 1 is a member of both. Nobody follows
# organisation 2, which has project 2, issue 2 and user 2.
SCHEMA = f"""
create table users (id integer primary key, name text, email text, last_seen integer);
create table projects (
    id integer primary key, org_id integer, org text, name text, status text, is_public boolean);
create table members (id integer primary key, project_id integer, user_id integer);
create table issues (
    id integer primary key, project_id integer, author_id integer, assignee_id integer,
    status text, priority integer, lane integer, label_id integer, title text, views integer);
create table attachments (id integer primary key, owner_type text, owner_key varchar(40));
{numbers(1000)} insert into users select k, 'name' || k, 'User' || k || '@x', 0 from n;
{numbers(40)} insert into projects
    select k, (k - 1) % 20 + 1, 'org' || ((k - 1) % 20 + 1), 'p' || k, 'active', false from n;
insert into members select id, id, org_id from projects;
{numbers(400)} insert into issues
    select k, (k - 1) % 40 + 1, (k - 1) % 20 + 1, null, 'open', 1, 1, 1, 't' || k, 0 from n;
insert into attachments values (1, 'issue', '1'), (2, 'issue', '2');
"""
FOREIGN = [
    "insert into issues values (1000, 2, 2, 2, 'open', 1, 1, 1, 'new', 0)",
    "update issues set title = 'renamed', assignee_id = 22 where id = 1000",
    "update issues set status = 'closed' where id in (2, 382)",
    "delete from issues where id = 1000",
    "update projects set name = 'renamed' where id = 2",
    "insert into projects values (50, 2, 'org2', 'new', 'active', false)",
    "insert into members values (50, 50, 2)",
    "delete from members where id = 2",
    "update users set name = 'renamed' where id = 2",
    "insert into attachments values (3, 'issue', '22')",
    "delete from attachments where id = 2",
]
OWN = [
    "insert into issues values (1001, 1, 3, 4, 'open', 1, 1, 1, 'new', 0)",
    "update users set name = 'renamed' where id in (1, 4)",
    "update issues set status = 'closed' where id in (1001, 381)",
    "update projects set org_id = 1, org = 'org1' where id = 5",
    "insert into members values (51, 6, 1)",
    "update issues set author_id = 1, assignee_id = 9 where id = 400",
    "update projects set is_public = true where id = 7",
    "insert into attachments values (4, 'issue', '41')",
    "update issues set project_id = 9, author_id = 9 where id = 361",
    "delete from members where id in (21, 51)",
    "update projects set org_id = 9, org = 'org9', status = 'archived' where id = 21",
    "delete from attachments where id = 1",
]
JOINED = "from issues i join projects p on p.id = i.project_id"
LIST = f"select i.id, i.title, p.name {JOINED} where {{}} order by i.id desc limit 5"
COUNT = f"select count(*) as total {JOINED} where {{}}"
MEMBER = "join members m on m.project_id = i.project_id"
NAMED = (
    "select i.id, u.name from issues i left join users u on u.id = {} "
    "where i.project_id = :id order by i.id"
)
PARAMS = {"id": 1, "org": "org1", "status": "open", "other": "new", "one": 1, "type": "issue"}
FORMS = [
    LIST.format("p.org_id = :id and i.status = :status"),
    LIST.format("p.org = :org and i.status = :status and i.priority = :one"),
    LIST.format("p.org_id = :id and i.status = :status and i.priority = :one and i.lane = :one"),
    LIST.format("p.org_id = :id and i.status in (:status, :other)"),
    COUNT.format("p.org_id = :id and i.status in (:status, :other)"),
    LIST.format("i.author_id = :id and p.status <> :other"),
    # Only the data shows which of these conditions is the tenant's.
    LIST.format("p.org_id = :id and i.label_id = :one"),
    COUNT.format("p.org = :org and i.label_id = :one"),
    LIST.format("p.org = :org and i.lane = :one"),
    LIST.format("p.org_id = :id and i.status = :status").replace(" join ", " left join "),
    f"select i.id from issues i {MEMBER} where m.user_id = :id and i.status = :status order by 1",
    f"select i.id, p.name {JOINED} {MEMBER} where m.user_id = :id and i.status = :status "
    "and p.is_public = false order by 1 desc limit 5",
    f"select distinct i.id from issues i left {MEMBER} "
    "where i.author_id = :id or m.user_id = :id order by 1",
    f"select distinct i.id, p.name {JOINED} left join members m on m.project_id = p.id "
    "where i.status = :status and (i.author_id = :id or m.user_id = :id) order by 1",
    f"select distinct i.id, p.name {JOINED} left join members m on m.project_id = p.id "
    "where p.is_public or m.user_id = :id order by 1",
    f"select i.id from issues i left {MEMBER} and m.user_id = :id "
    "where i.author_id = :id or m.id is not null order by 1 desc limit 5",
    NAMED.format("coalesce(i.assignee_id, i.author_id)"),
    NAMED.format("case when i.status = :status then i.author_id else i.assignee_id end"),
    "select i.id from issues i where i.project_id = :id and exists (select 1 from attachments a "
    "where a.owner_type = :type and a.owner_key = cast(i.id as varchar)) order by 1",
]


def case(sql):
    return Case(sql, {name: PARAMS[name] for name in re.findall(r"(?<!:):(\w+)", sql)})


def violations(app, cases, clients, foreign, own):
    """Each client has one result, which `own` must change."""
    for client in clients:
        client.settle()
    for write in foreign + own:
        before = reads(app)
        app.sql(write)
        position = app.position()
        for entry, client in zip(cases, clients, strict=True):
            if client.settle(position=position) != [entry.expected(app)]:
                yield f"wrong rows after `{write}`: {entry.sql}"
        if write in foreign and reads(app) > before:
            yield f"{reads(app) - before} reads after `{write}`"
    for entry, client in zip(cases, clients, strict=True):
        [(first, *later)] = client.states.values()
        assert first and any(rows != first for rows in later), f"wrong test: {entry.sql}"
    assert_no_repairs(app)


def assert_routed(app, cases, foreign, own):
    app.start(declare(cases))
    clients = [Client(app, entry.target(number)) for number, entry in enumerate(cases)]
    assert_none(list(violations(app, cases, clients, foreign, own)))


def test_declared_forms_ignore_other_tenants(app):
    app.sql(SCHEMA)
    assert_routed(app, [case(sql) for sql in FORMS], FOREIGN, OWN)


@pytest.mark.parametrize("is_bound", [True, False])
def test_posted_forms_ignore_other_tenants(app, is_bound):
    app.sql(SCHEMA)
    app.configure('[live]\ntables = ["*"]\n')
    backend = Backend(app)
    app.start()

    def post(sql):
        params = []

        def value(match):
            if not is_bound:
                return repr(PARAMS[match[1]])
            params.append(PARAMS[match[1]])
            return f"${len(params)}"

        text = re.sub(r":(\w+)", value, sql)
        return page(app, backend.live(text, *params), sub="ann")

    clients = [post(sql) for sql in FORMS]
    assert_none(list(violations(app, [case(sql) for sql in FORMS], clients, FOREIGN, OWN)))


def test_a_read_set_does_not_grow_with_other_tenants(app):
    app.sql(f"""{SCHEMA}; {numbers(6000)} insert into issues
        select 2000 + k, 2, 2, null, 'open', 1, 1, 1, '', 0 from n""")
    conditions = ["p.org_id = :id and i.status = :status", "p.org_id = :id and i.label_id = :one"]
    cases = [case(form.format(condition)) for form in [LIST, COUNT] for condition in conditions]
    assert_routed(app, cases, FOREIGN, OWN)
    assert counters(app)["overflows"] == 0


def test_an_unused_column_of_a_table_that_is_not_narrowed_causes_no_read(app):
    app.sql(SCHEMA)
    cases = [
        Case("select id, name from users where lower(email) = :email", {"email": "user1@x"}),
        case(NAMED.format("i.author_id + 0")),
    ]
    foreign = [f"update users set last_seen = {seen} where id in (1, 900)" for seen in [1, 2]]
    own = [
        "update users set name = 'other' where id = 1",
        "update users set name = 'name1', last_seen = 3 where id = 1",
        "update users set id = 1001 where id = 1",
    ]
    assert_routed(app, cases, foreign, own)


def test_a_table_whose_rows_are_too_large_to_list_stays_live(app):
    app.sql(f"""create table notes (id integer primary key, body text, views integer);
        {numbers(6000)} insert into notes select k, k || '{"x" * 900}', 0 from n""")
    app.env["TIDINGS_LIMITS_QUERIES_RESULT_BYTES"] = "1000000"
    cases = [Case("select id from notes where body like :start order by id", {"start": "7x%"})]
    assert_routed(app, cases, [], ["update notes set body = '7x' where id = 8"])


@only("postgres")
def test_arrays_and_distinct_on_ignore_other_tenants(app):
    app.sql(f"""{SCHEMA}; alter table issues add watchers bigint[], add emails text[];
        update issues set watchers = array[author_id, null], emails = array['User1@x', 'a "b",']
        where project_id = 1""")
    cases = [
        case(NAMED.format("any(i.watchers)") + ", u.id"),
        case(NAMED.format("any(i.emails)").replace("u.id =", "u.email =") + ", u.id"),
        case(
            "select p.id, l.title from projects p left join (select distinct on (project_id) "
            "project_id, title from issues order by project_id, id desc) l on l.project_id = p.id "
            "where p.org_id = :id order by 1"
        ),
    ]
    own = [
        "update issues set watchers = '[0:1][1:1]={{5},{2000}}' where id = 1",
        """insert into users values (2000, 'new', 'a "b",', 0)""",
        "update issues set watchers = array(select generate_series(1, 30000)) where id = 41",
        "insert into users values (29999, 'last', '', 0)",
        "update issues set watchers = '{}', emails = null where id = 41",
    ]
    assert_routed(app, cases, FOREIGN, OWN + own)


@only("sqlite")
def test_a_cast_that_only_the_database_can_compute_is_followed(app):
    app.sql(SCHEMA)
    sql = (
        "select i.id, a.id as file from issues i join attachments a "
        "on a.owner_key = cast(i.lane as text) where i.project_id = :id order by 1, 2"
    )
    own = [
        "update issues set lane = 1.5 where id = 1",
        "insert into attachments values (5, 'issue', '1.5')",
    ]
    assert_routed(app, [case(sql)], FOREIGN, own)


def test_explain_names_both_conditions_and_each_table_that_reaches_all_results(app):
    app.sql(SCHEMA)
    shared = (
        "select i.id from issues i where i.project_id = :id and exists ("
        "select 1 from attachments a join users u on u.name = a.owner_key "
        "where a.owner_type = :type and a.id = i.id + 0)"
    )
    app.configure(declare([case(FORMS[0]), case(shared)]))
    narrowed = app.run("query", "explain", "q0")[1]
    assert "projects p: by org_id\n" in narrowed
    assert "issues i: by project_id = p.id and status\n" in narrowed
    assert "all results" not in narrowed
    wide = app.run("query", "explain", "q1")[1]
    assert re.search(
        r"`attachments a` can .* all results, .* only equality is on `owner_type`", wide
    )
    assert re.search(r"`users u` can .* all results, .* leads through `a`", wide)


@pytest.mark.parametrize("row_bytes", [300_000, 950_000])
def test_spare_rows_do_not_count_towards_the_size_of_a_result(app, row_bytes):
    app.sql(f"""create table reports (id integer primary key, body text);
        {numbers(6)} insert into reports select k, '{"x" * row_bytes}' from n""")
    app.env["TIDINGS_LIMITS_QUERIES_RESULT_BYTES"] = "1000000"
    latest = Case("select id, body from reports order by id desc limit :n", {"n": 1})
    own = [f"insert into reports select id + 6, body from reports where id = {id}" for id in (1, 2)]
    own += [f"delete from reports where id = {id}" for id in range(8, 2, -1)]
    assert_routed(app, [latest], [], own)
    app.sql("insert into reports select id + 10, body from reports")
    app.expected_warnings.append("could not run the query")
    assert app.get("q0?n=4").json()["error"]["code"] == "result-too-large"


@only("postgres")
def test_a_row_policy_narrows_a_joined_table_that_has_a_status(app):
    role = f"user_{uuid.uuid4().hex}"
    app.sql(f"""{SCHEMA}; create role {role}; grant select on issues, projects to {role};
        alter table projects enable row level security;
        create policy own on projects using (org = current_setting('request.jwt.claim.sub'))""")
    own = Case(
        LIST.format("i.status = :status"),
        {"status": "open"},
        reference=LIST.format("i.status = :status and p.org = 'org1'"),
        options=f'row_security = "{role}"',
    )
    app.start(declare([own]))
    client = Client(app, own.target(0), sub="org1")
    assert_none(list(violations(app, [own], [client], FOREIGN, OWN)))
