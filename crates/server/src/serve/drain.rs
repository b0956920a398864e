//! Leaving: on the first SIGTERM or SIGINT step by step, on the second at once.
//!
//! Readiness says no before anything else changes, so that nobody new is sent here. Then each face
//! tells its watches to leave, each at its own moment, and finishes what is under way, both within
//! their limits; then the store is closed, which ends the feed and notes what is known
//! of the tree. The second signal gives all that up and keeps what was acknowledged: that is
//! durable already, and the next opening compares journal and tree.

use std::io;
use std::sync::Arc;

use anyhow::Context;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::faces::Faces;
use crate::admin::Status;
use crate::sources::Sources;

/// The exit code of a server that was told twice: it did not drain.
const LEFT_AT_ONCE: i32 = 1;

/// Whether somebody wants the process to leave.
pub(super) struct Signals {
    leave: CancellationToken,
}

impl Signals {
    /// Takes SIGTERM and SIGINT from now on.
    pub(super) fn listen() -> io::Result<Self> {
        let leave = CancellationToken::new();
        let mut term = signal(SignalKind::terminate())?;
        let mut int = signal(SignalKind::interrupt())?;
        let told = leave.clone();
        tokio::spawn(async move {
            either(&mut term, &mut int).await;
            tracing::info!("shutting down; a second signal exits immediately");
            told.cancel();
            either(&mut term, &mut int).await;
            tracing::warn!("exiting immediately");
            std::process::exit(LEFT_AT_ONCE);
        });
        Ok(Self { leave })
    }

    /// Waits for the first signal. Cancel-safe.
    pub(super) async fn leave(&self) {
        self.leave.cancelled().await;
    }
}

async fn either(term: &mut Signal, int: &mut Signal) {
    tokio::select! {
        _ = term.recv() => {}
        _ = int.recv() => {}
    }
}

/// Serves until the first signal, then ends everything step by step. Not cancel-safe.
pub(super) async fn serve_until(
    signals: &Signals,
    faces: Faces,
    Sources {
        documents,
        events,
        database,
        ..
    }: Sources,
    status: &Status,
) -> anyhow::Result<()> {
    let stop = CancellationToken::new();
    // In the main thread, each new connection would have to wake that thread and then a worker.
    let faces = Arc::new(faces);
    let running = faces.clone();
    let leave = stop.clone();
    let mut serving = AbortOnDropHandle::new(tokio::spawn(async move { running.run(leave).await }));
    tokio::select! {
        () = signals.leave() => {}
        face = &mut serving => anyhow::bail!("the {} listener stopped unexpectedly", face?),
    }
    status.drain();
    stop.cancel();
    serving.await?;
    if let Some(database) = database {
        database.mutator.close().await;
        database.rows.close().await;
    }
    if let Some(events) = events {
        let closing = tokio::task::spawn_blocking(move || events.close());
        closing.await.context("close the event log")?;
    }
    let store = documents.store.clone();
    tokio::task::spawn_blocking(move || store.close())
        .await
        .context("close the document store")?
        .context("close the document store")?;
    tracing::info!("shutdown complete");
    Ok(())
}
