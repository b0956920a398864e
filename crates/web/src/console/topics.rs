//! The report of one channel's topics: those with subscribers, and those with only a history.
//!
//! A console token can read every declared channel, so nothing is hidden.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use serde_json::{Value, json};
use source::{Code, Fault};

use super::ROWS_MAX;
use crate::app::Call;

/// The subscribed topics that are fetched from each node and ranked, as in `GET /v1/channels`.
const SUBSCRIBED_MAX: usize = 1_000;

/// The topics with the most subscriptions come first, and then those with the newest events.
pub(super) async fn report(call: &Call, channel: &str) -> Result<Value, Fault> {
    let hub = &call.app.channels.as_ref().ok_or(Code::NotFound)?.hub;
    let declarations = hub.declarations();
    let declaration = declarations.iter().find(|other| other.name() == channel);
    let history_len = declaration.ok_or(Code::NotFound)?.history();
    let subscribed = hub.list_topics(vec![channel.into()], "", SUBSCRIBED_MAX + 1);
    let mut subscribed = subscribed.await?;
    subscribed.sort_by_key(|(_, subscriptions)| Reverse(*subscriptions));
    // A reload can remove a channel's history, and leave its events in memory.
    let retained = history_len.map(|_| hub.history_topics(channel));
    let retained = retained.unwrap_or_default();

    let busy = subscribed.iter().map(|(scope, count)| (&**scope, *count));
    let idle = retained.iter().map(|topic| (topic.as_str(), 0));
    let mut seen = HashSet::new();
    let topics = Vec::from_iter(busy.chain(idle).filter(|(scope, _)| seen.insert(*scope)));
    let histories: HashMap<_, _> = retained
        .iter()
        .map(|topic| (topic.as_str(), topic))
        .collect();
    let rows = topics.iter().take(ROWS_MAX).map(|(scope, subscriptions)| {
        let history = histories.get(scope).zip(history_len);
        let events = history.map_or(0, |(topic, len)| hub.history(topic, len).0.len());
        json!({ "scope": scope, "subscriptions": subscriptions, "events": events })
    });
    Ok(json!({
        "rows": Vec::from_iter(rows),
        "total": topics.len(),
        "has_more": subscribed.len() > SUBSCRIBED_MAX,
    }))
}
