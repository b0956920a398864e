//! The sessions of revisions up to 2025-11-25, which hold a client's subscriptions.
//!
//! A session exists only in this node's memory. It has at most one stream, and keeps its
//! subscriptions while it has none.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use auth::Caller;
use bytes::Bytes;
use mutex::lock;
use rmcp::model::{RequestId, ServerJsonRpcMessage};
use serde_json::{Map, Value};
use source::{Code, Fault, Principal, RETRY_SOON};
use tidings_http::Context;
use tokio::sync::{broadcast, mpsc};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use wire::sse;

use crate::api::Api;
use crate::limits::{SESSION_IDLE_MAX, SESSIONS_MAX, SUBSCRIBED_IDLE_MAX};
use crate::metrics::Counted;
use crate::stream;
use crate::subscriptions::Subscriptions;

const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// Cancellations that a call has not seen yet. If it misses its own, it waits until its timeout.
const CANCELLATIONS_MAX: usize = 16;

/// The claims that differ between a JWT and its renewal.
const PER_TOKEN_CLAIMS: [&str; 4] = ["exp", "iat", "jti", "nbf"];

#[derive(Debug, Default)]
pub(crate) struct Sessions(Mutex<HashMap<String, Arc<Session>>>);

#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) subscriptions: Arc<Subscriptions>,
    /// The requests that the client has cancelled with a notification.
    pub(crate) cancellations: broadcast::Sender<RequestId>,
    owner: Owner,
    used_at: Mutex<Instant>,
    /// Ends the latest stream.
    disconnect: Mutex<CancellationToken>,
    /// Locked by the stream. True once there has been one.
    had_stream: tokio::sync::Mutex<bool>,
    _counted: Counted,
}

/// Everything that permissions depend on. Subscriptions keep those of the request that made them,
/// so a token with other claims cannot use the session, even for the same user.
#[derive(Debug, PartialEq)]
struct Owner(Caller, Map<String, Value>);

impl Owner {
    fn of(principal: &Principal) -> Self {
        let mut claims = principal.claims.members().clone();
        claims.retain(|name, _| !PER_TOKEN_CLAIMS.contains(&name.as_str()));
        Self(principal.caller.clone(), claims)
    }
}

impl Sessions {
    /// Spawns the task that removes expired sessions, and all of them when the listener stops.
    pub(crate) fn start(context: &Context) -> Arc<Self> {
        let sessions = Arc::<Self>::default();
        let (weak, stopping) = (Arc::downgrade(&sessions), context.stopping.clone());
        tokio::spawn(async move {
            while !stopping.is_cancelled() {
                let is_stopping = timeout(SWEEP_INTERVAL, stopping.cancelled()).await.is_ok();
                let Some(sessions) = weak.upgrade() else {
                    return;
                };
                let now = Instant::now();
                lock(&sessions.0).retain(|_, it| !is_stopping && !it.is_expired(now));
            }
        });
        sessions
    }

    /// Returns the new session's id.
    pub(crate) async fn create(&self, api: &Api) -> Result<String, Fault> {
        let (mut id, metrics) = ([0; 16], &api.server.metrics);
        getrandom::fill(&mut id).map_err(|_| Code::Internal)?;
        let id = format!("{:032x}", u128::from_le_bytes(id));
        let session = Session::new(&api.principal, Counted::new(&metrics.sessions));
        session.subscriptions.add_resource_list(api).await;
        session.subscriptions.add_tool_list(api);
        if !self.insert(id.clone(), session) {
            metrics.refusals.inc();
            let detail = format!("{SESSIONS_MAX} MCP sessions are open");
            return Err(Fault::detailed(Code::Busy, detail).retry_after(RETRY_SOON));
        }
        Ok(id)
    }

    /// At the limit, replaces the longest unused session that has no stream.
    fn insert(&self, id: String, session: Session) -> bool {
        let mut sessions = lock(&self.0);
        if sessions.len() >= SESSIONS_MAX {
            let idle = sessions.iter().filter(|(_, it)| !it.has_stream());
            let oldest = idle.min_by_key(|(_, it)| *lock(&it.used_at));
            let Some(oldest) = oldest.map(|(id, _)| id.clone()) else {
                return false;
            };
            sessions.remove(&oldest);
        }
        sessions.insert(id, Arc::new(session));
        true
    }

    /// Another caller's session looks like an unknown one. Status 404 makes a client start again.
    pub(crate) fn get(&self, id: &str, principal: &Principal) -> Result<Arc<Session>, Fault> {
        let session = lock(&self.0).get(id).cloned();
        let session = session.filter(|it| it.owner == Owner::of(principal));
        let detail = "the MCP session is unknown or has expired; send `initialize` again";
        let session = session.ok_or_else(|| Fault::detailed(Code::NotFound, detail))?;
        session.touch();
        Ok(session)
    }

    pub(crate) fn remove(&self, id: &str) {
        if let Some(session) = lock(&self.0).remove(id) {
            lock(&session.disconnect).cancel();
        }
    }
}

impl Session {
    fn new(principal: &Principal, counted: Counted) -> Self {
        Self {
            subscriptions: Arc::default(),
            cancellations: broadcast::Sender::new(CANCELLATIONS_MAX),
            owner: Owner::of(principal),
            used_at: Mutex::new(Instant::now()),
            disconnect: Mutex::default(),
            had_stream: tokio::sync::Mutex::default(),
            _counted: counted,
        }
    }

    /// Replaces the session's stream, and returns its server-sent events.
    pub(crate) fn open_stream(self: Arc<Self>, api: Api) -> mpsc::Receiver<Bytes> {
        let (sender, receiver) = mpsc::channel(1);
        let disconnect = CancellationToken::new();
        std::mem::replace(&mut *lock(&self.disconnect), disconnect.clone()).cancel();
        tokio::spawn(async move {
            tokio::select! {
                () = self.stream(&api, &sender) => {}
                () = keep_alive(&api.server.context, &sender) => {}
                () = sender.closed() => {}
                () = disconnect.cancelled() => {}
            }
            self.touch();
        });
        receiver
    }

    async fn stream(&self, api: &Api, sender: &mpsc::Sender<Bytes>) {
        let mut had_stream = self.had_stream.lock().await;
        // The last notifications of the previous stream may never have arrived.
        if std::mem::replace(&mut *had_stream, true) {
            self.subscriptions.announce(None);
        }
        let send = |notification| async move {
            let message = ServerJsonRpcMessage::notification(notification);
            let (json, mut event) = (serde_json::json!(message).to_string(), Vec::new());
            sse::message(None, None, &json, &mut event);
            sender.send(event.into()).await.is_ok()
        };
        stream::deliver(api, &self.subscriptions, send).await;
    }

    fn touch(&self) {
        *lock(&self.used_at) = Instant::now();
    }

    fn has_stream(&self) -> bool {
        self.had_stream.try_lock().is_err()
    }

    fn is_expired(&self, now: Instant) -> bool {
        let idle_max = match self.subscriptions.has_resources() {
            true => SUBSCRIBED_IDLE_MAX,
            false => SESSION_IDLE_MAX,
        };
        !self.has_stream() && now.saturating_duration_since(*lock(&self.used_at)) >= idle_max
    }
}

/// The first comment also makes proxies pass the headers on.
async fn keep_alive(context: &Context, sender: &mpsc::Sender<Bytes>) {
    while sender.send(Bytes::from_static(b":\n\n")).await.is_ok() {
        sleep(context.limits.streams.heartbeat).await;
    }
}

#[cfg(test)]
mod tests {
    use auth::Claims;
    use prometheus_client::metrics::gauge::Gauge;
    use serde_json::json;

    use super::*;

    fn session(principal: &Principal) -> Session {
        Session::new(principal, Counted::new(&Gauge::default()))
    }

    #[test]
    fn a_renewed_jwt_keeps_its_session_unless_other_claims_differ() {
        let jwt = |claims: Value| Principal {
            claims: Arc::new(Claims::new(claims.as_object().unwrap().clone(), None)),
            ..Principal::anonymous()
        };
        let sessions = Sessions::default();
        let first = jwt(json!({"sub": "a", "team": 1, "exp": 1}));
        sessions.insert("id".into(), session(&first));
        let has_access = |claims| sessions.get("id", &jwt(claims)).is_ok();
        assert!(has_access(json!({"sub": "a", "team": 1, "exp": 2})));
        assert!(!has_access(json!({"sub": "a", "team": 2, "exp": 1})));
        assert!(!has_access(json!({})));
    }

    #[test]
    fn sessions_without_a_stream_expire_and_are_replaced_at_the_limit() {
        let (sessions, caller) = (Sessions::default(), Principal::anonymous());
        for id in 0..SESSIONS_MAX {
            assert!(sessions.insert(id.to_string(), session(&caller)));
        }
        let all: Vec<_> = lock(&sessions.0).clone().into_iter().collect();
        let streams = all.iter().map(|(_, it)| it.had_stream.try_lock().unwrap());
        let mut streams: Vec<_> = streams.collect();
        let ((id, last), later) = (all.last().unwrap(), Instant::now() + SESSION_IDLE_MAX);
        assert!(!sessions.insert("new".into(), session(&caller)));
        assert!(!last.is_expired(later));

        streams.pop();
        assert!(last.is_expired(later) && !last.is_expired(Instant::now()));
        assert!(sessions.insert("new".into(), session(&caller)));
        assert_eq!(sessions.get(id, &caller).unwrap_err().code, Code::NotFound);
    }
}
