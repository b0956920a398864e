//! Decides whether a new socket gets a session.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fanout::Format;
use gate::Key;
use source::{Client, Code};
use sync::{Protocol, Transport};

use super::{Session, fail};
use crate::frames::delivery::Delivery;
use crate::frames::server::ErrorCode;
use crate::pusher::Pusher;
use crate::rejection::{Cause, quoted};

impl Pusher {
    /// The session and the format of a socket that has asked for `/app/KEY?protocol=VERSION`.
    /// Browsers hide a failed handshake from the page, so a refusal is a session too.
    pub fn connect(
        &self,
        key: &str,
        version: Option<&str>,
        client: Client,
        config: Arc<sync::Config>,
    ) -> (Box<dyn Protocol>, Arc<dyn Format>) {
        let Some(app) = self.find_app(|config| config.key == key) else {
            let key = quoted(key);
            let rejection = Cause::Key.because(format!("no [pusher.NAME] has the `key` {key}"));
            self.unknown_app_rejections().record(&rejection);
            return refuse(ErrorCode::UnknownApp, rejection.message);
        };
        if let Err(code) = check_version(version) {
            let message = "the parameter `protocol` must be a version from 5 to 7";
            let rejection = Cause::Version.because(message);
            app.metrics.rejections.record(&rejection);
            return refuse(code, rejection.message);
        }
        let lost = app.metrics.lost.clone();
        let session = Session::new(self.clone(), app, client, config);
        (Box::new(session), Arc::new(Delivery { lost }))
    }
}

fn check_version(version: Option<&str>) -> Result<(), ErrorCode> {
    match version.ok_or(ErrorCode::MissingVersion)?.parse::<u32>() {
        Ok(5..=7) => Ok(()),
        Ok(_) => Err(ErrorCode::UnsupportedVersion),
        Err(_) => Err(ErrorCode::InvalidVersion),
    }
}

fn refuse(code: ErrorCode, message: String) -> (Box<dyn Protocol>, Arc<dyn Format>) {
    let format = Delivery::default();
    (Box::new(Refusal { code, message }), Arc::new(format))
}

/// Closes its socket as soon as that is open, after which no other method is called.
#[derive(Debug)]
struct Refusal {
    code: ErrorCode,
    message: String,
}

impl Protocol for Refusal {
    fn handle_open(&mut self, io: &mut dyn Transport) {
        fail(self.code, &self.message, io);
    }

    fn handle_frame(&mut self, _: &str, _: Instant, _: &mut dyn Transport) -> bool {
        false
    }

    fn handle_activity(&mut self, _: Instant) -> bool {
        false
    }

    fn handle_heartbeat(&self, _: Instant, _: &mut dyn Transport) {}

    fn deadline(&self) -> Instant {
        Instant::now()
    }

    fn handle_timeout(&self, _: Instant, _: &mut dyn Transport) {}

    fn handle_ended(&mut self, _: Key, _: Code, _: &mut dyn Transport) {}

    fn disconnect(&self, _: &str, _: Duration, _: &mut dyn Transport) {}

    fn poll_pending(&mut self, _: &mut dyn Transport) {}
}
