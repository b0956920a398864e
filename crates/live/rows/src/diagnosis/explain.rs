//! Describes how a query is kept live, for `tidings query explain` and the console.

use std::collections::{BTreeSet, HashMap};

use database::{Database, Dialect, Error, Table};
use matcher::Query;
use serde::Serialize;
use sql::{Conversion, Link, Path, Predicate, Reach, ReadPlan, Selectivity};

use crate::manifest::QueryInfo;
use crate::schema::Schema;

/// How a query is kept live.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Explanation {
    /// `incremental` or `re-executed`.
    pub plan: String,
    /// Why it is not incremental.
    pub reason: Option<String>,
    /// What the database runs.
    pub sql: String,
    /// The tables that it depends on.
    pub tables: Vec<String>,
    /// The columns of a row's key.
    pub key: Vec<String>,
    /// The columns that a table's own conditions equate with a value.
    pub indexed: Vec<String>,
    /// For each use of a table, how a change finds the results that it affects.
    pub routes: Vec<String>,
    /// What the database reads again after such a change.
    pub reads: Option<String>,
    /// The statement that evaluates the policy for each caller, if they share a result.
    pub gate: Option<String>,
    /// The tables whose changes affect all results, and the indexes that are missing.
    pub warnings: Vec<String>,
}

/// A join or a condition on an input that no index of the database supports.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct MissingIndex {
    table: String,
    /// The statement that creates the index.
    statement: String,
}

impl Schema {
    /// Explains a query's plan.
    pub fn explain(&self, name: &str) -> Option<Explanation> {
        self.queries.get(name).map(|query| Explanation::of(query))
    }

    /// A warning for each join or condition on an input that no index of the database supports.
    pub async fn missing_indexes(
        &self,
        name: &str,
        database: &dyn Database,
    ) -> Result<BTreeSet<String>, Error> {
        let Some(query) = self.queries.get(name) else {
            return Ok(BTreeSet::new());
        };
        let missing = IndexCheck::new(database).missing(query).await?;
        let warning = |MissingIndex { table, statement }| {
            format!("no index finds the rows of `{table}`; run: {statement}")
        };
        Ok(missing.into_iter().map(warning).collect())
    }
}

/// Finds missing indexes. It asks the database once for each table.
pub(crate) struct IndexCheck<'a> {
    database: &'a dyn Database,
    /// The first column of each index, by table.
    leading_columns: HashMap<String, Vec<String>>,
}

impl<'a> IndexCheck<'a> {
    pub(crate) fn new(database: &'a dyn Database) -> Self {
        Self {
            database,
            leading_columns: HashMap::new(),
        }
    }

    pub(crate) async fn missing(&mut self, query: &Query) -> Result<BTreeSet<MissingIndex>, Error> {
        let mut missing = BTreeSet::new();
        for (table, columns) in lookups(query) {
            let names = Vec::from_iter(columns.iter().map(|column| &table.columns[*column].name));
            let leading = self.leading_columns(table).await?;
            if !names.is_empty() && !leading.iter().any(|column| names.contains(&column)) {
                missing.insert(MissingIndex::new(query.catalog.dialect, table, &names));
            }
        }
        Ok(missing)
    }

    async fn leading_columns(&mut self, table: &Table) -> Result<&[String], Error> {
        let name = table.sql_name();
        if !self.leading_columns.contains_key(&name) {
            let indexes = self.database.indexes(table).await?;
            let leading = indexes.iter().filter_map(|index| index.first().cloned());
            self.leading_columns.insert(name.clone(), leading.collect());
        }
        Ok(&self.leading_columns[&name])
    }
}

impl MissingIndex {
    fn new(dialect: Dialect, table: &Table, columns: &[&String]) -> Self {
        let command = match dialect {
            // Otherwise the application's writes would wait until the index is built.
            Dialect::Postgres => "CREATE INDEX CONCURRENTLY",
            Dialect::Mysql | Dialect::Sqlite => "CREATE INDEX",
        };
        let statement = format!(
            "{command} {} ON {} ({});",
            dialect.quote(&format!("{}_{}_idx", table.name, columns[0])),
            if table.is_visible {
                dialect.quote(&table.name)
            } else {
                dialect.table_name(table)
            },
            Vec::from_iter(columns.iter().map(|name| dialect.quote(name))).join(", "),
        );
        Self {
            table: table.name.clone(),
            statement,
        }
    }
}

impl Explanation {
    pub(crate) fn of(query: &Query) -> Self {
        let plan = &query.plan;
        let info = QueryInfo::of(query);
        let limit = if plan.window.is_ok() {
            " LIMIT …"
        } else {
            ""
        };
        let tables = BTreeSet::from_iter(
            plan.tables()
                .map(|id| query.catalog.tables[id].name.clone()),
        );
        let mut explanation = Self {
            plan: info.plan,
            reason: plan.window.as_ref().err().cloned(),
            sql: format!("{}{limit}", plan.select.sql),
            tables: tables.into_iter().collect(),
            key: info.key,
            reads: plan.window.is_err().then(|| extent(read_plans(query)[0])),
            gate: plan
                .gate
                .as_ref()
                .map(|gate| gate.verdict.select.sql.to_string()),
            ..Self::default()
        };
        if let Ok(window) = &plan.window {
            let table = &query.catalog.tables[window.table];
            explanation.add_equalities(table, &window.predicate);
            explanation.routes.push(format!(
                "{}: {}, without a read",
                table.name,
                by_filter(table, &window.predicate)
            ));
        }
        for (read, place) in read_plans(query).into_iter().zip(["", " in the gate"]) {
            for reach in read.reaches.iter().filter(|reach| !reach.is_polled) {
                explanation.add_reach(query, read, reach, place);
            }
        }
        let polled = plan.audit.polled.iter();
        let polled = polled.map(|id| by_polling(query, &query.catalog.tables[*id]));
        explanation.routes.extend(polled);
        explanation
    }

    fn add_reach(&mut self, query: &Query, plan: &ReadPlan, reach: &Reach, place: &str) {
        let table = &reach.table;
        let mut name = table.name.clone();
        if !reach.alias.eq_ignore_ascii_case(&name) {
            name = format!("{name} {}", reach.alias);
        }
        let mut ways = Vec::new();
        for path in &reach.paths {
            self.add_equalities(table, &path.filter);
            let is_selective = path.is_selective() || path.selectivity == Selectivity::Literal;
            let own = equalities(table, &path.filter);
            ways.push(match &path.link {
                Some(link) if is_selective => format!("{} and {own}", by_link(plan, table, link)),
                Some(link) => by_link(plan, table, link),
                None if path.selectivity == Selectivity::LiteralId => format!("by {own}"),
                None => by_filter(table, &path.filter),
            });
        }
        if table.key.is_empty() {
            ways = vec![TO_ALL.to_owned()];
        }
        let cause = wide_cause(query, plan, reach);
        self.routes
            .push(format!("{name}{place}: {}", ways.join(", or ")));
        // Without inputs there is only one result.
        let has_inputs = plan.select.has_inputs() || plan.select.has_only_literals();
        if let Some(cause) = cause.filter(|_| has_inputs || query.plan.inputs.role().is_some()) {
            self.warnings.push(format!(
                "a change to `{name}`{place} can cause a read of all results, because {cause}"
            ));
        }
    }

    fn add_equalities(&mut self, table: &Table, predicate: &Predicate) {
        let name = |column: usize| format!("{}.{}", table.name, table.columns[column].name);
        self.indexed
            .extend(predicate.equalities().into_iter().map(name));
        self.indexed.sort_unstable();
        self.indexed.dedup();
    }
}

const TO_ALL: &str = "to all results";

const NO_EQUALITY: &str = "no usable equality ties it to a parameter, a claim or a narrowed table; \
    see \"Routing\" in docs/sql.md";

/// Why a change to the table of `reach` can affect all results, if it can.
fn wide_cause(query: &Query, plan: &ReadPlan, reach: &Reach) -> Option<String> {
    if reach.table.key.is_empty() {
        return Some("it has no primary key".to_owned());
    }
    let audit = &query.plan.audit;
    let is_in_policy = audit.policy_tables.contains(&reach.id) && reach.columns.is_empty();
    let path = wide_path(query, plan, reach)?;
    Some(match (&path.link, &audit.fallback) {
        (Some(link), _) => format!(
            "its route leads through `{}`, which is not narrowed",
            plan.reaches[link.parent].alias
        ),
        (_, Some(cause)) => cause.clone(),
        _ if let Some(cause) = &plan.unanalyzed_cause => cause.clone(),
        _ if is_in_policy => "a row-level security policy reads it".to_owned(),
        _ if path.selectivity == Selectivity::Shared => format!(
            "its only equality is on `{}`, whose value many results can share",
            equalities(&reach.table, &path.filter)
        ),
        _ => NO_EQUALITY.to_owned(),
    })
}

/// A path of `reach` on which no condition tells results apart.
fn wide_path<'a>(query: &Query, plan: &ReadPlan, reach: &'a Reach) -> Option<&'a Path> {
    let is_filter_wide = |path: &Path| match path.selectivity {
        Selectivity::None => true,
        // The literals of a posted statement vary as its parameters do.
        Selectivity::Literal | Selectivity::LiteralId => !query.is_posted(),
        // Results that differ in nothing else do not share the value.
        Selectivity::Shared => plan.select.input_count() > path.filter.equalities().len(),
        Selectivity::Input | Selectivity::InputId | Selectivity::Key => false,
    };
    // Each parent is visited once, however many paths lead through it.
    let mut are_wide: Vec<bool> = Vec::new();
    let is_wide = |path: &Path, are_wide: &[bool]| {
        is_filter_wide(path) && path.link.iter().all(|link| are_wide[link.parent])
    };
    for other in &plan.reaches {
        let has_wide_path = other.paths.iter().any(|path| is_wide(path, &are_wide));
        are_wide.push(has_wide_path);
    }
    reach.paths.iter().find(|path| is_wide(path, &are_wide))
}

/// The plan of the rows, followed by that of the gate.
fn read_plans(query: &Query) -> Vec<&ReadPlan> {
    match &query.plan.gate {
        Some(gate) => vec![&gate.shared, &gate.verdict],
        None => vec![&query.plan.read],
    }
}

/// The columns by which the rows of each table are looked up.
fn lookups(query: &Query) -> Vec<(&Table, BTreeSet<usize>)> {
    let windows = query.plan.window.iter();
    let windows = windows.map(|window| {
        (
            &*query.catalog.tables[window.table],
            window.predicate.input_columns(),
        )
    });
    let reaches = read_plans(query).into_iter().flat_map(|plan| &plan.reaches);
    // A foreign or virtual table cannot have an index.
    let paths = reaches.filter(|reach| !reach.is_polled).flat_map(|reach| {
        reach.paths.iter().map(|path| {
            let mut columns = path.filter.input_columns();
            if path.selectivity == Selectivity::LiteralId {
                columns.extend(path.filter.equalities());
            }
            columns.extend(path.link.iter().flat_map(|link| &link.columns));
            (&*reach.table, columns)
        })
    });
    windows.chain(paths).collect()
}

fn extent(plan: &ReadPlan) -> String {
    let Some(partitioning) = plan
        .partitioning
        .as_ref()
        .filter(|plan| plan.select_one.is_some())
    else {
        return "the whole result".to_owned();
    };
    let anchor = &plan.reaches[partitioning.anchor];
    format!(
        "the rows of one {}",
        list(
            &anchor.table,
            &partitioning.columns,
            &format!("{}.", anchor.alias)
        )
    )
}

fn by_polling(query: &Query, table: &Table) -> String {
    let interval = query.refresh.map_or_else(
        || "`database.poll_interval`".to_owned(),
        |interval| format!("{} s", interval.as_secs_f64()),
    );
    let problem = table.problem.as_deref().unwrap_or("it cannot be captured");
    let problem = problem.replacen("; ", "; to stream it, ", 1);
    format!("{}: polled every {interval}, because {problem}", table.name)
}

fn by_filter(table: &Table, filter: &Predicate) -> String {
    if filter.input_columns().is_empty() {
        return TO_ALL.to_owned();
    }
    format!("by {}", equalities(table, filter))
}

fn by_link(plan: &ReadPlan, table: &Table, link: &Link) -> String {
    let parent = &plan.reaches[link.parent];
    let value = |(column, conversion): (&usize, &Conversion)| {
        let name = format!("{}.{}", parent.alias, parent.table.columns[*column].name);
        match conversion {
            Conversion::Folded | Conversion::None => name,
            Conversion::Text => format!("cast({name} as text)"),
            Conversion::Elements => format!("any({name})"),
        }
    };
    let values = Vec::from_iter(link.parent_columns.iter().zip(&link.conversions).map(value));
    format!("by {} = {}", list(table, &link.columns, ""), tuple(&values))
}

/// The columns that `filter` equates with a value.
fn equalities(table: &Table, filter: &Predicate) -> String {
    let columns = Vec::from_iter(BTreeSet::from_iter(filter.equalities()));
    list(table, &columns, "")
}

fn list(table: &Table, columns: &[usize], prefix: &str) -> String {
    let names = Vec::from_iter(
        columns
            .iter()
            .map(|column| format!("{prefix}{}", table.columns[*column].name)),
    );
    tuple(&names)
}

fn tuple(names: &[String]) -> String {
    match names {
        [only] => only.clone(),
        _ => format!("({})", names.join(", ")),
    }
}
