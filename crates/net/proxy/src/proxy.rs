//! Sends requests to back ends and gives their answers.

use std::error::Error;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Body;
use hyper::header::{CONTENT_LENGTH, HeaderValue, TRANSFER_ENCODING, UPGRADE};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode, Version};

use crate::answer::AnswerBody;
use crate::back_end::{BackEnd, Health, Turn};
use crate::config::{Config, ConfigError, Trust};
use crate::connection::{Connection, Miss};
use crate::counters::{Counters, Stats};
use crate::failure::{BoxError, Failure};
use crate::heads;
use crate::interim::{Heard, Interim};
use crate::lane::{Coming, Company, Lane};
use crate::limits::Limits;
use crate::route::{self, Way};
use crate::system_tls::system_tls;
use crate::transport::Tls;
use crate::tunnel::Tunnel;
use crate::upload::{Flow, Progress, Stalled, Upload};

/// How often a request is sent again. Connections that are shared may say goodbye in a row, just
/// when many requests come.
const REPEATS_MAX: u32 = 5;

/// Sends requests to back ends and gives their answers.
///
/// A back end may close an unused connection just when a request is sent on it. Then the request
/// is sent once more on a fresh one if nothing of it had left, or if it has no body and its method
/// may be repeated (GET, HEAD, OPTIONS, TRACE, PUT, DELETE). So is one that a back end over HTTP/2
/// says it did not take up. Nothing else is ever sent twice.
pub struct Proxy {
    ways: Vec<Way>,
    back_ends: Vec<Arc<BackEnd>>,
    counters: Arc<Counters>,
    limits: Limits,
    tls: Option<Tls>,
    trust: Trust,
}

/// Who sent a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Client {
    /// Its address.
    pub addr: SocketAddr,
    /// True if it came over TLS.
    pub is_tls: bool,
}

/// A back end's answer to a request that was passed on.
#[derive(Debug)]
pub struct Forwarded {
    /// The answer, ready for the client.
    pub response: Response<AnswerBody>,
    /// The connection to the back end, if it agreed to another protocol with a 101.
    pub upgrade: Option<Tunnel>,
    /// Which back end answered, for the log.
    pub back_end: Arc<str>,
    /// False if the body ends with the connection, so that a crash looks like its end.
    pub is_delimited: bool,
}

impl Proxy {
    /// Checks the configuration. Reads the system's roots if a back end speaks TLS and the
    /// configuration doesn't say whom to believe.
    pub fn new(config: Config) -> Result<Self, ConfigError> {
        check(&config.limits)?;
        let counters = Arc::<Counters>::default();
        let mut back_ends: Vec<Arc<BackEnd>> = Vec::new();
        let ways = route::ways(config.routes, |origin| {
            let known = back_ends.iter().find(|known| known.origin == origin);
            known.cloned().unwrap_or_else(|| {
                let back_end = BackEnd::new(origin, &config.limits, counters.clone());
                back_ends.push(Arc::new(back_end));
                back_ends[back_ends.len() - 1].clone()
            })
        })?;
        let is_tls = |back_end: &Arc<BackEnd>| back_end.origin.tls_name.is_some();
        let needs_tls = back_ends.iter().any(is_tls);
        let system = || Arc::new(system_tls());
        let tls = config.tls.or_else(|| needs_tls.then(system));
        let tls = tls.as_deref().map(Tls::new);
        Ok(Self {
            ways,
            back_ends,
            counters,
            limits: config.limits,
            tls,
            trust: config.forwarded,
        })
    }

    /// Sends a client's request to its back end and gives the answer as soon as its head is there.
    ///
    /// Both bodies stream. An upgrade of the client's connection has to be taken from the request
    /// before. Dropping the future closes the connection to the back end.
    pub async fn forward<B>(
        &self,
        request: Request<B>,
        client: &Client,
    ) -> Result<Forwarded, Failure>
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: Into<BoxError>,
    {
        let (mut head, body) = request.into_parts();
        let is_empty = body.is_end_stream();
        let way = self.way(&head, is_empty)?;
        if head.version != Version::HTTP_11 {
            // Only there an upgrade has a meaning.
            head.headers.remove(UPGRADE);
        }
        heads::keep_websocket(&mut head.headers);
        heads::strip_hops(&mut head.headers);
        heads::keep_trailers(&mut head.headers);
        let (upload, progress) = if is_empty {
            (Upload::None, None)
        } else {
            // Without a length chunks are the only form that every method may have.
            if !head.headers.contains_key(CONTENT_LENGTH) && body.size_hint().exact().is_none() {
                let chunked = HeaderValue::from_static("chunked");
                head.headers.insert(TRANSFER_ENCODING, chunked);
            }
            let is_expecting = heads::is_expecting(&head.headers);
            let flow = Flow::new(body, self.limits.body_idle_timeout, is_expecting);
            let progress = flow.progress();
            (Upload::Flow(flow), Some(progress))
        };
        let answered = self.send(way, head, upload, progress, Some(client)).await;
        self.count(answered)
    }

    /// Sends a request of our own to the back end that its host and path belong to.
    ///
    /// The host is that of the URI if it has one, else the `Host` header. Dropping the future
    /// closes the connection to the back end.
    pub async fn ask(
        &self,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<AnswerBody>, Failure> {
        let (mut head, body) = request.into_parts();
        let is_empty = body.is_end_stream();
        let way = self.way(&head, is_empty)?;
        heads::strip_hops(&mut head.headers);
        let upload = if is_empty {
            Upload::None
        } else {
            Upload::Whole(body)
        };
        let answered = self.send(way, head, upload, None, None).await;
        Ok(self.count(answered)?.response)
    }

    /// True if the `X-Forwarded-*` headers of incoming requests are trusted.
    pub fn trusts_forwarded(&self) -> bool {
        self.trust == Trust::Append
    }

    /// How each back end is.
    pub fn back_ends(&self) -> Vec<Health> {
        self.back_ends.iter().map(|one| one.health()).collect()
    }

    /// What was done so far.
    pub fn stats(&self) -> Stats {
        self.counters.stats()
    }

    fn way(&self, head: &Parts, is_empty: bool) -> Result<&Way, Failure> {
        let found = heads::check(head, is_empty)
            .and_then(|()| route::find(&self.ways, head).ok_or(Failure::NoRoute))
            .and_then(|way| way.check_path(head.uri.path()).map(|()| way));
        found.inspect_err(|_| self.counters.refused.add_one())
    }

    async fn send(
        &self,
        way: &Way,
        mut head: Parts,
        upload: Upload,
        progress: Option<Arc<Progress>>,
        client: Option<&Client>,
    ) -> Result<Forwarded, Failure> {
        // Only HTTP/1 can be left for another protocol.
        let may_upgrade = head.headers.contains_key(UPGRADE);
        let company = if may_upgrade {
            Company::Refused
        } else {
            Company::Welcome
        };
        let mut lease = self.reach(way, company).await?;
        let back_end = lease.turn.back_end();
        heads::join_cookies(&mut head.headers);
        heads::name_host(&mut head, &back_end.origin.authority);
        if let Some(client) = client {
            heads::tell_client(&mut head.headers, client, self.trust);
        }
        let mut target = way.target(head.uri);
        let site = match &back_end.origin.mount {
            Some(mount) => Some(mount.map_request(&mut target, &mut head.headers)?),
            None => None,
        };
        let heard = Heard::new(head.extensions.remove::<Interim>(), progress.as_ref());
        let mut request = Request::new(upload);
        *request.method_mut() = head.method;
        *request.uri_mut() = target;
        *request.headers_mut() = head.headers;
        let progress = progress.as_deref();
        let mut response = self.exchange(&mut lease, request, heard, progress).await?;
        if let (Some(mount), Some(site)) = (&lease.turn.back_end().origin.mount, site) {
            mount.map_response(&site, response.headers_mut());
        }
        heads::check_answer(response.headers()).map_err(|source| Failure::Broken {
            back_end: lease.turn.back_end().origin.text(),
            source,
        })?;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            return self.switch(response, lease, may_upgrade);
        }
        let connection = match lease.lane {
            Lane::Shared(_) => None,
            Lane::Own(connection)
                if progress.is_none_or(|body| body.is_ended() || body.decline()) =>
            {
                Some(connection)
            }
            Lane::Own(connection) => {
                connection.detach();
                None
            }
        };
        Ok(self.pass_on(response, connection, lease.turn))
    }

    /// A way to one of the back ends of a route; one that can't be reached gives way to the next.
    async fn reach(&self, way: &Way, company: Company) -> Result<Lease, Failure> {
        let mut tried = 0;
        let mut last = None;
        while let Some(back_end) = way.choose(&mut tried) {
            let turn = back_end.begin();
            match self.lane(back_end, company).await {
                Ok(lane) => return Ok(Lease { lane, turn }),
                Err(failure) => last = Some(failure),
            }
        }
        Err(last.expect("a route has a back end"))
    }

    /// What is open to a back end, or else a new connection. Where one serves many, the first that
    /// needs it opens it for all.
    async fn lane(&self, back_end: &Arc<BackEnd>, company: Company) -> Result<Lane, Failure> {
        if let Some(lane) = back_end.take(company) {
            return Ok(lane);
        }
        if company == Company::Welcome && back_end.is_sharing() {
            let failures = back_end.failures();
            let _opening = back_end.opening.lock().await;
            if let Some(lane) = back_end.take(company) {
                return Ok(lane);
            }
            if back_end.failures() > failures {
                return Err(Failure::Unreachable {
                    back_end: back_end.origin.text(),
                    source: io::Error::other("a recent connection attempt failed"),
                });
            }
            if back_end.is_sharing() {
                return self.connect(back_end, company).await;
            }
        }
        self.connect(back_end, company).await
    }

    async fn connect(&self, back_end: &Arc<BackEnd>, company: Company) -> Result<Lane, Failure> {
        let origin = &back_end.origin;
        let limit = self.limits.connect_timeout;
        match Lane::open(back_end, self.tls.as_ref(), company, limit).await {
            Ok(lane) => {
                self.counters.connected.add_one();
                back_end.reached(&lane, company);
                Ok(lane)
            }
            Err(source) => {
                self.counters.unreachable.add_one();
                back_end.missed();
                Err(Failure::Unreachable {
                    back_end: origin.text(),
                    source,
                })
            }
        }
    }

    /// Sends the request, and sends it again where [`Proxy`] says so.
    async fn exchange(
        &self,
        lease: &mut Lease,
        mut request: Request<Upload>,
        heard: Option<Heard>,
        progress: Option<&Progress>,
    ) -> Result<Response<Coming>, Failure> {
        let limit = self.limits.head_timeout;
        let back_end = lease.turn.back_end();
        let mut repeats = 0;
        loop {
            let may_repeat = lease.lane.is_used() && repeats < REPEATS_MAX;
            let spare = (may_repeat && repeats == 0).then(|| copy(&request));
            let answer = lease.lane.exchange(request, heard.clone(), progress, limit);
            let miss = match answer.await {
                Ok(response) => return Ok(response),
                Err(miss) if may_repeat && miss.is_end() => miss,
                Err(miss) => return Err(failure(miss, back_end.origin.text(), &self.limits)),
            };
            request = match (miss, spare.flatten()) {
                (Miss::Unsent(request), _) => *request,
                (_, Some(request)) => request,
                (miss, None) => return Err(failure(miss, back_end.origin.text(), &self.limits)),
            };
            repeats += 1;
            self.counters.repeated.add_one();
            lease.lane = match lease.lane {
                // Others may have one by now.
                Lane::Shared(_) => self.lane(back_end, Company::Welcome).await?,
                Lane::Own(_) => self.connect(back_end, Company::Refused).await?,
            };
        }
    }

    /// Makes a tunnel of the connection after a 101.
    fn switch(
        &self,
        response: Response<Coming>,
        lease: Lease,
        may_upgrade: bool,
    ) -> Result<Forwarded, Failure> {
        let Lease { lane, turn } = lease;
        // The answer's share ends when it is passed on, the tunnel's when it is closed.
        let other = turn.back_end().begin();
        let tunnel = match lane {
            Lane::Own(connection) => connection.into_tunnel(other, self.limits.tunnel_idle_timeout),
            Lane::Shared(_) => None,
        };
        let Some(tunnel) = tunnel.filter(|_| may_upgrade) else {
            return Err(Failure::Broken {
                back_end: turn.back_end().origin.text(),
                source: "unexpected 101 Switching Protocols response".into(),
            });
        };
        self.counters.tunnels.add_one();
        Ok(Forwarded {
            upgrade: Some(tunnel),
            ..self.pass_on(response, None, turn)
        })
    }

    fn pass_on(
        &self,
        response: Response<Coming>,
        connection: Option<Box<Connection>>,
        turn: Turn,
    ) -> Forwarded {
        let back_end = turn.back_end().origin.text();
        let (mut head, body) = response.into_parts();
        let is_delimited = head.version == Version::HTTP_2
            || head.headers.contains_key(CONTENT_LENGTH)
            || head.headers.contains_key(TRANSFER_ENCODING);
        // What a back end speaks is between it and us.
        head.version = Version::HTTP_11;
        heads::strip_hops(&mut head.headers);
        let body = AnswerBody::new(body, connection, turn, self.limits.body_idle_timeout);
        Forwarded {
            response: Response::from_parts(head, body),
            upgrade: None,
            back_end,
            is_delimited,
        }
    }

    fn count(&self, answered: Result<Forwarded, Failure>) -> Result<Forwarded, Failure> {
        let counter = match &answered {
            Ok(_) => &self.counters.answered,
            Err(Failure::Broken { .. }) => &self.counters.broken,
            Err(Failure::Silent { .. }) => &self.counters.silent,
            Err(Failure::UploadCut(_) | Failure::UploadStalled(_)) => &self.counters.uploads_cut,
            // Counted where it happened, once for each attempt.
            Err(_) => return answered,
        };
        counter.add_one();
        answered
    }
}

/// What carries a request, and its share of the back end.
struct Lease {
    lane: Lane,
    turn: Turn,
}

/// The request once more, if it may be sent twice.
fn copy(request: &Request<Upload>) -> Option<Request<Upload>> {
    let is_repeatable = matches!(
        *request.method(),
        Method::GET | Method::HEAD | Method::OPTIONS | Method::TRACE | Method::PUT | Method::DELETE
    );
    let is_empty = matches!(request.body(), Upload::None);
    (is_repeatable && is_empty).then(|| {
        let mut copy = Request::new(Upload::None);
        *copy.method_mut() = request.method().clone();
        *copy.uri_mut() = request.uri().clone();
        *copy.headers_mut() = request.headers().clone();
        copy
    })
}

fn failure(miss: Miss, back_end: Arc<str>, limits: &Limits) -> Failure {
    match miss {
        Miss::Silent => Failure::Silent { back_end },
        Miss::Upload(cause) if is_stalled(&*cause) => {
            Failure::UploadStalled(limits.body_idle_timeout)
        }
        Miss::Upload(cause) => Failure::UploadCut(cause),
        miss => Failure::Broken {
            back_end,
            source: miss.into(),
        },
    }
}

/// True if the client paused for too long, whoever tells it.
fn is_stalled(cause: &(dyn Error + 'static)) -> bool {
    cause.is::<Stalled>() || cause.source().is_some_and(|cause| cause.is::<Stalled>())
}

fn check(limits: &Limits) -> Result<(), ConfigError> {
    let timeouts = [
        ("connect_timeout", limits.connect_timeout),
        ("head_timeout", limits.head_timeout),
        ("body_idle_timeout", limits.body_idle_timeout),
        ("tunnel_idle_timeout", limits.tunnel_idle_timeout),
    ];
    match timeouts.iter().find(|(_, timeout)| timeout.is_zero()) {
        Some((name, _)) => Err(ConfigError::Limit(name)),
        None => Ok(()),
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proxy")
            .field("back_ends", &self.back_ends())
            .finish_non_exhaustive()
    }
}
