//! The statements that pages record: the workload's queries without a policy, and a few others.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use database::TableId;
use fastrand::Rng;
use sql::{Ignored, Recorded};

use crate::Query;
use crate::simulator::workload::{self, LARGE_QUERIES, QUERIES, SCHEMA};

/// Their order is not unique. The application's database breaks the ties as [`TIE_BREAK`] does, and
/// ours mostly in the opposite way.
#[rustfmt::skip]
const TIES: &[(&str, &str)] = &[
    ("tie_scan", "select i.id, i.label from issues i where i.project = :n
        order by i.assignee /*tie*/ limit 2"),
    ("tie_displayed", "select i.id, u.name from issues i left join users u on u.id = i.parent
        where i.project = :n order by i.assignee /*tie*/ limit 2"),
    ("tie_grouped", "select i.id, count(c.id) n from issues i left join comments c
        on c.issue = i.id where i.project = :n group by i.id order by n /*tie*/ limit 1"),
    ("tie_second_page", "select i.id, i.label from issues i
        order by i.project /*tie*/ limit 2 offset 1"),
    ("tie_unlimited", "select i.id from issues i where i.project = :n order by i.assignee /*tie*/"),
    ("tie_unselected", "select i.id, count(*) over () n from issues i where i.project = :n
        order by i.assignee /*tie*/"),
];

/// They are planned with [`IGNORED_TABLE`] ignored, although it decides which rows they return.
#[rustfmt::skip]
const IGNORING: &[(&str, &str)] = &[
    ("ignoring_parent", "select i.id, i.label from issues i join projects p on p.id = i.project
        where p.team = :n order by i.id"),
    ("ignoring_filter", "select i.id, i.label from issues i join projects p on p.id = i.project
        where i.assignee = :n and p.team > 1 order by i.rank, i.id limit 2"),
];

/// Each is read only once, or comes close to a rule for that.
#[rustfmt::skip]
const SINGLE_READS: &[(&str, &str)] = &[
    ("once_key", "select * from issues where id = :n"),
    ("once_list", "select id, project, rank from issues where project = :n
        order by rank, id limit 2"),
    ("once_unselected", "select id, label from issues where project = :n order by rank, id"),
    ("once_ties", "select i.id, i.project, i.assignee from issues i where i.project = :n
        order by i.assignee /*tie*/ limit 2"),
    ("once_offset", "select id, project from issues where project = :n
        order by id limit 9 offset 1"),
    ("once_joined", "select i.id, i.project, i.assignee, u.id user, u.name, u.seen from issues i
        left join users u on u.id = i.assignee and u.seen > i.id where i.project = :n order by 1"),
    ("once_filtered", "select i.id, i.project, i.assignee, u.id user, u.seen from issues i
        join users u on u.id = i.assignee where i.project = :n order by u.seen, i.id limit 2"),
    ("once_self", "select c.id, c.parent, c.rank, i.rank above from issues c
        join issues i on i.id = c.parent where c.rank > :n order by c.id"),
    ("once_children", "select i.id, i.project, c.id comment, c.issue from issues i
        join comments c on c.issue = i.id where i.project = :n order by c.id desc limit 1"),
    ("once_siblings", "select distinct c.id, c.issue from issues i join comments c
        on c.issue = i.parent where i.id = :n order by c.id"),
    ("once_chain", "select p.team, u.id user, u.seen, i.id, i.assignee from issues i
        left join users u on u.id = i.assignee left join projects p on p.id = u.seen
        where i.id = :n"),
    ("once_hidden", "select i.id, u.id user, u.seen from issues i join users u on u.id = i.assignee
        join projects p on p.id = u.seen where i.project = :n and p.team > 1 order by i.id"),
    ("once_count", "select count(*) n from issues where project = :n"),
    ("once_count_all", "select count(*) n from comments"),
    ("once_count_values", "select count(assignee) n from issues where project = :n"),
    ("once_sum", "select sum(assignee) total from issues where project = :n and rank > 1"),
    ("once_count_above", "select count(*) n from issues where rank > :n and label = 'a'"),
    ("once_keyless", "select count(*) n from tags where issue = :n"),
    ("once_inexact", "select count(*) n from issues where project = :n and rank % 2 = 0"),
    ("once_distinct", "select count(distinct assignee) n from issues where project = :n"),
    ("once_having", "select count(*) n from issues where project = :n having max(assignee) > 1"),
];

const IGNORED_TABLE: &str = "projects";

const TIE_BREAK: &str = ", i.id desc";

pub(super) struct Statement {
    pub(super) query: Arc<Query>,
    /// What the application runs.
    pub(super) truth: String,
    pub(super) ignored_table: Option<TableId>,
}

/// Each is here twice. With `traced_` before its name, the matcher must not run it.
pub(super) static STATEMENTS: LazyLock<BTreeMap<String, Statement>> = LazyLock::new(|| {
    let catalog = workload::catalog();
    let mut tables = catalog.tables.iter();
    let ignored_table = tables.position(|table| table.name == IGNORED_TABLE);
    let large = LARGE_QUERIES.iter().map(|(name, _, sql)| (*name, *sql));
    let mut statements = plan(texts().chain(large), None);
    statements.extend(plan(SINGLE_READS.iter().copied(), None));
    statements.extend(plan(IGNORING.iter().copied(), ignored_table));
    statements
});

fn plan(
    texts: impl Iterator<Item = (&'static str, &'static str)>,
    ignored_table: Option<TableId>,
) -> BTreeMap<String, Statement> {
    let mut ignored = Ignored::sessions(workload::catalog());
    ignored.tables.extend(ignored_table);
    let recorded = Recorded {
        ignored: &ignored,
        ..Recorded::default()
    };
    let texts = Vec::from_iter(texts.map(|(name, sql)| (name, "true", sql)));
    let planned = workload::plan_as(SCHEMA, &texts, Some(recorded));
    let mut statements = BTreeMap::new();
    for ((.., sql), query) in texts.iter().zip(planned) {
        let mut traced = query.clone();
        traced.name.insert_str(0, "traced_");
        traced.plan.recorded.as_mut().unwrap().touch_reason = Some("simulated".into());
        for mut query in [query, traced] {
            let name = query.name.clone();
            // Subscribers have queries of the same names.
            query.name.insert_str(0, "recorded_");
            query.lane = query.name.as_str().into();
            let statement = Statement {
                query: query.into(),
                truth: sql.replace("/*tie*/", TIE_BREAK),
                ignored_table,
            };
            statements.insert(name, statement);
        }
    }
    statements
}

fn texts() -> impl Iterator<Item = (&'static str, &'static str)> {
    let public = QUERIES
        .iter()
        .filter(|(name, policy, _)| *policy == "true" && *name != "shape");
    let public = public.map(|(name, _, sql)| (*name, *sql));
    public.chain(TIES.iter().copied())
}

pub(super) fn choose_single_read(rng: &mut Rng) -> &'static str {
    rng.choice(SINGLE_READS).unwrap().0
}

pub(super) fn choose_total(rng: &mut Rng) -> &'static str {
    let names = ["once_count", "once_count_above", "once_sum"];
    rng.choice(names).unwrap()
}

/// Ties and ignored tables have many rules for their few statements, so each gets its own share.
pub(super) fn choose(rng: &mut Rng) -> &'static str {
    let group = rng
        .choice(["tie", "tie", "ignoring", "", "", "", "", "", "", ""])
        .unwrap();
    let all = texts().chain(IGNORING.iter().copied());
    let names = all.map(|(name, _)| name);
    let names = Vec::from_iter(names.filter(|name| name.starts_with(group)));
    rng.choice(names).unwrap()
}
