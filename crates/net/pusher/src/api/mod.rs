//! What a backend can do through the HTTP API. Responses are JSON values.

mod inspect;
mod request;

use std::sync::Arc;

use channels::{Grant, NewEvent, Receipt, Target};
use jiff::Timestamp;
use serde_json::value::RawValue;
use source::{Access, Code, Fault, Principal};

pub use self::request::SignedRequest;
use crate::app::App;
use crate::limits::{BATCH_EVENTS_MAX, BODY_BYTES_MIN, FRAMES_BYTES_MAX};
use crate::names::check_user_id;
use crate::pusher::Pusher;
use crate::rejection::{Cause, Rejection, quoted};
use crate::signature::Secret;
use crate::topics::{self, Class};
use crate::trigger::Trigger;

/// The permission to act for one application.
#[derive(Debug)]
pub struct Backend {
    pusher: Pusher,
    app: Arc<App>,
    /// The secret that has signed the request, unless a token authorises it.
    secret: Option<Secret>,
    body_md5: Option<String>,
}

impl Pusher {
    /// Verifies the head of a request. Its body must be passed to [`Backend::verify_body`].
    pub fn authenticate(
        &self,
        request: SignedRequest<'_>,
        now: Timestamp,
    ) -> Result<Backend, Fault> {
        let key = request.key().unwrap_or_default();
        let (app, setting, value) = match request.app_id {
            Some(id) => (self.app(id), "id", id),
            None => (self.find_app(|config| config.key == key), "key", key),
        };
        let Some(app) = app else {
            let message = format!("no [pusher.NAME] has the `{setting}` {}", quoted(value));
            let rejection = Cause::Key.because(message);
            self.unknown_app_rejections().record(&rejection);
            return Err(rejection.into());
        };
        let verified = request.verify(&app, now);
        let mut backend = self.backend(app);
        backend.secret = Some(backend.checked(verified)?);
        backend.body_md5 = request.body_md5().map(str::to_owned);
        Ok(backend)
    }

    /// Authorises publishing to the application `name` with one of our tokens.
    pub fn authorize_publisher(
        &self,
        name: &str,
        principal: &Principal,
        access: &Access,
    ) -> Result<Backend, Fault> {
        let app = self.granted_app(name, Grant::Publish, principal, access)?;
        Ok(self.backend(app))
    }

    /// The application `name`, if the caller's token has the `needed` grant for it.
    pub(crate) fn granted_app(
        &self,
        name: &str,
        needed: Grant,
        principal: &Principal,
        access: &Access,
    ) -> Result<Arc<App>, Fault> {
        let denied = |detail| Fault::detailed(Code::NotPermitted, detail);
        let grant = |name: &str| Grant::explicit(principal, ".pusher", name, access);
        if grant(name) < needed {
            // The caller may have used an ID or a key, or the name in a guide.
            if let Some(app) = self.find_app(|config| grant(&config.name) >= needed) {
                return Err(denied(format!(
                    "the token is for `pusher:{}`, and not for `pusher:{name}`",
                    app.config.name
                )));
            }
            let flag = match needed {
                Grant::Publish => "publish",
                Grant::Read | Grant::None => "read",
            };
            return Err(denied(format!(
                "this needs a token from `tidings token add --{flag} /.pusher/{name}`"
            )));
        }
        let app = self.find_app(|config| config.name == name);
        app.ok_or_else(|| denied(format!("the configuration has no [pusher.{name}]")))
    }

    fn backend(&self, app: Arc<App>) -> Backend {
        Backend {
            pusher: self.clone(),
            app,
            secret: None,
            body_md5: None,
        }
    }
}

impl Backend {
    /// The application's ID.
    pub fn app_id(&self) -> &str {
        &self.app.config.id
    }

    /// The size of the largest request: a full batch, with PHP's escapes and the names.
    pub fn body_bytes_max(&self) -> usize {
        let batch = (BATCH_EVENTS_MAX * 3 * self.app.config.data_bytes).min(FRAMES_BYTES_MAX);
        batch + BODY_BYTES_MIN
    }

    /// Fails unless `body` was signed, with a secret that no reload has removed meanwhile.
    pub fn verify_body(&self, body: &[u8]) -> Result<(), Fault> {
        self.checked(request::check_body(body, self.body_md5.as_deref()))?;
        let current = self.pusher.app(self.app_id()).zip(self.secret.as_ref());
        if current.is_some_and(|(app, secret)| app.secrets.contains(secret)) {
            return Ok(());
        }
        let message = "the secret was removed while the request was being received";
        self.checked(Err(Cause::Signature.because(message)))
    }

    /// Parses the body of `POST /events`.
    pub fn parse_trigger(&self, body: &[u8]) -> Result<Trigger, Fault> {
        self.checked(Trigger::parse_one(body, self.app.config.data_bytes))
    }

    /// Parses the body of `POST /batch_events`.
    pub fn parse_batch(&self, body: &[u8]) -> Result<Vec<Trigger>, Fault> {
        self.checked(Trigger::parse_batch(body, self.app.config.data_bytes))
    }

    /// An event whose subscribers receive the JSON text of `data`.
    pub fn json_trigger(
        &self,
        channel: &str,
        name: &str,
        data: &RawValue,
    ) -> Result<Trigger, Fault> {
        let text = serde_json::value::to_raw_value(data.get()).expect("a string can be encoded");
        let data_bytes = self.app.config.data_bytes;
        self.checked(Trigger::new(name, &[channel.to_owned()], &text, data_bytes))
    }

    /// What to publish to the [hub](Pusher::hub), in one call, for `triggers`.
    pub fn events(&self, triggers: &[Trigger]) -> Vec<NewEvent> {
        let hub = self.pusher.hub();
        let mut events = Vec::new();
        for trigger in triggers {
            for (channel, frame) in &trigger.frames {
                let topic = topics::channel_topic(hub, self.app_id(), channel);
                let excluded = trigger.socket_id.clone();
                events.push(self.pusher.event(topic, frame.clone(), excluded));
                if channel.is_cached() {
                    let cache = Class::Cache.topic(hub, self.app_id(), channel.as_str());
                    events.push(self.pusher.event(cache, frame.clone(), None));
                }
            }
        }
        events
    }

    /// Counts `triggers`, unless their `receipt` is that of a retry.
    pub fn record_published(&self, triggers: &[Trigger], receipt: &Receipt) {
        if !receipt.is_repeated {
            let count: usize = triggers.iter().map(|trigger| trigger.frames.len()).sum();
            self.app.metrics.server_events.inc_by(count as u64);
        }
    }

    /// Closes the sockets that have signed in, or are present, as `user_id`, on every node. Returns
    /// false, and does nothing, if the idempotency `key` was recently used.
    pub async fn terminate(
        &self,
        user_id: &str,
        key: Option<&str>,
        now: Timestamp,
    ) -> Result<bool, Fault> {
        self.checked(check_user_id(user_id))?;
        let user = topics::qualified(self.app_id(), user_id);
        let disconnect = async |class: Class, id: &str, tenant: Option<&str>, suffix: &str| {
            let key = key.map(|key| format!("{key} {user}{suffix}"));
            let target = Target::Channels(vec![class.name().to_owned()]);
            let hub = self.pusher.hub();
            hub.disconnect(id, tenant, target, key.as_deref(), now)
                .await
        };
        // Both start at the first poll, after which cancelling does not stop them.
        let (signed_in, present) = tokio::join!(
            disconnect(Class::SignIn, &user, None, ""),
            disconnect(Class::Presence, user_id, Some(self.app_id()), " presence"),
        );
        Ok(signed_in?.or(present?).is_some())
    }

    /// Counts and logs a rejection.
    fn checked<T>(&self, result: Result<T, Rejection>) -> Result<T, Fault> {
        let rejections = &self.app.metrics.rejections;
        Ok(result.inspect_err(|rejection| rejections.record(rejection))?)
    }
}
