//! Which reads escape a policy. `generated` compares the verdicts with a database.

mod generated;

use super::expansion::Expansion;
use crate::bind::bind;
use crate::tests::Fixture;
use crate::text::Text;
use crate::{Inputs, Options, PlanError, Planner};

const SCHEMA: &str = "
    create table users (id integer primary key, name text);
    create table projects (id integer primary key, owner text, name text);
    create table issues (id integer primary key, project integer, parent integer, author integer,
        editor integer, title text);
    create table notes (id integer primary key, owner text, kind integer, title text,
        nick text collate nocase, readers json);
    create view every_note as select * from notes;
    create view with_latest as select id, owner, (select max(title) from notes) as t from notes";

const OWNER: &str = "n.owner = claims.sub";
const PROJECT: &str = "p.owner = claims.sub";
const MEMBER: &str = "n.kind in (select team from members where login = claims.sub)";
const ISSUES: &str = "issues i join projects p on p.id = i.project";

async fn plan(fixture: &Fixture, sql: &str, policy: &str, unfiltered: &[&str]) -> Option<String> {
    let unfiltered = Vec::from_iter(unfiltered.iter().map(ToString::to_string));
    let options = Options {
        unfiltered_tables: &unfiltered,
        ..Options::default()
    };
    let planner = Planner::new(&fixture.database, &fixture.catalog, 100).with(options);
    match Box::pin(planner.query(sql, policy, None)).await {
        Ok(_) => None,
        Err(PlanError::Malformed("sql", message)) => Some(message),
        Err(error) => panic!("{sql}: {error}"),
    }
}

/// Each case has the table that escapes, or `""`. The printed line must be enough to accept it.
async fn assert_escapes(cases: &[(String, &str, &str)]) {
    let fixture = Fixture::new(SCHEMA).await;
    let mut failures = Vec::new();
    for (sql, policy, table) in cases {
        let line = format!("add `unfiltered_tables = [\"{table}\"]`");
        let refusal = plan(&fixture, sql, policy, &[]).await;
        let is_right = match &refusal {
            None => table.is_empty(),
            Some(message) => {
                message.ends_with(&line) && plan(&fixture, sql, policy, &[*table]).await.is_none()
            }
        };
        if !is_right {
            failures.push(format!("{sql}\n  under {policy}: {refusal:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test]
async fn a_subquery_must_imply_the_policy() {
    let or_admin = "n.owner = claims.sub or claims.role == 'admin'";
    let and_kind = "n.owner = claims.sub and n.kind < 3";
    let cases = [
        ("true", OWNER, "notes"),
        ("b.id > n.id", OWNER, "notes"),
        ("b.kind = n.kind", OWNER, "notes"),
        ("b.id = n.kind", OWNER, "notes"),
        ("b.owner = claims.sub or b.kind = 1", OWNER, "notes"),
        ("b.owner <> claims.sub", OWNER, "notes"),
        ("b.owner = claims.name", OWNER, "notes"),
        ("b.title = claims.sub", OWNER, "notes"),
        ("b.owner = :owner", OWNER, "notes"),
        ("n.owner = claims.sub", OWNER, "notes"),
        ("b.owner = claims.sub", and_kind, "notes"),
        ("b.nick = n.nick", "hex(n.nick) = claims.sub", "notes"),
        ("b.kind in (select team from members)", MEMBER, "notes"),
        ("b.id = n.id", and_kind, ""),
        ("b.owner = n.owner and b.id > n.id", OWNER, ""),
        ("claims.sub = b.owner", OWNER, ""),
        ("b.owner = claims.sub and b.kind = n.kind", and_kind, ""),
        ("b.owner = n.owner and b.kind < 3", and_kind, ""),
        ("b.owner = claims.sub", or_admin, ""),
        (
            "claims.role = 'admin' or b.owner = claims.sub",
            or_admin,
            "",
        ),
        ("b.kind = n.kind", MEMBER, ""),
        (
            "b.kind in (select m.team from members m where m.login = claims.sub)",
            MEMBER,
            "",
        ),
        (
            "b.kind = any(claims.kinds)",
            "claims.kinds contains n.kind",
            "",
        ),
        ("true", "claims.sub != null", ""),
    ];
    let sql = |condition| {
        format!("select n.id, (select max(b.title) from notes b where {condition}) from notes n")
    };
    assert_escapes(&cases.map(|(condition, policy, table)| (sql(condition), policy, table))).await;
}

#[tokio::test]
async fn no_form_of_read_escapes() {
    let refused = [
        "with c as (select * from notes) select n.id, (select max(title) from c) from notes n",
        "select b.title from notes n join notes b on b.kind = n.kind",
        "select (select max(title) from users right join notes b on b.owner = n.owner) \
         from notes n",
        "select (select max(title) from notes b left join users on b.owner = n.owner) from notes n",
        "select n.id, (select max(title) from every_note) from notes n",
        "select n.t from with_latest n",
        "select n.id from notes n where n.kind in (select 1 except select kind from notes)",
        "select n.id from notes n limit (select count(*) from notes)",
        "select n.t from (select owner, lag(title) over (order by id) as t from notes) n",
        "select n.t from (select owner, max(title) as t from notes group by kind) n",
        "select n.id from (select * from notes order by id limit 3) n",
        "with recursive n as (select id, owner, title from notes union select b.id, b.owner, \
         n.title from notes b join n on b.kind = n.id) select title from n",
        "with c as (select kind from notes) select n.id from notes n where n.id in c",
        "select n.title from notes n union select b.title from notes b, projects n",
    ];
    let accepted = [
        "with c as (select * from notes) select n.id, \
         (select max(title) from c where c.owner = n.owner) from c n",
        "select b.title from notes n left join every_note b on b.owner = n.owner",
        "select n.id from notes n union all select n.kind from every_note n",
        "select n.t from (select owner, count(*) as t from notes group by owner) n",
        "select n.t from (select owner, lag(title) over (partition by owner) as t from notes) n",
        "select n.id, (select count(*) from users) from notes n",
        "select count(*), max((select 1 from notes b where b.owner = n.owner)) from notes n",
    ];
    let refused = refused.map(|sql| (sql.to_owned(), OWNER, "notes"));
    let accepted = accepted.map(|sql| (sql.to_owned(), OWNER, ""));
    assert_escapes(&[&refused[..], &accepted].concat()).await;
}

#[tokio::test]
async fn a_table_is_also_restricted_through_a_join_or_a_parameter() {
    let issues = |condition: &str| {
        format!("select i.id, (select max(b.title) from issues b {condition}) from {ISSUES}")
    };
    let users =
        |join: &str| format!("select 1 from {ISSUES} join users a on a.id = i.author {join}");
    let by_kind = |outer: &str, inner: &str| {
        format!("select {outer}, (select max(title) from {inner}) from notes where kind = :kind")
    };
    let self_join = |condition: &str| {
        format!("select b.title from notes n join notes b on {condition} where n.kind = :kind")
    };
    let kinds = "claims.kinds contains params.kind";
    let member = "params.kind in (select team from members where login = claims.sub)";
    let latest = "select (select max(title) from issues) from issues i \
        join (select max(id) as id, owner from projects group by owner) p on p.id = i.project";
    let readers = "select (select max(title) from notes) from notes n, json_each(n.readers) r";
    assert_escapes(&[
        (issues(""), PROJECT, "issues"),
        (issues("where b.id = i.parent"), PROJECT, "issues"),
        (issues("where b.project = p.id"), PROJECT, ""),
        (issues("where b.project = i.project"), PROJECT, ""),
        (
            issues("join projects q on q.id = b.project and q.owner = claims.sub"),
            PROJECT,
            "",
        ),
        (users("left join users e on e.id = i.editor"), PROJECT, ""),
        (
            users("left join users e on e.name = a.name"),
            PROJECT,
            "users",
        ),
        (self_join("b.kind = :kind or b.id = n.id"), kinds, "notes"),
        (self_join("not (b.kind = :kind)"), kinds, "notes"),
        (self_join("b.kind = :kind"), kinds, ""),
        (by_kind("id", "notes"), kinds, "notes"),
        (by_kind("id", "notes where kind = :kind"), kinds, ""),
        (by_kind("id", "notes where kind = :kind"), member, ""),
        // Beside an aggregate, a subquery has a value although the policy denies every row.
        (
            by_kind("count(*)", "notes where kind = :kind"),
            member,
            "notes",
        ),
        (by_kind("count(*)", "issues"), member, "issues"),
        (latest.to_owned(), PROJECT, "issues"),
        (readers.to_owned(), "r.value = claims.sub", "notes"),
    ])
    .await;
}

#[tokio::test]
async fn ctes_that_multiply_the_reads_exhaust_the_bound() {
    let levels = (1..40).map(|level| {
        let below = format!("select owner from c{}", level - 1);
        format!(", c{level} as ({below} union all {below})")
    });
    let levels = String::from_iter(levels);
    let sql = format!("with c0 as (select owner from notes){levels} select owner from c39");
    let catalog = Fixture::new(SCHEMA).await.catalog;
    let tree = bind(&Text::new(&sql, catalog.dialect).unwrap(), &catalog, &[]).unwrap();
    let inputs = Inputs::new(catalog.dialect);
    assert!(Expansion::new(&tree, &tree, &catalog, &inputs).is_exhausted());
}
