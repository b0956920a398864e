//! Why pages refetch, by route.

use std::sync::Arc;
use std::time::Duration;

use matcher::{Event, Observer, Query, Signal};
use prometheus_client::registry::Registry;

use super::request::RecordingRequest;
use super::statements::Finding;

#[derive(Debug)]
pub(crate) struct RecordingStats;

#[derive(Debug)]
pub(super) struct RouteStats;

/// Counts as an open page of a route until it is dropped.
#[derive(Debug)]
pub(super) struct OpenPage;

impl RecordingStats {
    pub(super) const fn register(_registry: &mut Registry) -> Self {
        Self
    }

    pub(super) fn route(&self, _name: &str) -> Arc<RouteStats> {
        Arc::new(RouteStats)
    }

    /// Receives the events of a new result of `query`, under the matcher's lock.
    pub(super) fn observer(&self, _query: &Arc<Query>) -> Arc<dyn Observer> {
        Arc::new(RouteStats)
    }

    /// Counts a signal that is delivered after it has `waited` for the budget. An unknown recording
    /// has no route.
    pub(super) const fn record_refetch(
        &self,
        _route: Option<&RouteStats>,
        _signal: &Signal,
        _waited: Duration,
    ) {
    }

    /// Called every second, with the recordings that have a task and the signals that wait.
    pub(super) const fn sample(&self, _followed: usize, _waiting: usize, _longest_wait: Duration) {}
}

impl RouteStats {
    /// Counts a PUT.
    pub(super) const fn record_request(&self, _request: &RecordingRequest, _duration: Duration) {}

    /// Takes the findings of a recording that is now followed.
    pub(super) const fn record_findings(&self, _findings: &[Finding]) {}

    pub(super) const fn open_page(self: &Arc<Self>) -> OpenPage {
        OpenPage
    }
}

impl Observer for RouteStats {
    fn observe(&self, _event: Event<'_>) {}
}
