//! Follows a refetch from its signal to its writes. In a cluster, each step can reach another node.

use std::sync::Arc;
use std::time::{Duration, Instant};

use matcher::RequestWrites;
use mutex::lock;
use rows::RecordingsConfig;
use source::Fault;

use crate::id::RecordingId;
use crate::page::Page;
use crate::peers::{Notice, Step};
use crate::policy::Write;
use crate::request::{NewRecording, RecordingRequest};
use crate::state::Shared;
use crate::statements;
use crate::tokens::Addition;

/// The routes that are kept for one batch of calls.
const ROUTES_MAX: usize = 16;

/// What a cache hit costs beyond the duration that its recorder reports, which omits the web
/// server, this call and the response. Without it, a whole crowd queues in the application at once.
const HIT_OVERHEAD: Duration = Duration::from_millis(3);

/// Applies `step` on every node.
pub(crate) fn announce(shared: &Shared, step: Step) {
    if let Some(peers) = shared.peers.get() {
        peers.announce(Notice(step.clone()));
    }
    apply(shared, step);
}

pub(crate) fn apply(shared: &Shared, step: Step) {
    let now = Instant::now();
    match step {
        Step::Received { key } => lock(&shared.bodies).note_on_peer(key, now),
        Step::Signalled { key, idle_repeats } => {
            lock(&shared.permits).grant(key, idle_repeats, now)
        }
        Step::Replacing { key, replaced } => {
            shared
                .pages
                .track(|progress| progress.start(key, replaced, now));
            lock(&shared.pages.tokens).start_refetch(key, replaced);
        }
        Step::Added(addition) => lock(&shared.pages.tokens).add(addition),
        Step::Routed { key, routes } => lock(&shared.routes).add(key, routes),
        Step::Rotated { key } => {
            lock(&shared.pages.tokens).note_rotated(key);
            open_pages(shared, key).for_each(|page| page.update_mode(&shared.pages));
        }
        Step::Stopped { key, route, writes } => note_stopped(shared, key, &route, &writes),
        Step::Rendered {
            key,
            route,
            duration_us,
        } => {
            let duration = Duration::from_micros(duration_us);
            shared
                .pages
                .track(|progress| progress.finish(key, &route, duration, now));
        }
        Step::Occasional { key, statements } => {
            lock(&shared.resolver.occasional).remember(key, statements, now);
        }
        Step::Refunded { cost_us } => {
            let budget = shared.pages.refetch_budget();
            lock(&shared.pages.pacer).refund(Duration::from_micros(cost_us), budget);
            shared.pages.has_deliveries.notify_one();
        }
        Step::Hit { key, cost_us } => {
            lock(&shared.pages.pacer).note_hit(key, Duration::from_micros(cost_us), now);
            shared.pages.has_deliveries.notify_one();
        }
        Step::Started { key, start } => shared
            .core
            .matcher(|matcher| matcher.start_refetch(key, start, now)),
        Step::Finished { key, route, writes } => {
            lock(&shared.writing_routes).insert(route);
            shared
                .core
                .matcher(|matcher| matcher.finish_refetch(key, writes, now));
        }
    }
}

/// Lets the page of the stopped `refetch` try again with its route's entries, or makes it `notify`.
fn note_stopped(shared: &Shared, refetch: u64, route: &str, writes: &[Write]) {
    let Some(key) = lock(&shared.pages.pacer).progress.replaced(refetch) else {
        return;
    };
    lock(&shared.routes).inherit(key, refetch);
    open_pages(shared, key).for_each(|page| page.note_stopped(&shared.pages, route, writes));
}

/// The pages of the recording `key`.
fn open_pages(shared: &Shared, key: u64) -> impl Iterator<Item = Arc<Page>> {
    shared.pages.all().filter(move |page| page.key == key)
}

/// The recording that the refetch `id` names, unless that is of another route.
pub(crate) fn replaced(id: RecordingId, replaces: Option<&str>) -> Option<RecordingId> {
    let route = id.route.short;
    // A recorder can start before its framework has found the route.
    let is_same_route =
        |old: &RecordingId| old.route.short == route || old.route.short.min(route) == 0;
    replaces.and_then(RecordingId::parse).filter(is_same_route)
}

/// Completes the `id` of a refetch that `replaces` a recording. Returns true if it may bypass
/// caches.
pub(crate) fn start(shared: &Shared, id: &mut RecordingId, replaces: Option<&str>) -> bool {
    let route = id.route.short;
    let replaced = replaced(*id, replaces);
    let permit = replaced.and_then(|old| lock(&shared.permits).redeem(old.key()));
    id.idle_repeats = permit.unwrap_or(0);
    if let Some(replaced) = replaced {
        id.continue_page(&replaced);
        let key = id.key();
        let replaced = replaced.key();
        announce(shared, Step::Replacing { key, replaced });
    }
    if lock(&shared.writing_routes).contains(&route) {
        announce(
            shared,
            Step::Started {
                key: id.key(),
                start: id.start,
            },
        );
    }
    let is_current = replaces.is_some_and(|old| shared.is_current(old));
    permit.is_some() || !is_current && lock(&shared.permits).admit(route, Instant::now())
}

/// Returns the recording of a cached response, if a refetch may be served that.
///
/// The page then follows that recording, which signals if the response is out of date. So a wrong
/// answer cannot hide a change. It must only be newer than what the page has, or be current.
pub(crate) fn accept_cached(shared: &Shared, request: &NewRecording) -> Option<RecordingId> {
    let cached_text = request.cached.as_deref()?;
    let cached = RecordingId::parse(cached_text)?;
    let replaced = request.replaces.as_deref().and_then(RecordingId::parse);
    let Some(replaced) = replaced.filter(|replaced| replaced.issued_at < cached.issued_at) else {
        // In a cluster, the page's own node may not know it, and would signal it again and again.
        let is_alone = shared.peers.get().is_none();
        return (is_alone && shared.is_current(cached_text)).then_some(cached);
    };
    if let Some(cost) = request.duration() {
        let key = replaced.key();
        let cost_us = (cost + HIT_OVERHEAD).as_micros() as u64;
        announce(shared, Step::Hit { key, cost_us });
    }
    Some(cached)
}

/// Takes the `PUT` of the recording `key`, and keeps its routes if a refetch will need them.
pub(crate) fn note_routes(
    shared: &Shared,
    config: &RecordingsConfig,
    key: u64,
    request: &RecordingRequest,
) {
    let has_entries = |route: &&str| config.has_own_writes(route);
    let parts = request.part_routes().into_iter().filter(has_entries);
    let routes = std::iter::once(request.route()).chain(parts);
    let routes = Vec::from_iter(routes.take(ROUTES_MAX));
    if request.stopped || routes.iter().any(has_entries) {
        let routes = routes.into_iter().map(str::to_owned).collect();
        announce(shared, Step::Routed { key, routes });
    }
}

/// Takes the `PUT` of the recording `key`. Call it before a page can get its statements.
pub(crate) fn note_session(
    shared: &Shared,
    config: &RecordingsConfig,
    key: u64,
    request: &RecordingRequest,
) {
    let view = lock(&shared.pages.tokens).rotated_view(key, &request.session_writes, config);
    if let Some(key) = view {
        announce(shared, Step::Rotated { key });
    }
    let addition = Addition::of(key, request);
    if !addition.kept_keys(config).is_empty() {
        announce(shared, Step::Added(addition));
    }
}

/// Call before a page can get the statements of the recording `id`.
pub(crate) fn find_occasional_writes(shared: &Shared, id: RecordingId, request: &RecordingRequest) {
    let writes = statements::effective_writes(&shared.resolver, request);
    let now = Instant::now();
    let statements =
        lock(&shared.resolver.occasional).find(request.route(), writes, request.refetch, now);
    if !statements.is_empty() {
        let key = id.key();
        announce(shared, Step::Occasional { key, statements });
    }
}

/// Announces what a stopped refetch would have written, and logs what allows that. Nothing may
/// ever subscribe to it, as after a reload, a lookup or an aborted response.
pub(crate) fn report_stop(shared: &Arc<Shared>, id: RecordingId, request: Arc<RecordingRequest>) {
    let shared = shared.clone();
    tokio::spawn(async move {
        let _room = shared.reports.try_acquire().ok()?;
        let config = shared.pages.config().ok()?;
        let _awake = shared.core.wake().await.ok()?;
        let resolved = statements::resolve(&shared.resolver, &config, &request, None, id).await;
        let mut writes =
            statements::attempted_writes(&shared.resolver, &config, &request, None, id);
        if let Ok(resolved) = &resolved {
            statements::add_ignore_entries(&shared.resolver, resolved, &mut writes);
        }
        let (key, route) = (id.key(), request.route().to_owned());
        let stats = shared.pages.stats.route(&route);
        stats.record_attempted_writes(&route, &writes, &config);
        announce(&shared, Step::Stopped { key, route, writes });
        Some(())
    });
}

/// Reports the writes of a refetch. Other pages wait for that, even if its own never subscribes.
pub(crate) fn finish(shared: &Arc<Shared>, id: RecordingId, request: Arc<RecordingRequest>) {
    let mut writing_routes = lock(&shared.writing_routes);
    writing_routes.extend(request.has_written().then_some(id.route.short));
    if !request.refetch || !writing_routes.contains(&id.route.short) {
        return;
    }
    let shared = shared.clone();
    tokio::spawn(async move {
        let writes = match shared.reports.try_acquire() {
            Ok(_room) => writes_of(&shared, id, &request).await.unwrap_or_default(),
            Err(_) => RequestWrites::default(),
        };
        let stats = shared.pages.stats.route(request.route());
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
    let end = shared.core.sync_in_task().await?;
    let config = shared.pages.config()?;
    let resolved = statements::resolve(&shared.resolver, &config, request, None, id).await?;
    Ok(resolved.request_writes(id, end))
}
