//! The task that follows one recording, from its first subscriber until a minute after its last.

mod follower;
pub(crate) mod later;
mod signals;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use matcher::{OutputGuard, OwnWrites, Reason, Signal, Trigger, WatchEvent, resume_id};
use mutex::lock;
use quota::Account;
use rows::config::{Mode, RecordingsConfig};
use rows::fault;
use source::{Code, Fault, RETRY_SOON};

use crate::bodies::{Body, HeldBody};
use crate::follow::follower::{Follower, Stop};
use crate::follow::signals::{Started, TRUNCATED_CLOCK_LAG, with_clock_doubt, with_replica_doubt};
use crate::id::RecordingId;
use crate::lifetime::{Limits, cache_wait, expiry};
use crate::page::verification::Coverage;
use crate::page::{Page, Request, Subscriber};
use crate::request::RecordingRequest;
use crate::scope::{PREFIX, Report, parse};
use crate::state::{Following, Shared};
use crate::statements::{self, Finding, Resolved};
use crate::stats::RouteStats;

/// The parts of one recording that can be followed. A page can name any, and each has a task.
const PARTS_MAX: usize = 256;

/// Adds a subscriber to a recording, and follows that if nobody does yet.
pub(crate) fn subscribe(
    shared: &Arc<Shared>,
    scope: &Arc<str>,
    caller: &Account,
) -> Result<Arc<Subscriber>, Fault> {
    let (id_text, part) = parse(scope)?;
    let Some(id) = RecordingId::parse(id_text) else {
        let page = Page::new(&shared.pages, None, part);
        end(shared, &page, expiry(Trigger::Unknown));
        return Ok(page.subscribe(&shared.pages));
    };
    let prefix = format!("{PREFIX}{id_text}/");
    join(shared, scope, &prefix, id, caller, || {
        Page::new(&shared.pages, Some(&id), part)
    })
}

/// Subscribes to the page of the task `scope`, and starts that task if the limits allow. The scopes
/// with `prefix` count as the parts of one recording.
pub(crate) fn join(
    shared: &Arc<Shared>,
    scope: &Arc<str>,
    prefix: &str,
    id: RecordingId,
    caller: &Account,
    new_page: impl FnOnce() -> Arc<Page>,
) -> Result<Arc<Subscriber>, Fault> {
    let acquire = || shared.places.try_acquire(caller.clone());
    let permit = acquire().or_else(|| {
        evict_idle(shared);
        acquire()
    });
    let mut following = lock(&shared.following);
    if let Some(known) = following.get(scope) {
        return Ok(known.page.subscribe(&shared.pages));
    }
    let Some(permit) = permit else {
        let limit = shared.core.limits().recordings;
        let detail = format!(
            "at most {limit} recordings (`limits.queries.recordings`), of which each caller has a \
             share"
        );
        return Err(Fault::detailed(Code::SubscriptionLimit, detail).retry_after(RETRY_SOON));
    };
    let later = following.range(Arc::from(prefix)..);
    let mut parts = later.take_while(|(scope, _)| scope.starts_with(prefix));
    if parts.nth(PARTS_MAX - 1).is_some() {
        let detail = format!("at most {PARTS_MAX} parts of one recording; split the batch");
        return Err(Fault::detailed(Code::SubscriptionLimit, detail));
    }
    let page = new_page();
    let subscriber = page.subscribe(&shared.pages);
    let task = tokio::spawn(run(shared.clone(), scope.clone(), id, page.clone())).abort_handle();
    following.insert(
        scope.clone(),
        Following {
            page,
            body: None,
            task,
            _permit: permit,
        },
    );
    Ok(subscriber)
}

/// Takes a page's report on `ID` or `ID/PART`. Returns a subscriber that is never signalled.
pub(crate) fn report(shared: &Shared, report: Report, target: &str) -> Arc<Subscriber> {
    let scope = format!("{PREFIX}{target}");
    let known = lock(&shared.following)
        .get(scope.as_str())
        .map(|known| known.page.clone());
    let id = target.split('/').next().and_then(RecordingId::parse);
    let page = known.unwrap_or_else(|| {
        let page = Page::new(&shared.pages, id.as_ref(), None);
        page.note_forgotten(&shared.pages);
        page
    });
    match report {
        Report::Compared { is_different } => page.note_comparison(is_different),
        Report::Ended(outcome) => {
            if let Some(id) = id {
                shared
                    .pages
                    .track(|progress| progress.report(id.key(), outcome, Instant::now()));
            }
        }
    }
    page.observe(matches!(report, Report::Ended(_)))
}

/// Forgets the recordings that have no subscriber.
fn evict_idle(shared: &Shared) {
    let mut following = lock(&shared.following);
    for (_, idle) in following.extract_if(.., |_, known| known.page.has_no_subscribers()) {
        idle.task.abort();
    }
}

async fn run(shared: Arc<Shared>, scope: Arc<str>, id: RecordingId, page: Arc<Page>) {
    let mut follower = Follower::new(&shared, &scope, id, &page);
    let signal = match follow(&mut follower).await {
        Ok(signal) | Err(Stop::Expired(signal)) => signal,
        Err(Stop::Failed(fault)) if matches!(fault.code, Code::SubscriptionLimit | Code::Busy) => {
            evict_idle(&shared);
            expiry(Trigger::Limit)
        }
        Err(Stop::Failed(_)) => expiry(Trigger::Failure),
        Err(Stop::Abandoned) => {
            lock(&shared.following).remove(&scope);
            page.note_forgotten(&shared.pages);
            return end(&shared, &page, expiry(Trigger::Unknown));
        }
        Err(Stop::Forgotten) => return,
    };
    if signal.is_sign_out() {
        // A holder of the ID must not learn of changes after the session's end.
        let original_scope = page.original_scope.as_ref().unwrap_or(&scope);
        set_body(&shared, original_scope, None);
    }
    end(&shared, &page, signal);
    follower.lifetime.end(Instant::now());
    follower.until_stop().await;
}

/// Returns the signal of the change that ends a recording.
async fn follow(follower: &mut Follower<'_>) -> Result<Signal, Stop> {
    // These are boxed, because each open page has this future.
    if let Some(scope) = &follower.page.original_scope {
        return Box::pin(later::follow(follower, scope)).await;
    }
    let body = Box::pin(wait_for_body(follower)).await?;
    let shared = follower.shared;
    let held = lock(&shared.bodies).hold(&follower.id);
    set_body(shared, follower.scope, held);
    follower.lifetime.start_planning();
    let started = Box::pin(start(follower, body)).await?;
    started.run(follower).await
}

fn set_body(shared: &Shared, scope: &str, body: Option<Arc<HeldBody>>) {
    if let Some(known) = lock(&shared.following).get_mut(scope) {
        known.body = body;
    }
}

/// Waits for the statements, which can still be on their way, or on another node.
async fn wait_for_body(follower: &mut Follower<'_>) -> Result<Body, Stop> {
    let shared = follower.shared;
    let mut body = lock(&shared.bodies).wait_for(follower.id);
    if let Ok(known) = body.try_recv() {
        return Ok(known);
    }
    if shared.peers.get().is_none() {
        follower.page.acknowledge();
    }
    follower.run(body).await?.map_err(|_| Stop::Abandoned)
}

/// Plans the statements, and has the matcher follow them.
async fn start(follower: &mut Follower<'_>, body: Body) -> Result<Started, Stop> {
    let Follower {
        shared, id, page, ..
    } = *follower;
    let (_, part) = parse(follower.scope)?;
    let config = shared.pages.config()?;
    let planning_bytes = &shared.planning_bytes;
    let room = planning_bytes.acquire_many(body.json.len() as u32);
    let _room = follower.run(room).await?;
    let request = RecordingRequest::parse(&body.json)?;
    let route = request.route_of(part);
    let stats = describe(follower, &config, &request, part, body.delay)?;
    let caller = &Account::Route(route.into());
    let _awake = follower.run(shared.core.wake()).await??;
    let attempt = async || {
        let stream_number = shared.core.matcher(|matcher| matcher.stream_number());
        let resolved = statements::resolve(&shared.resolver, &config, &request, part, id).await?;
        let _early = resolved
            .read_and_sync(&shared.core, caller, shared.pages.stats.observer())
            .await?;
        let writes = own_writes(shared, id, &resolved, request.refetch);
        let (guards, events) = watch(shared, id, &resolved, &writes, caller, stream_number)?;
        Ok::<_, Fault>((guards, events, resolved))
    };
    let (guards, events, resolved) = loop {
        match follower.run(Box::pin(attempt())).await? {
            Ok(watched) => break watched,
            Err(fault) => follower.wait_to_retry(fault).await?,
        }
    };
    follower.results = guards;
    let page_stats = stats.record_followed(&resolved);
    // The catalog has now been read.
    let mut writes = statements::attempted_writes(&shared.resolver, &config, &request, part, id);
    statements::add_ignore_entries(&shared.resolver, &resolved, &mut writes);
    let advice = stats.record_attempted_writes(route, &writes, &config);
    page.set_writes(&shared.pages, writes);
    page.set_warnings(resolved.warnings().chain(advice).collect());
    if request.refetch && request.cache_hits > 0 {
        // The signal permits the next refetch to bypass the cache.
        page.signal(Signal::new(Reason::Unsure, Trigger::Cache), &shared.pages);
    }
    let max_age = request.max_age().unwrap_or(config.max_age);
    let limits = Limits {
        max_age: max_age.min(config.max_age),
        cache_wait: cache_wait(&request, id.idle_repeats),
        jitter: id.jitter(),
    };
    follower
        .lifetime
        .start_following(limits, id.age(), Instant::now());
    Ok(Started {
        events,
        stats: page_stats,
        reads_replica: resolved.reads_replica,
        coverage: coverage(&request, &resolved),
        obstructing_catalog: resolved.obstructing_catalog,
    })
}

fn coverage(request: &RecordingRequest, resolved: &Resolved) -> Coverage {
    let is_incomplete = resolved.findings.iter().any(Finding::is_unfollowed);
    let has_used_cache = request.cache_hits > 0 || request.cache_expiry().is_some();
    Coverage {
        has_blind_spot: is_incomplete || has_used_cache || resolved.reads_replica,
        is_polled: resolved.findings.iter().any(Finding::is_polled),
    }
}

/// Gives the page its route, price and mode. A page that is off stops here, and costs no reads.
fn describe(
    follower: &Follower<'_>,
    config: &RecordingsConfig,
    request: &RecordingRequest,
    part: Option<&str>,
    body_delay: Duration,
) -> Result<Arc<RouteStats>, Stop> {
    let Follower {
        shared, id, page, ..
    } = *follower;
    let route = request.route_of(part);
    let stats = shared.pages.stats.route(route);
    let sharing_parts = part.map_or(1, |_| request.part_count());
    let cost = request.duration().unwrap_or(body_delay) / sharing_parts;
    shared.pages.measure(route, id, request, cost);
    let previous = lock(&shared.pages.pacer)
        .progress
        .previous_duration(id.key());
    let description = Request {
        stats: stats.clone(),
        own_price: previous.map_or(cost, |previous| previous.min(cost)),
        writes: statements::attempted_writes(&shared.resolver, config, request, part, id),
        followed_tables: config.followed_tables(route).to_vec(),
    };
    page.describe(&shared.pages, route, cost, description);
    match page.mode() {
        Mode::Live | Mode::Notify => Ok(stats),
        Mode::Off => Err(Stop::Expired(expiry(Trigger::Interruption))),
    }
}

/// The stream must have delivered the request's commits.
fn own_writes(
    shared: &Shared,
    id: RecordingId,
    resolved: &Resolved,
    is_refetch: bool,
) -> OwnWrites {
    let end = shared.core.matcher(|matcher| matcher.position());
    let mut own = OwnWrites {
        uncounted: resolved.writes.uncounted.clone(),
        ignores_echoes: !resolved.writes.counted.is_empty(),
        first_view: None,
        rows: resolved.writes.rows.clone(),
        end,
    };
    if !own.ignores_echoes {
        return own;
    }
    let writes = resolved.request_writes(id, end);
    shared.core.matcher(|matcher| {
        if is_refetch {
            // The report that follows its PUT can still be on its way.
            matcher.finish_refetch(id.key(), writes, Instant::now());
        } else {
            own.first_view = Some(writes.into());
        }
    });
    own
}

/// Fails unless the stream is still the one that has covered the results' tables.
fn watch(
    shared: &Shared,
    id: RecordingId,
    resolved: &Resolved,
    writes: &OwnWrites,
    caller: &Account,
    stream_number: u64,
) -> Result<(Vec<OutputGuard>, BoxStream<'static, WatchEvent>), Fault> {
    let results = resolved.results.iter();
    let results = results.map(|(query, inputs)| (query, inputs, resume_id(&query.name, inputs)));
    let results = Vec::from_iter(results);
    // If the clock moves between its two readings, this errs towards an earlier start.
    let started_at = Instant::now().checked_sub(id.age());
    let started_at = started_at.ok_or(Code::NotFound)?;
    shared.core.matcher(|matcher| {
        if matcher.stream_number() != stream_number {
            return Err(fault::unavailable());
        }
        let mut guards = Vec::with_capacity(results.len());
        for (query, inputs, identity) in results {
            let observer = || shared.pages.stats.observer();
            let (guard, _) = matcher.acquire(query, inputs.clone(), identity, caller, observer)?;
            guards.push(guard);
        }
        let mut watch =
            |start, started_at| matcher.watch(start, started_at, &guards, writes.clone());
        // Polls have no positions, so they go by this time even if the replicas report theirs.
        let replayed_at = shared.replicas.replayed_at(started_at);
        let mut events = match id.replayed {
            _ if !resolved.reads_replica => watch(id.start, started_at).boxed(),
            Some(replayed) => {
                let mut start = id.start;
                start.seq = start.seq.min(replayed);
                watch(start, replayed_at).boxed()
            }
            None => {
                let earlier = shared.replicas.position_at(replayed_at);
                with_replica_doubt(watch(id.start, started_at), watch(earlier, replayed_at))
            }
        };
        if !resolved.clock_bounded.is_empty()
            && let Some(since) = started_at.checked_sub(TRUNCATED_CLOCK_LAG)
        {
            let bounded = resolved.clock_bounded.iter().map(|index| &guards[*index]);
            let start = matcher.rewind(id.start, since);
            let earlier = matcher.watch(start, since, bounded, writes.clone());
            events = with_clock_doubt(events, earlier, started_at);
        }
        Ok((guards, events))
    })
}

pub(crate) fn end(shared: &Shared, page: &Page, signal: Signal) {
    page.signal(signal, &shared.pages);
    page.acknowledge();
}
