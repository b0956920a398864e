//! The task that follows one recording, from its first subscriber until a minute after its last.

use std::sync::Arc;
use std::time::Duration;

use auth::Identity;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use matcher::{
    Caller, OutputGuard, OwnWrites, Reason, RequestWrites, Signal, Trigger, WatchEvent, resume_id,
};
use mutex::lock;
use source::{Code, Fault, RETRY_SOON};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

use super::Recordings;
use super::bodies::Body;
use super::id::RecordingId;
use super::page::{Page, Subscriber};
use super::request::RecordingRequest;
use super::signals::{Started, cache_wait, expiry, with_replica_doubt};
use super::statements::{self, Resolved};
use super::subscribe::{PREFIX, parse};
use crate::fault;
use crate::shared::Shared;

/// How long after its start a request can send its statements to a page that waits for them.
const BODY_WAIT: Duration = Duration::from_secs(30);

/// The pauses between two requests to the other nodes of a cluster.
const PEER_PAUSE_MIN: Duration = Duration::from_millis(50);
const PEER_PAUSE_MAX: Duration = Duration::from_secs(1);

/// How long planning is tried again while the database is busy or unreachable.
const PLANNING_WAIT: Duration = Duration::from_secs(30);

/// How long a recording outlives its last subscriber, which may reconnect.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// How long the results of a signalled page are kept for the recording of its refetch.
const REFETCH_WAIT: Duration = Duration::from_secs(10);

/// The parts of one recording that can be followed. A page can name any, and each has a task.
const PARTS_MAX: usize = 256;

/// The total size of the recordings that are being parsed and planned. Others wait.
pub(super) const PLANNING_BYTES_MAX: usize = 16 << 20;

/// A recording that has a task.
#[derive(Debug)]
pub(super) struct Following {
    page: Arc<Page>,
    task: AbortHandle,
}

/// Adds a subscriber to a recording, and follows that if nobody does yet.
pub(super) fn subscribe(shared: &Arc<Shared>, scope: &Arc<str>) -> Result<Arc<Subscriber>, Fault> {
    let recordings = &shared.recordings;
    let (id_text, _) = parse(scope)?;
    let id = RecordingId::parse(id_text);
    let usual_cost = lock(&recordings.costs).estimate(0);
    let page = Page::new(id.as_ref(), usual_cost);
    let Some(id) = id else {
        end(shared, &page, expiry(Trigger::Unknown));
        return Ok(page.subscribe(recordings));
    };
    let limit = shared.limits.recordings;
    if lock(&recordings.following).len() >= limit {
        evict_idle(shared);
    }
    let mut following = lock(&recordings.following);
    if let Some(known) = following.get(scope) {
        return Ok(known.page.subscribe(recordings));
    }
    if following.len() >= limit {
        let detail = format!("at most {limit} recordings (`limits.queries.recordings`)");
        return Err(Fault::detailed(Code::SubscriptionLimit, detail).retry_after(RETRY_SOON));
    }
    let prefix = format!("{PREFIX}{id_text}/");
    let later = following.range(Arc::from(prefix.as_str())..);
    let mut parts = later.take_while(|(scope, _)| scope.starts_with(&prefix));
    if parts.nth(PARTS_MAX - 1).is_some() {
        let detail = format!("at most {PARTS_MAX} parts of one recording; split the batch");
        return Err(Fault::detailed(Code::SubscriptionLimit, detail));
    }
    let subscriber = page.subscribe(recordings);
    let task = tokio::spawn(run(shared.clone(), scope.clone(), id, page.clone())).abort_handle();
    following.insert(scope.clone(), Following { page, task });
    Ok(subscriber)
}

/// True if this node follows the recording `id`, and has found no reason to refetch.
pub(super) fn is_current(recordings: &Recordings, id: &str) -> bool {
    let following = lock(&recordings.following);
    let known = following.get(format!("{PREFIX}{id}").as_str());
    known.is_some_and(|known| !known.page.has_signal())
}

/// Forgets the recordings that have no subscriber.
fn evict_idle(shared: &Shared) {
    let mut following = lock(&shared.recordings.following);
    for (_, idle) in following.extract_if(.., |_, known| known.page.is_ready.is_closed()) {
        idle.task.abort();
    }
}

async fn run(shared: Arc<Shared>, scope: Arc<str>, id: RecordingId, page: Arc<Page>) {
    let following = &shared.recordings.following;
    let Some(body) = Box::pin(wait_for_body(&shared, id, &page)).await else {
        lock(following).remove(&scope);
        return end(&shared, &page, expiry(Trigger::Unknown));
    };
    // Subscribers join under the same lock, so none is left with a page that nobody follows.
    let forget_when_idle = async {
        loop {
            idle_for(&page, IDLE_MAX).await;
            let mut following = lock(following);
            if page.is_ready.is_closed() {
                break drop(following.remove(&scope));
            }
        }
    };
    let part = parse(&scope).ok().and_then(|(_, part)| part);
    let follow_to_end = async {
        let mut results = Vec::new();
        let signal = follow(&shared, id, part, body, &page, &mut results).await;
        end(&shared, &page, signal);
        idle_for(&page, REFETCH_WAIT).await;
        drop(results);
        std::future::pending().await
    };
    tokio::select! {
        () = forget_when_idle => {}
        () = follow_to_end => {}
    }
}

/// Returns the last signal of a recording, and leaves its results in `results`.
async fn follow(
    shared: &Arc<Shared>,
    id: RecordingId,
    part: Option<&str>,
    body: Body,
    page: &Page,
    results: &mut Vec<OutputGuard>,
) -> Signal {
    match Box::pin(start(shared, id, part, body, page, results)).await {
        Ok(started) => started.run(shared, id, page).await,
        Err(fault) if matches!(fault.code, Code::SubscriptionLimit | Code::Busy) => {
            evict_idle(shared);
            expiry(Trigger::Limit)
        }
        Err(_) => expiry(Trigger::Failure),
    }
}

/// Plans the statements, and has the matcher follow them.
async fn start(
    shared: &Arc<Shared>,
    id: RecordingId,
    part: Option<&str>,
    body: Body,
    page: &Page,
    results: &mut Vec<OutputGuard>,
) -> Result<Started, Fault> {
    let config = shared.recordings_config()?;
    let planning_bytes = &shared.recordings.planning_bytes;
    let _room = planning_bytes.acquire_many(body.json.len() as u32).await;
    let request = RecordingRequest::parse(&body.json)?;
    let route = request.route_of(part);
    let stats = shared.recordings.stats.route(route);
    let sharing_parts = part.map_or(1, |_| request.part_count());
    let cost = request.duration().unwrap_or(body.delay) / sharing_parts;
    page.describe(route, cost, &stats);
    let caller = Caller::user(&Identity {
        subject: Some(route.to_owned()),
        tenant: None,
    });
    let _awake = shared.sleep.wake().await?;
    let attempt = async || {
        let stream_number = shared.matcher(|matcher| matcher.stream_number());
        let resolved = statements::resolve(shared, &config, &request, part, id).await?;
        if !resolved.results.is_empty() {
            shared.sync_in_task().await?;
        }
        let writes = own_writes(shared, id, &resolved, request.refetch);
        let (guards, events) = watch(shared, id, &resolved, &writes, caller, stream_number)?;
        Ok::<_, Fault>((guards, events, resolved))
    };
    let deadline = Instant::now() + PLANNING_WAIT;
    let (guards, events, resolved) = loop {
        match attempt().await {
            Err(fault) if Instant::now() < deadline && fault.retry_after.is_some() => {
                sleep(PEER_PAUSE_MAX / 4).await;
            }
            outcome => break outcome?,
        }
    };
    *results = guards;
    let page_stats = stats.record_followed(&resolved);
    let findings = resolved.findings.iter();
    let noticeable = findings.filter(|finding| finding.is_unfollowed() || finding.is_polled());
    page.set_warnings(noticeable.map(ToString::to_string).collect());
    if request.refetch && request.cache_hits > 0 {
        // The signal permits the next refetch to bypass the cache.
        page.signal(
            Signal::new(Reason::Unsure, Trigger::Cache),
            &shared.recordings,
        );
    }
    let max_age = request.max_age().unwrap_or(Duration::MAX);
    Ok(Started {
        events,
        max_age: max_age.min(config.max_age),
        cache_wait: cache_wait(&request, id.idle_repeats),
        stats: page_stats,
        reads_replica: resolved.reads_replica,
        obstructing_catalog: resolved.obstructing_catalog,
    })
}

/// The stream must have delivered the request's commits.
fn own_writes(
    shared: &Shared,
    id: RecordingId,
    resolved: &Resolved,
    is_refetch: bool,
) -> OwnWrites {
    let mut own = OwnWrites {
        uncounted: resolved.writes.uncounted.clone(),
        ignores_echoes: !resolved.writes.counted.is_empty(),
        first_view: None,
    };
    if !own.ignores_echoes {
        return own;
    }
    shared.matcher(|matcher| {
        let writes = RequestWrites {
            start: id.start,
            end: matcher.position(),
            statements: resolved.writes.counted.clone(),
        };
        if is_refetch {
            // The report that follows its PUT can still be on its way.
            matcher.finish_refetch(id.key(), writes, Instant::now().into());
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
    caller: Caller,
    stream_number: u64,
) -> Result<(Vec<OutputGuard>, BoxStream<'static, WatchEvent>), Fault> {
    let results = resolved.results.iter();
    let results = results.map(|(query, inputs)| (query, inputs, resume_id(&query.name, inputs)));
    let results = Vec::from_iter(results);
    // If the clock moves between its two readings, this errs towards an earlier start.
    let started_at = std::time::Instant::now().checked_sub(id.age());
    let started_at = started_at.ok_or(Code::NotFound)?;
    shared.matcher(|matcher| {
        if matcher.stream_number() != stream_number {
            return Err(fault::unavailable());
        }
        let mut guards = Vec::with_capacity(results.len());
        for (query, inputs, identity) in results {
            let observer = || shared.recordings.stats.observer();
            let (guard, _) = matcher.acquire(query, inputs.clone(), identity, caller, observer)?;
            guards.push(guard);
        }
        let mut watch =
            |start, started_at| matcher.watch(start, started_at, &guards, writes.clone());
        // Polls have no positions, so they go by this time even if the replicas report theirs.
        let replayed_at = shared.recordings.replicas.replayed_at(started_at);
        let events = match id.replayed {
            _ if !resolved.reads_replica => watch(id.start, started_at).boxed(),
            Some(replayed) => {
                let mut start = id.start;
                start.seq = start.seq.min(replayed);
                watch(start, replayed_at).boxed()
            }
            None => {
                let earlier = shared.recordings.replicas.position_at(replayed_at);
                with_replica_doubt(watch(id.start, started_at), watch(earlier, replayed_at))
            }
        };
        Ok((guards, events))
    })
}

/// Waits for the statements, which can still be on their way, or on another node.
async fn wait_for_body(shared: &Shared, id: RecordingId, page: &Page) -> Option<Body> {
    let recordings = &shared.recordings;
    let body = lock(&recordings.bodies).wait_for(id);
    let remaining = BODY_WAIT.saturating_sub(id.age());
    let ask_peers = async {
        let Some(peers) = recordings.peers.get() else {
            page.is_ready.send_replace(true);
            // A request that has outlasted a restart is rare, but all open pages are that old.
            let is_from_this_run = id.issued_at.as_millisecond() >= recordings.started_at_ms;
            return sleep(remaining * is_from_this_run.into()).await;
        };
        let deadline = Instant::now() + remaining.max(PEER_PAUSE_MAX);
        let mut pause = PEER_PAUSE_MIN;
        while Instant::now() < deadline {
            peers.request(&id.to_string());
            sleep(pause).await;
            page.is_ready.send_replace(true);
            pause = PEER_PAUSE_MAX.min(2 * pause);
        }
    };
    tokio::select! {
        biased;
        body = body => body.ok(),
        () = ask_peers => None,
    }
}

/// Completes once `page` has had no subscriber for `duration`.
async fn idle_for(page: &Page, duration: Duration) {
    loop {
        page.is_ready.closed().await;
        if timeout(duration, page.has_new_subscriber.notified())
            .await
            .is_err()
        {
            return;
        }
    }
}

fn end(shared: &Shared, page: &Page, signal: Signal) {
    page.signal(signal, &shared.recordings);
    page.is_ready.send_replace(true);
}
