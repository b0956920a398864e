//! Subscriptions to `recording:later/ID`, for a page that has been signalled but does not refetch.
//!
//! ```text
//! commit 11   changes a result    `changed`; the page has unsaved input, and reports `declined`
//! commit 12   changes it again    nothing is followed, but the report keeps the statements
//!             the reader dismisses the notice, and the page subscribes to `later/ID`
//! commit 13   changes it again    `changed`
//! ```
//!
//! Each subscriber has its own start, and so its own task, which counts towards the limits like
//! that of a part. The statements are planned again, since the schema can have changed meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use futures_util::StreamExt;
use matcher::{OwnWrites, Reason, Signal, Trigger, WatchEvent, WatchEvents};
use mutex::lock;
use quota::Account;
use rows::fault;
use source::Fault;

use crate::follow::follower::{Follower, Stop};
use crate::id::RecordingId;
use crate::lifetime::{Limits, expiry};
use crate::page::{Page, Subscriber};
use crate::request::RecordingRequest;
use crate::scope::{self, parse};
use crate::state::Shared;
use crate::{follow, statements};

pub(crate) const PREFIX: &str = "recording:later/";

pub(crate) fn subscribe(
    shared: &Arc<Shared>,
    scope: &str,
    caller: &Account,
) -> Result<Arc<Subscriber>, Fault> {
    static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

    let original_scope = Arc::<str>::from(scope.replacen(PREFIX, scope::PREFIX, 1));
    let (id_text, _) = parse(&original_scope)?;
    let id = RecordingId::parse(id_text);
    let original = lock(&shared.following)
        .get(&original_scope)
        .map(|known| known.page.clone());
    let page = Page::for_later_changes(
        &shared.pages,
        id.as_ref(),
        original_scope.clone(),
        original.as_deref(),
    );
    let Some(id) = id.filter(|_| original.is_some()) else {
        follow::end(shared, &page, expiry(Trigger::Unknown));
        return Ok(page.subscribe(&shared.pages));
    };
    // No client can name this scope.
    let prefix = format!("later:{id_text}/");
    let task_scope = format!("{prefix}{}", NEXT_NUMBER.fetch_add(1, Ordering::Relaxed));
    follow::join(shared, &task_scope.into(), &prefix, id, caller, || page)
}

/// Follows the recording `scope` from now on, and returns the signal that ends the subscription.
pub(crate) async fn follow(follower: &mut Follower<'_>, scope: &str) -> Result<Signal, Stop> {
    let Follower { shared, page, .. } = *follower;
    let until_change = async {
        let mut events = start(follower, scope).await?;
        loop {
            match follower.run(events.next()).await? {
                Some(WatchEvent::Followed) => page.acknowledge(),
                Some(WatchEvent::Echo(_)) => {}
                Some(WatchEvent::Refetch(signal)) if signal.reason == Reason::Unsure => {
                    page.signal(signal, &shared.pages);
                }
                Some(WatchEvent::Refetch(signal)) => return Ok(signal),
                None => return Ok(expiry(Trigger::Failure)),
            }
        }
    };
    // A page that is off costs no reads.
    tokio::select! {
        biased;
        () = page.wait_until_superseded() => {}
        outcome = until_change => return outcome,
    }
    follower.results = Vec::new();
    Ok(expiry(Trigger::Interruption))
}

async fn start(follower: &mut Follower<'_>, scope: &str) -> Result<WatchEvents, Stop> {
    let Follower { shared, id, .. } = *follower;
    let started_at = Instant::now();
    follower.lifetime.start_planning();
    let json = statements_of(shared, scope).ok_or(Stop::Expired(expiry(Trigger::Unknown)))?;
    let (_, part) = parse(scope)?;
    let config = shared.pages.config()?;
    let room = shared.planning_bytes.acquire_many(json.len() as u32);
    let _room = follower.run(room).await?;
    let request = RecordingRequest::parse(&json)?;
    let caller = &Account::Route(request.route_of(part).into());
    let _awake = follower.run(shared.core.wake()).await??;
    let attempt = async || {
        let stream_number = shared.core.matcher(|matcher| matcher.stream_number());
        let resolved = statements::resolve(&shared.resolver, &config, &request, part, id).await?;
        let results = resolved
            .read_and_sync(&shared.core, caller, shared.pages.stats.observer())
            .await?;
        let writes = OwnWrites {
            ignores_echoes: !resolved.writes.counted.is_empty(),
            uncounted: resolved.writes.uncounted,
            ..OwnWrites::default()
        };
        shared.core.matcher(|matcher| {
            if matcher.stream_number() != stream_number {
                return Err(fault::unavailable());
            }
            Ok((
                matcher.watch_later_writes(started_at, &results, writes),
                results,
            ))
        })
    };
    let (events, results) = loop {
        match follower.run(attempt()).await? {
            Ok(watched) => break watched,
            Err(fault) => follower.wait_to_retry(fault).await?,
        }
    };
    follower.results = results;
    let limits = Limits {
        max_age: request
            .max_age()
            .unwrap_or(config.max_age)
            .min(config.max_age),
        cache_wait: None,
        jitter: id.jitter(),
    };
    follower
        .lifetime
        .start_following(limits, id.age(), Instant::now());
    Ok(events)
}

fn statements_of(shared: &Shared, scope: &str) -> Option<Bytes> {
    lock(&shared.following).get(scope)?.body.as_ref()?.json()
}
