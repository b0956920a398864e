//! Verifies that NATS syncs each write before it acknowledges it.
//!
//! That is a setting of the server. A stream cannot ask for it, and a client outside the system
//! account cannot read it, so this reads `/jsz` on each server's monitoring port.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Context;
use bus::{Bus, Error};
use client::Trust;
use client::http::HttpUrl;
use futures_util::future::join_all;
use http_body_util::Full;
use hyper::{Request, StatusCode};
use serde_json::Value;
use tokio::time::timeout;

use crate::config::Settings;

/// As for a request to NATS itself.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Without details, `/jsz` has about a kilobyte.
const RESPONSE_BYTES: usize = 1 << 20;

/// Connects to the bus, if there is one, and verifies the servers of `bus.monitor_urls`.
pub(crate) async fn connect(settings: &Settings) -> anyhow::Result<Option<Bus>> {
    let bus = settings.bus.connect().await?;
    let urls = settings.bus.monitor_urls()?;
    if let Some(bus) = bus.as_ref().filter(|_| !urls.is_empty()) {
        let responses = join_all(urls.iter().map(|url| async move {
            let response = timeout(REQUEST_TIMEOUT, fetch(url)).await;
            let response = response.context("timed out").flatten();
            (
                url.to_string(),
                response.map_err(|error| format!("{error:#}")),
            )
        }));
        let responses = responses.await;
        verify(&responses, &bus.client().server_info().server_id)?;
    }
    Ok(bus)
}

async fn fetch(url: &HttpUrl) -> anyhow::Result<Value> {
    let url = url.join("/jsz")?;
    let request = Request::builder().body(Full::default())?;
    let response = url.send(request, Trust::Roots, |_, _| {}).await?;
    let status = response.status();
    anyhow::ensure!(status == StatusCode::OK, "unexpected status {status}");
    Ok(serde_json::from_slice(
        &url.body(response, RESPONSE_BYTES).await?,
    )?)
}

/// Decides from the response or the error of each URL. `connected` is the ID of this node's server.
///
/// A minority may be down, so that a node can start while NATS itself is available.
fn verify(responses: &[(String, Result<Value, String>)], connected: &str) -> Result<(), Error> {
    let mut servers = BTreeSet::new();
    let mut failures = Vec::new();
    let mut cluster_size = 1;
    for (url, response) in responses {
        match response {
            Ok(state) if state["config"]["sync_always"] == true => {
                servers.insert(state["server_id"].as_str());
                let size = state["meta_cluster"]["cluster_size"].as_u64();
                cluster_size = cluster_size.max(size.unwrap_or(1) as usize);
            }
            Ok(_) => {
                return Err(Error::Refused(format!(
                    "the NATS server at {url} does not sync every write, so a power cut can lose \
                     acknowledged ones; add `sync_interval: always` to its `jetstream` block, or \
                     replace `bus.monitor_urls` with `assume_sync_always = true` to accept that"
                )));
            }
            Err(error) => failures.push(format!("{url}: {error}")),
        }
    }
    let has_connected = servers.contains(&Some(connected));
    if servers.len() + failures.len() < cluster_size || failures.is_empty() && !has_connected {
        return Err(Error::Refused(format!(
            "`bus.monitor_urls` lacks a server of the NATS in `bus.url`; list all {cluster_size}"
        )));
    }
    if !has_connected || 2 * servers.len() <= cluster_size {
        let failures = failures.join("; ");
        return Err(Error::unavailable(format!(
            "read `bus.monitor_urls`: {failures}"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_server_must_be_listed_and_a_majority_must_show_that_it_syncs() {
        // A letter is a server of three, which syncs if it is in upper case. `-` does not respond.
        let response = |server: char| match server {
            '-' => Err("connection refused".to_owned()),
            _ => Ok(json!({
                "server_id": server,
                "config": { "sync_always": server.is_uppercase() },
                "meta_cluster": { "cluster_size": 3 },
            })),
        };
        for (servers, expected) in [
            ("ABC", "starts"),
            ("AB-", "starts"),
            ("A--", "waits"),
            ("-BC", "waits"),
            ("---", "waits"),
            ("ABc", "fails"),
            ("-b-", "fails"),
            ("AB", "fails"),
            ("AAB", "fails"),
            ("XYZ", "fails"),
        ] {
            let responses = servers
                .chars()
                .map(|server| (String::new(), response(server)));
            let outcome = match verify(&Vec::from_iter(responses), "A") {
                Ok(()) => "starts",
                Err(Error::Unavailable(_)) => "waits",
                Err(_) => "fails",
            };
            assert_eq!(outcome, expected, "{servers}");
        }
    }
}
