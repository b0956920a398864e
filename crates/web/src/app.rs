//! The state that the API's handlers use.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use channels::ChannelSource;
use fanout::{Fanout, Restriction};
use hyper::http::request::Parts;
use idempotency::Keys;
use proxy::HttpClient;
use rows::{RecordChannels, Rows};
use serde::Serialize;
use shapes::Shapes;
use source::{Code, Fault};
use tidings_http::Context;
use tidings_http::router::Routed;
use tokio::sync::Semaphore;

use crate::any_origin;
use crate::database_sources::DatabaseSources;
use crate::webtransport::WebTransport;

pub(crate) type Call = tidings_http::call::Call<App>;
pub(crate) type Route = tidings_http::route::Route<App>;

/// What the pages of `tidings demo` need.
#[derive(Clone, Debug)]
pub struct Demo {
    /// The SQLite file.
    pub database: PathBuf,
    /// Commands that write to it.
    pub commands: DemoCommands,
    /// The frameworks whose lines and guides it shows.
    pub frameworks: Vec<DemoFramework>,
    /// Pages of the manual, each as its path in the repository and its Markdown.
    pub manual: &'static [(&'static str, &'static str)],
}

/// How the applications of one framework become live.
#[derive(Clone, Debug)]
pub struct DemoFramework {
    /// Its name.
    pub name: &'static str,
    /// The path of a page in [`Demo::manual`].
    pub guide: &'static str,
    /// What to add, each as its place and its code.
    pub additions: &'static [(&'static str, &'static str)],
}

/// The shell commands that the demo's page offers. Each changes a row of its database.
#[derive(Clone, Debug, Serialize)]
pub struct DemoCommands {
    /// With `tidings sql`.
    pub tidings: String,
    /// With SQLite's own shell.
    pub sqlite3: String,
}

#[derive(Debug)]
pub(crate) struct App {
    /// Calls the actions of mutations.
    pub(crate) actions: OnceLock<HttpClient>,
    pub(crate) channels: Option<ChannelSource>,
    pub(crate) context: Arc<Context>,
    pub(crate) database: Option<DatabaseSources>,
    pub(crate) demo: Option<Demo>,
    pub(crate) documents: documents::Service,
    pub(crate) events: Option<events::EventLog>,
    pub(crate) fanout: Arc<Fanout>,
    pub(crate) holds: Option<holds::Hub>,
    pub(crate) keys: Keys,
    pub(crate) library: library::Library,
    pub(crate) mcp: mcp::Endpoint,
    pub(crate) pusher: Option<pusher::Pusher>,
    pub(crate) record_channels: Option<RecordChannels>,
    /// For the sockets that any origin can open.
    pub(crate) recordings_only: Restriction,
    pub(crate) routes: Vec<&'static Route>,
    pub(crate) shapes: Option<Shapes>,
    /// Limits the open status streams.
    pub(crate) viewers: Arc<Semaphore>,
    pub(crate) webhooks: webhooks::Monitor,
    pub(crate) webtransport: Arc<OnceLock<Arc<WebTransport>>>,
}

impl App {
    pub(crate) fn database(&self) -> Result<&DatabaseSources, Fault> {
        self.database.as_ref().ok_or_else(no_database)
    }

    pub(crate) fn rows(&self) -> Result<&Rows, Fault> {
        Ok(&self.database()?.rows)
    }

    pub(crate) fn shapes(&self) -> Result<&Shapes, Fault> {
        self.shapes.as_ref().ok_or_else(no_database)
    }
}

fn no_database() -> Fault {
    let detail = "this server has no database (`database.url`)";
    Fault::detailed(Code::NotFound, detail)
}

impl Routed for App {
    fn context(&self) -> &Arc<Context> {
        &self.context
    }

    fn note_fault(&self, route: &Route, fault: &Fault) {
        if let Some(database) = &self.database {
            crate::recordings::note_fault(&database.recordings, route, fault);
        }
    }

    fn routes(&self) -> &[&'static Route] {
        &self.routes
    }

    fn is_public(route: &Route, head: &Parts) -> bool {
        match route.id {
            "pageScript" | "pageModule" | "pusherSocket" => true,
            "socket" => any_origin::is_restricted_socket(head),
            "watch" => any_origin::is_restricted_watch(head),
            _ => false,
        }
    }
}
