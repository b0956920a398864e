//! One application: its settings, and the checks that need its secrets.

use std::fmt;
use std::sync::Arc;

use crate::limits::{CLIENT_EVENTS_PER_SECOND_DEFAULT, DATA_BYTES_DEFAULT};
use crate::metrics::AppMetrics;
use crate::rejection::{Cause, Rejection};
use crate::signature::Secret;

/// The table `[pusher.NAME]`. The configuration validates it.
#[derive(Clone, PartialEq, Eq)]
pub struct AppConfig {
    /// Its name in scopes, tokens, metrics and the log.
    pub name: String,
    /// Its identity, and so the namespace of its channels and users. It has no dots.
    pub id: String,
    /// What clients connect with.
    pub key: String,
    /// At least one. The first signs webhooks.
    pub secrets: Vec<String>,
    /// True if clients can publish.
    pub client_events: bool,
    /// For each connection. 0 is no limit.
    pub client_events_per_second: u32,
    /// The largest data of an event.
    pub data_bytes: usize,
    /// The URL that receives its webhooks.
    pub webhook: Option<String>,
    /// Further headers and a proxy for those requests.
    pub webhook_options: webhooks::RequestOptions,
}

impl AppConfig {
    /// An application with the default settings.
    pub fn new(name: &str, id: &str, key: &str, secrets: Vec<String>) -> Self {
        Self {
            name: name.to_owned(),
            id: id.to_owned(),
            key: key.to_owned(),
            secrets,
            client_events: false,
            client_events_per_second: CLIENT_EVENTS_PER_SECOND_DEFAULT,
            data_bytes: DATA_BYTES_DEFAULT,
            webhook: None,
            webhook_options: webhooks::RequestOptions::default(),
        }
    }
}

impl fmt::Debug for AppConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AppConfig({})", self.name)
    }
}

/// An application as of one reload.
#[derive(Debug)]
pub(crate) struct App {
    pub(crate) config: AppConfig,
    pub(crate) secrets: Vec<Secret>,
    pub(crate) metrics: AppMetrics,
}

impl App {
    pub(crate) fn new(config: AppConfig, metrics: AppMetrics) -> Arc<Self> {
        Arc::new(Self {
            secrets: Vec::from_iter(config.secrets.iter().map(|text| Secret::new(text))),
            config,
            metrics,
        })
    }

    /// The secret that has signed `message`, if any has.
    pub(crate) fn signer(&self, message: &str, signature: &str) -> Option<Secret> {
        let has_signed = |secret: &&Secret| secret.has_signed(message.as_bytes(), signature);
        self.secrets.iter().find(has_signed).cloned()
    }

    /// Verifies a client's `auth`, which is `KEY:SIGNATURE`. `form` describes `message` in errors.
    pub(crate) fn verify_auth(
        &self,
        auth: Option<&str>,
        message: &str,
        form: &str,
    ) -> Result<Secret, Rejection> {
        let Some((key, signature)) = auth.and_then(|auth| auth.rsplit_once(':')) else {
            return Err(Cause::Signature.because("`auth` must be KEY:SIGNATURE"));
        };
        if key != self.config.key {
            let message = "`auth` has another key than the one that the client connected with";
            return Err(Cause::Key.because(message));
        }
        self.signer(message, signature).ok_or_else(|| {
            Cause::Signature.because(format!(
                "the signature is not that of {form} with `pusher.{}.secret`",
                self.config.name
            ))
        })
    }

    /// The name of its webhook, which no `[webhooks.NAME]` can have.
    pub(crate) fn webhook_name(&self) -> String {
        format!("pusher.{}", self.config.name)
    }
}
