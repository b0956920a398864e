//! The state of one client: its principal, subscriptions, pending requests and timeouts.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use gate::{Bucket, Key, Rate};
use source::{
    BoxFuture, Client, Code, Fault, ForwardedCookies, Principal, Publication, Published,
    RETRY_SOON, Since, Sources, SubscribeOptions, Subscription,
};
use thin_vec::ThinVec;
use wire::Cursor;
use wire::sync::{self, Ack, ChannelOptions, ClientFrame, FrameError, Hello, Reconnect};

use crate::frames::{encode, millis};
use crate::pending_token::{PendingToken, WaitingFrames};
use crate::protocol::Protocol;
use crate::responses::{Subject, send_error, send_subscribed};
use crate::transport::{Close, Exceeded, Transport};

const SERVER: &str = concat!("tidings/", env!("CARGO_PKG_VERSION"));

/// The settings that all sessions of a listener share.
#[derive(Clone, Debug)]
pub struct Config {
    /// What clients can subscribe to.
    pub sources: Sources,
    /// The rate limit on a client's frames.
    pub frames: Rate,
    /// The longest interval between two calls of [`Protocol::handle_heartbeat`].
    pub heartbeat: Duration,
    /// The time allowed for `hello`.
    pub hello_timeout: Duration,
    /// A client that is silent for this long is disconnected.
    pub idle_timeout: Duration,
    /// The upper bound for `min_gap_ms`.
    pub min_gap_max: Duration,
    /// Subscriptions per session, including those that are being authorised.
    pub subscriptions: usize,
    /// The claim that names a user's tenant, unless that is `tenant`.
    pub tenant_claim: Option<String>,
}

impl Config {
    /// The limit on a client's frames, for an error.
    pub fn describe_frame_limit(&self) -> String {
        let Rate { per_second, burst } = self.frames;
        format!(
            "at most {per_second} frames per second (`limits.web.frames_per_second`), in bursts \
             of {burst} (`limits.web.frames_burst`)"
        )
    }

    /// Fails if a session with `count` subscriptions can have no more.
    pub fn check_subscriptions(&self, count: usize, io: &dyn Transport) -> Result<(), Fault> {
        let max = self.subscriptions;
        if count < max {
            return io.admit_subscription();
        }
        io.count_exceeded(Exceeded::Subscriptions);
        let detail = format!("at most {max} per connection (`limits.web.watches_per_socket`)");
        let fault = Fault::detailed(Code::SubscriptionLimit, detail);
        Err(fault.member("per_connection", max))
    }
}

/// One client of the sync protocol.
pub struct Session {
    config: Arc<Config>,
    client: Client,
    /// The application build that the client runs.
    build: Option<Box<str>>,
    announced_build: Option<Arc<str>>,
    /// The watch of each scope, by its name in frames.
    active: Vec<(Box<str>, Key)>,
    // An idle session has none of these three, so each takes only a pointer.
    subscribing: ThinVec<PendingSubscribe>,
    publishing: ThinVec<PendingPublish>,
    authenticating: Option<Box<PendingToken>>,
    /// True if the client's latest token was invalid. The connection keeps its earlier principal,
    /// but the client may be another user by now, so it cannot publish.
    is_token_rejected: bool,
    budget: Bucket,
    last_frame: Instant,
    /// `None` after `hello`.
    hello_deadline: Option<Instant>,
}

struct PendingSubscribe {
    id: String,
    /// As the client spelled it.
    scope: String,
    /// The canonical scope, or its short name.
    name: String,
    since: Since,
    decision: BoxFuture<Result<Arc<dyn Subscription>, Fault>>,
}

struct PendingPublish {
    id: String,
    decision: BoxFuture<Result<Published, Fault>>,
}

impl Session {
    /// A session that waits for `hello`.
    pub fn new(config: Arc<Config>, client: Client, build: Option<&str>, now: Instant) -> Self {
        Self {
            client,
            build: build.map(Box::from),
            announced_build: None,
            active: Vec::with_capacity(1),
            subscribing: ThinVec::new(),
            publishing: ThinVec::new(),
            authenticating: None,
            is_token_rejected: false,
            budget: Bucket::new(config.frames, now),
            last_frame: now,
            hello_deadline: Some(now + config.hello_timeout),
            config,
        }
    }

    fn process(&mut self, text: &str, io: &mut dyn Transport) {
        match ClientFrame::parse_with_options(text) {
            Ok((frame, options)) => self.dispatch(frame, &options, io),
            Err((error, id)) => {
                self.is_token_rejected |= matches!(
                    error,
                    FrameError::Missing("token")
                        | FrameError::Mistyped("token", _)
                        | FrameError::TooLong("token")
                );
                let code = match error {
                    FrameError::UnknownKind => Code::UnknownFrame,
                    FrameError::Version => Code::UnknownVersion,
                    _ => Code::BadFrame,
                };
                let subject = id.as_deref().map_or(Subject::Connection, Subject::Request);
                send_error(&Fault::detailed(code, error.to_string()), subject, io);
            }
        }
    }

    /// Reports a token error and closes the connection.
    pub fn reject_token(fault: &Fault, io: &mut dyn Transport) {
        send_error(fault, Subject::Connection, io);
        let close = if fault.is_temporary() {
            Close::TryLater
        } else {
            Close::Policy
        };
        io.close(close, fault.code.as_str());
    }

    /// Applies a token once it is verified, and then the frames that followed it.
    fn poll_token(&mut self, io: &mut dyn Transport) {
        while let Some(mut pending) = self.authenticating.take() {
            let waker = io.waker();
            let decision = pending.decision.as_mut();
            match decision.poll(&mut Context::from_waker(&waker)) {
                Poll::Pending => {
                    self.authenticating = Some(pending);
                    return;
                }
                Poll::Ready(Ok(principal)) => self.change_principal(principal, io),
                // After a temporary error, the client reconnects with its new token before the old
                // one expires.
                Poll::Ready(Err(fault)) if pending.is_hello || fault.is_temporary() => {
                    return Self::reject_token(&fault, io);
                }
                Poll::Ready(Err(fault)) => {
                    self.is_token_rejected = true;
                    send_error(&fault, Subject::Connection, io);
                }
            }
            if pending.is_hello {
                self.greet(io);
            }
            while let Some(text) = pending.frames.pop() {
                self.process(&text, io);
                if let Some(next) = &mut self.authenticating {
                    next.frames = pending.frames;
                    break;
                }
                self.poll_requests(io);
            }
        }
    }

    fn poll_requests(&mut self, io: &mut dyn Transport) {
        let waker = io.waker();
        let mut cx = Context::from_waker(&waker);
        for mut request in std::mem::take(&mut self.subscribing) {
            match request.decision.as_mut().poll(&mut cx) {
                Poll::Pending => self.subscribing.push(request),
                Poll::Ready(Ok(subscription)) => {
                    let (watch, start) = io.open(subscription, &request.since);
                    let scope = request.name;
                    let resumed = start.is_resumed;
                    send_subscribed(&request.id, &scope, watch, &start.cursor, resumed, io);
                    io.start(watch, start);
                    self.active.push((scope.into(), watch));
                }
                Poll::Ready(Err(fault)) => {
                    send_error(&fault, Subject::Subscribe(&request.id, &request.scope), io)
                }
            }
        }
        for mut request in std::mem::take(&mut self.publishing) {
            match request.decision.as_mut().poll(&mut cx) {
                Poll::Pending => self.publishing.push(request),
                Poll::Ready(Ok(published)) => {
                    let ack = Ack {
                        id: &request.id,
                        cursor: published.cursor.as_ref(),
                        replayed: published.is_repeated,
                        ..Ack::default()
                    };
                    io.send(&encode(|out| ack.encode_into(out)));
                }
                Poll::Ready(Err(fault)) => send_error(&fault, Subject::Request(&request.id), io),
            }
        }
    }

    fn positions(&self, io: &dyn Transport) -> BTreeMap<&str, Cursor> {
        let active = self.active.iter();
        active
            .map(|(scope, watch)| (&**scope, io.position(*watch)))
            .collect()
    }

    fn dispatch(
        &mut self,
        frame: ClientFrame<'_>,
        options: &ChannelOptions<'_>,
        io: &mut dyn Transport,
    ) {
        match frame {
            ClientFrame::Hello { build, token } => {
                self.hello(build.as_deref(), token.as_deref(), io)
            }
            ClientFrame::Beat | ClientFrame::Ignored => {}
            ClientFrame::Token { token } => self.authenticate(&token, false, io),
            ClientFrame::Publish { id, .. }
            | ClientFrame::Subscribe { id, .. }
            | ClientFrame::Unsubscribe { id, .. }
                if self.hello_deadline.is_some() =>
            {
                send_error(&Code::HelloRequired.into(), Subject::Request(&id), io);
            }
            ClientFrame::Publish {
                id,
                channel,
                event,
                data,
            } => {
                let event = Publication {
                    target: &channel,
                    name: &event,
                    data: data.map_or("null", |json| json.get()),
                    exclude: options.exclude.as_deref(),
                    idempotency_key: options.idempotency_key.as_deref(),
                };
                self.publish(&id, event, io);
            }
            ClientFrame::Subscribe {
                id,
                scope,
                since,
                min_gap_ms,
                meta,
            } => {
                let since = since.as_deref().map_or(Since::Head, Since::parse);
                let min_gap = Duration::from_millis(min_gap_ms.unwrap_or(0));
                let options = SubscribeOptions {
                    min_gap: min_gap.min(self.config.min_gap_max),
                    meta: meta.map(|json| json.get()),
                    client: options.client.as_deref(),
                    last: options.last.unwrap_or(0),
                    observe: options.observe,
                    inline: options.inline,
                    complete_rosters: false,
                    short: options.short,
                };
                if let Err(fault) = self.subscribe(&id, &scope, since, options, io) {
                    send_error(&fault, Subject::Subscribe(&id, &scope), io);
                }
            }
            ClientFrame::Unsubscribe { id, scope } => self.unsubscribe(&id, &scope, io),
        }
    }

    fn publish(&mut self, id: &str, event: Publication<'_>, io: &mut dyn Transport) {
        if self.is_token_rejected {
            let detail = "the connection's latest token was rejected; send a valid one first";
            let fault = Fault::detailed(Code::Unauthorized, detail);
            return send_error(&fault, Subject::Request(id), io);
        }
        let (id, source) = (id.to_owned(), self.config.sources.get("channel"));
        match source.and_then(|source| source.publish(event, &mut self.client, &io.access())) {
            Ok(decision) => self.publishing.push(PendingPublish { id, decision }),
            Err(fault) => send_error(&fault, Subject::Request(&id), io),
        }
    }

    fn hello(&mut self, build: Option<&str>, token: Option<&str>, io: &mut dyn Transport) {
        if let Some(build) = build {
            self.build = Some(build.into());
        }
        match token {
            Some(token) => self.authenticate(token, true, io),
            None => self.greet(io),
        }
    }

    fn authenticate(&mut self, token: &str, is_hello: bool, io: &dyn Transport) {
        self.authenticating = Some(Box::new(PendingToken {
            decision: io.authenticate(token, self.client.principal.address),
            is_hello,
            frames: WaitingFrames::default(),
        }));
    }

    fn greet(&mut self, io: &mut dyn Transport) {
        self.hello_deadline = None;
        let current = io.build();
        let claims = &self.client.principal.claims;
        let user = (!claims.is_anonymous()).then(|| claims.identity().to_string());
        let hello = Hello {
            session: &self.client.id,
            heartbeat_ms: millis(self.config.heartbeat),
            server: SERVER,
            build: current.as_deref(),
            login: self.client.principal.login_cookies().is_some(),
            idempotent_publish: true,
            user: user.as_deref(),
            tenant_claim: self.config.tenant_claim.as_deref(),
            time_ms: io.access().now.as_millisecond(),
        };
        io.send(&encode(|out| hello.encode_into(out)));
        self.handle_build(io);
    }

    fn change_principal(&mut self, mut principal: Principal, io: &mut dyn Transport) {
        // These belong to the connection, not to its token.
        principal.cookies = self.client.principal.cookies.clone();
        principal.address = self.client.principal.address;
        // A decision about the previous token must not apply to this one.
        for request in std::mem::take(&mut self.subscribing) {
            let fault = Fault::detailed(Code::PolicyUndecided, "the token changed meanwhile");
            let subject = Subject::Subscribe(&request.id, &request.scope);
            send_error(&fault.retry_after(RETRY_SOON), subject, io);
        }
        let is_served = |scope: &str| self.config.sources.serves(Sources::kind(scope), &principal);
        for (scope, watch) in self.active.extract_if(.., |(scope, _)| !is_served(scope)) {
            io.cancel(watch);
            send_error(&Code::Unauthorized.into(), Subject::Ended(&scope), io);
        }
        for (watch, code) in io.change_principal(&principal) {
            self.handle_ended(watch, code, io);
        }
        self.client.principal = Arc::new(principal);
        self.is_token_rejected = false;
    }

    fn subscribe(
        &mut self,
        id: &str,
        scope: &str,
        since: Since,
        options: SubscribeOptions<'_>,
        io: &mut dyn Transport,
    ) -> Result<(), Fault> {
        let sources = &self.config.sources;
        let canonical = sources.canonical(scope)?;
        let short = sources.short_name(&canonical);
        let is_same = |name: &str| name == canonical || Some(name) == short.as_deref();
        if let Some((name, watch)) = self.active.iter().find(|(it, _)| is_same(it)) {
            send_subscribed(id, name, *watch, &io.position(*watch), true, io);
            return Ok(());
        }
        if self.subscribing.iter().any(|it| is_same(&it.name)) {
            return Err(Code::SubscriptionTaken.into());
        }
        let count = self.active.len() + self.subscribing.len();
        self.config.check_subscriptions(count, io)?;
        self.subscribing.push(PendingSubscribe {
            decision: sources.authorize(&[scope], options, &mut self.client, &io.access())?,
            id: id.to_owned(),
            scope: scope.to_owned(),
            name: short.filter(|_| options.short).unwrap_or(canonical),
            since,
        });
        Ok(())
    }

    /// Acknowledges even a scope that was not subscribed to.
    fn unsubscribe(&mut self, id: &str, scope: &str, io: &mut dyn Transport) {
        let canonical = self.config.sources.canonical(scope);
        let scope = canonical.as_deref().unwrap_or(scope);
        let short = self.config.sources.short_name(scope);
        let is_same = |name: &str| name == scope || Some(name) == short.as_deref();
        self.subscribing.retain(|request| !is_same(&request.name));
        for (_, watch) in self.active.extract_if(.., |(it, _)| is_same(it)) {
            io.cancel(watch);
        }
        let ack = Ack {
            id,
            scope: Some(scope),
            ended: Some(true),
            ..Ack::default()
        };
        io.send(&encode(|out| ack.encode_into(out)));
    }
}

impl Protocol for Session {
    fn handle_activity(&mut self, now: Instant) -> bool {
        let is_allowed = self.budget.take(self.config.frames, now);
        if is_allowed {
            self.last_frame = now;
        }
        is_allowed
    }

    fn handle_frame(&mut self, text: &str, now: Instant, io: &mut dyn Transport) -> bool {
        if !self.handle_activity(now) {
            io.count_exceeded(Exceeded::Frames);
            let frame = ClientFrame::parse(text).ok();
            let subject = frame.as_ref().map_or(Subject::Connection, Subject::of);
            let fault = Fault::detailed(Code::RateLimited, self.config.describe_frame_limit());
            match frame {
                // The frames that follow it would be processed as the previous user.
                Some(ClientFrame::Token { .. }) => Self::reject_token(&fault, io),
                _ => send_error(&fault, subject, io),
            }
            return false;
        }
        if let Some(pending) = &mut self.authenticating {
            if let Err(fault) = pending.frames.push(text) {
                Self::reject_token(&fault, io);
            }
            return true;
        }
        self.process(text, io);
        // Decisions that need no I/O are acknowledged before the next frame is read.
        self.poll_pending(io);
        true
    }

    fn handle_timeout(&mut self, now: Instant, io: &mut dyn Transport) {
        match self.hello_deadline {
            _ if now < self.deadline() => {}
            Some(_) if self.authenticating.is_none() => io.close(Close::Policy, "no hello"),
            _ => io.close(Close::Idle, "idle"),
        }
    }

    /// Sends a `beat` if no subscription does, and pings a silent client.
    fn handle_heartbeat(&self, now: Instant, io: &mut dyn Transport) {
        if self.hello_deadline.is_none() && self.active.is_empty() {
            io.send(&encode(|out| sync::beat([], out)));
        }
        let silence = now.saturating_duration_since(self.last_frame);
        if silence >= self.config.idle_timeout / 2
            || silence >= self.config.heartbeat / 2 && io.has_leases()
        {
            io.ping();
        }
    }

    fn handle_build(&mut self, io: &mut dyn Transport) {
        if let (Some(current), Some(own), None) = (io.build(), &self.build, self.hello_deadline)
            && **own != *current
            && self.announced_build.as_ref() != Some(&current)
        {
            io.send(&encode(|out| sync::update_available(&current, out)));
            self.announced_build = Some(current);
        }
    }

    fn handle_ended(&mut self, watch: Key, code: Code, io: &mut dyn Transport) {
        for (scope, _) in self.active.extract_if(.., |(_, own)| *own == watch) {
            let mut fault = Fault::new(code);
            if code == Code::TooSlow {
                fault = fault.member("cursor", io.position(watch));
            }
            send_error(&fault, Subject::Ended(&scope), io);
        }
    }

    fn handle_finished(&mut self, watch: Key) {
        self.active.retain(|(_, own)| *own != watch);
    }

    /// Sends `reconnect` with the position of each subscription.
    fn disconnect(&self, reason: &str, retry_after: Duration, io: &mut dyn Transport) {
        let frame = Reconnect {
            delay_ms: millis(retry_after),
            reason,
            cursors: self.positions(io),
        };
        io.send(&encode(|out| frame.encode_into(out)));
        io.close(Close::Reconnect, reason);
    }

    fn send_positions(&self, is_included: &dyn Fn(Key) -> bool, io: &mut dyn Transport) {
        let active = self.active.iter().filter(|(_, watch)| is_included(*watch));
        let positions: BTreeMap<&str, Cursor> = active
            .map(|(scope, watch)| (&**scope, io.position(*watch)))
            .collect();
        let cursors = positions.iter().map(|(scope, cursor)| (*scope, cursor));
        io.send(&encode(|out| sync::beat(cursors, out)));
    }

    fn poll_pending(&mut self, io: &mut dyn Transport) {
        self.poll_token(io);
        self.poll_requests(io);
    }

    fn finish(self: Box<Self>) -> Vec<BoxFuture<Result<Published, Fault>>> {
        Vec::from_iter(self.publishing.into_iter().map(|request| request.decision))
    }

    fn deadline(&self) -> Instant {
        // The client is not late while its token is being verified.
        self.hello_deadline
            .filter(|_| self.authenticating.is_none())
            .unwrap_or_else(|| self.last_frame + self.config.idle_timeout)
    }

    fn cookies(&self) -> Option<Arc<ForwardedCookies>> {
        self.client.principal.cookies.clone()
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Session({})", self.client.id)
    }
}
