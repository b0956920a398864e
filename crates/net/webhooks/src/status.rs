//! The progress of each webhook, for the console and the metrics.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use jiff::Timestamp;
use mutex::lock;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum State {
    #[default]
    Starting,
    /// This node of a cluster does not have the webhook's lease.
    Standby,
    Active,
    Retrying,
    /// The receiver has responded with 410.
    Stopped,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct LastError {
    pub(crate) cause: String,
    pub(crate) message: String,
    pub(crate) at_ms: i64,
    /// How long the next attempt waits.
    pub(crate) delay_seconds: Option<f64>,
}

/// The request whose last attempt has failed.
#[derive(Clone, Debug)]
pub(crate) struct FailingRequest {
    pub(crate) id: String,
    pub(crate) item_count: u64,
    pub(crate) is_only_gaps: bool,
    pub(crate) skip: CancellationToken,
}

/// Why a webhook has no request that can be skipped.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SkipError {
    /// No webhook has the name.
    #[error("there is no such webhook; use the NAME of [webhooks.NAME], or `pusher.NAME`")]
    Unknown,
    /// This node does not have its lease.
    #[error("this node does not send it; repeat this on the node whose log reports the failure")]
    Standby,
    /// Its receiver has rejected nothing.
    #[error("no request of it is failing")]
    NotFailing,
    /// The receiver would not learn of the loss.
    #[error("its failing request has only a gap, which the receiver must accept")]
    Gap,
}

/// The counts begin when the webhook starts on this node.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Status {
    pub(crate) name: String,
    pub(crate) scope: String,
    /// The receiver's host and port. The rest of its URL can be secret.
    pub(crate) host: String,
    pub(crate) state: State,
    /// The items that have been read and not yet delivered. More can wait in the source.
    pub(crate) waiting: usize,
    pub(crate) items: u64,
    pub(crate) gaps: u64,
    pub(crate) failures: u64,
    pub(crate) last_error: Option<LastError>,
    /// When the receiver was last up to date, unless it is now.
    #[serde(skip)]
    pub(crate) behind_since_ms: Option<i64>,
    #[serde(skip)]
    pub(crate) failing_request: Option<FailingRequest>,
    /// True while this node leaves the lease to others, because it cannot read the source.
    #[serde(skip)]
    pub(crate) has_released: bool,
}

impl Status {
    pub(crate) fn lag_seconds(&self) -> f64 {
        let now_ms = Timestamp::now().as_millisecond();
        let since_ms = self.behind_since_ms.unwrap_or(now_ms);
        now_ms.saturating_sub(since_ms).max(0) as f64 / 1000.0
    }
}

/// Reads the status of the running webhooks. It also collects their metrics.
#[derive(Clone, Debug, Default)]
pub struct Monitor(Arc<Mutex<BTreeMap<String, watch::Receiver<Status>>>>);

impl Monitor {
    /// An object for each webhook, for the console.
    pub fn report(&self) -> Vec<Value> {
        let reports = self.statuses().into_iter().map(|status| {
            let mut report = json!(status);
            report["lag_seconds"] = status.lag_seconds().into();
            report
        });
        reports.collect()
    }

    /// The last error of each webhook that is failing now, by its name.
    pub fn failures(&self) -> BTreeMap<String, String> {
        let statuses = self.statuses().into_iter();
        statuses
            .filter(|status| matches!(status.state, State::Retrying | State::Stopped))
            .filter_map(|status| Some((status.name, status.last_error?.message)))
            .collect()
    }

    /// True if the webhook `name` has started, and is not left to another node.
    pub fn is_sending(&self, name: &str) -> bool {
        lock(&self.0).get(name).is_some_and(|status| {
            let status = status.borrow();
            !status.has_released && !matches!(status.state, State::Starting | State::Standby)
        })
    }

    /// Replaces the failing request of the webhook `name` with a gap, unless an attempt that is
    /// under way succeeds. Returns a sentence that names the request.
    pub fn skip(&self, name: &str) -> Result<String, SkipError> {
        let all = lock(&self.0);
        let status = all.get(name).ok_or(SkipError::Unknown)?.borrow();
        match &status.failing_request {
            _ if status.has_released || status.state == State::Standby => Err(SkipError::Standby),
            None => Err(SkipError::NotFailing),
            Some(request) if request.is_only_gaps => Err(SkipError::Gap),
            Some(request) => {
                request.skip.cancel();
                let FailingRequest { id, item_count, .. } = request;
                Ok(format!("A gap replaces {id} (items: {item_count})."))
            }
        }
    }

    pub(crate) fn statuses(&self) -> Vec<Status> {
        let all = lock(&self.0);
        all.values().map(|status| status.borrow().clone()).collect()
    }

    pub(crate) fn add(&self, name: &str, scope: &str, host: &str) -> watch::Sender<Status> {
        let (sender, receiver) = watch::channel(Status {
            name: name.to_owned(),
            scope: scope.to_owned(),
            host: host.to_owned(),
            ..Status::default()
        });
        lock(&self.0).insert(name.to_owned(), receiver);
        sender
    }

    pub(crate) fn remove(&self, name: &str) {
        lock(&self.0).remove(name);
    }

    /// Waits until each webhook has subscribed, has failed, or has been left to another node.
    pub(crate) async fn started(&self) {
        let receivers = lock(&self.0).clone();
        for mut receiver in receivers.into_values() {
            let started = receiver.wait_for(|status| status.state != State::Starting);
            drop(started.await);
        }
    }
}
