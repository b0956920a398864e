//! What the server says of itself.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use auth::Authority;
use auth::jwt::Verifier;
use documents::{Progress, Store};
use quota::Memory;
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};
use web::{Readiness, WebServer};

use crate::config::Settings;
use crate::disks::Disks;
use crate::reload::ReloadReport;
use crate::sources::Sources;

/// Asks for a reload, and receives its report.
pub(crate) type ReloadRequest = oneshot::Sender<ReloadReport>;

/// The state of the server, kept by `serve` and asked by probes.
#[derive(Debug, Default)]
pub(crate) struct Status(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    phase: Phase,
    opened: Progressed,
    /// The component that the start is waiting for, and why.
    awaited: Option<(&'static str, String)>,
    /// Set once everything is open.
    parts: Option<Parts>,
    /// Why the certificate in force isn't the one on disk.
    certificate: Option<String>,
    /// Why the keys of the issuer in force aren't those that it publishes.
    issuer: Option<String>,
    verifier: Option<Arc<Verifier>>,
    /// Why Postgres notifications are not being received.
    notify: Option<String>,
    /// Why the last reload of the configuration failed.
    configuration: Option<String>,
    reloads: Option<mpsc::Sender<ReloadRequest>>,
    webhooks: webhooks::Monitor,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Starting,
    Serving,
    Draining,
}

#[derive(Debug, Default)]
struct Progressed {
    done: usize,
    total: usize,
}

/// What a server that is open consists of.
#[derive(Debug)]
pub(crate) struct Parts {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) authority: Authority,
    pub(crate) bus: Option<bus::Bus>,
    pub(crate) channels: channels::Hub,
    pub(crate) disks: Disks,
    pub(crate) memory: Memory,
    /// The server isn't ready without them.
    pub(crate) documents_required: bool,
    pub(crate) events: Option<events::EventLog>,
    pub(crate) pusher: Option<pusher::Pusher>,
    pub(crate) mutator: Option<mutations::Mutator>,
    pub(crate) rows: Option<rows::Rows>,
    pub(crate) database_required: bool,
    /// The listener of the web faces, unless it is off.
    pub(crate) web: Option<Arc<WebServer>>,
}

impl Parts {
    pub(crate) fn new(sources: &Sources, settings: &Settings, web: Option<Arc<WebServer>>) -> Self {
        Self {
            store: sources.documents.store.clone(),
            authority: sources.authority.clone(),
            bus: sources.bus.clone(),
            channels: sources.channels.clone(),
            disks: sources.disks.clone(),
            memory: sources.memory.clone(),
            documents_required: settings.documents_required,
            events: sources.events.clone(),
            pusher: sources.pusher.clone(),
            mutator: sources.database.clone().map(|database| database.mutator),
            rows: sources.rows(),
            database_required: settings.database_required,
            web,
        }
    }
}

/// A yes or no with its reasons.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) ready: bool,
    pub(super) details: Value,
}

/// The status as the HTTP listener sees it. The reference is weak, since it owns that listener.
#[derive(Debug)]
struct Probe(Weak<Status>);

impl Readiness for Probe {
    fn is_ready(&self) -> bool {
        self.0.upgrade().is_some_and(|status| status.server().ready)
    }

    fn details(&self) -> Value {
        let status = self.0.upgrade();
        status.map_or(Value::Null, |status| status.server().details)
    }
}

impl Status {
    /// The readiness of the whole server, for `/readyz` on the HTTP listener.
    pub(crate) fn readiness(self: &Arc<Self>) -> Arc<dyn Readiness> {
        Arc::new(Probe(Arc::downgrade(self)))
    }

    /// Takes how far the opening has come.
    pub(crate) fn opening(&self, progress: Progress) {
        self.state().opened = Progressed {
            done: progress.done,
            total: progress.total,
        };
    }

    /// Records why the start is waiting for `component`, or that it no longer is.
    pub(crate) fn wait_for(&self, component: &'static str, cause: Option<String>) {
        self.state().awaited = cause.map(|cause| (component, cause));
    }

    /// Reports the webhooks that fail, which do not affect readiness.
    pub(crate) fn watch_webhooks(&self, monitor: webhooks::Monitor) {
        self.state().webhooks = monitor;
    }

    pub(super) fn webhooks(&self) -> webhooks::Monitor {
        self.state().webhooks.clone()
    }

    /// Everything is open and listening.
    pub(crate) fn serve(&self, parts: Parts) {
        let mut state = self.state();
        state.phase = Phase::Serving;
        state.parts = Some(parts);
    }

    /// The server is on its way out.
    pub(crate) fn drain(&self) {
        self.state().phase = Phase::Draining;
    }

    /// Takes what keeps the certificate on disk from being used.
    pub(crate) fn certificate(&self, problem: Option<String>) {
        self.state().certificate = problem;
    }

    /// Takes what keeps the published keys of the issuer from being used.
    pub(crate) fn issuer(&self, problem: Option<String>) {
        self.state().issuer = problem;
    }

    /// Reports the warning of `verifier` from now on.
    pub(crate) fn watch_jwts(&self, verifier: Arc<Verifier>) {
        self.state().verifier = Some(verifier);
    }

    /// Records why Postgres notifications are not being received, or that they are.
    pub(crate) fn notify(&self, problem: Option<String>) {
        self.state().notify = problem;
    }

    /// Records why the last reload of the configuration failed, or that it did not.
    pub(crate) fn configuration(&self, problem: Option<String>) {
        self.state().configuration = problem;
    }

    /// Returns the requests for a reload that the admin listener receives from now on.
    pub(crate) fn accept_reloads(&self) -> mpsc::Receiver<ReloadRequest> {
        let (sender, requests) = mpsc::channel(1);
        self.state().reloads = Some(sender);
        requests
    }

    /// Returns `None` while the server starts. Cancelling it does not stop a queued reload.
    pub(super) async fn reload(&self) -> Option<ReloadReport> {
        let reloads = self.state().reloads.clone()?;
        let (request, report) = oneshot::channel();
        reloads.send(request).await.ok()?;
        report.await.ok()
    }

    /// Says which build of the application is current. False where nobody is to be told.
    pub(super) fn set_build(&self, build: Option<&str>) -> bool {
        let state = self.state();
        let web = state.parts.as_ref().and_then(|parts| parts.web.as_ref());
        web.is_some_and(|web| {
            web.set_build(build);
            true
        })
    }

    /// The whole server. Tokens, keys or a certificate that can't be taken, and disk
    /// space that runs short, show here and don't count: what was in force still is, those who are
    /// here are served, and a node that left for it would help nobody. A store counts if the
    /// configuration requires it.
    pub(super) fn server(&self) -> Report {
        let state = self.state();
        let documents = state.documents();
        let required = state.parts.as_ref().is_none_or(|it| it.documents_required);
        let database = state.database();
        let needs_database = state.parts.as_ref().is_none_or(|it| it.database_required);
        let events = state.events();
        let bus = state.bus();
        let channels = state.channels();
        let ready = state.phase == Phase::Serving
            && !state
                .parts
                .as_ref()
                .is_some_and(|parts| parts.memory.is_over())
            && bus.ready
            && channels.ready
            && events.ready
            && (documents.ready || !required)
            && (database.ready || !needs_database);
        Report {
            ready,
            details: json!({
                "ready": ready,
                "phase": state.phase.as_str(),
                "memory": state.memory(),
                "sources": {
                    "bus": bus.details,
                    "channels": channels.details,
                    "configuration": state.problem(state.configuration.as_deref()).details,
                    "database": database.details,
                    "documents": documents.details,
                    "events": events.details,
                    "storage": state.storage().details,
                    "tokens": state.tokens().details,
                    "certificate": state.problem(state.certificate.as_deref()).details,
                    "issuer": state.problem(state.issuer.as_deref()).details,
                    "notify": state.problem(state.notify.as_deref()).details,
                },
                "warnings": state.warnings(),
                "failing_webhooks": state.webhooks.failures(),
                "http": state.http(),
            }),
        }
    }

    /// The statistics of each live query, costliest first.
    pub(super) fn queries(&self) -> Vec<rows::QueryStats> {
        let state = self.state();
        let rows = state.parts.as_ref().and_then(|parts| parts.rows.clone());
        drop(state);
        rows.map(|rows| rows.stats()).unwrap_or_default()
    }

    /// One part of the server; `None` if there is no such part.
    pub(super) fn source(&self, name: &str) -> Option<Report> {
        let state = self.state();
        match name {
            "bus" => Some(state.bus()),
            "channels" => Some(state.channels()),
            "configuration" => Some(state.problem(state.configuration.as_deref())),
            "database" => Some(state.database()),
            "documents" => Some(state.documents()),
            "events" => Some(state.events()),
            "storage" => Some(state.storage()),
            "tokens" => Some(state.tokens()),
            "certificate" => Some(state.problem(state.certificate.as_deref())),
            "issuer" => Some(state.problem(state.issuer.as_deref())),
            "notify" => Some(state.problem(state.notify.as_deref())),
            _ => None,
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn wait_cause(&self, component: &str) -> Option<&str> {
        let (awaited, cause) = self.awaited.as_ref()?;
        (*awaited == component).then_some(cause.as_str())
    }

    fn documents(&self) -> Report {
        let Some(Parts { store, .. }) = &self.parts else {
            let Progressed { done, total } = self.opened;
            return Report {
                ready: false,
                details: json!({
                    "ready": false,
                    "done": done,
                    "total": total,
                    "problem": self.wait_cause("documents"),
                }),
            };
        };
        let health = store.health();
        let outage = store.outage().map(|outage| outage.reason.to_string());
        let problem = health.poisoned.or(outage);
        let ready = self.phase == Phase::Serving && problem.is_none();
        Report {
            ready,
            details: json!({
                "ready": ready,
                "documents": health.documents,
                "cursor": store.feed().head().to_string(),
                "problem": problem,
                "storage": self.storage_problem(),
            }),
        }
    }

    /// Faults that users notice although every component works. Each is `CAUSE; FIX`, or null.
    fn warnings(&self) -> Value {
        let verifier = self.verifier.as_ref();
        let rows = self.parts.as_ref().and_then(|parts| parts.rows.as_ref());
        json!({
            "check": rows.and_then(rows::Rows::check_warning),
            "jwt": verifier.and_then(|verifier| verifier.warning(jiff::Timestamp::now())),
            "lag": rows.and_then(rows::Rows::lag_warning),
            "lock": rows.and_then(rows::Rows::lock_warning),
        })
    }

    /// Where HTTP is served.
    fn http(&self) -> Value {
        let web = self.parts.as_ref().and_then(|parts| parts.web.as_ref());
        web.map_or(Value::Null, |web| web.local_addr().to_string().into())
    }

    fn memory(&self) -> Value {
        let memory = self.parts.as_ref().map(|parts| &parts.memory);
        memory.map_or(Value::Null, |memory| {
            let holders = memory.largest_holders().into_iter();
            let holders = holders
                .map(|(account, bytes)| json!({"name": account.to_string(), "bytes": bytes}));
            json!({
                "over": memory.is_over(),
                "resident_bytes": memory.resident_bytes(),
                "budget_bytes": memory.budget_bytes(),
                "ended_results": memory.ended_count(),
                "holders": Vec::from_iter(holders),
            })
        })
    }

    fn bus(&self) -> Report {
        let bus = self.parts.as_ref().and_then(|parts| parts.bus.as_ref());
        let problem = bus.and_then(bus::Bus::problem);
        let mut report = self.problem(self.wait_cause("bus").or(problem.as_deref()));
        // The other sources work, so the node stays ready.
        if let Some(denial) = bus.and_then(|bus| bus.denials().pop()) {
            report.details["permission"] = denial.to_string().into();
        }
        report
    }

    fn channels(&self) -> Report {
        let problem = self.parts.as_ref().and_then(|parts| {
            let of_pusher = || parts.pusher.as_ref()?.hub().problem();
            parts.channels.problem().or_else(of_pusher)
        });
        self.stored(problem.as_deref())
    }

    fn database(&self) -> Report {
        let rows = self.parts.as_ref().and_then(|parts| parts.rows.as_ref());
        let problem = rows.and_then(rows::Rows::problem);
        let mut report = self.stored(self.wait_cause("database").or(problem.as_deref()));
        report.details["asleep"] = rows.is_some_and(rows::Rows::is_asleep).into();
        report.details["capture"] = rows.map(rows::Rows::capture_name).into();
        report.details["disabled"] = json!(rows.map(rows::Rows::disabled).unwrap_or_default());
        report
    }

    fn events(&self) -> Report {
        let log = self.parts.iter().flat_map(|parts| &parts.events);
        let mut shards = log.flat_map(|log| log.stats().shards);
        self.stored(shards.find_map(|shard| shard.problem).as_deref())
    }

    fn storage(&self) -> Report {
        self.problem(self.storage_problem().as_deref())
    }

    fn storage_problem(&self) -> Option<String> {
        let parts = self.parts.as_ref()?;
        let in_database = || parts.mutator.as_ref()?.storage_problem();
        let in_bus = || parts.bus.as_ref()?.storage_problem();
        parts.disks.problem().or_else(in_database).or_else(in_bus)
    }

    /// The report of a source that writes to a disk. It stays ready for reads while that is full.
    fn stored(&self, problem: Option<&str>) -> Report {
        let mut report = self.problem(problem);
        report.details["storage"] = self.storage_problem().into();
        report
    }

    fn tokens(&self) -> Report {
        let authority = self.parts.as_ref().map(|parts| &parts.authority);
        let problem = authority.and_then(Authority::problem);
        self.problem(problem.as_deref())
    }

    fn problem(&self, problem: Option<&str>) -> Report {
        let ready = self.phase == Phase::Serving && problem.is_none();
        Report {
            ready,
            details: json!({ "ready": ready, "problem": problem }),
        }
    }
}

impl Phase {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Serving => "serving",
            Self::Draining => "draining",
        }
    }
}
