//! Which declarations reach the rows of another tenant.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{TenantUse, Tenants};
use crate::tests::Fixture;
use crate::{Options, Planner};

const SCHEMA: &str = "
    create table tenants (id text primary key, name text);
    create table countries (id integer primary key, name text);
    create table users (id integer primary key, tenant text, sub text, country integer,
        unique (tenant, sub));
    create table notes (id integer primary key, tenant text, owner text, editor integer,
        reviewer integer, country integer, title text);
    create table comments (id integer primary key, tenant text, note integer references notes,
        author text);
    create table likes (id integer primary key, tenant text, note integer references notes);
    create table labels (note integer, tag integer, primary key (note, tag));
    create table files (id integer primary key, note integer not null references notes,
        author text);
    create table pages (id integer primary key, file integer not null references files);
    create table marks (id integer primary key, tenant text, page integer references pages);
    create table links (id integer primary key, note integer references notes);
    create table tags (id integer primary key, tenant text);
    create table points (tenant text, sub text, total integer, primary key (tenant, sub));
    create view authors as select note, author from comments";

const USER: &str = "claims.sub != null";
const TENANT: &str = "n.tenant = claims.tenant";

/// Statements that do not start with `select` are a mutation, with `;` between them.
async fn plan(fixture: &Fixture, sql: &str, policy: &str, unfiltered: &[String]) -> Arc<TenantUse> {
    let options = Options {
        tenant_claim: Some("tenant"),
        unfiltered_tables: unfiltered,
        ..Options::default()
    };
    let planner = Planner::new(&fixture.database, &fixture.catalog, 100).with(options);
    if sql.starts_with("select") {
        let (plan, _) = Box::pin(planner.query_with_refusals(sql, policy, None)).await;
        return plan.expect(sql).tenant_use;
    }
    let statements = Vec::from_iter(sql.split(';').map(str::to_owned));
    let (plan, _) = Box::pin(planner.mutation(&statements, policy, &BTreeMap::new(), true)).await;
    plan.expect(sql).tenant_use
}

async fn assert_refusals(cases: &[(impl AsRef<str>, &str, &str)]) {
    assert_refusals_beside("select id from notes n", cases).await;
}

/// Each case has the table that is refused, or `""`. The printed line must be enough to accept it.
/// Other declarations restrict `query` and `tenants` by the tenant.
async fn assert_refusals_beside(query: &str, cases: &[(impl AsRef<str>, &str, &str)]) {
    let fixture = Fixture::new(SCHEMA).await;
    let other = plan(&fixture, query, TENANT, &[]).await;
    let own = plan(
        &fixture,
        "select name from tenants",
        "id = claims.tenant",
        &[],
    )
    .await;
    let refusal = async |sql: &str, policy: &str, unfiltered: &[String]| {
        let usage = plan(&fixture, sql, policy, unfiltered).await;
        let uses = [&*other, &*own, &*usage];
        let tenants = Tenants::find(&fixture.database, &fixture.catalog, "tenant", &uses);
        tenants.await.unwrap().refusal(&usage)
    };
    let mut failures = Vec::new();
    for (sql, policy, table) in cases {
        let sql = sql.as_ref();
        let message = refusal(sql, policy, &[]).await;
        let is_right = match &message {
            None => table.is_empty(),
            Some(message) => {
                message.ends_with(&format!("add `unfiltered_tables = [\"{table}\"]`"))
                    && refusal(sql, policy, &[table.to_string()]).await.is_none()
            }
        };
        if !is_right {
            failures.push(format!("{sql}\n  under {policy}: {message:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test]
async fn a_joined_table_must_be_tied_to_the_tenant() {
    let cases = [
        ("join users u on u.sub = n.owner", "users"),
        ("join users u on u.sub = n.owner and u.tenant = :t", "users"),
        (
            "join users u on u.id = n.editor or u.sub = n.owner",
            "users",
        ),
        ("join users u on u.tenant <> n.tenant", "users"),
        ("join users u on u.id = :user", "users"),
        (
            "join countries c on c.id = n.country join users u on u.country = c.id",
            "users",
        ),
        ("join comments c on c.note = n.id or :all", "comments"),
        ("join authors a on a.author = n.owner", "comments"),
        (
            "join users u on u.sub = n.owner and u.tenant = n.tenant",
            "",
        ),
        ("join users u on u.tenant = cast(claims.tenant as text)", ""),
        (
            "join users u on u.tenant = n.tenant or u.tenant is null",
            "",
        ),
        ("join users u on u.tenant = 'shared'", ""),
        ("join users u using (tenant)", ""),
        ("left join users u on u.id = n.editor", ""),
        ("join users u on u.id = n.editor or u.id = n.reviewer", ""),
        ("join users u on u.id in (n.editor, n.reviewer)", ""),
        ("join users u on u.id = claims.sub", ""),
        ("join comments c on c.note = n.id", ""),
        ("join comments c on c.note = :id where n.id = :id", ""),
        ("join authors a on a.note = n.id", ""),
        (
            "join labels l on l.note = n.id join tags t on t.id = l.tag",
            "",
        ),
        (
            "join (select note, count(*) from comments group by note) c on c.note = n.id",
            "",
        ),
        ("where n.id not in (select c.note from comments c)", ""),
        ("cross join countries", ""),
    ];
    let case = |(join, table)| (format!("select n.id from notes n {join}"), TENANT, table);
    assert_refusals(&cases.map(case)).await;
}

#[tokio::test]
async fn a_subquery_or_a_parameter_can_tie_a_table() {
    let own_note = "select id from notes n where n.tenant = claims.tenant";
    let comments = |condition: &str| format!("select c.id from comments c where {condition}");
    let count = |from: &str| format!("select (select count(*) from {from}) from comments c");
    let comment = "c.tenant = claims.tenant";
    let same_tenant = "params.t == claims.tenant";
    assert_refusals(&[
        (comments(&format!("c.note in ({own_note})")), USER, ""),
        (
            comments(&format!("exists ({own_note} and n.id = c.note)")),
            USER,
            "",
        ),
        (
            comments(&format!("c.note in ({own_note}) or claims.role = 'admin'")),
            USER,
            "comments",
        ),
        (
            comments(&format!("c.note not in ({own_note})")),
            USER,
            "comments",
        ),
        (comments(&format!("exists ({own_note})")), USER, "comments"),
        (comments("c.tenant = :t"), same_tenant, ""),
        (
            count("users") + " where c.tenant = :t",
            same_tenant,
            "users",
        ),
        (count("likes l where l.note = c.note"), comment, ""),
        (count("users u where u.sub = c.author"), comment, "users"),
    ])
    .await;
}

#[tokio::test]
async fn each_write_must_be_tied_to_the_tenant() {
    let own = "update notes set title = '' where id = :id and tenant = claims.tenant";
    let insert = "insert into notes (id, tenant) values (:id, claims.tenant)";
    let upsert = format!("{insert} on conflict (id) do update set title = ''");
    let guard =
        "exists (select 1 from notes n where n.id = params.id and n.tenant = claims.tenant)";
    let copy = "insert into comments (tenant, note) select claims.tenant, id from notes";
    assert_refusals(&[
        (
            format!("{own}; update points set total = 1 where sub = claims.sub"),
            USER,
            "points",
        ),
        (
            format!("{own}; delete from comments where id = :comment"),
            USER,
            "comments",
        ),
        (
            format!("{own}; insert into tags (tenant) values (:t)"),
            USER,
            "tags",
        ),
        (own.replace("title = ''", "tenant = :t"), USER, "notes"),
        (upsert.clone(), USER, "notes"),
        (format!("{copy} where id = :id"), USER, "notes"),
        (
            "insert into comments (tenant, note) values (claims.tenant, :id); \
             update notes set title = '' where id = :id"
                .to_owned(),
            USER,
            "notes",
        ),
        (
            format!("{own}; delete from comments where note = :id"),
            USER,
            "",
        ),
        (
            format!("{own}; insert into tags (id) values (:id)"),
            USER,
            "",
        ),
        (
            format!("{insert}; update comments set author = '' where note = :id"),
            USER,
            "",
        ),
        (
            format!("{upsert} where notes.tenant = excluded.tenant"),
            USER,
            "",
        ),
        (format!("{copy} where tenant = claims.tenant"), USER, ""),
        ("delete from notes where id = :id".to_owned(), guard, ""),
        (
            "insert into points values (claims.tenant, claims.sub, 1) \
             on conflict (tenant, sub) do update set total = total + 1"
                .to_owned(),
            USER,
            "",
        ),
    ])
    .await;
}

#[tokio::test]
async fn a_declaration_without_the_claim_needs_another_restriction() {
    assert_refusals(&[
        ("select id from users", "sub = claims.sub", "users"),
        (
            "update points set total = 1 where sub = claims.sub",
            USER,
            "points",
        ),
        ("select id from notes where id = :id", USER, "notes"),
        (
            "delete from notes where id = :id",
            "claims.tenant != null",
            "notes",
        ),
        ("insert into notes (tenant) values (:t)", USER, "notes"),
        ("select id from notes", "true", "notes"),
        (
            "update notes set title = '' where id = :id",
            "true",
            "notes",
        ),
        ("select id from countries", "true", "countries"),
        ("select id from notes", "owner = claims.sub", "notes"),
        (
            "select id from notes where owner = claims.sub",
            USER,
            "notes",
        ),
        ("select id from files", "author = claims.sub", "files"),
        ("select id from users", "id = claims.sub", ""),
        (
            "select id from notes where id = :id",
            "claims.notes contains params.id",
            "",
        ),
        (
            "update comments set note = null where id = :id and author = claims.sub",
            USER,
            "comments",
        ),
        ("select id from tags", USER, "tags"),
    ])
    .await;
}

#[tokio::test]
async fn a_role_does_not_replace_the_tenant() {
    assert_refusals(&[
        ("select id from notes", "claims.role == 'admin'", "notes"),
        ("select id from files", "claims.is_admin", "files"),
        (
            "delete from links where id = :id",
            "claims.is_admin",
            "links",
        ),
        (
            "select id from notes",
            "tenant = claims.tenant or claims.role == 'admin'",
            "notes",
        ),
        (
            "select id from notes",
            "tenant = claims.tenant and (owner = claims.sub or claims.is_admin)",
            "",
        ),
        (
            "select id from users where id = :id",
            "claims.sub == params.id or claims.is_admin",
            "users",
        ),
        (
            "select id from notes where tenant = :t",
            "claims.tenant == params.t or claims.is_admin",
            "notes",
        ),
        (
            "select id from notes where tenant = :t",
            "claims.tenant == params.t and claims.is_admin",
            "",
        ),
        ("select id from notes", "false", ""),
        (
            "select id from users",
            "id = claims.sub or claims.role == 'admin'",
            "users",
        ),
        (
            "select id from notes",
            "claims.role == 'admin' and tenant = claims.tenant",
            "",
        ),
    ])
    .await;
}

#[tokio::test]
async fn a_table_that_shows_no_tenant_is_not_open_to_every_user() {
    let guard = "exists (select 1 from notes p where p.id = labels.note and p.tenant = \
                 claims.tenant)";
    let update = "update labels set tag = 1 where note = :id";
    let joined = "select n.id from notes n join countries c on c.id = n.editor";
    assert_refusals(&[
        ("select count(*) from labels", USER, "labels"),
        ("select note from labels", "tag = claims.sub", "labels"),
        ("insert into labels values (:id, 1)", USER, "labels"),
        (update, USER, "labels"),
        (&format!("{update} and {guard}"), USER, ""),
        ("select count(*) from labels", guard, ""),
        ("select note from labels", "claims.role == 'admin'", ""),
        (joined, TENANT, ""),
    ])
    .await;
}

#[tokio::test]
async fn a_subject_that_is_a_key_restricts_a_table_by_itself() {
    let profile = "select id from users n where n.id = claims.sub";
    let edit = "update comments set note = null where id = :id and author = claims.sub";
    let cases = [
        ("select id from comments", "author = claims.sub", ""),
        ("select id from files", "author = claims.sub", ""),
        (edit, USER, ""),
    ];
    assert_refusals_beside(profile, &cases).await;
}

#[tokio::test]
async fn a_foreign_key_must_lead_to_the_tenant() {
    let comment = "insert into comments (tenant, note) values (claims.tenant, :id)";
    let file = "insert into files (note) values (:id)";
    let test = |value| {
        format!("exists (select 1 from notes p where p.id = {value} and p.tenant = claims.tenant)")
    };
    let guard = test("params.id");
    let optional_guard = format!("params.id is null or {guard}");
    let own = "update notes set title = '' where id = :id and tenant = claims.tenant";
    let new = "insert into notes (id, tenant) values (:id, claims.tenant)";
    let moved = "update comments set note = :id where id = :own and tenant = claims.tenant";
    let delete = "delete from files where id = :id";
    let count = |test| format!("select (select count(*) from files f {test}) from notes n");
    assert_refusals(&[
        (comment.to_owned(), USER, "notes"),
        (comment.replace(":id", ":other"), &guard, "notes"),
        (file.to_owned(), USER, "notes"),
        (moved.to_owned(), USER, "notes"),
        (delete.to_owned(), USER, "files"),
        ("select id from files".to_owned(), USER, "files"),
        ("select id from links".to_owned(), USER, "links"),
        (count(""), TENANT, "files"),
        (count("where f.note = n.id"), TENANT, ""),
        (comment.to_owned(), &guard, ""),
        (comment.to_owned(), &optional_guard, ""),
        (file.to_owned(), &guard, ""),
        (file.to_owned(), "claims.role == 'admin'", "notes"),
        (format!("{comment}; {own}"), USER, ""),
        (format!("{new}; {comment}"), USER, ""),
        (format!("{delete} and {}", test("files.note")), USER, ""),
    ])
    .await;
}

#[tokio::test]
async fn a_tenant_is_found_through_any_number_of_required_parents() {
    let mark = "insert into marks (tenant, page) values (claims.tenant, :id)";
    let guard = "exists (select 1 from pages p join files pp on pp.id = p.file join notes ppp on \
                 ppp.id = pp.note where p.id = params.id and ppp.tenant = claims.tenant)";
    let join = |join: &str| format!("select n.id from marks n join pages p on {join}");
    assert_refusals(&[
        (mark.to_owned(), USER, "pages"),
        (mark.to_owned(), guard, ""),
        (join("p.id = :id"), TENANT, "pages"),
        (join("p.id = n.page"), TENANT, ""),
        (
            join("p.id = n.page join pages o on o.file = p.file"),
            TENANT,
            "",
        ),
    ])
    .await;
    let message = refusal_of(mark, USER).await;
    let optional = format!("`(params.id is null or {guard})`");
    assert!(message.contains(&optional), "{message}");
}

#[tokio::test]
async fn a_write_must_not_overwrite_a_row_of_another_tenant() {
    let note = "into notes (id, tenant) values (:id, claims.tenant)";
    let guard =
        "exists (select 1 from notes n where n.id = params.id and n.tenant = claims.tenant)";
    let renumber =
        "update or replace notes set id = :id where id = :old and tenant = claims.tenant";
    assert_refusals(&[
        (format!("insert or replace {note}"), USER, "notes"),
        (format!("replace {note}"), USER, "notes"),
        (
            format!("insert {note} on conflict do update set title = ''"),
            USER,
            "notes",
        ),
        (renumber.to_owned(), USER, "notes"),
        (format!("replace {note}"), guard, ""),
        (format!("insert or ignore {note}"), USER, ""),
        (
            "replace into points values (claims.tenant, :sub, 1)".to_owned(),
            USER,
            "",
        ),
        (
            "replace into users (tenant, sub) values (claims.tenant, :sub)".to_owned(),
            USER,
            "",
        ),
    ])
    .await;
}

#[tokio::test]
async fn the_line_for_a_shared_table_opens_no_table_of_tenants() {
    let sql = "select (select count(*) from notes n where n.country = c.id) from countries c";
    let message = refusal_of(sql, USER).await;
    assert!(message.ends_with(r#"= ["countries"]`"#), "{message}");
}

async fn refusal_of(sql: &str, policy: &str) -> String {
    let fixture = Fixture::new(SCHEMA).await;
    let other = plan(&fixture, "select id from notes n", TENANT, &[]).await;
    let usage = plan(&fixture, sql, policy, &[]).await;
    let uses = [&*other, &*usage];
    let tenants = Tenants::find(&fixture.database, &fixture.catalog, "tenant", &uses);
    tenants.await.unwrap().refusal(&usage).unwrap()
}
