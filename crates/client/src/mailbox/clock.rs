//! The server's clock, which measures leases.

use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimeParser;
use tokio::time::Instant;
use wire::{DocPath, Verb};

use crate::{Client, Error};

/// A lower bound of the server's time, extrapolated from one response.
#[derive(Clone, Copy, Debug)]
pub(super) struct ServerClock {
    reported: Timestamp,
    received: Instant,
}

impl ServerClock {
    /// Asks the server for its time. `inbox` must exist. Cancel-safe.
    pub(super) async fn read(client: &Client, inbox: &DocPath) -> Result<Self, Error> {
        let reported = if client.http().is_some() {
            let request = client.request(Verb::List, &inbox.with_slash());
            let response = client.ask_for_ok(&request.with("page-size", "1")).await?;
            let date = response.metadata.get("date");
            date.and_then(|it| DateTimeParser::new().parse_timestamp(it).ok())
        } else {
            let request = client.request(Verb::Fetch, "/health");
            let response = client.ask_for_ok(&request.with("details", "true")).await?;
            response.metadata.get("time").and_then(|it| it.parse().ok())
        };
        Ok(Self {
            // An embedded client has the server's own clock.
            reported: reported.unwrap_or_else(Timestamp::now),
            received: Instant::now(),
        })
    }

    /// True if the server reported `time` or a later one. Unlike an extrapolation, this is then
    /// also true for every later reader.
    pub(super) fn has_reported(self, time: Timestamp) -> bool {
        self.reported >= time
    }

    /// Returns when the server's clock will have reached `time`, or `None` if it never will.
    pub(super) fn instant_of(self, time: Timestamp) -> Option<Instant> {
        let remaining = time.duration_since(self.reported).try_into();
        self.received.checked_add(remaining.unwrap_or_default())
    }
}
