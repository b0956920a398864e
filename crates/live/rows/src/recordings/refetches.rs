//! Follows a refetch from its signal to its writes. In a cluster, each step can reach another node.

use std::sync::Arc;
use std::time::{Duration, Instant};

use matcher::{RequestWrites, StartPosition};
use mutex::lock;
use serde::{Deserialize, Serialize};
use source::Fault;

use super::id::RecordingId;
use super::page::Page;
use super::policy::Write;
use super::request::{NewRecording, RecordingRequest};
use super::tokens::Addition;
use super::{follow, statements};
use crate::shared::Shared;

/// What a cache hit costs beyond the duration that its recorder reports, which omits the web
/// server, this call and the response. Without it, a whole crowd queues in the application at once.
const HIT_OVERHEAD: Duration = Duration::from_millis(3);

/// A step of a refetch, for all nodes. If it is lost, a page refetches once more or later.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Notice(pub(super) Step);

/// Each `key` is a [`RecordingId::key`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Step {
    /// The sender has the statements of a recording, so no node needs to wait for its request.
    Received { key: u64 },
    /// A subscriber has been asked to refetch.
    Signalled { key: u64, idle_repeats: u8 },
    /// The refetch of a signalled recording has started.
    Replacing { key: u64, replaced: u64 },
    /// A request has added keys to its session.
    Added(Addition),
    /// A refetch has tried to replace what the request of this recording has added.
    Rotated { key: u64 },
    /// The refetch of this recording needs its routes, of which the first is that of the request.
    Routed { key: u64, routes: Vec<String> },
    /// The recorder has stopped this refetch. If its response had begun, that cannot name it.
    Stopped {
        key: u64,
        route: String,
        writes: Vec<Write>,
    },
    /// The statements of a refetch have arrived.
    Rendered {
        key: u64,
        route: String,
        duration_us: u64,
    },
    /// These statements of a refetch cause no echo.
    Occasional { key: u64, statements: Vec<usize> },
    /// The sender's refetches have cost this much less than it has reported.
    Refunded { cost_us: u64 },
    /// A page cache has given a newer response to a refetch that replaces this recording.
    Hit { key: u64, cost_us: u64 },
    /// A refetch of a route that writes has started.
    Started { key: u64, start: StartPosition },
    Finished {
        key: u64,
        route: u8,
        writes: RequestWrites,
    },
}

/// Applies `step` on every node.
pub(super) fn announce(shared: &Shared, step: Step) {
    if let Some(peers) = shared.recordings.peers.get() {
        peers.announce(Notice(step.clone()));
    }
    apply(shared, step);
}

pub(super) fn apply(shared: &Shared, step: Step) {
    let recordings = &shared.recordings;
    let now = Instant::now();
    match step {
        Step::Received { key } => lock(&recordings.bodies).note_on_peer(key, now),
        Step::Signalled { key, idle_repeats } => {
            lock(&recordings.permits).grant(key, idle_repeats, now)
        }
        Step::Replacing { key, replaced } => {
            recordings.track(|progress| progress.start(key, replaced, now));
            lock(&recordings.tokens).start_refetch(key, replaced);
        }
        Step::Added(addition) => lock(&recordings.tokens).add(addition),
        Step::Routed { key, routes } => lock(&recordings.routes).add(key, routes),
        Step::Rotated { key } => {
            lock(&recordings.tokens).note_rotated(key);
            open_pages(shared, key).for_each(|page| page.update_mode(shared));
        }
        Step::Stopped { key, route, writes } => note_stopped(shared, key, &route, &writes),
        Step::Rendered {
            key,
            route,
            duration_us,
        } => {
            let duration = Duration::from_micros(duration_us);
            recordings.track(|progress| progress.finish(key, &route, duration, now));
        }
        Step::Occasional { key, statements } => {
            lock(&recordings.occasional).remember(key, statements, now);
        }
        Step::Refunded { cost_us } => {
            let budget = shared.refetch_budget();
            lock(&recordings.pacer).refund(Duration::from_micros(cost_us), budget);
            recordings.has_deliveries.notify_one();
        }
        Step::Hit { key, cost_us } => {
            lock(&recordings.pacer).note_hit(key, Duration::from_micros(cost_us), now);
            recordings.has_deliveries.notify_one();
        }
        Step::Started { key, start } => {
            shared.matcher(|matcher| matcher.start_refetch(key, start, now))
        }
        Step::Finished { key, route, writes } => {
            lock(&recordings.writing_routes).insert(route);
            shared.matcher(|matcher| matcher.finish_refetch(key, writes, now));
        }
    }
}

/// Lets the page of the stopped `refetch` try again with its route's entries, or makes it `notify`.
fn note_stopped(shared: &Shared, refetch: u64, route: &str, writes: &[Write]) {
    let Some(key) = lock(&shared.recordings.pacer).progress.replaced(refetch) else {
        return;
    };
    lock(&shared.recordings.routes).inherit(key, refetch);
    open_pages(shared, key).for_each(|page| page.note_stopped(shared, route, writes));
}

/// The pages of the recording `key`.
fn open_pages(shared: &Shared, key: u64) -> impl Iterator<Item = Arc<Page>> {
    let pages = lock(&shared.recordings.pages).clone().into_iter();
    let open = pages.filter_map(|page| page.upgrade());
    open.filter(move |page| page.key == key)
}

/// The recording that the refetch `id` names, unless that is of another route.
pub(super) fn replaced(id: RecordingId, replaces: Option<&str>) -> Option<RecordingId> {
    let route = id.route.short;
    // A recorder can start before its framework has found the route.
    let is_same_route =
        |old: &RecordingId| old.route.short == route || old.route.short.min(route) == 0;
    replaces.and_then(RecordingId::parse).filter(is_same_route)
}

/// Completes the `id` of a refetch that `replaces` a recording. Returns true if it may bypass
/// caches.
pub(super) fn start(shared: &Shared, id: &mut RecordingId, replaces: Option<&str>) -> bool {
    let recordings = &shared.recordings;
    let route = id.route.short;
    let replaced = replaced(*id, replaces);
    let permit = replaced.and_then(|old| lock(&recordings.permits).redeem(old.key()));
    id.idle_repeats = permit.unwrap_or(0);
    if let Some(replaced) = replaced {
        id.continue_page(&replaced);
        let key = id.key();
        let replaced = replaced.key();
        announce(shared, Step::Replacing { key, replaced });
    }
    if lock(&recordings.writing_routes).contains(&route) {
        announce(
            shared,
            Step::Started {
                key: id.key(),
                start: id.start,
            },
        );
    }
    let is_current = replaces.is_some_and(|old| follow::is_current(recordings, old));
    permit.is_some() || !is_current && lock(&recordings.permits).admit(route, Instant::now())
}

/// Returns the recording of a cached response, if a refetch may be served that.
///
/// The page then follows that recording, which signals if the response is out of date. So a wrong
/// answer cannot hide a change. It must only be newer than what the page has, or be current.
pub(super) fn accept_cached(shared: &Shared, request: &NewRecording) -> Option<RecordingId> {
    let recordings = &shared.recordings;
    let cached_text = request.cached.as_deref()?;
    let cached = RecordingId::parse(cached_text)?;
    let replaced = request.replaces.as_deref().and_then(RecordingId::parse);
    let Some(replaced) = replaced.filter(|replaced| replaced.issued_at < cached.issued_at) else {
        // In a cluster, the page's own node may not know it, and would signal it again and again.
        let is_alone = recordings.peers.get().is_none();
        return (is_alone && follow::is_current(recordings, cached_text)).then_some(cached);
    };
    if let Some(cost) = request.duration() {
        let key = replaced.key();
        let cost_us = (cost + HIT_OVERHEAD).as_micros() as u64;
        announce(shared, Step::Hit { key, cost_us });
    }
    Some(cached)
}

/// Call before a page can get the statements of the recording `id`.
pub(super) fn find_occasional_writes(shared: &Shared, id: RecordingId, request: &RecordingRequest) {
    let writes = statements::effective_writes(shared, request);
    let now = Instant::now();
    let statements =
        lock(&shared.recordings.occasional).find(request.route(), writes, request.refetch, now);
    if !statements.is_empty() {
        let key = id.key();
        announce(shared, Step::Occasional { key, statements });
    }
}

/// Announces what a stopped refetch would have written, and logs what allows that. Nothing may
/// ever subscribe to it, as after a reload, a lookup or an aborted response.
pub(super) fn report_stop(shared: &Arc<Shared>, id: RecordingId, request: Arc<RecordingRequest>) {
    let shared = shared.clone();
    tokio::spawn(async move {
        let _room = shared.recordings.reports.try_acquire().ok()?;
        let config = shared.recordings_config().ok()?;
        let _awake = shared.sleep.wake().await.ok()?;
        let resolved = statements::resolve(&shared, &config, &request, None, id).await;
        let mut writes = statements::attempted_writes(&shared, &config, &request, None, id);
        if let Ok(resolved) = &resolved {
            statements::add_ignore_entries(&shared, resolved, &mut writes);
        }
        let (key, route) = (id.key(), request.route().to_owned());
        let stats = shared.recordings.stats.route(&route);
        stats.record_attempted_writes(&route, &writes, &config);
        announce(&shared, Step::Stopped { key, route, writes });
        Some(())
    });
}

/// Reports the writes of a refetch. Other pages wait for that, even if its own never subscribes.
pub(super) fn finish(shared: &Arc<Shared>, id: RecordingId, request: Arc<RecordingRequest>) {
    let mut writing_routes = lock(&shared.recordings.writing_routes);
    writing_routes.extend(request.has_written().then_some(id.route.short));
    if !request.refetch || !writing_routes.contains(&id.route.short) {
        return;
    }
    let shared = shared.clone();
    tokio::spawn(async move {
        let writes = match shared.recordings.reports.try_acquire() {
            Ok(_room) => writes_of(&shared, id, &request).await.unwrap_or_default(),
            Err(_) => RequestWrites::default(),
        };
        let stats = shared.recordings.stats.route(request.route());
        stats.record_writes(&writes.statements);
        announce(
            &shared,
            Step::Finished {
                key: id.key(),
                route: id.route.short,
                writes,
            },
        );
    });
}

async fn writes_of(
    shared: &Arc<Shared>,
    id: RecordingId,
    request: &RecordingRequest,
) -> Result<RequestWrites, Fault> {
    if !request.has_written() {
        return Ok(RequestWrites::default());
    }
    let end = shared.sync_in_task().await?;
    let config = shared.recordings_config()?;
    let resolved = statements::resolve(shared, &config, request, None, id).await?;
    Ok(resolved.request_writes(id, end))
}
