//! Taking new tokens and certificates while the server runs.
//!
//! The files of both are checked every [`auth::POLL_INTERVAL`] and on SIGHUP.
//! Neither touches an open connection, except that the watches whose rights ended do end. What
//! can't be taken leaves in force what was, is logged once and shows in readiness.

use std::sync::Arc;

use auth::{Authority, Reload};
use jiff::Timestamp;
use quic::Certificate;
use tokio::signal::unix::Signal;
use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval};

use crate::admin::Status;
use crate::metrics::{Outcome, Reloads};
use crate::validity;

/// What is taken anew, and who hears of it.
#[derive(Clone)]
pub(super) struct Reloaded {
    pub(super) authority: Authority,
    pub(super) authority_reloads: Reloads,
    pub(super) certificate: Certificate,
    pub(super) certificate_reloads: Reloads,
    pub(super) status: Arc<Status>,
}

/// Reloads for ever. Cancel-safe between two reloads.
pub(super) async fn run(reloaded: Reloaded, mut hangup: Signal) {
    let mut ticks = interval(auth::POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let asked = tokio::select! {
            _ = ticks.tick() => false,
            _ = hangup.recv() => true,
        };
        let reloaded = reloaded.clone();
        let looked = spawn_blocking(move || {
            reloaded.look_at_tokens(asked);
            if asked || reloaded.certificate.poll_changed() {
                reloaded.take_certificate();
            }
        });
        if looked.await.is_err() {
            tracing::error!("reload aborted; keeping the previous settings");
        }
    }
}

impl Reloaded {
    /// Looks at the tokens; somebody who `asked` is told of a problem again.
    fn look_at_tokens(&self, asked: bool) {
        let Self {
            authority,
            authority_reloads,
            ..
        } = self;
        let looked = match asked {
            true => authority.reload(),
            false => authority.poll(),
        };
        match looked {
            Reload::Kept(problem) => {
                authority_reloads.count(Outcome::Kept);
                tracing::error!("reload failed, keeping the previous tokens: {problem}");
            }
            Reload::Taken => {
                authority_reloads.count(Outcome::Taken);
                tracing::info!(revision = authority.revision(), "reloaded the tokens file");
                super::banner::warn(authority);
            }
            Reload::Unchanged => {}
        }
    }

    fn take_certificate(&self) {
        let problem = self.certificate.reload().err();
        let problem = problem.map(|error| format!("{:#}", anyhow::Error::new(error)));
        let outcome = match &problem {
            None => {
                tracing::info!("reloaded the certificate");
                validity::warn(&self.certificate, Timestamp::now());
                Outcome::Taken
            }
            Some(problem) => {
                tracing::error!("reload failed, keeping the previous certificate: {problem}");
                Outcome::Kept
            }
        };
        self.certificate_reloads.count(outcome);
        self.status.certificate(problem);
    }
}
