//! `tidings watch` over HTTP: any scope, as lines of JSON.

use client::http::{ApiError, HttpClient, Item, SubscribeOptions, Subscription, Update};
use client::subscriber::State;
use serde::Deserialize;
use serde_json::value::RawValue;
use wire::Cursor;

use super::failure::Failure;
use super::output::Output;
use super::watch::Until;
use crate::stderr::say;

/// One line of a stream.
#[derive(Debug, Deserialize)]
struct Line<'a> {
    scope: Option<String>,
    /// Of a notice for the observer of a whole channel.
    topic: Option<String>,
    /// Of a Pusher event.
    channel: Option<String>,
    #[serde(default)]
    name: String,
    version: Option<u64>,
    hash: Option<String>,
    agent: Option<String>,
    reason: Option<String>,
    /// Of an event.
    event: Option<String>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
    /// Of presence.
    kind: Option<String>,
    #[serde(borrow)]
    members: Option<&'a RawValue>,
    /// Of a snapshot, a patch or a channel's records.
    #[serde(rename = "type", default)]
    entity: String,
}

impl Line<'_> {
    /// `pusher:APP/CHANNEL`, even if the whole application is watched.
    fn pusher_scope(&self) -> Option<String> {
        let app = self.scope.as_ref()?.split('/').next()?;
        Some(format!("{app}/{}", self.channel.as_ref()?))
    }
}

/// Follows until what was asked for is printed, or the server refuses. Cancel-safe.
pub(super) async fn run(
    server: &HttpClient,
    scopes: &[String],
    options: SubscribeOptions,
    until: &Until,
    mut output: Output,
) -> Result<(), Failure> {
    let mut head = None;
    if until.until_caught_up {
        head = Some(current_position(server, scopes, options.clone()).await?);
    }
    let mut subscription = server.subscribe(scopes, options).await?;
    let from = subscription
        .cursor()
        .map_or_else(|| "now".to_owned(), Cursor::to_string);
    say!("tidings: watching {} from {from}", scopes.join(" "));
    let mut changes_left = until.exit_after.unwrap_or(u64::MAX);
    // After a gap or a heartbeat, the server has nothing older to send.
    let mut is_drained = false;
    // An event log numbers its changes across its epochs.
    let has_one_sequence = scopes.iter().all(|scope| scope.starts_with("events:"));
    while changes_left > 0 {
        if let Some((head, cursor)) = head.as_ref().zip(position(&subscription, scopes))
            && (is_drained
                || cursor.seq >= head.seq
                || cursor.epoch != head.epoch && !has_one_sequence)
        {
            break;
        }
        let update = subscription.next().await;
        is_drained = matches!(update, Ok(Update::Gap(_) | Update::Heartbeat));
        match update {
            Ok(Update::Item(item)) => {
                print(&mut output, &item, scopes)?;
                changes_left -= u64::from(!matches!(&*item.op, "presence" | "warnings"));
            }
            Ok(Update::Gap(gap)) => {
                print(&mut output, &gap, scopes)?;
                if until.fail_on_gap {
                    return Err(Failure::gap());
                }
            }
            Ok(Update::Interrupted(ApiError::Closed(reason))) if reason == "revoked" => {
                return Err(Failure::unauthorised("permission to watch was revoked"));
            }
            Ok(Update::Interrupted(ApiError::Closed(_) | ApiError::Disconnected)) => {}
            Ok(Update::Interrupted(error)) => say!("tidings: {}; retrying", Failure::from(error)),
            Ok(_) => {}
            Err(ApiError::Closed(reason)) if reason == "finished" => break,
            Err(ApiError::Malformed(_)) => {
                say!("tidings: malformed line from the server; reconnecting");
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

fn print(output: &mut Output, item: &Item, scopes: &[String]) -> Result<(), Failure> {
    if output.is_json() {
        return output.line(&item.parse::<&RawValue>()?, &[]);
    }
    let line: Line<'_> = item.parse()?;
    let cursor = item
        .cursor
        .as_ref()
        .map(Cursor::to_string)
        .unwrap_or_default();
    let version = line
        .version
        .map(|number| number.to_string())
        .unwrap_or_default();
    let pusher_scope = line.pusher_scope();
    let scope = line.scope.filter(|_| scopes.len() > 1);
    let topic = line.topic.or(pusher_scope).or(scope).unwrap_or_default();
    let mut fields = vec![&*cursor, &*item.op];
    match &*item.op {
        "snapshot" | "patch" | "records" | "warnings" => {
            let json = str::from_utf8(&item.json).unwrap_or_default();
            fields.extend([&*line.entity, &*version, "", json]);
        }
        "event" => {
            let name = line.event.as_deref().unwrap_or_default();
            fields.extend([name, "", &*topic, line.data.map_or("null", RawValue::get)]);
        }
        "presence" => {
            let kind = line.kind.as_deref().unwrap_or_default();
            fields.extend([kind, "", &*topic, line.members.map_or("[]", RawValue::get)]);
        }
        _ => {
            let hash = line.hash.as_deref().unwrap_or_default();
            let note = line.agent.as_deref().or(line.reason.as_deref());
            fields.extend([&*line.name, &*version, hash, note.unwrap_or_default()]);
            fields.extend(line.data.map(RawValue::get));
        }
    }
    output.line(&(), &fields)
}

/// The cursor of a live subscription, unless a gap or a query's snapshot is still due.
fn position<'a>(subscription: &'a Subscription, scopes: &[String]) -> Option<&'a Cursor> {
    let cursor = subscription.cursor()?;
    let is_query = scopes.iter().any(|scope| wire::is_result_scope(scope));
    let is_due = subscription.has_pending() || is_query && cursor.seq.get() == 0;
    (subscription.state() == State::Live && !is_due).then_some(cursor)
}

/// The position at which a watch that begins now begins.
async fn current_position(
    server: &HttpClient,
    scopes: &[String],
    mut options: SubscribeOptions,
) -> Result<Cursor, Failure> {
    options.since = None;
    options.last = None;
    let mut subscription = server.subscribe(scopes, options).await?;
    loop {
        if let Some(cursor) = position(&subscription, scopes) {
            return Ok(cursor.clone());
        }
        if let Update::Interrupted(_) = subscription.next().await? {
            return Err(Failure::no("the stream ended before sending a cursor"));
        }
    }
}
