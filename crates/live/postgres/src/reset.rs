//! Lets a developer drop the database under a running server.
//!
//! `DROP DATABASE` locks the database, and then fails at once if a slot is active, even with
//! `FORCE`. So one connection holds the weakest lock on the database, which makes it wait first:
//!
//! ```text
//! DROP DATABASE   waits for our lock; new connections wait behind it
//! we              see that, end the stream and close our other connections
//! we              see that the slot is gone, and release the lock
//! DROP DATABASE   succeeds; we reconnect as after any outage
//! ```
//!
//! Renaming the database, and copying it as a template, work likewise. The lock needs a transaction
//! that stays open, so this is not for production. That transaction has no ID, no snapshot and no
//! lock on a relation, so it holds back neither vacuum nor DDL.

use std::sync::Mutex;
use std::time::Duration;

use database::Error;
use mutex::lock;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::client::address::Address;
use crate::client::connection::Connection;
use crate::client::hosts::connect;
use crate::failure::Failure;
use crate::text::Fields;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const RECONNECT_PAUSE: Duration = Duration::from_secs(2);

/// Postgres drops a temporary slot within milliseconds, unless it is another server's.
const SLOT_WAIT: Duration = Duration::from_secs(3);
const SLOT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Resolving an object's name locks it until the transaction ends, and needs no privilege.
const LOCK: &str = "begin isolation level read committed, read only;
    select objid from pg_get_object_address('database', array[current_database()::text], '{}')";

/// Holds the lock from the start of a stream until the server disconnects.
#[derive(Default)]
pub(crate) struct ResetWatch {
    /// True once another session needs the database. The task ends when this is dropped.
    is_requested: Mutex<Option<watch::Receiver<bool>>>,
}

impl ResetWatch {
    /// Completes when the caller must close its connections. Cancel safe.
    pub(crate) async fn requested(&self, address: &Address) -> Error {
        let start = || {
            let (sender, receiver) = watch::channel(false);
            tokio::spawn(give_way(address.clone(), sender));
            receiver
        };
        let mut receiver = lock(&self.is_requested).get_or_insert_with(start).clone();
        let _ = receiver.wait_for(|is_requested| *is_requested).await;
        Error::Unavailable("another session is dropping, renaming or copying the database".into())
    }

    pub(crate) fn stop(&self) {
        lock(&self.is_requested).take();
    }
}

async fn give_way(address: Address, is_requested: watch::Sender<bool>) {
    let wait = async {
        loop {
            match wait_for_request(&address).await {
                Ok(locked) => return locked,
                Err(Failure { error, .. }) => tracing::debug!(%error, "cannot lock the database"),
            }
            sleep(RECONNECT_PAUSE).await;
        }
    };
    let (mut connection, oid) = tokio::select! {
        locked = wait => locked,
        () = is_requested.closed() => return,
    };
    is_requested.send_replace(true);
    let slots = format!("select from pg_get_replication_slots() where datoid = {oid} and active");
    let released = async {
        while has_rows(&mut connection, &slots).await.unwrap_or(false) {
            sleep(SLOT_POLL_INTERVAL).await;
        }
    };
    let _ = timeout(SLOT_WAIT, released).await;
}

/// Returns the connection that holds the lock, and the OID of the database.
async fn wait_for_request(address: &Address) -> Result<(Connection, u32), Failure> {
    let mut connection = connect(address, &[]).await?;
    let mut backend = connection
        .script("select pg_backend_pid()", usize::MAX)
        .await?;
    if backend.pop_row()?.int(0) != u64::from(connection.announced_pid) {
        // A pooler's own connections would prevent the reset.
        drop(connection);
        return std::future::pending().await;
    }
    let oid = connection.script(LOCK, usize::MAX).await?.pop_row()?.oid(0);
    // Reading a view would lock it for the rest of the transaction. 1262 is `pg_database`.
    let requests = format!(
        "select from pg_lock_status() where locktype = 'object' and classid = 1262
            and objid = {oid} and mode in ('ShareLock', 'AccessExclusiveLock')"
    );
    while !has_rows(&mut connection, &requests).await? {
        sleep(POLL_INTERVAL).await;
    }
    Ok((connection, oid))
}

/// Uses the simple protocol, because a portal would keep its snapshot until the next statement.
async fn has_rows(connection: &mut Connection, sql: &str) -> Result<bool, Failure> {
    Ok(!connection.script(sql, usize::MAX).await?.pop().is_empty())
}
