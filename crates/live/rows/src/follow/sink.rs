//! Passes one stream to the matcher.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use database::identity::Digest;
use database::{Capture, Commit, Polled, Sink};
use matcher::Matcher;
use tracing::{info, warn};

use crate::plans::Plans;
use crate::schema::Schema;
use crate::state::Core;
use crate::stream::{Status, Stream};

/// How a stream relates to the one before it.
pub(crate) enum Start {
    /// It has these declarations, and every result is read again.
    Anew(Arc<Schema>),
    /// It continues that stream for this capture. See [`super::migration`].
    Resumed(Arc<Stream>, Capture),
}

pub(crate) struct StreamSink {
    core: Arc<Core>,
    start: Start,
    /// An engine's thread may outlive its stream. Accessed only while the matcher is locked.
    is_stopped: AtomicBool,
}

/// Disconnects a sink and pauses the matcher when it is dropped.
pub(crate) struct SinkGuard(Arc<StreamSink>);

impl StreamSink {
    pub(crate) fn new(core: Arc<Core>, start: Start) -> (Arc<Self>, SinkGuard) {
        let sink = Arc::new(Self {
            core,
            start,
            is_stopped: AtomicBool::new(false),
        });
        (sink.clone(), SinkGuard(sink))
    }

    /// Makes `schema` the declarations in use. `install` passes it to the plans.
    pub(crate) fn declare(
        &self,
        schema: &Arc<Schema>,
        database: String,
        install: impl FnOnce(&mut Plans, &mut Matcher, &Stream),
    ) {
        let core = &self.core;
        let stream = Arc::new(Stream::new(schema.clone(), database, &*core.database));
        let previous = core.stream();
        let disabled = schema.disabled().len();
        self.unless_stopped(|plans, matcher| {
            core.stats.declare(schema);
            install(plans, matcher, &stream);
            core.metrics.disabled.set(disabled as i64);
            core.metrics.connected.set(1);
            core.status.send_replace(Status {
                stream: Some(stream),
                ..Status::default()
            });
            core.end_waking(matcher);
        });
        info!(
            tables_in_use = schema.capture.tables.len(),
            "following the database"
        );
        // At start-up the server logs the problems itself, with their line numbers.
        let Ok(previous) = previous else { return };
        for problem in &schema.problems {
            if !previous.schema.problems.contains(problem) {
                warn!("disabled until it fits the database again: {problem}");
            }
        }
    }

    fn unless_stopped(&self, run: impl FnOnce(&mut Plans, &mut Matcher)) {
        self.core.plans(|plans, matcher| {
            if !self.is_stopped.load(Ordering::Relaxed) {
                run(plans, matcher);
            }
        });
    }
}

impl Sink for StreamSink {
    fn start(&self, history: &str, seq: u64) {
        match &self.start {
            Start::Anew(schema) => {
                let database = format!("{:012x}", Digest::new().string(history).finish() >> 16);
                self.declare(schema, database, |plans, matcher, stream| {
                    plans.start(schema);
                    matcher.start(&stream.database, stream.is_clustered, seq);
                });
            }
            Start::Resumed(stream, capture) => self.unless_stopped(|plans, matcher| {
                plans.resume(matcher, stream, capture, seq);
                let status = &self.core.status;
                status.send_modify(|status| status.is_resumed = true);
            }),
        }
    }

    fn commit(&self, commit: Commit) {
        let received = Instant::now();
        self.unless_stopped(|_, matcher| {
            self.core
                .metrics
                .changes
                .inc_by(commit.changes.len() as u64);
            matcher.commit(commit, received);
        });
    }

    fn set_polled(&self, polled: Polled) {
        self.unless_stopped(|_, matcher| {
            let is_polling = &self.core.is_polling;
            is_polling.store(polled == Polled::All, Ordering::Release);
            matcher.set_polled(polled);
        });
    }
}

impl Drop for SinkGuard {
    fn drop(&mut self) {
        self.0.unless_stopped(|plans, matcher| {
            self.0.is_stopped.store(true, Ordering::Relaxed);
            plans.pause();
            matcher.pause(Instant::now());
        });
    }
}
