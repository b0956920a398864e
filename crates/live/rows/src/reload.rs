//! Replaces the declarations while the change stream keeps running.

use std::collections::HashSet;
use std::sync::Arc;

use database::Error;
use database::identity::Digest;
use matcher::Query;
use source::{Code, Fault};
use tokio::time::Instant;

use crate::capture::CaptureGuard;
use crate::config::{Config, QuerySpec};
use crate::fault::interrupted;
use crate::live::plan::check_allowed;
use crate::manifest::QueryInfo;
use crate::schema::Problem;
use crate::service::Rows;
use crate::shared::{Shared, Stream};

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
        let shared = self.0.clone();
        let task = tokio::spawn(async move {
            let _awake = shared.sleep.wake().await.map_err(|_| interrupted())?;
            let deadline = Instant::now() + shared.limits.database.timeout;
            loop {
                let mut guard = shared.lock_capture(deadline).await?;
                let mut config = shared.config.borrow().clone();
                edit(&mut config);
                match Box::pin(prepare(&shared, &config, &mut guard)).await {
                    Err(ReloadError::Database(Error::SchemaChanged)) => {}
                    stream => return stream.map(|stream| apply(&shared, config, stream.into())),
                }
            }
        });
        task.await
            .map_err(|panic| Error::Unavailable(panic.to_string()))?
    }
}

/// Plans `config`, and has the stream cover it.
async fn prepare(
    shared: &Shared,
    config: &Config,
    guard: &mut CaptureGuard<'_>,
) -> Result<Stream, ReloadError> {
    let running = shared.stream().map_err(|_| interrupted())?;
    guard.refresh().await?;
    let schema = shared.plan(guard.catalog(), config, None).await?;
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
        &*shared.database,
    ))
}

fn apply(shared: &Shared, config: Config, stream: Arc<Stream>) {
    let posted = shared.plans(|plans, _| Vec::from_iter(plans.posted.queries().cloned()));
    let is_disallowed =
        |query: &&Arc<Query>| !query.is_recorded() && check_allowed(&config, query).is_err();
    let disallowed: HashSet<_> = posted
        .iter()
        .filter(is_disallowed)
        .map(|query| &query.name)
        .collect();
    let previous_keys = shared.handle_keys().unwrap_or_default();
    let recorded_tables = |config: &Config| {
        let recordings = config.recordings.as_ref();
        recordings.map(|recordings| (recordings.tables.clone(), recordings.ignore.clone()))
    };
    let has_other_tables = recorded_tables(&shared.config.borrow()) != recorded_tables(&config);
    shared.config.send_replace(config);
    shared.reconfigure_pages();
    let keys = shared.handle_keys().unwrap_or_default();
    let is_key_removed = previous_keys
        .iter()
        .any(|previous| keys.iter().all(|key| key.digests != previous.digests));
    shared
        .metrics
        .disabled
        .set(stream.schema.disabled().len() as i64);
    shared.stats.declare(&stream.schema);
    shared.plans(|plans, matcher| {
        plans.retire(
            matcher,
            |query| disallowed.contains(&query.name),
            &Code::NotPermitted.into(),
        );
        // Each handle is opened again when its page resubscribes. A recording expires.
        plans.retire(
            matcher,
            |query| {
                if query.is_recorded() {
                    has_other_tables
                } else {
                    query.is_posted() && is_key_removed
                }
            },
            &crate::fault::unavailable(),
        );
        plans.reload(matcher, &stream.schema);
        shared
            .status
            .send_modify(|status| status.stream = Some(stream));
    });
}
