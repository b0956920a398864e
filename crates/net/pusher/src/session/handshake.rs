//! Decides whether a new socket gets a session.
//!
//! A refused socket still completes its handshake. Browsers hide the status of a failed one, and
//! pusher-js then waits for 15 s, whatever the cause.

use std::sync::Arc;

use fanout::ForeignSession;
use source::{Client, Fault};
use wire::websocket;

use super::Session;
use crate::frames::delivery::Delivery;
use crate::frames::server::{self, ErrorCode};
use crate::pusher::Pusher;
use crate::rejection::{Cause, quoted};

/// The WebSocket messages that refuse a socket: an error, and a close with the same code.
#[derive(Debug)]
pub struct Refusal(pub Vec<u8>);

impl Refusal {
    fn new(code: ErrorCode, message: &str) -> Self {
        let mut messages = Vec::new();
        websocket::text(&server::error(Some(code), message), &mut messages);
        websocket::close(code.into(), message, &mut messages);
        Self(messages)
    }
}

impl From<Fault> for Refusal {
    /// For a server that is draining or overloaded.
    fn from(fault: Fault) -> Self {
        Self::new(ErrorCode::TryLater, &fault.text())
    }
}

impl Pusher {
    /// The session of a socket that has asked for `/app/KEY?protocol=VERSION`.
    pub fn connect(
        &self,
        key: &str,
        version: Option<&str>,
        client: Client,
        config: Arc<sync::Config>,
    ) -> Result<ForeignSession, Refusal> {
        let Some(app) = self.find_app(|config| config.key == key) else {
            let key = quoted(key);
            let rejection = Cause::Key.because(format!("no [pusher.NAME] has the `key` {key}"));
            self.unknown_app_rejections().record(&rejection);
            return Err(Refusal::new(ErrorCode::UnknownApp, &rejection.message));
        };
        if let Err(code) = check_version(version) {
            let message = "the parameter `protocol` must be a version from 5 to 7";
            let rejections = &app.metrics.rejections;
            rejections.record(&Cause::Version.because(message));
            return Err(Refusal::new(code, message));
        }
        let lost = app.metrics.lost.clone();
        Ok(ForeignSession {
            protocol: Box::new(Session::new(self.clone(), app, client, config)),
            format: Arc::new(Delivery { lost }),
        })
    }
}

fn check_version(version: Option<&str>) -> Result<(), ErrorCode> {
    // Reverb needs none, so clients that were written for it may send none.
    match version.unwrap_or("7").parse::<u32>() {
        Ok(5..=7) => Ok(()),
        Ok(_) => Err(ErrorCode::UnsupportedVersion),
        Err(_) => Err(ErrorCode::InvalidVersion),
    }
}
