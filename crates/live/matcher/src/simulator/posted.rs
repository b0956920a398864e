//! The workload as Rails would post it, with literals, and further queries with lists.
//!
//! The matcher routes by each text's [`Form`], and subscribers are compared with the text itself.

use std::collections::BTreeSet;
use std::sync::Arc;

use database::{Catalog, Database, Dialect, Session};
use sql::{Form, Options, Params, Planner, Posted, by_name};

use super::database::Sqlite;
use super::schedule::{Schedule, Step};
use super::workload::{PLANNED, Planned, QUERIES, SCHEMA};
use super::{Costs, FIXED_SEEDS, run};
use crate::{Limits, Query, QueryKind};

#[rustfmt::skip]
const LISTS: &[(&str, &str)] = &[
    ("list_window", "select id, rank from issues where project in (:list) and label <> 'b'
        order by rank, id limit :n"),
    ("list_negated", "select i.id, u.name from issues i join users u on u.id = i.assignee
        where i.project = :n and u.id not in (:list) order by i.id"),
    ("list_on_join", "select i.id, c.id comment from issues i left join comments c
        on c.issue = i.id where i.id in (:list) order by i.id, c.id limit 3"),
    ("keys_window", "select id, rank from issues where (project, assignee) in (:pairs)
        order by id limit 3"),
    ("keys_negated", "select count(*) n from issues where (project, assignee) not in (:pairs)"),
    ("keys_joined", "select i.id, u.name from issues i join users u on u.id = i.assignee
        where (i.project, i.assignee) in (values :pairs) order by i.id"),
    ("keys_chain", "select label, count(*) n from issues where :chain group by 1 order by 1"),
];

/// The text that an ORM would write for `param`. The lengths of its lists depend on that too.
pub(super) fn text(sql: &str, param: u8) -> String {
    let keys = (0..=param).map(|index| (param - index / 2, 1 + (param + index) % 3));
    let join = |item: fn((u8, u8)) -> String, separator| {
        Vec::from_iter(keys.clone().map(item)).join(separator)
    };
    let equalities = |(project, user)| format!("project = {project} and assignee = {user}");
    sql.replace(":list", &join(|(project, _)| project.to_string(), ", "))
        .replace(":pairs", &join(|key| format!("{key:?}"), ", "))
        .replace(":chain", &join(equalities, " or "))
        .replace(":n", &param.to_string())
}

pub(super) fn params(sql: &str, param: u8) -> Params {
    by_name(&form(sql, param).params)
}

fn form(sql: &str, param: u8) -> Form {
    let form = Form::of(&text(sql, param), &[], Dialect::Sqlite);
    form.unwrap().expect(sql)
}

/// Plans the queries without a policy whose texts have one form. Their names start with `posted_`.
pub(super) fn plan(catalog: &Arc<Catalog>) -> Vec<(&'static str, Planned)> {
    let folder = tempfile::tempdir().unwrap();
    let limits = Limits::default();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _context = runtime.enter();
    let database = sqlite::Sqlite::create(&folder.path().join("db"), limits.database).unwrap();
    runtime.block_on(database.execute(SCHEMA)).unwrap();
    let public = QUERIES.iter().filter(|(_, policy, _)| *policy == "true");
    let public = public
        .map(|(name, _, sql)| (*name, *sql))
        .filter(|(_, sql)| form(sql, 2).sql == form(sql, 3).sql);
    let plan = |(name, sql): (&str, &str)| {
        let form = form(sql, 2);
        let posted = Posted {
            params: &form.classes,
            substitutions: &form.substitutions,
            search_path: &[],
            session: &Session::default(),
            stated_role: None,
            allowed_tables: &BTreeSet::from_iter(0..catalog.tables.len()),
        };
        let options = Options {
            posted: Some(posted),
            ..Options::default()
        };
        let planner = Planner::new(&database, catalog, limits.result_rows).with(options);
        let plan = runtime.block_on(planner.query(&form.sql, "true", None));
        let plan = plan.expect(name);
        assert!(plan.window.is_ok() || !name.contains("window"), "{name}");
        let name = format!("posted_{name}");
        let kind = QueryKind::Posted;
        let query = Query::new(name.clone(), kind, name.clone(), plan, catalog.clone());
        (&*name.leak(), Planned::new(query, sql.to_owned()))
    };
    public.chain(LISTS.iter().copied()).map(plan).collect()
}

#[test]
fn routing_by_a_form_misses_nothing_that_its_texts_return() {
    let mut sqlite = Sqlite::new();
    let mut costs = Costs::new();
    for seed in 0..FIXED_SEEDS / 5 {
        let mut schedule = Schedule::generate(seed);
        for step in &mut schedule.steps {
            let Step::Subscribe { query, .. } = step else {
                continue;
            };
            let list = LISTS.get(seed as usize % (3 * LISTS.len()));
            let posted = format!("posted_{}", list.map_or(&**query, |(name, _)| name));
            if PLANNED.contains_key(&*posted) {
                *query = posted;
            }
        }
        if let Err(message) = run(&schedule, &mut sqlite, &mut costs) {
            let fails = |shorter: &Schedule| run(shorter, &mut sqlite, &mut costs).is_err();
            panic!("{message}\n{}", schedule.shrink(fails));
        }
    }
    let has_run = |name: &str| costs.contains_key(&format!("posted_{name}"));
    assert!(has_run("board") && LISTS.iter().all(|(name, _)| has_run(name)));
}
