//! What the console shows of queries and mutations.
//!
//! All of it is for operators only: it has SQL and policies, and the database's plan and last
//! message can quote a user's parameters. The caller checks the permission. A query is named as in
//! [its statistics](crate::stats).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use database::{Dialect, Error, Row, Statement, Value};
use matcher::{Query, Window};
use quota::Account;
use serde::Serialize;
use source::{Code, Fault};

use crate::diagnosis::explain::{Explanation, IndexCheck, MissingIndex};
use crate::manifest::{MutationInfo, QueryInfo};
use crate::service::Rows;
use crate::stats::{Details, Example, QueryActivity, Recorder};

/// More than the plan of any statement that a person can read.
const PLAN_BYTES: usize = 1 << 20;

/// The statistics, declaration and plan of one query.
#[derive(Clone, Debug, Serialize)]
pub struct QueryReport {
    #[serde(flatten)]
    details: Details,
    /// The author's SQL, if the query is declared.
    declared_sql: Option<String>,
    description: Option<String>,
    policy: Option<String>,
    /// The role that it is read as, under row-level security.
    role: Option<String>,
    /// `None` for shapes and posted statements, until one is read.
    explanation: Option<Explanation>,
}

/// Every query and mutation that a client can name, regardless of its policy.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Declarations {
    queries: Vec<QueryInfo>,
    mutations: Vec<MutationReport>,
}

#[derive(Clone, Debug, Serialize)]
struct MutationReport {
    #[serde(flatten)]
    info: MutationInfo,
    sql: Vec<String>,
    policy: Option<String>,
}

impl Rows {
    /// The recent cost of every query.
    pub fn activity(&self) -> Vec<QueryActivity> {
        let recorders = self.0.stats.recorders();
        recorders
            .iter()
            .map(|recorder| recorder.activity())
            .collect()
    }

    /// Why each of the [disabled](Self::disabled) declarations does not work.
    pub fn declaration_problems(&self) -> Vec<String> {
        let stream = self.0.stream().ok();
        let problems = stream.iter().flat_map(|stream| &stream.schema.problems);
        problems.map(ToString::to_string).collect()
    }

    /// Describes the declarations. There are none until the database has been reached.
    pub fn declarations(&self) -> Declarations {
        let manifest = self.manifest().unwrap_or_default();
        let config = self.0.config.borrow();
        let mutations = manifest.mutations.into_iter().map(|info| {
            let spec = config.mutations.get(&info.name);
            MutationReport {
                sql: spec.and_then(|spec| spec.sql.clone()).unwrap_or_default(),
                policy: spec.and_then(|spec| spec.policy.clone()),
                info,
            }
        });
        Declarations {
            queries: manifest.queries,
            mutations: mutations.collect(),
        }
    }

    /// Describes one query without using the database.
    pub fn report(&self, name: &str) -> Result<QueryReport, Fault> {
        let recorder = self.recorder(name)?;
        let query = self.query_of(&recorder);
        let config = self.0.config.borrow();
        let spec = config.queries.get(name);
        let entity = name.strip_prefix("shape:");
        let shape_policy = entity.and_then(|entity| config.entities.get(entity)?.shape.clone());
        let role = query.as_ref().and_then(|query| query.plan.inputs.role());
        Ok(QueryReport {
            details: recorder.details(),
            declared_sql: spec.map(|spec| spec.sql.clone()),
            description: spec.and_then(|spec| spec.description.clone()),
            policy: spec.and_then(|spec| spec.policy.clone()).or(shape_policy),
            role: role.map(str::to_owned),
            explanation: query.as_deref().map(Explanation::of),
        })
    }

    /// The indexes that each query lacks. Cancel-safe.
    pub async fn missing_indexes(&self) -> Result<BTreeMap<String, BTreeSet<MissingIndex>>, Fault> {
        let mut check = IndexCheck::new(&*self.0.database);
        let mut by_query = BTreeMap::new();
        for recorder in self.0.stats.recorders() {
            if let Some(query) = self.query_of(&recorder) {
                let missing = check.missing(&query).await.map_err(with_message)?;
                by_query.insert(recorder.name().to_owned(), missing);
            }
        }
        Ok(by_query)
    }

    /// The lines of the database's plan for a recent slow read, or none before the first read.
    ///
    /// The statement is planned but not run. It waits for the query's turn like a read, and is
    /// planned for the same role and claims. Cancel-safe.
    pub async fn database_plan(&self, name: &str) -> Result<Vec<String>, Fault> {
        let Some(example) = self.recorder(name)?.example() else {
            return Ok(Vec::new());
        };
        let query = &example.query;
        let session = query.plan.inputs.session(&example.inputs).map(Arc::new);
        let statements = vec![(session, self.explain_statement(&example))];
        let _turn = self.0.turn(&query.lane, &Account::Server).await?;
        let read = async {
            let mut transaction = self.0.database.begin_read().await?;
            let results = transaction.run_as(statements, PLAN_BYTES).await?;
            transaction.finish().await?;
            Ok(results.concat())
        };
        Ok(plan_lines(&read.await.map_err(with_message)?))
    }

    fn explain_statement(&self, Example { query, inputs, .. }: &Example) -> Statement {
        let mut statement = query.plan.inputs.statement(&query.plan.select, inputs);
        let mut sql = statement.sql.to_string();
        if let Ok(window) = &query.plan.window {
            let capacity = Window::capacity(window.limit(inputs), query.limits(&self.0.limits));
            sql = format!("{sql} LIMIT {capacity}");
        }
        statement.sql = match query.catalog.dialect {
            Dialect::Mysql | Dialect::Postgres => format!("EXPLAIN {sql}").into(),
            // A cached EXPLAIN does not notice a new index, so its text must differ each time.
            Dialect::Sqlite => {
                let now = jiff::Timestamp::now();
                format!("EXPLAIN QUERY PLAN /* {now} */ {sql}").into()
            }
        };
        statement
    }

    fn recorder(&self, name: &str) -> Result<Arc<Recorder>, Fault> {
        self.0.stats.find(name).ok_or_else(|| {
            let detail = "this server has no statistics for a query of that name";
            Fault::detailed(Code::NotFound, detail)
        })
    }

    /// The current plan of a declared query, or else the plan of a recent read.
    fn query_of(&self, recorder: &Recorder) -> Option<Arc<Query>> {
        let stream = self.0.stream().ok()?;
        let declared = stream.schema.queries.get(recorder.name()).cloned();
        declared.or_else(|| Some(recorder.example()?.query))
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn with_message(error: Error) -> Fault {
    Fault::detailed(Code::QueryFailed, error.to_string())
}

/// Postgres returns indented lines. SQLite returns the ID, parent and text of each step.
fn plan_lines(rows: &[Row]) -> Vec<String> {
    let mut depths = HashMap::new();
    let lines = rows.iter().filter_map(|row| match &row[..] {
        [Value::Text(line)] => Some(line.to_string()),
        [Value::Int(id), Value::Int(parent), _, Value::Text(step)] => {
            let depth = depths.get(parent).map_or(0, |depth| depth + 1);
            depths.insert(*id, depth);
            Some(format!("{}{step}", "  ".repeat(depth)))
        }
        _ => None,
    });
    lines.collect()
}
