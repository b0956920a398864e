//! Decides how each statement of a recording is followed. None is dropped without a finding.
//!
//! 1. `texts` reduces the statements to their forms, and `session` compares their connections
//!    with ours. Together they give the `groups` that share a plan.
//! 2. `scope` finds their tables, and says which of those are followed.
//! 3. `capture` has the stream cover all of them in one step.
//! 4. `follow` plans each group, or falls back to its tables.
//! 5. `writes` lists what the request has written, and `attempted` what a refetch could write.
//!    `effects` adds the columns that the database changes by itself, and `functions` the calls
//!    that can write.
//!
//! Once its forms are planned, a recording needs neither the tokenizer nor the database.

mod attempted;
mod capture;
mod effects;
mod follow;
mod functions;
mod groups;
mod mysql_session;
mod scope;
mod session;
mod sql_mode;
mod texts;
mod writes;

use std::fmt;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use database::{CaptureMode, Catalog, Dialect, Row};
use futures_util::{StreamExt, TryStreamExt, stream};
use matcher::{Observer, OutputGuard, Query, RequestWrites, resume_id};
use mutex::lock;
use quota::Account;
use rows::config::RecordingsConfig;
use rows::{Core, fault};
use source::Fault;
use sql::{Advice, MovingBounds};
use tokio::time::{sleep, timeout};

pub(crate) use self::attempted::{attempted_writes, effective_writes, known_tables};
pub(crate) use self::effects::add_ignore_entries;
use self::follow::{Outcome, follow, follow_relation};
use self::functions::WritingFunctions;
pub(crate) use self::functions::{load_functions, writing_functions};
use self::groups::Group;
use self::scope::Scope;
use self::session::{DatabaseIds, Target};
use self::texts::Texts;
use self::writes::Writes;
use crate::id::RecordingId;
use crate::occasional::OccasionalWrites;
use crate::replicas::ASSUMED_LAG;
use crate::request::RecordingRequest;

/// The statements of one recording that are planned at once. More would only wait for a turn.
const PLANNING_MAX: usize = 4;

/// How long a recording waits for a round, which saves it a transaction of its own.
const ROUND_WAIT: Duration = Duration::from_millis(100);

/// How long it waits for the database's functions. A refetch that calls one is still stopped.
const FUNCTIONS_WAIT: Duration = Duration::from_secs(2);

/// Further warnings of a recorder are dropped, and longer ones are cut.
const WARNINGS_MAX: usize = 20;
const WARNING_CHARS_MAX: usize = 500;

/// How often a page that lacks a table asks whether that is still so.
const OBSTACLE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// How often the catalog is read for all such pages. The stream reports only on its own tables.
const CATALOG_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// What is kept from one recording to the next, besides the plans.
#[derive(Debug)]
pub(crate) struct Resolver {
    core: Arc<Core>,
    pub(crate) occasional: Mutex<OccasionalWrites>,
    texts: Texts,
    functions: WritingFunctions,
    moving_bounds: Mutex<MovingBounds>,
    scope: Mutex<Option<Arc<Scope>>>,
    database_ids: Mutex<DatabaseIds>,
    /// When the catalog was last read for the pages that lack a table.
    catalog_checked_at: Mutex<Option<Instant>>,
}

/// What the matcher must follow for a recording.
#[derive(Debug, Default)]
pub(crate) struct Resolved {
    /// Each query, whose tables the stream covers, and its inputs.
    pub(crate) results: Vec<(Arc<Query>, Vec<Row>)>,
    /// The indexes of the results that are bounded by the current time in whole seconds.
    pub(crate) clock_bounded: Vec<usize>,
    pub(crate) writes: Writes,
    pub(crate) reads_replica: bool,
    pub(crate) findings: Vec<Finding>,
    /// The catalog, if it lacks one of the tables or forbids reading it.
    pub(crate) obstructing_catalog: Option<Weak<Catalog>>,
}

/// A statement that is followed late, coarsely or not at all. It has no parameter or literal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Finding {
    pub(crate) precision: Precision,
    /// The statement's text, without its literals.
    pub(crate) sql: String,
    pub(crate) cause: String,
    pub(crate) fix: String,
}

/// When a statement signals, from the worst to the best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Precision {
    /// Not reliably.
    Unfollowed,
    /// At its next poll.
    Polled,
    /// After any write to its tables.
    Tables,
    /// After a write to the rows that it may read.
    Touch,
}

impl Finding {
    pub(crate) fn is_unfollowed(&self) -> bool {
        self.precision == Precision::Unfollowed
    }

    pub(crate) fn is_polled(&self) -> bool {
        self.precision == Precision::Polled
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\n{}; {}", self.sql, self.cause, self.fix)
    }
}

/// Plans the statements of `part`, or all, for the recording `id`. A fault with `retry_after`
/// means that the database is busy or unreachable. Cancel-safe.
pub(crate) async fn resolve(
    resolver: &Arc<Resolver>,
    config: &RecordingsConfig,
    request: &RecordingRequest,
    part: Option<&str>,
    id: RecordingId,
) -> Result<Resolved, Fault> {
    let mut scope = current_scope(resolver, config).await?;
    let groups = groups::of(
        resolver,
        config,
        &scope.catalog,
        request,
        part,
        id.issued_at,
    );
    let locate = |scope: &Scope| Vec::from_iter(groups.iter().map(|group| group.reads(scope)));
    let mut reads = locate(&scope);
    if scope.may_be_outdated(&reads) {
        capture::refresh(&resolver.core).await?;
        scope = current_scope(resolver, config).await?;
        reads = locate(&scope);
    }
    if reads
        .iter()
        .any(|relations| scope.has_locked_view(relations))
    {
        return Err(fault::unavailable());
    }
    capture::cover(&resolver.core, &scope, &reads).await?;
    load_functions(resolver, FUNCTIONS_WAIT).await;

    let pairs = groups.iter().zip(&reads);
    let tasks = Vec::from_iter(pairs.map(|(group, reads)| follow(resolver, &scope, group, reads)));
    let outcomes: Vec<Outcome> = stream::iter(tasks)
        .buffered(PLANNING_MAX)
        .try_collect()
        .await?;
    let mut resolved = Resolved {
        writes: writes::of(resolver, &scope, request, id).await,
        reads_replica: config.assumes_replicas,
        ..Resolved::default()
    };
    let is_obstructed = reads.iter().any(|relations| scope.is_obstructed(relations));
    resolved.obstructing_catalog = is_obstructed.then(|| Arc::downgrade(&scope.catalog));
    let mut whole = Vec::new();
    for (group, outcome) in groups.iter().zip(outcomes) {
        resolved.reads_replica |= group.session.target == Target::Replica;
        for (query, inputs) in outcome.results {
            resolved.add_result(&scope, group, query, inputs);
        }
        whole.extend(outcome.whole.into_iter().map(|id| (id, group)));
        for (precision, advice) in outcome.findings {
            resolved.report(precision, group, advice);
        }
    }
    // Of the groups that share a table, one with a truncated clock must remain.
    whole.sort_by_key(|(id, group)| (*id, !group.has_truncated_clock));
    whole.dedup_by_key(|(id, _)| *id);
    for (id, group) in whole {
        match follow_relation(resolver, &scope, id).await? {
            Ok(query) => resolved.add_result(&scope, group, query, Vec::new()),
            Err(advice) => resolved.report(Precision::Unfollowed, group, advice),
        }
    }
    resolved.report_server_polling(resolver);
    resolved.report_request(request, id, scope.catalog.dialect);
    resolved.findings.sort();
    resolved.findings.dedup();
    Ok(resolved)
}

/// Completes once `catalog` has been replaced, as by a `GRANT` or a new table. Cancel-safe.
pub(crate) async fn wait_until_replaced(resolver: &Arc<Resolver>, catalog: Option<Weak<Catalog>>) {
    let Some(known) = catalog else {
        return std::future::pending().await;
    };
    loop {
        sleep(OBSTACLE_CHECK_INTERVAL).await;
        // Boxed, because each open page has this future.
        if resolver.claim_catalog_check() {
            drop(Box::pin(capture::refresh(&resolver.core)).await);
        }
        let current = Box::pin(capture::catalog(&resolver.core)).await;
        if current.is_ok_and(|current| Arc::as_ptr(&current) != known.as_ptr()) {
            return;
        }
    }
}

impl Resolver {
    pub(crate) fn new(core: Arc<Core>) -> Arc<Self> {
        Arc::new(Self {
            core,
            occasional: Mutex::default(),
            texts: Texts::default(),
            functions: WritingFunctions::default(),
            moving_bounds: Mutex::default(),
            scope: Mutex::default(),
            database_ids: Mutex::default(),
            catalog_checked_at: Mutex::default(),
        })
    }

    /// Returns true for one caller in each [`CATALOG_CHECK_INTERVAL`].
    fn claim_catalog_check(&self) -> bool {
        let mut checked_at = lock(&self.catalog_checked_at);
        let is_due = checked_at.is_none_or(|time| time.elapsed() >= CATALOG_CHECK_INTERVAL);
        if is_due {
            *checked_at = Some(Instant::now());
        }
        is_due
    }
}

impl Resolved {
    /// The findings that a page's readers can notice.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        let findings = self.findings.iter();
        let noticeable = findings.filter(|finding| finding.is_unfollowed() || finding.is_polled());
        noticeable.map(ToString::to_string)
    }

    /// The counted writes of the recording `id`, none of which follows the position `end`.
    pub(crate) fn request_writes(&self, id: RecordingId, end: u64) -> RequestWrites {
        let results = self.results.iter();
        let results = results.map(|(query, inputs)| resume_id(&query.name, inputs));
        RequestWrites {
            start: id.start,
            end,
            statements: self.writes.counted.clone(),
            results: Some(results.collect()),
        }
    }

    /// Starts to read the new results, and waits until the stream has delivered every commit that
    /// the application can have seen. The guards keep the results meanwhile. Cancel-safe.
    pub(crate) async fn read_and_sync(
        &self,
        core: &Arc<Core>,
        caller: &Account,
        observer: Arc<dyn Observer>,
    ) -> Result<Vec<OutputGuard>, Fault> {
        let asked = Instant::now();
        let results = self.results.iter();
        let ids = Vec::from_iter(results.map(|(query, inputs)| resume_id(&query.name, inputs)));
        let acquired: Result<Vec<_>, _> = core.matcher(|matcher| {
            let observer = || observer.clone();
            let results = self.results.iter().zip(ids);
            results
                .map(|((query, inputs), id)| {
                    matcher.acquire(query, inputs.clone(), id, caller, observer)
                })
                .collect()
        });
        let (guards, are_new): (Vec<_>, Vec<_>) = acquired?.into_iter().unzip();
        let round = core.wait_for_round(asked);
        let is_synced = are_new.contains(&true) && timeout(ROUND_WAIT, round).await.is_ok();
        if !is_synced && !guards.is_empty() {
            core.sync_in_task().await?;
        }
        Ok(guards)
    }

    fn add_result(&mut self, scope: &Scope, group: &Group, query: Arc<Query>, inputs: Vec<Row>) {
        // A session's lookup would cost a refetch after every sign-in.
        if group.has_truncated_clock && !query.plan.tables().any(|id| scope.is_session(id)) {
            self.clock_bounded.push(self.results.len());
        }
        self.results.push((query, inputs));
    }

    /// Adds the recorder's warnings, and one for a replica whose position is unknown.
    fn report_request(&mut self, request: &RecordingRequest, id: RecordingId, dialect: Dialect) {
        let replica = (self.reads_replica && id.replayed.is_none()).then(|| {
            let fix = match dialect {
                Dialect::Postgres => {
                    "list every standby in `database.replicas`, and see the log for one that does \
                     not respond"
                }
                Dialect::Mysql | Dialect::Sqlite => "have live pages read from the primary",
            };
            format!(
                "it read a replica whose position is unknown, so its pages refetch for {} s after \
                 a write, and miss one that takes longer to arrive; {fix}",
                ASSUMED_LAG.as_secs()
            )
        });
        for warning in request.warnings.iter().take(WARNINGS_MAX).chain(&replica) {
            let printable = warning.chars().filter(|letter| !letter.is_control());
            let warning = String::from_iter(printable.take(WARNING_CHARS_MAX));
            let default = (&*warning, "name its tables with the recorder's `follow`");
            let (cause, fix) = warning.split_once("; ").unwrap_or(default);
            self.findings.push(Finding {
                precision: Precision::Unfollowed,
                sql: "(the request)".to_owned(),
                cause: cause.to_owned(),
                fix: fix.to_owned(),
            });
        }
    }

    /// Adds one finding for the polling that no statement is the cause of.
    fn report_server_polling(&mut self, resolver: &Resolver) {
        let (cause, fix) = if self.results.is_empty() {
            return;
        } else if resolver.core.limits().database.capture == CaptureMode::Poll {
            // Their fixes would have no effect.
            self.findings.retain(|finding| !finding.is_polled());
            let fix = "to have changes arrive at once, remove that setting, or follow the advice \
                       that `tidings dev` has printed";
            let cause = "`database.capture` is \"poll\", or `tidings dev` cannot stream";
            (cause.to_owned(), fix)
        } else if let Some(cause) = resolver.core.database().health().polling_cause {
            (cause, "polling ends by itself once that has passed")
        } else {
            return;
        };
        self.findings.push(Finding {
            precision: Precision::Polled,
            sql: "(any statement)".to_owned(),
            cause: format!("results are polled, because {cause}"),
            fix: fix.to_owned(),
        });
    }

    fn report(&mut self, precision: Precision, group: &Group, advice: Advice) {
        self.findings.push(Finding {
            precision,
            sql: group.outline.redacted.clone(),
            cause: advice.cause,
            fix: advice.fix,
        });
    }
}

/// The scope for the running stream's catalog.
async fn current_scope(
    resolver: &Resolver,
    config: &RecordingsConfig,
) -> Result<Arc<Scope>, Fault> {
    let catalog = capture::catalog(&resolver.core).await?;
    let mut known = lock(&resolver.scope);
    known.take_if(|scope| !scope.is_for(&catalog, config));
    Ok(known
        .get_or_insert_with(|| Scope::new(catalog, config).into())
        .clone())
}
