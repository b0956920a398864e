//! The calls of a recorder, and of the other nodes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use jiff::Timestamp;
use mutex::lock;
use prometheus_client::registry::Registry;
use rows::Rows;
use source::{Code, Fault};

use crate::id::{RecordingId, RouteDigest};
use crate::peers::{Notice, Peers, Step};
use crate::request::{NewRecording, RecordingRequest, StartedRecording};
use crate::state::Shared;
use crate::{allowance, refetches, statements, tasks};

/// How long the `POST` of a refetch waits for the database's functions. A recorder waits 250 ms.
const FUNCTIONS_WAIT: Duration = Duration::from_millis(100);

/// The recordings of one server. It is the source of `recording:` scopes.
#[derive(Clone, Debug)]
pub struct Recordings {
    pub(crate) rows: Rows,
    pub(crate) shared: Arc<Shared>,
}

impl Recordings {
    /// Signals no page until [`run`](Self::run) is called.
    pub fn new(rows: Rows, registry: &mut Registry) -> Self {
        let shared = Shared::new(rows.core(), registry);
        Self { rows, shared }
    }

    /// Does the background work until the future is dropped.
    pub async fn run(&self) {
        tasks::run(&self.shared).await;
    }

    /// Fails if recordings are off.
    pub fn require_recordings(&self) -> Result<(), Fault> {
        self.shared.pages.config().map(drop)
    }

    /// Returns the ID for a request that has not run a statement yet. The caller must be
    /// authorised to record. Cancel-safe.
    pub async fn start_recording(&self, request: &NewRecording) -> Result<StartedRecording, Fault> {
        let config = self.shared.pages.config()?;
        if let Some(cached) = refetches::accept_cached(&self.shared, request) {
            return Ok(StartedRecording {
                id: cached.to_string(),
                ..StartedRecording::default()
            });
        }
        if request.refetch {
            statements::load_functions(&self.shared.resolver, FUNCTIONS_WAIT).await;
        }
        let start = self.shared.core.matcher(|matcher| matcher.start_position());
        let name = request.name.as_deref();
        let route = name.map_or(RouteDigest::UNKNOWN, RouteDigest::of);
        let cost = lock(&self.shared.pages.pacer).estimate(name);
        let mut id = RecordingId::new(start, Timestamp::now(), route, cost);
        id.replayed = self.shared.replicas.replayed();
        let mut started = StartedRecording::default();
        if request.refetch {
            let replaces = request.replaces.as_deref();
            let replaced = refetches::replaced(id, replaces);
            started.allow_writes = allowance::for_refetch(
                &self.shared.resolver,
                &self.shared.routes,
                &config,
                &mut id,
                name,
                replaced,
            );
            let functions = statements::writing_functions(&self.shared.resolver);
            started.writing_functions = functions.iter().cloned().collect();
            let may_bypass =
                !request.unrecorded && refetches::start(&self.shared, &mut id, replaces);
            started.bypass_cache = Some(may_bypass);
        }
        started.id = id.to_string();
        started.keep_session_keys = lock(&self.shared.pages.tokens).kept_keys(id.key(), &config);
        Ok(started)
    }

    /// Keeps the statements of a recording, as a [`RecordingRequest`] in JSON. The caller must be
    /// authorised to record.
    pub fn finish_recording(&self, id: &str, body: &[u8]) -> Result<(), Fault> {
        let config = self.shared.pages.config()?;
        let id = RecordingId::parse(id).ok_or_else(|| {
            let detail = "unknown recording; use the `id` from POST /v1/recordings";
            Fault::detailed(Code::NotFound, detail)
        })?;
        let request = Arc::new(RecordingRequest::parse(body)?);
        let shared = &self.shared;
        refetches::find_occasional_writes(&self.shared, id, &request);
        refetches::note_session(&self.shared, &config, id.key(), &request);
        refetches::note_routes(&self.shared, &config, id.key(), &request);
        // A copy, because an upload's buffer can be much larger than its contents.
        let body = Bytes::copy_from_slice(body);
        if lock(&shared.bodies).insert(id, body, Instant::now())? {
            if let Some(peers) = shared.peers.get() {
                peers.announce(Notice(Step::Received { key: id.key() }));
            }
            let duration = request.duration().unwrap_or_else(|| id.age());
            shared.pages.measure(
                request.route(),
                id,
                &request,
                duration / request.part_count(),
            );
            let route = shared.pages.stats.route(request.route());
            route.record_request(&request, duration, &config);
            if request.refetch {
                let step = Step::Rendered {
                    key: id.key(),
                    route: request.route().to_owned(),
                    duration_us: duration.as_micros() as u64,
                };
                refetches::announce(&self.shared, step);
            }
            if request.stopped {
                refetches::report_stop(&self.shared, id, request.clone());
            }
            refetches::finish(&self.shared, id, request);
        }
        Ok(())
    }

    /// Shares recordings with the other nodes of a cluster.
    pub fn share_recordings(&self, peers: impl Peers + 'static) {
        self.shared.peers.get_or_init(|| Box::new(peers));
    }

    /// The statements of a recording that this node has received, for another that asks for them.
    pub fn recording_body(&self, id: &str) -> Option<Bytes> {
        let body = lock(&self.shared.bodies).get(&RecordingId::parse(id)?)?;
        Some(body.json)
    }

    /// Keeps what another node has returned from [`recording_body`](Self::recording_body).
    pub fn adopt_recording(&self, id: &str, body: Bytes) {
        if let Some(id) = RecordingId::parse(id) {
            drop(lock(&self.shared.bodies).insert(id, body, Instant::now()));
        }
    }

    /// Takes what another node has [announced](Peers::announce).
    pub fn apply_notice(&self, notice: Notice) {
        refetches::apply(&self.shared, notice.0);
    }

    /// Counts the refetches that another node has caused against the budget.
    pub fn charge_refetches(&self, cost: Duration) {
        if let Ok(config) = self.shared.pages.config() {
            let mut pacer = lock(&self.shared.pages.pacer);
            pacer.charge(cost, config.refetch_budget, Instant::now());
        }
    }
}
