//! Replaces the declarations while the change stream keeps running.

use std::collections::HashSet;
use std::sync::Arc;

use database::Error;
use database::identity::Digest;
use source::{Code, Fault};
use tokio::time::Instant;

use crate::capture::CaptureGuard;
use crate::config::{Config, QuerySpec};
use crate::fault::interrupted;
use crate::manifest::QueryInfo;
use crate::plans::Planned;
use crate::schema::Problem;
use crate::service::Rows;
use crate::state::Core;
use crate::stream::Stream;

/// Why the previous declarations remain in use.
#[derive(Debug)]
pub enum ReloadError {
    /// These declarations do not work, and were not disabled before.
    Invalid(Vec<Problem>),
    /// The database could not be asked, or cannot capture a table.
    Database(Error),
}

impl From<Error> for ReloadError {
    fn from(error: Error) -> Self {
        Self::Database(error)
    }
}

impl Rows {
    /// Applies all of `config`, or none of it. It completes even if the future is dropped.
    pub async fn reload(&self, config: Config) -> Result<(), ReloadError> {
        self.edit(move |current| {
            let previous = std::mem::replace(current, config.clone());
            current.default_secret = previous.default_secret;
            current.queries.extend(
                previous
                    .queries
                    .into_iter()
                    .filter(|(_, spec)| spec.is_ad_hoc),
            );
        })
        .await
    }

    /// What is questionable about the current declarations.
    pub fn warnings(&self) -> Vec<String> {
        let stream = self.0.stream();
        stream.map_or_else(|_| Vec::new(), |stream| stream.schema.warnings.clone())
    }

    /// Declares a query without a policy, for as long as the server is in development mode.
    pub async fn declare(&self, sql: &str) -> Result<QueryInfo, Fault> {
        let name = format!("sql-{:016x}", Digest::new().string(sql).finish());
        let spec = QuerySpec {
            sql: sql.to_owned(),
            policy: Some("true".to_owned()),
            is_ad_hoc: true,
            ..QuerySpec::default()
        };
        let entry = (name.clone(), spec);
        let edited = self
            .edit(move |config| config.queries.extend([entry.clone()]))
            .await;
        let schema = &self.0.stream()?.schema;
        let problems = match &edited {
            Ok(()) if let Some(query) = schema.queries.get(&name) => {
                return Ok(QueryInfo::of(query));
            }
            Ok(()) => &schema.problems,
            Err(ReloadError::Invalid(problems)) => problems,
            Err(ReloadError::Database(error)) => {
                return Err(Fault::detailed(
                    Code::DatabaseUnavailable,
                    error.to_string(),
                ));
            }
        };
        let own = problems.iter().find(|problem| problem.name == name);
        Err(own.map_or_else(crate::fault::unavailable, |problem| {
            Fault::detailed(Code::BadBody, &problem.message)
        }))
    }

    async fn edit(&self, edit: impl Fn(&mut Config) + Send + 'static) -> Result<(), ReloadError> {
        let core = self.0.clone();
        let task = tokio::spawn(async move {
            let _awake = core.sleep.wake().await.map_err(|_| interrupted())?;
            let deadline = Instant::now() + core.limits.database.timeout;
            loop {
                let mut guard = core.lock_capture(deadline).await?;
                let mut config = core.config.borrow().clone();
                edit(&mut config);
                match Box::pin(prepare(&core, &config, &mut guard)).await {
                    Err(ReloadError::Database(Error::SchemaChanged)) => {}
                    stream => return stream.map(|stream| apply(&core, config, stream.into())),
                }
            }
        });
        task.await
            .map_err(|panic| Error::Unavailable(panic.to_string()))?
    }
}

/// Plans `config`, and has the stream cover it.
async fn prepare(
    core: &Core,
    config: &Config,
    guard: &mut CaptureGuard<'_>,
) -> Result<Stream, ReloadError> {
    let running = core.stream().map_err(|_| interrupted())?;
    guard.refresh().await?;
    let schema = core.plan(guard.catalog(), config, None).await?;
    let mut problems = schema.problems.clone();
    problems.retain(|problem| !running.schema.problems.contains(problem));
    if !problems.is_empty() {
        return Err(ReloadError::Invalid(problems));
    }
    if schema.locked > 0 {
        return Err(Error::Locked.into());
    }
    guard.cover(&schema.capture).await?;
    Ok(Stream::new(
        schema.into(),
        running.database.clone(),
        &*core.database,
    ))
}

fn apply(core: &Core, config: Config, stream: Arc<Stream>) {
    let posted = core.plans(|plans, _| Vec::from_iter(plans.posted.all().cloned()));
    let (mut disallowed, mut outdated) = (HashSet::new(), HashSet::new());
    for Planned { statement, query } in &posted {
        if statement.check(query, &config).is_err() {
            disallowed.insert(&query.name);
        } else if !statement.survives_reload(&core.config(), &config) {
            outdated.insert(&query.name);
        }
    }
    core.config.send_replace(config);
    for extension in core.extensions() {
        extension.note_reload();
    }
    core.metrics
        .disabled
        .set(stream.schema.disabled().len() as i64);
    core.stats.declare(&stream.schema);
    core.plans(|plans, matcher| {
        plans.retire(
            matcher,
            |query| disallowed.contains(&query.name),
            &Code::NotPermitted.into(),
        );
        plans.retire(
            matcher,
            |query| outdated.contains(&query.name),
            &crate::fault::unavailable(),
        );
        plans.reload(matcher, &stream.schema);
        core.status
            .send_modify(|status| status.stream = Some(stream));
    });
}
