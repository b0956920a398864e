//! `tidings serve`: opens everything in order, runs until a signal, drains.
//!
//! The admin listener precedes the sources, so that a slow start can be watched, and leaves
//! last. The tokens are read before the documents: a fault there should not wait for the scan of
//! a large tree. Nothing is admitted before everything is open, except a database that is not
//! `required`.

mod access;
mod agreement;
mod banner;
mod bucket;
mod channels;
mod check;
mod declarations;
mod demo;
mod dev;
mod documents;
mod drain;
mod faces;
mod holds;
mod issuer;
mod memory;
mod next_steps;
mod notify;
mod queries;
mod recordings;
mod relay;
mod reload;
mod startup;
#[cfg(target_os = "linux")]
mod take_over;
mod web;

use std::io::{self, Write};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ::documents::OpenError;
use anyhow::Context;
use auth::Authority;
use clap::Args;
use commands::stderr::say;
use jiff::Timestamp;
use prometheus_client::registry::Registry;
use quic::Certificate;
use quota::Memory;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use crate::admin::{self, Audience, Parts, Status};
use crate::config::{Capacity, ConfigError, FileFlags, Flag, Settings};
use crate::disks::Disks;
use crate::engine;
use crate::event_log;
use crate::log;
use crate::metrics;
use crate::open_files;
use crate::retention;
use crate::rollback;
use crate::sources::Sources;
use crate::validity;
use access::Access;
pub(crate) use check::check_settings;
use check::{check_basics, check_files, check_start};
use declarations::{Load, Reloader};
pub(crate) use demo::DemoArgs;
use dev::Watcher;
pub(crate) use dev::{DevArgs, run_dev};
use faces::Faces;
use issuer::Issuer;
pub(crate) use relay::{RelayArgs, run_relay};
use reload::Reloaded;
use startup::{Mode, Prepared};

/// Arguments of `tidings serve`. A flag that is given twice counts as it was given last.
#[derive(Args, Debug)]
#[command(args_override_self = true)]
pub(crate) struct ServeArgs {
    #[command(flatten)]
    files: FileFlags,
    /// The application's database, such as sqlite:app.db or postgres://USER@HOST/NAME.
    #[arg(long, value_name = "URL")]
    database: Option<String>,
    /// Listen address for the Mark protocol (UDP) [default: 127.0.0.1:6309].
    #[arg(long, value_name = "ADDR")]
    mark: Option<String>,
    /// Listen address for HTTP, SSE and WebSocket, or `off` [default: 127.0.0.1:8080].
    #[arg(long, value_name = "ADDR")]
    http: Option<String>,
    /// Listen address for health checks and metrics; loopback only [default: 127.0.0.1:9309].
    #[arg(long, value_name = "ADDR")]
    admin: Option<String>,
    /// Give every client full access; loopback only.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
          default_missing_value = "true")]
    dev: Option<String>,
    /// Messages kept per hold channel for reconnecting clients; 0 disables replay [default: 64].
    #[arg(long, value_name = "COUNT")]
    replay_frames: Option<String>,
    /// Longest latency that an event watch may request [default: 2000].
    #[arg(long, value_name = "MS")]
    max_requested_latency_ms: Option<String>,
    /// Maximum event watches per shard [default: derived from memory].
    #[arg(long, value_name = "COUNT")]
    max_watch_subscribers: Option<String>,
    /// Disconnect an HTTP or WebSocket client that reads nothing for this long [default: 10000].
    #[arg(long, value_name = "MS")]
    client_connection_timeout_ms: Option<String>,
    /// Log filter, such as `info` or `warn,quic=debug` [default: info].
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
    /// Log format: text or json [default: text].
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<String>,
    /// Print the effective configuration and exit.
    #[arg(long)]
    print_config: bool,
    /// Validate the configuration and exit.
    #[arg(long)]
    check: bool,
    /// Gracefully stop the server that is using the data directory, and replace it.
    #[arg(long)]
    take_over: bool,
}

impl ServeArgs {
    /// Leaves the refusals to the caller only with `--check`.
    fn settings(&self, front: &FrontFlags, more: Vec<Flag<'_>>) -> Result<Settings, ConfigError> {
        let to = front.to.join(",");
        let flags = [
            Flag::new("--to", "proxy.to", (!to.is_empty()).then_some(&to)),
            Flag::new("--listen", "proxy.listen", front.listen.as_deref()),
            Flag::new(
                "--replay-frames",
                "holds.replay_frames",
                self.replay_frames.as_deref(),
            ),
            Flag::new(
                "--max-requested-latency-ms",
                "limits.events.latency_max_ms",
                self.max_requested_latency_ms.as_deref(),
            ),
            Flag::new(
                "--max-watch-subscribers",
                "limits.events.subscribers",
                self.max_watch_subscribers.as_deref(),
            ),
            Flag::new(
                "--client-connection-timeout-ms",
                "limits.web.write_stall_ms",
                self.client_connection_timeout_ms.as_deref(),
            ),
            Flag::database(self.database.as_deref()),
            Flag::new("--mark", "serve.mark", self.mark.as_deref()),
            Flag::new("--http", "serve.http", self.http.as_deref()),
            Flag::new("--admin", "serve.admin", self.admin.as_deref()),
            Flag::new("--dev", "serve.dev", self.dev.as_deref()),
            Flag::new("--log", "serve.log", self.log.as_deref()),
            Flag::new(
                "--log-format",
                "serve.log_format",
                self.log_format.as_deref(),
            ),
        ];
        let flags = Vec::from_iter(flags.into_iter().chain(more));
        let settings = Settings::read(&self.files, &flags, std::env::vars_os())?;
        if !self.check || self.print_config {
            settings.refusals().check()?;
        }
        Ok(settings)
    }
}

/// Arguments of `tidings proxy`.
#[derive(Args, Debug)]
pub(crate) struct ProxyArgs {
    #[command(flatten)]
    front: FrontFlags,
    #[command(flatten)]
    serve: ServeArgs,
}

/// What stands in front of what.
#[derive(Args, Debug, Default)]
struct FrontFlags {
    /// Backend URL, such as http://127.0.0.1:8000; may be repeated. Use `/path=URL` or
    /// `host/path=URL` to route by path and host. `URL/app;host=NAME` prepends `/app` to each path,
    /// and sets `Host`.
    #[arg(long, value_name = "URL", required = true)]
    to: Vec<String>,
    /// Listen address of the proxy [default: 127.0.0.1:8081].
    #[arg(long, value_name = "ADDR")]
    listen: Option<String>,
}

/// Runs the server in front of back ends until it is told to leave.
pub(crate) fn run_proxy(args: &ProxyArgs) -> anyhow::Result<()> {
    run_with(&args.serve, &args.front, &Vec::new, None)
}

/// Runs the server until it is told to leave.
pub(crate) fn run(args: &ServeArgs) -> anyhow::Result<()> {
    run_with(args, &FrontFlags::default(), &Vec::new, None)
}

/// Runs the server on the sample database.
pub(crate) fn run_demo(args: &DemoArgs) -> anyhow::Result<()> {
    let mut settings = demo::prepare(args)?;
    adapt(&mut settings)?;
    let demo = demo::describe(&settings)?;
    let command = demo.commands.tidings.clone();
    settings.demo = Some(demo);
    let announce = |addresses| banner::print_demo(&settings, addresses, &command);
    let launch = Launch {
        mode: Mode::Interactive,
        announce: &announce,
        load: &|| Ok(settings.clone()),
        watcher: None,
    };
    start(&settings, &Access::decide(&settings)?, launch)
}

fn run_with<'a>(
    args: &ServeArgs,
    front: &FrontFlags,
    more: &dyn Fn() -> Vec<Flag<'a>>,
    watcher: Option<Watcher>,
) -> anyhow::Result<()> {
    let is_dev_command = watcher.is_some();
    let load = || -> Result<Settings, ConfigError> {
        let mut settings = args.settings(front, more())?;
        // A file that names the database also decides this, as it does in production.
        let needs_no_file = args.database.is_some() || settings.file.is_none();
        if is_dev_command && needs_no_file && settings.database_url.is_some() {
            settings.record_by_default("`tidings dev`")?;
        }
        Ok(settings)
    };
    let mut settings = load()?;
    let access = Access::decide(&settings);
    if matches!(access, Ok(Access::Dev)) {
        settings.relax_for_dev();
    }
    adapt(&mut settings)?;
    if args.print_config {
        io::stdout().write_all(settings.print().as_bytes())?;
        return Ok(());
    }
    let access = check_basics(&settings, access);
    let fallback =
        (is_dev_command && access.is_ok()).then(|| dev::fall_back_to_polling(&mut settings));
    let fallback = fallback.flatten().unwrap_or_default();
    if args.check {
        let refusals = engine::block_on(async { Ok(retention::review(&settings).await) })?;
        refusals.before(check_start(&settings, access))?;
        say!("{fallback}The configuration is valid.");
        return Ok(());
    }
    let access = access?;
    let announce = |addresses| {
        if is_dev_command {
            dev::ignore_in_git(&settings);
        }
        let next_steps = is_dev_command
            .then(|| next_steps::text(&settings))
            .flatten();
        banner::print(&settings, &access, addresses, next_steps, &fallback);
    };
    let launch = Launch {
        mode: match (args.take_over, is_dev_command) {
            (true, _) => Mode::TakeOver,
            (false, true) => Mode::Interactive,
            (false, false) => Mode::Service,
        },
        announce: &announce,
        load: &load,
        watcher,
    };
    let outcome = start(&settings, &access, launch);
    if is_dev_command && outcome.is_err() {
        dev::ignore_in_git(&settings);
        let lacks_database = settings.uses_database() && settings.database_url.is_none();
        if let Some(found) = lacks_database.then(next_steps::found_databases).flatten() {
            say!("{}", found.trim_end());
        }
    }
    outcome.map_err(|error| settings.locate(error))
}

/// Raises the open-file limit, fills in the defaults that depend on the machine or on other
/// settings, and warns about settings that cannot take effect.
fn adapt(settings: &mut Settings) -> Result<(), ConfigError> {
    for warning in settings.warnings() {
        say!("warning: {warning}");
    }
    settings.inherit_limits();
    let capacity = capacity(settings, open_files::raise_limit());
    settings.memory_bytes = Some(memory::budget_bytes(settings.memory_bytes));
    if let Some(warning) = settings.fit_to(capacity) {
        say!("warning: {warning}");
    }
    for origin in settings.origins()?.unmatchable() {
        say!(
            "warning: {origin} in serve.origins matches no origin; a wildcard must stand for the \
             subdomains of a domain or for the port, as in https://*.app.example:*"
        );
    }
    Ok(())
}

/// The resources of a server on this machine that may open `open_files` files.
pub(crate) fn capacity(settings: &Settings, open_files: u64) -> Capacity {
    let configured = settings.memory_bytes.filter(|bytes| *bytes > 0);
    Capacity {
        memory_bytes: memory::budget_bytes(configured),
        open_files,
    }
}

/// What differs between the commands that run a server, besides their settings.
struct Launch<'a> {
    mode: Mode,
    /// Prints the banner once the server is listening.
    announce: &'a dyn Fn(banner::Addresses),
    load: Load<'a>,
    watcher: Option<Watcher>,
}

/// Tokio gives blocking work to its idle threads in turn. With its default of 10 s, a few periodic
/// tasks keep all the threads of a past burst alive, and the allocator holds a megabyte for each.
const BLOCKING_THREAD_KEEP_ALIVE: Duration = Duration::from_secs(1);

fn start(settings: &Settings, access: &Access, launch: Launch<'_>) -> anyhow::Result<()> {
    log::start(&settings.log, settings.log_format)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .thread_keep_alive(BLOCKING_THREAD_KEEP_ALIVE)
        .enable_all()
        .build()
        .context("start the runtime")?;
    let was_data_dir = settings.private_dir().exists();
    let result = Abandoned(Some(runtime)).run(serve(settings, access, launch));
    if let Err(error) = &result
        && let Some(OpenError::Nested { .. }) = error.downcast_ref()
        && !was_data_dir
    {
        // Otherwise `import` would take the folder for a data directory and rewrite its files.
        let _ = std::fs::remove_dir_all(settings.private_dir());
    }
    result
}

/// A runtime whose threads nobody waits for at the end.
///
/// An opening that a signal interrupted is still reading, which leaves nothing half done. After a
/// panic there would be a process that serves nobody, holds the data directory and hears no signal.
struct Abandoned(Option<Runtime>);

impl Abandoned {
    fn run<T>(&self, future: impl Future<Output = T>) -> T {
        let runtime = self.0.as_ref().expect("only the end takes the runtime");
        runtime.block_on(future)
    }
}

impl Drop for Abandoned {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Not cancel-safe: it owns the process and runs to its end.
async fn serve(settings: &Settings, access: &Access, launch: Launch<'_>) -> anyhow::Result<()> {
    let signals = drain::Signals::listen().context("install signal handlers")?;
    let hangup = || signal(SignalKind::hangup()).context("install signal handlers");
    let credentials_hangup = hangup()?;
    let declarations_hangup = hangup()?;
    let registry = Arc::new(Mutex::new(Registry::default()));
    let status = Arc::new(Status::default());
    let prepared = tokio::select! {
        prepared = startup::prepare(settings, access, launch.mode, &status, &registry) => prepared?,
        () = signals.leave() => return Ok(()),
    };
    let admin = prepared.admin;
    let authority = open_authority(settings, access)?;
    let certificate = open_certificate(settings)?;
    validity::warn(&certificate, Timestamp::now());
    let issuer = Issuer::open(&settings.jwt)?;
    let opening = open_sources(
        settings,
        prepared,
        (&authority, &certificate),
        &status,
        &registry,
    );
    let sources = tokio::select! {
        sources = Box::pin(opening) => sources?,
        () = signals.leave() => return Ok(()),
    };
    let bus = sources.bus.clone();
    let (authority_reloads, certificate_reloads) =
        metrics::register(&sources, &mut mutex::lock(&registry));
    let web_tokens = issuer.as_ref().map(|issuer| issuer.tokens.clone());
    let faces = Faces::bind(settings, &sources, web_tokens, &status, &registry)?;
    let mut beside = JoinSet::new();
    if let Some(notices) = notify::Notices::of(settings, &sources, &registry)? {
        status.notify(Some("connecting".to_owned()));
        beside.spawn(notices.follow(status.clone()));
    }
    if let Some(issuer) = issuer {
        status.issuer(issuer.initial_problem());
        status.watch_jwts(issuer.tokens.verifier.clone());
        beside.spawn(issuer.follow(status.clone()));
    }
    let reloader = Reloader::new(launch.load, settings, &sources, faces.reloadable(), &status);
    let reloader = Box::pin(reloader).await?;
    status.serve(Parts::new(&sources, settings, faces.web_server().cloned()));
    banner::log_start(settings, &authority);
    (launch.announce)(faces.addresses(admin));
    let reloaded = Reloaded {
        authority,
        authority_reloads,
        certificate,
        certificate_reloads,
        status: status.clone(),
    };
    beside.spawn(reload::run(reloaded, credentials_hangup));
    beside.spawn(sources.disks.clone().watch());
    beside.spawn(memory::sample(sources.memory.clone()));
    beside.spawn(rollback::keep_renewing(settings.data.clone(), &sources));
    let served = tokio::select! {
        served = drain::serve_until(&signals, faces, sources, &status) => served,
        never = Box::pin(reloader.run(declarations_hangup, launch.watcher)) => match never {},
    };
    rollback::renew(&settings.data);
    if let Some(bus) = bus {
        bus.close().await;
    }
    served
}

async fn open_sources(
    settings: &Settings,
    prepared: Prepared,
    (authority, certificate): (&Authority, &Certificate),
    status: &Arc<Status>,
    registry: &Arc<Mutex<Registry>>,
) -> anyhow::Result<Sources> {
    let connected = prepared.bus;
    if let Some(bus) = connected.clone() {
        tokio::spawn(bus.monitor_quotas());
    }
    let (bus, began) = (connected.as_ref(), Instant::now());
    let sources = Sources {
        disks: Disks::new(settings),
        documents: documents::open(settings, bus, status, authority).await?,
        opening: began.elapsed(),
        events: event_log::open_for_server(settings, bus).await?,
        channels: channels::open(settings, bus).await?,
        holds: holds::open(settings, bus).await?,
        pusher: channels::open_pusher(settings, bus, registry).await?,
        database: queries::start(prepared.database, settings, bus, registry).await?,
        authority: authority.clone(),
        bus: connected.clone(),
        certificate: certificate.clone(),
        memory: Memory::new(memory::budget_bytes(settings.memory_bytes)),
    };
    // Last, so that it takes no room in NATS that another source needs to start.
    holds::finite::open(settings, bus, &sources.holds).await?;
    Ok(sources)
}

#[cfg(target_os = "linux")]
async fn make_free(settings: &Settings) -> anyhow::Result<()> {
    Ok(take_over::take_over(settings).await?)
}

#[cfg(not(target_os = "linux"))]
async fn make_free(_settings: &Settings) -> anyhow::Result<()> {
    anyhow::bail!("--take-over requires Linux; stop the running server with SIGTERM instead")
}

/// Starts the admin and metrics listeners. Returns the address of the first.
fn start_admin(
    settings: &Settings,
    status: &Arc<Status>,
    registry: &Arc<Mutex<Registry>>,
) -> anyhow::Result<SocketAddr> {
    mutex::lock(registry).register_collector(Box::new(admin::ReadyMetric(status.clone())));
    let start =
        |address, audience| admin::start(address, audience, status.clone(), registry.clone());
    let admin = match start(settings.admin, Audience::Local) {
        Ok(address) => address,
        Err(error) => return Err(refuse(error, settings)),
    };
    if let Some(address) = settings.deployment.metrics {
        let address = start(address, Audience::Remote)
            .with_context(|| format!("listen on {address} (TCP; change it in `serve.metrics`)"))?;
        tracing::info!(%address, "serving health checks and metrics");
    }
    Ok(admin)
}

/// The better of two reasons why the admin listener can't have its address: most likely a server
/// runs on the same directory, and its process says more than a port.
fn refuse(error: io::Error, settings: &Settings) -> anyhow::Error {
    let listening = format!(
        "listen on {} (TCP, admin; change it with `--admin`)",
        settings.admin
    );
    match documents::lock(settings) {
        Ok(_) => anyhow::Error::new(error).context(listening),
        Err(in_use) => in_use,
    }
}

fn open_authority(settings: &Settings, access: &Access) -> anyhow::Result<Authority> {
    match access {
        _ if settings.upstream().is_some() => Ok(relay::authority(settings)),
        Access::Dev => {
            if settings.tokens_path().exists() {
                tracing::warn!("--dev ignores the tokens file: no path is protected");
            }
            Ok(Authority::dev())
        }
        Access::Tokens(files) => {
            let public = settings.public_paths()?;
            Ok(Authority::open_with_public(files.clone(), public)?)
        }
    }
}

/// The certificate that the configuration names, if it names one.
fn named_certificate(settings: &Settings) -> anyhow::Result<Option<Certificate>> {
    let named = settings.certificate.as_ref();
    let pair = named.zip(settings.certificate_key.as_ref());
    let loaded = pair.map(|(chain, key)| Certificate::load(chain, key));
    let keys = "serve.certificate and serve.certificate_key";
    loaded.transpose().context(keys)
}

fn open_certificate(settings: &Settings) -> anyhow::Result<Certificate> {
    if let Some(named) = named_certificate(settings)? {
        return Ok(named);
    }
    let private = settings.private_dir();
    let (chain, key) = (private.join("cert.pem"), private.join("key.pem"));
    Ok(Certificate::load_or_create(&chain, &key, Timestamp::now())?)
}
