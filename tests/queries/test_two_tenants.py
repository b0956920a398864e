"""Two tenants, whose users share their IDs, are separated by what `tidings check` demands.

The planner's own tests have each form of SQL that is refused.
"""

import re
import uuid

import pytest
from live import App, Client, only

pytestmark = only("postgres")

ACME = {"sub": "1", "tenant": "acme"}
GLOBEX = {"sub": "1", "tenant": "globex"}
SETTINGS = 'connections = 1\nsettings = { "app.tenant" = "claims.tenant" }\n'
SCHEMA = """
create table orgs (id text primary key);
insert into orgs values ('acme'), ('globex');
create table users (id int primary key, tenant text, sub text, name text, unique (tenant, sub));
create table notes (id int primary key, tenant text, owner text, title text);
create table comments (id int primary key, tenant text, note int references notes, author text);
create table points (tenant text references orgs, sub text, total int, primary key (tenant, sub));
insert into users values (1, 'acme', '1', 'acme'), (2, 'globex', '1', 'globex');
insert into notes values (1, 'acme', '1', 'acme'), (2, 'globex', '1', 'globex');
insert into comments values (1, 'acme', 1, '1'), (2, 'globex', 2, '1');
insert into points values ('acme', '1', 0), ('globex', '1', 0);
alter table notes enable row level security;
create policy tenant on notes using (tenant = current_setting('app.tenant'));
create role {role};
grant all on users, notes, comments, points to {role};
"""
# Each `«…»` is what an error demands.
DECLARATIONS = """
[queries.authors]
sql = "select c.id, u.name from comments c join users u on u.sub = c.author« and u.tenant = claims.tenant»"
policy = "c.tenant = claims.tenant"
[queries.me]
sql = "select id, name from users"
policy = "sub = claims.sub« and users.tenant = claims.tenant»"
[queries.thread]
sql = "select c.id, n.title from comments c left join notes n on n.id = c.note« where c.tenant = claims.tenant»"
row_security = "{role}"
[entities.comments]
shape = "claims.sub != null« and comments.tenant = claims.tenant»"
[mutations.finish]
sql = [
  "update notes set title = title || ' done' where id = :id and owner = claims.sub",
  "update points set total = total + 1 where sub = claims.sub« and points.tenant = claims.tenant»",
]
policy = "claims.sub != null"
publish = [{{ channel = "team?id={{claims.tenant}}", event = "finished" }}]
«row_security = "{role}"»
[mutations.add]
sql = "insert into notes values (:id, :tenant, claims.sub, '')"
policy = "claims.sub != null"
«row_security = "{role}"»
[channels.team]
params = {{ id = "string" }}
policy = "claims.sub != null« and claims.tenant == params.id»"
events = ["finished"]
history = 10
[channels.comments]
params = {{ tenant = "string" }}
policy = "claims.sub != null« and claims.tenant == params.tenant»"
records = ["comments"]
"""  # noqa: E501


@pytest.fixture
def role(app: App) -> str:
    role = f"user_{uuid.uuid4().hex}"
    app.sql(SCHEMA.format(role=role))
    return role


def configure(app: App, declarations: str, settings: str = SETTINGS) -> None:
    app.configure(declarations)
    with (app.folder / "tidings.toml").open("a") as file:
        file.write(settings)


def test_one_check_demands_every_line(app: App, role: str) -> None:
    configure(app, re.sub("«.*?»", "", DECLARATIONS.format(role=role)))
    status, output = app.run("check")
    demands = re.findall(r"toml:\d+: (\w+\.\w+).*?; (?:add|write)[a-z ]* `(.*?)`", output)
    assert status == 2
    assert sorted(demands) == [
        ("channels.comments", "t.tenant = claims.tenant"),
        ("channels.team", 'policy = "claims.sub != null and claims.tenant == params.id"'),
        ("entities.comments", "comments.tenant = claims.tenant"),
        ("mutations.add", f'row_security = "{role}"'),
        ("mutations.finish", "points.tenant = claims.tenant"),
        ("mutations.finish", f'row_security = "{role}"'),
        ("queries.authors", "u.tenant = claims.tenant"),
        ("queries.me", "users.tenant = claims.tenant"),
        ("queries.thread", "c.tenant = claims.tenant"),
    ], output


def test_a_topic_or_a_foreign_key_must_stay_within_the_tenant(app: App, role: str) -> None:
    declarations = """
        [queries.orgs]
        sql = "select id from orgs« where id = claims.tenant»"
        policy = "claims.sub != null"
        [mutations.award]
        sql = "update points set total = 1 where tenant = claims.tenant« and sub = :user»"
        policy = "claims.sub != null"
        publish = [{ channel = "user?id={user}", event = "awarded" }]
        [mutations.comment]
        sql = "insert into comments (id, tenant, note) values (:id, claims.tenant, :note)"
        policy = '''claims.sub != null« and exists (
          select 1 from notes p where p.id = params.note and p.tenant = claims.tenant)»'''
        «row_security = "ROLE"»
        [channels.user]
        params = { id = "string" }
        policy = "claims.sub != null"
        publish = "claims.sub != null"
        events = ["awarded"]
        «shared_by_tenants = true»
    """.replace("ROLE", role)
    configure(app, re.sub("(?s)«.*?»", "", declarations))
    output = app.run("check")[1]
    assert sorted(re.findall(r"toml:\d+: ([\w.]+): ", output)) == [
        "channels.user.policy",
        "channels.user.publish",
        "mutations.award.publish",
        "mutations.comment.sql",
        "queries.orgs.sql",
    ], output
    safe = re.sub("[«»]", "", declarations)
    private = safe.replace("shared_by_tenants = true", "")
    configure(app, private)
    assert "mutations.award" not in app.run("check")[1]
    configure(app, safe)
    app.start()
    assert app.rows("orgs", **ACME) == [{"id": "acme"}]
    assert app.mutate("comment", {"id": 3, "note": 2}, **ACME).status_code == 403
    assert app.mutate("comment", {"id": 3, "note": 1}, **ACME).is_success


def test_a_public_policy_is_refused_where_tenants_are_separated(app: App, role: str) -> None:
    declarations = """
        [queries.users]
        sql = "select id, name from users"
        policy = "tenant = claims.tenant"
        [entities.users]
        shape = "true"
        «unfiltered_tables = ["users"]»
        [mutations.rename]
        sql = "update users set name = :name where id = :id"
        policy = "true"
        publish = [{ channel = "room?id={id}", event = "renamed" }]
        «unfiltered_tables = ["users"]»
        [channels.room]
        params = { id = "int" }
        events = ["renamed"]
        policy = "true"
        publish = "true"
        «shared_by_tenants = true»
        [channels.news]
        policy = "true"
    """
    configure(app, re.sub("«.*?»", "", declarations))
    output = app.run("check")[1]
    assert sorted(re.findall(r"toml:\d+: ([\w.]+): ", output)) == [
        "channels.room.policy",
        "channels.room.publish",
        "entities.users.shape",
        "mutations.rename.publish",
        "mutations.rename.sql",
    ], output
    configure(app, re.sub("[«»]", "", declarations))
    assert app.run("check")[0] == 0


def test_a_role_does_not_reach_other_tenants(app: App, role: str) -> None:
    declarations = """
        [queries.users]
        sql = "select id, name from users"
        policy = "tenant = claims.tenant <or>«and» claims.role == 'admin'"
        [channels.staff]
        params = { org = "string" }
        events = ["message"]
        policy = "claims.tenant == params.org"
        publish = "«(claims.tenant == params.org) and (»claims.is_agent«)»"
        [channels.lounge]
        events = ["message"]
        policy = "claims.is_agent"
        publish = "claims.is_agent"
        «shared_by_tenants = true»
        [channels.alerts]
        params = { org = "string" }
        policy = "claims.tenant == params.org <or>«and» claims.is_agent"
    """
    configure(app, re.sub("«.*?»|[<>]", "", declarations))
    output = app.run("check")[1]
    refused = set(re.findall(r"toml:\d+: \w+\.(\w+)", output))
    assert refused == {"alerts", "lounge", "staff", "users"}, output
    assert '"(claims.tenant == params.org) and (claims.is_agent)"' in output
    configure(app, re.sub("<.*?>|[«»]", "", declarations))
    assert app.run("check")[0] == 0


def test_advice_for_publishers_uses_the_tenant_parameter(app: App, role: str) -> None:
    declarations = """
        [queries.users]
        sql = "select id, name from users"
        policy = "tenant = claims.tenant"
        [channels.desk]
        params = { org = "string" }
        events = ["message"]
        policy = "claims.tenant == params.org"
        publish = "claims.sub != null"
    """
    configure(app, declarations)
    assert 'write `publish = "claims.tenant == params.org"`' in app.run("check")[1]


def test_the_event_log_is_not_open_to_every_tenant(app: App, role: str) -> None:
    declarations = f"""[queries.notes]
        sql = "select id from notes"
        row_security = "{role}"
        [events.policy]
        read = "claims.sub != null"
        append = "claims.tenant == params.org"
    """
    configure(app, declarations)
    status, output = app.run("check")
    assert status != 0
    assert "events.policy.read: it admits users of every tenant" in output
    assert "events.policy.append" not in output
    configure(app, declarations + "shared_by_tenants = true\n")
    assert app.run("check")[0] == 0


def test_no_refusal_hides_another(app: App, role: str) -> None:
    declarations = """
        [queries.joined]
        sql = "select n.id, (select count(*) from notes) from notes n join comments c on c.note = n.id"
        policy = "owner = claims.sub"
    """  # noqa: E501
    configure(app, declarations, settings="")
    app.env["TIDINGS_AUTH_JWKS"] = "missing.json"
    status, output = app.run("serve", "--check")
    demands = ["missing.json", "`n.owner`", "unfiltered_tables", role, "the setting `app.tenant`"]
    assert (status, [demand for demand in demands if demand not in output]) == (2, []), output


def test_with_those_lines_a_tenant_reaches_only_its_own_rows(app: App, role: str) -> None:
    configure(app, re.sub("[«»]", "", DECLARATIONS.format(role=role)))
    app.start()
    for query in ["authors", "me", "thread"]:
        for claims, own in [(ACME, 1), (GLOBEX, 2)]:
            rows = [list(row.values()) for row in app.rows(query, **claims)]
            assert rows == [[own, claims["tenant"]]], query
        assert "globex" not in app.get(query).text
    client = Client(app, **ACME)
    client.subscribe("channel:team?id=globex")
    assert client.next("ack", "error").get("code") == "not-permitted"

    for name, params in [("finish", {"id": 2}), ("add", {"id": 3, "tenant": "globex"})]:
        assert app.mutate(name, params, **ACME).json()["error"]["code"] == "mutation-rejected"
        assert app.mutate(name, params).status_code in {401, 403}
        assert app.mutate(name, params, sub="1").status_code == 403
    # The receipt and the outbox are written in the same transaction, without the role.
    for issued_at in [1, 2]:
        response = app.mutate("finish", {"id": 1}, key="k", iat=issued_at, **ACME)
        assert response.json()["records"]["notes"][0]["row"] == {"id": 1, "title": "acme done"}
    assert app.select("select title from notes order by id") == [
        {"title": "acme done"},
        {"title": "globex"},
    ]
    assert app.select("select total from points order by tenant") == [{"total": 1}, {"total": 0}]


def test_a_write_policy_reads_its_settings_as_on_a_new_connection(app: App, role: str) -> None:
    app.sql("""create policy staff on notes as restrictive for insert
        with check (current_setting('app.staff', true) is not null)""")
    add = f"""[mutations.add]
        sql = "insert into notes (id, tenant) values (:id, claims.tenant)"
        row_security = "{role}"
        [mutations.taint]
        sql = "select set_config('app.' || 'staff', 'yes', true), count(*) from notes"
        row_security = "{role}"
    """
    configure(app, add)
    assert "the setting `app.staff`" in app.run("check")[1]
    configure(app, add, SETTINGS.replace("}", ', "app.staff" = "" }'))
    app.start()
    assert app.mutate("taint", {}, **ACME).is_success
    assert app.mutate("add", {"id": 3}, **ACME).json()["error"]["code"] == "mutation-rejected"
