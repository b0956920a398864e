//! The report of this node's hold channels and finite streams.
//!
//! A name can be a secret, and `console` alone does not open hold channels. So the report names
//! only those that the token can also read or publish to, and counts the others.

use std::cmp::Reverse;

use auth::Operation;
use holds::finite::State;
use holds::{Channel, ChannelStatus, Hub};
use serde_json::{Value, json};

use super::ROWS_MAX;
use crate::app::Call;

pub(super) fn report(call: &Call) -> Value {
    let overview = call.app.holds.as_ref().map(Hub::overview);
    let mut statuses = overview.unwrap_or_default();
    let total = statuses.len();
    let access = call.context.access();
    let caller = &call.principal.caller;
    let is_covered = |channel: &Channel| {
        holds::token_path(channel).is_ok_and(|path| {
            let grants = &access.grants;
            let publish = || grants.check(caller, Operation::Publish, &path, access.now);
            grants.check_own(caller, &path, access.now).is_ok() || publish().is_ok()
        })
    };
    statuses.retain(|status| access.grants.is_dev() || is_covered(&status.channel));
    let hidden = total - statuses.len();
    let (streams, channels) = statuses
        .into_iter()
        .partition(|status| status.stream.is_some());
    json!({ "channels": table(channels), "streams": table(streams), "hidden": hidden })
}

/// Open streams come first, and then those with the most readers.
fn table(mut statuses: Vec<ChannelStatus>) -> Value {
    statuses.sort_by_key(|status| {
        let state = status.stream.as_ref().map(|stream| stream.state);
        (state != Some(State::Open), Reverse(status.receivers))
    });
    let rows = statuses.iter().take(ROWS_MAX).map(row);
    json!({ "rows": Vec::from_iter(rows), "total": statuses.len() })
}

fn row(status: &ChannelStatus) -> Value {
    let mut row = json!({ "name": status.channel.as_str(), "readers": status.receivers });
    if let Some(stream) = &status.stream {
        row["state"] = stream.state.as_str().into();
        row["events"] = stream.cursor.seq.get().into();
        row["bytes"] = stream.bytes.into();
    }
    row
}
