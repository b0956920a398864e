//! The tables and queries of the simulator. Each query is there for a rule of routing.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use database::{Catalog, Database};
use fastrand::Rng;
use serde_json::{Value as Json, json};
use sql::{Options, Planner, Recorded};

use super::posted;
use crate::{Limits, Query, QueryKind};

pub(super) const SCHEMA: &str = "
    create table projects (id integer primary key, team integer);
    create table members (team integer not null, user integer not null, primary key (team, user));
    create table users (id integer primary key, name text collate nocase, seen integer);
    create table issues (id integer primary key, project integer, assignee integer, rank integer,
        label text, parent integer);
    create table comments (id integer primary key, issue integer, user integer, label text, score);
    create table tags (issue integer, label text);";

/// A random value for a column, in a database that has up to `size` issues and comments.
pub(super) fn value(table: &str, column: &str, size: u8, rng: &mut Rng) -> Json {
    let choices = match (table, column) {
        (_, "label") => json!(["a", "a", "b", "A", "1", "\u{fffd}", null]),
        (_, "name") => json!(["a", "A", "b", "B"]),
        (_, "score") => json!([1, 1.0, 2]),
        ("issues" | "comments", "id") => return rng.u8(1..=size).into(),
        ("members", _) | (_, "id") => json!([1, 2, 3]),
        _ if rng.u8(..8) == 0 => return Json::Null,
        (_, "issue" | "parent" | "rank") => return rng.u8(1..=size).into(),
        (_, "project") => json!([1, 1, 1, 2, 3]),
        _ => json!([1, 2, 3]),
    };
    rng.choice(choices.as_array().unwrap()).unwrap().clone()
}

const EVERYONE: &str = "true";
const TEAM: &str = "p.team in (select team from members where user = claims.sub)";
const PROJECT: &str = "i.project in (select p.id from projects p join members m on m.team = p.team
    where m.user = claims.sub)";

/// The name, policy and SQL of each query. The truth is that SQL with the policy in place of
/// `/*policy*/`. Each has a complete order, so that only one result is right.
#[rustfmt::skip]
pub(super) const QUERIES: &[(&str, &str, &str)] = &[
    // Windows.
    ("window", EVERYONE, "select id, label from issues where project = :n
        order by rank desc, id limit 2"),
    ("window_range", EVERYONE, "select id, rank from issues where rank > :n
        order by label, id limit 3"),
    ("window_text", EVERYONE, "select id, rank from issues where label = 'b' and rank > 3
        order by rank, id"),
    ("window_policy", "project in (select team from members where user = claims.sub)",
        "select id, rank from issues where rank > :n /*policy*/ order by id limit 2"),
    ("shape", EVERYONE, "select id, label from issues where project = :n order by id"),
    // Joins that only add columns, and joins that also filter.
    ("board", EVERYONE, "select i.id, u.name,
        (select count(*) from comments c where c.issue = i.id) n
        from issues i left join users u on u.id = i.assignee where i.project = :n
        order by i.rank, i.id limit 3"),
    ("assigned", EVERYONE, "select i.id, u.name from issues i join users u on u.id = i.assignee
        where i.project = :n and u.seen > 1 order by i.rank desc, i.id limit 2"),
    ("thread", EVERYONE, "select i.id, c.id comment, typeof(c.score) kind, u.name from issues i
        join comments c on c.issue = i.id left join users u on u.id = c.user
        where i.project = :n order by i.id, c.id"),
    ("comments_page", EVERYONE, "select i.id, c.id comment from issues i
        left join comments c on c.issue = i.id order by i.rank nulls last, i.id, c.id limit 4"),
    ("mixed_order", EVERYONE, "select i.id, c.id comment from issues i join comments c
        on c.issue = i.id order by i.project, c.id limit 3"),
    ("second_page", EVERYONE, "select i.id, u.name from issues i left join users u
        on u.id = i.assignee where i.project = :n order by i.rank, i.id limit 2 offset 1"),
    ("by_name", EVERYONE, "select i.id, u.name from issues i left join users u on u.id = i.assignee
        order by u.name, i.id limit 3"),
    ("all_by_name", EVERYONE, "select u.id, u.name from users u join projects p on p.id = u.seen
        order by u.name, u.id"),
    ("scores", EVERYONE, "select distinct id, typeof(score) kind from comments order by id"),
    ("by_label", EVERYONE, "select i.id, u.name from issues i join users u on u.id = i.assignee
        order by i.label, i.id limit 3"),
    ("subtasks", EVERYONE, "select c.id, i.rank from issues i join issues c on c.parent = i.id
        where i.project = :n order by c.id"),
    ("same_label", EVERYONE, "select i.id, c.id comment from issues i join comments c
        on c.label = i.label where i.project = :n order by i.id, c.id"),
    ("two_columns", EVERYONE, "select c.id, i.rank from issues i join comments c
        on c.issue = i.id and c.user = i.assignee where i.project = :n order by c.id"),
    ("swapped", EVERYONE, "select count(*) n from issues a join issues b
        on b.project = a.assignee and b.assignee = a.project where a.rank < 5"),
    ("list", EVERYONE, "select i.id, u.name from issues i join users u on u.id = i.assignee
        where i.rank > 2 and i.project in (1, :n) order by i.id"),
    // Joins that cannot be traced.
    ("other_type", EVERYONE, "select i.id, u.seen from issues i join users u on u.id = i.label
        where i.project = :n order by i.id"),
    ("other_collation", EVERYONE, "select i.id, u.id user from issues i join users u
        on u.name = i.label where i.project = :n order by i.id, u.id"),
    ("inequality", EVERYONE, "select i.id, u.id user from issues i join users u on u.seen > i.rank
        where i.project = :n and u.name is not null order by i.id, u.id"),
    ("keyless", EVERYONE, "select i.id, (select count(*) from tags t where t.issue = i.id) n
        from issues i where i.project = :n order by i.id"),
    ("ancestors", EVERYONE, "with recursive up(id) as (select :n + 0 union
        select i.parent from issues i join up on i.id = up.id) select id from up order by id"),
    // Outer joins.
    ("kept_left", EVERYONE, "select i.id, u.name from issues i left join users u
        on u.id = i.assignee and i.project = :n and u.id = 1 order by i.id"),
    ("unmatched", EVERYONE, "select i.id from issues i left join users u on u.id = i.assignee
        where i.project = :n and u.seen is null order by i.id limit 3"),
    ("null_or", EVERYONE, "select i.id, c.id comment from issues i join comments c
        on c.issue = i.parent where c.issue is null or c.issue > 2 order by i.id, c.id"),
    ("kept_right", EVERYONE, "select u.id, i.id issue from issues i right join users u
        on u.id = i.assignee and i.project = :n order by u.id, i.id"),
    ("kept_both", EVERYONE, "select u.id, i.id issue from users u full join issues i
        on u.id = i.assignee and i.project = :n order by u.id, i.id limit 4"),
    ("match_required", EVERYONE, "select i.id, c.id comment from issues i left join comments c
        on c.issue = i.id where c.user = :n order by i.id, c.id"),
    ("match_optional", EVERYONE, "select i.id, c.id comment from issues i full join comments c
        on c.issue = i.id and i.rank > 2 where c.user = :n order by i.id, c.id"),
    // Conditions on two tables, of which either can be the narrower.
    ("both_page", EVERYONE, "select i.id, p.team from issues i join projects p on p.id = i.project
        where p.team = :n and i.assignee = :n order by i.rank, i.id limit 2"),
    ("both_displayed", EVERYONE, "select i.id, u.name from issues i join projects p
        on p.id = i.project left join users u on u.id = i.parent
        where p.team = :n and i.assignee in (1, :n) order by i.id desc limit 2"),
    ("both_total", EVERYONE, "select count(*) n from issues i join comments c on c.issue = i.id
        where i.project = :n and c.user = :n"),
    ("both_literals", EVERYONE, "select i.id from issues i join members m on m.team = i.project
        where m.user = 1 and i.label = 'a' order by i.rank, i.id limit 2"),
    // OR across joins.
    ("or_outer", EVERYONE, "select distinct i.id from issues i left join comments c
        on c.issue = i.id where i.assignee = :n or c.user = :n order by i.id"),
    ("or_chain", EVERYONE, "select i.id, m.user from issues i left join projects p
        on p.id = i.project left join members m on m.team = p.team
        where i.assignee = :n or m.user = :n order by i.id, m.user limit 3"),
    ("or_public", EVERYONE, "select i.id, m.user from issues i join projects p on p.id = i.project
        left join members m on m.team = p.id where p.team > 2 or m.user = :n order by 1, 2"),
    ("or_matched", EVERYONE, "select i.id from issues i left join members m on m.team = i.project
        and m.user = :n where i.assignee = :n or m.team is not null order by i.rank, i.id limit 3"),
    ("or_unmatched", EVERYONE, "select i.id, c.id comment from issues i left join comments c
        on c.issue = i.id where c.user = :n or i.assignee = :n and c.id is null order by 1, 2"),
    // Joins by a computed value.
    ("coalesce", EVERYONE, "select i.id, u.name from issues i left join users u
        on u.id = coalesce(i.assignee, i.parent) where i.project = :n order by i.id limit 3"),
    ("coalesce_literal", EVERYONE, "select i.id, u.name from issues i left join users u
        on u.id = coalesce(i.parent, 2) where i.project = :n order by i.id limit 3"),
    ("case", EVERYONE, "select i.id, u.name from issues i join users u on u.id = case i.rank
        when 1 then i.parent when 2 then null else i.assignee end where i.project = :n order by 1"),
    ("cast", EVERYONE, "select i.id, c.id comment from issues i join comments c
        on c.label = cast(i.assignee as text) where i.project = :n order by i.id, c.id"),
    // Aggregates.
    ("most_discussed", EVERYONE, "select i.id, count(c.id) n from issues i left join comments c
        on c.issue = i.id where i.project = :n group by i.id order by n desc, i.id limit 2"),
    ("discussed", EVERYONE, "select i.id, count(c.id) n from issues i left join comments c
        on c.issue = i.id group by i.id having count(c.id) > 0 order by i.rank, i.id limit 2"),
    ("workload", EVERYONE, "select i.assignee, count(*) n, max(c.user) last from issues i
        join comments c on c.issue = i.id group by i.assignee order by i.assignee desc limit 2"),
    ("labels", EVERYONE, "select label, count(*) n from issues where project = :n
        group by label order by label"),
    ("totals", EVERYONE, "select count(*) n, sum(i.rank) total from issues i
        join comments c on c.issue = i.id where i.project = :n"),
    ("distinct", EVERYONE, "select distinct u.seen from issues i join users u on u.id = i.assignee
        where i.project = :n order by u.seen"),
    ("numbered", EVERYONE, "select id, row_number() over (order by rank, id) n from issues
        where project = :n order by id"),
    // Subqueries.
    ("exists", EVERYONE, "select i.id from issues i where exists
        (select 1 from comments c where c.issue = i.id and c.user = :n)
        order by i.rank, i.id limit 2"),
    ("not_exists", EVERYONE, "select i.id from issues i where i.project = :n and not exists
        (select c.label from comments c where c.issue = i.id and c.user = 1) order by i.id"),
    ("exists_total", EVERYONE, "select i.id from issues i where exists
        (select count(*) from comments c where c.issue = i.id and c.user = :n) order by i.id"),
    ("in", EVERYONE, "select distinct i.rank from issues i where i.id in
        (select c.issue from comments c where c.user = :n) order by i.rank"),
    ("not_in", EVERYONE, "select distinct i.id from issues i where i.project = :n and i.id not in
        (select c.issue from comments c) order by i.id"),
    ("mine_or_shared", EVERYONE, "select distinct i.id, i.rank from issues i where i.assignee = :n
        or i.id in (select c.issue from comments c where c.user = :n) order by i.id"),
    ("passed_through", EVERYONE, "select d.id, u.name from (select * from issues) d
        join (select * from users) u on u.id = d.assignee where d.project = :n order by d.id"),
    ("sliced", EVERYONE, "select d.id from
        (select id, project, rank from issues order by 3, 1 limit 3) d
        where d.project = :n order by d.id"),
    ("grouped", EVERYONE, "select i.id, d.n from issues i join (select issue, count(*) n
        from comments group by issue) d on d.issue = i.id where i.project = :n order by i.id"),
    ("bare_column", EVERYONE, "select d.id from (select max(id) id, project from issues
        group by assignee) d where d.project = :n order by d.id"),
    ("bare_total", EVERYONE, "select d.id from (select max(id) id, project from issues) d
        where d.project = :n"),
    ("ranked", EVERYONE, "select d.id, d.n from (select id, project,
        row_number() over (partition by assignee order by id) n from issues) d
        where d.project = :n order by d.id"),
    ("distinct_inside", EVERYONE, "select d.project from (select distinct project, assignee
        from issues) d where d.project = :n order by 1"),
    ("union", EVERYONE, "select u.id, u.name from users u join (select assignee who from issues
        where project = :n union select user from comments where issue = :n) d on d.who = u.id
        order by u.id"),
    ("row_id", EVERYONE, "select m.team, m.user, u.name, u.rowid number from members m
        join users u on u.id = m.user where m.team = :n order by m.user"),
    // Policies.
    ("gate", TEAM, "select i.id, u.name from issues i join projects p on p.id = i.project
        left join users u on u.id = i.assignee where i.project = :n /*policy*/
        order by i.rank, i.id limit 3"),
    ("gate_totals", PROJECT, "select count(*) n from issues i where i.project = :n /*policy*/"),
    ("totals_beside_policy", PROJECT, "select count(*) n, (select count(*) from users) everyone
        from issues i where i.project = :n /*policy*/"),
    ("scan_policy", PROJECT, "select id, rank from issues i where rank > :n /*policy*/
        order by id"),
    ("row_policy", TEAM, "select i.id, p.team from issues i join projects p on p.id = i.project
        where i.rank > :n /*policy*/ order by i.rank, i.id limit 3"),
    ("refreshed", EVERYONE, "select id, rank from issues where project = :n order by id"),
];

/// Few rows that depend on many, so that their reaches overflow. Only large tenants run them.
#[rustfmt::skip]
pub(super) const LARGE_QUERIES: &[(&str, &str, &str)] = &[
    ("large_sum", EVERYONE, "select count(*) n, sum(rank) total from issues where project = :n"),
    ("large_chain", EVERYONE, "select count(*) n, sum(c.id) ids, sum(u.seen) seen from projects p
        join issues i on i.project = p.id join comments c on c.issue = i.id
        left join users u on u.id = c.user where p.team = :n"),
    ("large_subtasks", EVERYONE, "select count(*) n, sum(c.rank) total from issues i
        join issues c on c.parent = i.id where i.project = :n"),
    ("large_labels", EVERYONE, "select count(*) n, sum(i.rank) total from issues i join comments c
        on c.label = i.label where i.project = :n and i.label in ('a', 'b', 'A', '1')"),
    ("large_members", EVERYONE, "select m.user, count(*) n, sum(i.rank) total from members m
        join issues i on i.project = m.user where m.team = :n group by m.team, m.user order by 1"),
];

/// Those, and other queries whose reaches can overflow.
pub(super) fn choose_large_query(rng: &mut Rng) -> &'static str {
    let names = LARGE_QUERIES.iter().map(|(name, ..)| *name);
    let others = [
        "labels",
        "totals",
        "distinct",
        "most_discussed",
        "both_total",
        "or_chain",
    ];
    rng.choice(Vec::from_iter(names.chain(others))).unwrap()
}

/// Windows and gates have many rules for their few queries, so each group gets a share of its own.
pub(super) fn choose_query(rng: &mut Rng) -> &'static str {
    let group = rng.choice(["window", "gate", "", "", "", "", ""]).unwrap();
    let names = QUERIES.iter().map(|(name, ..)| *name);
    rng.choice(Vec::from_iter(names.filter(|name| name.starts_with(group))))
        .unwrap()
}

/// A query of [`QUERIES`], as the matcher and as the simulator read it.
pub(super) struct Planned {
    pub(super) query: Arc<Query>,
    /// The same query on a server of a cluster.
    pub(super) clustered: Arc<Query>,
    pub(super) truth: String,
}

impl Planned {
    pub(super) fn new(query: Query, truth: String) -> Self {
        let clustered = Query {
            generation: "1".to_owned().into(),
            ..query.clone()
        };
        Self {
            query: query.into(),
            clustered: clustered.into(),
            truth,
        }
    }
}

/// The queries by name.
pub(super) static PLANNED: LazyLock<BTreeMap<&str, Planned>> = LazyLock::new(|| {
    let planned = |((name, policy, sql), query): (&(&'static str, &str, &str), Query)| {
        assert!(
            query.plan.window.is_ok() || !name.starts_with("window"),
            "{name}"
        );
        assert!(
            query.plan.gate.is_some() || !name.starts_with("gate"),
            "{name}"
        );
        let condition = format!("and ({})", policy.replace("claims.sub", ":sub"));
        let truth = sql.replace("/*policy*/", &condition);
        (*name, Planned::new(query, truth))
    };
    let queries = [QUERIES, LARGE_QUERIES].concat();
    let declared = plan(SCHEMA, &queries);
    let posted = posted::plan(&declared[0].catalog);
    let declared = queries.iter().zip(declared).map(planned);
    declared.chain(posted).collect()
});

/// The schema that the queries refer to.
pub(super) fn catalog() -> &'static Catalog {
    &PLANNED["window"].query.catalog
}

/// Plans queries for a new SQLite database. One that is called `shape` or `refreshed` is so.
pub(crate) fn plan(schema: &str, queries: &[(&str, &str, &str)]) -> Vec<Query> {
    plan_as(schema, queries, None)
}

/// Like [`plan`], for statements that can be `recorded`.
pub(crate) fn plan_as(
    schema: &str,
    queries: &[(&str, &str, &str)],
    recorded: Option<Recorded<'_>>,
) -> Vec<Query> {
    let folder = tempfile::tempdir().unwrap();
    let limits = Limits::default();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let database = sqlite::Sqlite::create(&folder.path().join("db"), limits.database).unwrap();
        database.execute(schema).await.unwrap();
        let catalog = Arc::new(database.catalog().await.unwrap());
        let mut planned = Vec::new();
        for &(name, policy, sql) in queries {
            let refresh = (name == "refreshed").then_some(Duration::from_secs(1));
            let unfiltered = (name == "totals_beside_policy").then(|| "users".to_owned());
            let options = Options {
                follows_clock: refresh.is_some(),
                unfiltered_tables: unfiltered.as_slice(),
                recorded,
                ..Options::default()
            };
            let planner = Planner::new(&database, &catalog, limits.result_rows).with(options);
            let plan = planner.query(sql, policy, None).await.expect(name);
            let kind = match name {
                "shape" => QueryKind::Shape(limits.clone().into()),
                _ => QueryKind::Declared,
            };
            let query = Query::new(name.into(), kind, name.into(), plan, catalog.clone());
            planned.push(Query { refresh, ..query });
        }
        planned
    })
}
