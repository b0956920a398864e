//! Connects to the database, NATS and the bucket, and waits for each while it is unreachable.
//!
//! The server exits if a service rejects its settings, such as a wrong password. A wrong
//! host or port looks the same as an outage, so the server waits for that too. It does not wait for
//! a database that is not `required`.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bus::Bus;
use prometheus_client::registry::Registry;
use storage::Lock;

use super::access::Access;
use super::{check_files, documents, make_free, start_admin};
use crate::admin::Status;
use crate::config::{DatabaseUrl, Settings};
use crate::engine::Checked;
use crate::{backup, outcome, rollback};

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A minute or more, so that a long outage does not fill the log.
const ATTEMPTS_PER_WARNING: u64 = 60;

/// How the server was started.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// It waits during an outage.
    Service,
    /// It fails during an outage, because a developer is watching.
    Interactive,
    /// It fails during an outage, and leaves the running server alone.
    TakeOver,
}

/// What a server has before it opens its sources.
pub(super) struct Prepared {
    pub(super) admin: SocketAddr,
    pub(super) database: DatabaseState,
    pub(super) bus: Option<Bus>,
}

/// What the start has found of the database.
pub(super) enum DatabaseState {
    /// None is configured or needed.
    Unused,
    /// With how the server was started.
    Checked(Box<Checked>, Mode),
    /// It is not `required`, so the server starts without it.
    Unreachable,
}

struct Startup<'a> {
    settings: &'a Settings,
    access: &'a Access,
    mode: Mode,
    status: &'a Arc<Status>,
    registry: &'a Arc<Mutex<Registry>>,
    waiting: Option<Waiting>,
}

/// What lets probes, `tidings doctor` and `--take-over` find a server that waits.
struct Waiting {
    admin: SocketAddr,
    _data_lock: Box<dyn Lock>,
}

/// Checks the declarations first, so that an invalid query does not stop the running server.
pub(super) async fn prepare(
    settings: &Settings,
    access: &Access,
    mode: Mode,
    status: &Arc<Status>,
    registry: &Arc<Mutex<Registry>>,
) -> anyhow::Result<Prepared> {
    let mut startup = Startup {
        settings,
        access,
        mode,
        status,
        registry,
        waiting: None,
    };
    let take_over = mode == Mode::TakeOver;
    let plan = || Checked::plan(settings, move |problem| take_over || problem.is_fatal);
    let planned = match mode == Mode::Service && !settings.database_required {
        true => Box::pin(plan()).await,
        false => startup.reach("database", plan).await,
    };
    let database = match planned {
        Ok(None) => DatabaseState::Unused,
        Ok(Some(checked)) => DatabaseState::Checked(checked.into(), mode),
        Err(error) if startup.can_outlast(&error) => DatabaseState::Unreachable,
        Err(error) => return Err(error),
    };
    let bus = startup
        .reach("bus", || crate::nats_sync::connect(settings))
        .await?;
    let probe = || super::bucket::probe(settings);
    startup.reach("documents", probe).await?;
    // This releases the lock, which the document store takes for itself.
    let admin = startup.waiting.take().map(|waiting| waiting.admin);
    create_data_dir(settings)?;
    if take_over {
        // The running server must not be stopped for one that cannot start.
        tokio::task::block_in_place(|| check_files(settings, access))?;
        make_free(settings).await?;
    }
    tokio::task::block_in_place(|| rollback::detect(settings))?;
    Ok(Prepared {
        admin: admin.map_or_else(|| start_admin(settings, status, registry), Ok)?,
        database,
        bus,
    })
}

impl Startup<'_> {
    /// Repeats `connect` during an outage, which `/readyz` reports as the problem of `component`.
    async fn reach<T, F: Future<Output = anyhow::Result<T>>>(
        &mut self,
        component: &'static str,
        connect: impl Fn() -> F,
    ) -> anyhow::Result<T> {
        let mut failures = 0_u64;
        loop {
            let cause = match Box::pin(connect()).await {
                Err(error) if self.can_outlast(&error) => outcome::told(&error),
                result => {
                    self.status.wait_for(component, None);
                    return result;
                }
            };
            self.status.wait_for(component, Some(cause.clone()));
            let admin = self.start_waiting()?;
            if failures.is_multiple_of(ATTEMPTS_PER_WARNING) {
                tracing::warn!(component, %admin, "waiting to start: {cause}");
            }
            failures += 1;
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// True if `error` is an outage, and does not end the start.
    fn can_outlast(&self, error: &anyhow::Error) -> bool {
        self.mode == Mode::Service && is_outage(error, self.settings)
    }

    /// Returns the address of the admin listener.
    fn start_waiting(&mut self) -> anyhow::Result<SocketAddr> {
        if let Some(waiting) = &self.waiting {
            return Ok(waiting.admin);
        }
        check_files(self.settings, self.access)?;
        create_data_dir(self.settings)?;
        let waiting = Waiting {
            admin: start_admin(self.settings, self.status, self.registry)?,
            _data_lock: documents::lock(self.settings)?,
        };
        Ok(self.waiting.insert(waiting).admin)
    }
}

fn is_outage(error: &anyhow::Error, settings: &Settings) -> bool {
    if let Some(database::Error::Unavailable(_)) = error.downcast_ref() {
        // SQLite reports a damaged file in this way.
        return !matches!(settings.database(), Ok(DatabaseUrl::Sqlite(_)));
    }
    let bucket_error = error.downcast_ref();
    matches!(error.downcast_ref(), Some(bus::Error::Unavailable(_)))
        || bucket_error.is_some_and(bucket::Error::is_outage)
}

fn create_data_dir(settings: &Settings) -> anyhow::Result<()> {
    ::documents::check_ancestors(&settings.data)?;
    backup::check_no_restore(settings)?;
    settings.create_private_dir()?;
    Ok(())
}
