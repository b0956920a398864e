//! A bounded set of connections. A statement that is abandoned is also stopped on the server.

use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use database::Error;
use mutex::lock;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::connection::{Connection, Connector, State};

/// A connection that has been idle for longer is tested first, since `wait_timeout` or a proxy may
/// have closed it.
const TRUSTED_IDLE_TIME: Duration = Duration::from_secs(5);

/// A row can be this large, however low the limit for results is.
const PACKET_BYTES_MIN: usize = 16 << 20;

pub(crate) struct Pool {
    pub(crate) connector: Arc<Connector>,
    permits: Arc<Semaphore>,
    /// Each with the time of its last use.
    idle: Mutex<Vec<(Connection, Instant)>>,
}

/// Returns its connection to the pool when it is dropped, unless that is still in use.
pub(crate) struct Lease<'a> {
    pool: &'a Pool,
    held: Option<(Connection, OwnedSemaphorePermit)>,
}

impl Pool {
    pub(crate) fn new(connector: Arc<Connector>, size: usize) -> Self {
        Self {
            connector,
            permits: Arc::new(Semaphore::new(size)),
            idle: Mutex::default(),
        }
    }

    pub(crate) async fn lease(&self) -> Result<Lease<'_>, Error> {
        let options = self.connector.options;
        let permit = timeout(options.timeout, self.permits.clone().acquire_owned()).await;
        let permit = permit.ok().and_then(Result::ok).ok_or_else(|| {
            Error::Unavailable("every connection is busy; raise `database.connections`".into())
        })?;
        let connection = match self.take_idle().await {
            Some(connection) => connection,
            None => {
                let packet_bytes_max = options.result_bytes.max(PACKET_BYTES_MIN);
                Box::pin(self.connector.connect(packet_bytes_max)).await?
            }
        };
        Ok(Lease {
            pool: self,
            held: Some((connection, permit)),
        })
    }

    /// Closes the idle connections.
    pub(crate) fn clear(&self) {
        let idle = std::mem::take(&mut *lock(&self.idle));
        if let Ok(runtime) = Handle::try_current() {
            for (connection, _) in idle {
                runtime.spawn(connection.close());
            }
        }
    }

    async fn take_idle(&self) -> Option<Connection> {
        let (mut connection, used_at) = lock(&self.idle).pop()?;
        if used_at.elapsed() > TRUSTED_IDLE_TIME && connection.execute("do 0").await.is_err() {
            self.clear();
            return None;
        }
        Some(connection)
    }
}

impl Deref for Lease<'_> {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.held.as_ref().expect("only `drop` takes it").0
    }
}

impl DerefMut for Lease<'_> {
    fn deref_mut(&mut self) -> &mut Connection {
        &mut self.held.as_mut().expect("only `drop` takes it").0
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        let Some((connection, permit)) = self.held.take() else {
            return;
        };
        match (connection.state, connection.is_in_transaction) {
            (State::Idle, false) => lock(&self.pool.idle).push((connection, Instant::now())),
            (State::Busy, true) if let Ok(runtime) = Handle::try_current() => {
                let connector = self.pool.connector.clone();
                runtime.spawn(async move {
                    // If this fails, the server's own time limit stops the statement.
                    drop(Box::pin(kill_query(&connector, connection)).await);
                    drop(permit);
                });
            }
            // What has broken it, such as a restart, has probably broken the others too.
            (State::Broken, _) => self.pool.clear(),
            (State::Idle | State::Busy, _) => {}
        }
    }
}

/// Closing a connection does not stop its statement, which would keep its locks.
async fn kill_query(connector: &Connector, busy: Connection) -> Result<(), Error> {
    let mut other = connector.connect_with_defaults(PACKET_BYTES_MIN).await?;
    // On another server, that number would be someone else's connection.
    if other.server == busy.server {
        other.execute(&format!("kill query {}", busy.id())).await?;
    }
    other.close().await;
    Ok(())
}
