//! Builds the state that the API's handlers use.

use std::sync::{Arc, OnceLock};

use auth::Authority;
use channels::{ChannelSource, Hub, Refusal};
use documents::{DocumentSource, Service, Store};
use fanout::Fanout;
use idempotency::{Keys, KeysError};
use jiff::Timestamp;
use library::Library;
use prometheus_client::registry::Registry;
use rows::RecordChannels;
use shapes::Shapes;
use source::{Code, Sources};
use storage::Storage;
use tidings_http::limits::Limits;
use tidings_http::{Context, Deployment, TokenSettings};
use tokio::sync::Semaphore;

use crate::app::App;
use crate::auth_client::ChannelEnvironment;
use crate::config::{BindError, Config, OptionalSources};
use crate::database_sources::DatabaseSources;
use crate::{any_origin, routes, status};

/// Opens the idempotency keys, registers the sources and starts the delivery tasks.
pub(crate) fn assemble(
    config: Config,
    store: Arc<dyn Store>,
    authority: Authority,
    registry: &mut Registry,
    optional: OptionalSources,
    deployment: Deployment,
    extend: impl FnOnce(&mut Sources),
) -> Result<App, BindError> {
    config.limits.check()?;
    let tokens = token_settings(&config);
    let (streams, limits) = (config.streams, config.limits);
    let documents = Service::new(store.clone(), authority.clone());
    let keys = open_keys(config.storage, &limits, &*store, &documents)?;
    let context = Context::new(
        limits,
        config.origins,
        authority,
        tokens,
        config.memory,
        deployment,
        registry,
    );
    let channels = streams.channels.map(|hub| ChannelSource {
        hub,
        environment: Arc::new(ChannelEnvironment::new(context.clone())),
    });
    let index = optional.search_index.clone();
    let library = Library::new(store.clone(), context.authority.clone(), index, registry);
    let is_read_only = store.as_relay().is_some();
    let mut sources = Sources::default();
    sources.register("doc", Arc::new(DocumentSource(store)));
    let database = optional.database.as_ref();
    let rows = database.map(|database| database.rows.clone());
    let record_channels = register_channels(&mut sources, channels.clone(), database);
    register_holds(&mut sources, streams.holds.clone());
    optional.register(&mut sources);
    extend(&mut sources);

    let fanout = Fanout::start(context.clone(), sources, registry);
    fanout.set_build(streams.build.as_deref());
    let sources = fanout.sources().clone();
    Ok(App {
        mcp: mcp::Endpoint::new(
            context.clone(),
            sources,
            rows.clone(),
            is_read_only,
            registry,
        ),
        actions: OnceLock::new(),
        channels,
        context,
        documents,
        events: optional.events,
        recordings_only: any_origin::restriction(&fanout),
        fanout,
        holds: streams.holds,
        keys,
        library,
        pusher: optional.pusher,
        record_channels,
        shapes: rows.map(|rows| Shapes::new(rows, registry)),
        database: optional.database,
        routes: routes::served(optional.demo.is_some()),
        demo: optional.demo,
        viewers: Arc::new(Semaphore::new(status::VIEWERS_MAX)),
        webhooks: optional.webhooks,
        webtransport: Arc::default(),
    })
}

/// Opens the idempotency keys, and completes those of writes that a crash interrupted.
fn open_keys(
    storage: Arc<dyn Storage>,
    limits: &Limits,
    store: &dyn Store,
    documents: &Service,
) -> Result<Keys, KeysError> {
    Keys::open(
        storage,
        limits.idempotency_keys,
        store.feed().head().epoch,
        Timestamp::now(),
        &mut |intent| documents.recover(intent, crate::documents::render_written),
    )
}

/// Returns the source that adds records to the channels, if there is a database.
fn register_channels(
    sources: &mut Sources,
    channels: Option<ChannelSource>,
    database: Option<&DatabaseSources>,
) -> Option<RecordChannels> {
    let record_channels = database.zip(channels.clone()).map(|(database, channels)| {
        tokio::spawn(database.mutator.clone().recover_events(channels.clone()));
        RecordChannels::new(database.rows.clone(), channels)
    });
    match (&record_channels, channels) {
        (Some(channels), _) => sources.register("channel", Arc::new(channels.clone())),
        (_, Some(channels)) => sources.register("channel", Arc::new(channels)),
        _ => sources.disable("channel", Refusal::NotPermitted.into()),
    }
    record_channels
}

fn register_holds(sources: &mut Sources, hub: Option<holds::Hub>) {
    match hub {
        Some(hub) => sources.register("hold", Arc::new(hub)),
        None => sources.disable("hold", Code::NotFound.into()),
    }
}

fn token_settings(config: &Config) -> TokenSettings {
    let declared = config.streams.channels.as_ref().map(Hub::declarations);
    let declarations = || declared.iter().flat_map(|channels| channels.iter());
    TokenSettings {
        web_tokens: config.web_tokens.clone(),
        cookie: config.token_cookie.clone(),
        in_query: config.streams.query_tokens,
        forwarded_cookies: declarations()
            .flat_map(|it| it.forwarded_cookies().to_vec())
            .collect(),
        forwards_tokens: declarations().any(channels::Declaration::forwards_token),
    }
}

impl OptionalSources {
    fn register(&self, sources: &mut Sources) {
        if let Some(database) = &self.database {
            sources.register("query", Arc::new(database.rows.clone()));
            sources.register("live", Arc::new(database.posted.clone()));
            sources.register(any_origin::KIND, Arc::new(database.recordings.clone()));
        }
        if let Some(events) = &self.events {
            sources.register("events", Arc::new(events.clone()));
        }
        if let Some(pusher) = &self.pusher {
            sources.register("pusher", Arc::new(pusher.clone()));
        }
    }
}
