//! The task that follows one recording, from its first subscriber until a minute after its last.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use auth::Identity;
use database::Catalog;
use futures_util::StreamExt;
use matcher::{Caller, OutputGuard, Reason, Signal, Trigger, WatchEvent, WatchEvents, resume_id};
use mutex::lock;
use source::{Code, Fault, RETRY_SOON};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::bodies::Body;
use super::id::RecordingId;
use super::page::{Page, Subscriber};
use super::request::RecordingRequest;
use super::statements::{self, Resolved};
use super::stats::PageStats;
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

/// `max_age` is shortened by up to this part, so that pages which were opened together separate.
const MAX_AGE_JITTER: f64 = 0.1;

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
    let started = Box::pin(start(shared, id, part, body, page, results)).await;
    let Started {
        mut events,
        max_age,
        stats,
        obstructing_catalog,
    } = match started {
        Ok(started) => started,
        Err(fault) if matches!(fault.code, Code::SubscriptionLimit | Code::Busy) => {
            evict_idle(shared);
            return expiry(Trigger::Limit);
        }
        Err(_) => return expiry(Trigger::Failure),
    };
    let max_age = max_age.mul_f64(1.0 - MAX_AGE_JITTER * id.jitter());
    let deadline = Instant::now() + max_age.saturating_sub(id.age());
    let mut replaced = pin!(statements::wait_until_replaced(shared, obstructing_catalog));
    loop {
        let event = tokio::select! {
            event = timeout_at(deadline, events.next()) => event,
            // The page's next recording may be followed better.
            () = &mut replaced => return expiry(Trigger::Interruption),
        };
        if let Ok(Some(WatchEvent::Refetch(signal))) = &event {
            stats.record_signal(signal);
        }
        match event {
            Ok(Some(WatchEvent::Followed)) => _ = page.is_ready.send_replace(true),
            Ok(Some(WatchEvent::Refetch(signal))) if signal.reason == Reason::Unsure => {
                page.signal(signal, &shared.recordings);
            }
            Ok(Some(WatchEvent::Refetch(signal))) => return signal,
            Ok(None) => return expiry(Trigger::Failure),
            Err(_) => return expiry(Trigger::MaxAge),
        }
    }
}

/// A recording that the matcher follows.
struct Started {
    events: WatchEvents,
    max_age: Duration,
    stats: PageStats,
    /// See [`Resolved::obstructing_catalog`].
    obstructing_catalog: Option<Weak<Catalog>>,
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
        let resolved = statements::resolve(shared, &config, &request, part, id.issued_at).await?;
        if !resolved.results.is_empty() {
            shared.sync_in_task().await?;
        }
        let (guards, events) = watch(shared, id, &resolved, caller, stream_number)?;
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
    let max_age = request.max_age().unwrap_or(Duration::MAX);
    Ok(Started {
        events,
        max_age: max_age.min(config.max_age),
        stats: page_stats,
        obstructing_catalog: resolved.obstructing_catalog,
    })
}

/// Fails unless the stream is still the one that has covered the results' tables.
fn watch(
    shared: &Shared,
    id: RecordingId,
    resolved: &Resolved,
    caller: Caller,
    stream_number: u64,
) -> Result<(Vec<OutputGuard>, WatchEvents), Fault> {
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
        let events = matcher.watch(id.start, started_at, &guards, &resolved.written);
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

const fn expiry(trigger: Trigger) -> Signal {
    Signal::new(Reason::Expired, trigger)
}

fn end(shared: &Shared, page: &Page, signal: Signal) {
    page.signal(signal, &shared.recordings);
    page.is_ready.send_replace(true);
}
