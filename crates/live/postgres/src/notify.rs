//! `LISTEN` and `NOTIFY`, with the same connection parameters as the engine.
//!
//! A listening connection only reads, so it would never notice a server that vanished. After
//! `keepalives_idle` seconds of silence it repeats its `LISTEN`, and fails if there is no response
//! within `connect_timeout`.

use std::fmt;
use std::io;
use std::path::Path;
use std::time::Duration;

use database::Error;
use postgres_protocol::message::frontend;
use tokio::time::timeout;

use crate::client::address::Address;
use crate::client::connection::{Connection, Message};
use crate::client::hosts::connect;
use crate::client::tls::Tls;
use crate::failure::Failure;
use crate::reader::Reader;

/// Below the idle timeouts of firewalls and poolers.
const KEEPALIVE_SECONDS: u64 = 15;

/// The setting exists since Postgres 14.
const NO_IDLE_TIMEOUT: &str =
    "select set_config(name, '0', false) from pg_settings where name = 'idle_session_timeout'";

/// A database to listen on.
#[derive(Clone, Debug)]
pub struct Server(Address);

/// A connection that receives notifications.
pub struct Listener {
    connection: Connection,
    listen: String,
    keepalive: Duration,
    response_timeout: Duration,
}

/// One notification.
#[derive(Debug)]
pub struct Notification {
    /// The Postgres channel.
    pub channel: String,
    /// Empty if the sender gave none.
    pub payload: String,
}

impl Server {
    /// Parses a libpq connection string. The error does not quote it.
    pub fn parse(text: &str) -> Result<Self, String> {
        let parse = |text: &str| Address::parse(text, |name| std::env::var(name).ok());
        let address = parse(text).or_else(|error| {
            let escaped = escape_credentials(text).and_then(|text| parse(&text).ok());
            escaped.ok_or(error)
        })?;
        Ok(Self(address))
    }

    /// Requires a certificate that `root`, a value of `sslrootcert`, vouches for. Returns `None` if
    /// the connection string disables TLS.
    pub fn with_root(mut self, root: &str) -> Option<Self> {
        match self.0.sslmode() {
            "disable" => return None,
            "verify-ca" => {}
            _ => self.0.set("sslmode", "verify-full"),
        }
        self.0.set("sslrootcert", root);
        Some(self)
    }

    /// Sets `keepalives_idle`, unless the connection string has it.
    #[must_use]
    pub fn with_default_keepalive(mut self, seconds: &str) -> Self {
        if self.0.get("keepalives_idle").is_none_or(str::is_empty) {
            self.0.set("keepalives_idle", seconds);
        }
        self
    }

    /// Checks that the root certificate file, if there is one, can be loaded. Blocks on the disk.
    pub fn check_root(&self) -> io::Result<()> {
        match self.0.get("sslrootcert") {
            None | Some("system") => Ok(()),
            Some(path) => Tls::with_roots(Path::new(path)).map(drop),
        }
    }

    /// Connects and listens on `channels`, whose names are case-sensitive. Notifications that are
    /// sent before this returns may be lost. Cancel-safe.
    pub async fn listen(&self, channels: &[&str]) -> Result<Listener, Error> {
        let listen = |channel: &&str| format!("LISTEN {};", quote(channel));
        let listen: String = channels.iter().map(listen).collect();
        let mut connection = open(&self.0).await?;
        connection.script(NO_IDLE_TIMEOUT, usize::MAX).await?;
        connection.script(&listen, 0).await?;
        connection.timeout = Duration::MAX;
        Ok(Listener {
            connection,
            listen,
            keepalive: self.0.seconds("keepalives_idle", KEEPALIVE_SECONDS),
            response_timeout: self.0.connect_timeout(),
        })
    }

    /// Sends an empty notification from a connection named `application_name`. Cancel-safe.
    pub async fn notify(&self, channel: &str, application_name: &str) -> Result<(), Error> {
        let mut address = self.0.clone();
        address.set("application_name", application_name);
        let notify = format!("NOTIFY {}", quote(channel));
        open(&address).await?.script(&notify, 0).await?;
        Ok(())
    }
}

impl Listener {
    /// Waits for the next notification. After an error the listener is unusable. Cancel-safe.
    pub async fn receive(&mut self) -> Result<Notification, Error> {
        loop {
            let message = match timeout(self.keepalive, self.connection.receive(0)).await {
                Ok(message) => message?,
                Err(_) => self.ping().await?,
            };
            let mut body = Reader(&message.body);
            match message.tag {
                b'A' => {
                    let (_process, channel, payload) =
                        (body.u32()?, body.string()?, body.string()?);
                    return Ok(Notification { channel, payload });
                }
                b'E' => return Err(Failure::parse(body.0, 0, false).into()),
                _ => {}
            }
        }
    }

    /// Sends a statement and returns the next message, which may be a notification.
    async fn ping(&mut self) -> Result<Message, Failure> {
        frontend::query(&self.listen, &mut self.connection.output)?;
        let message = timeout(self.response_timeout, self.connection.receive(0)).await;
        message.map_err(|_| {
            let seconds = self.response_timeout.as_secs();
            Error::Unavailable(format!("Postgres did not respond within {seconds} s"))
        })?
    }
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Listener").field(&self.listen).finish()
    }
}

async fn open(address: &Address) -> Result<Connection, Failure> {
    let mut connection = connect(address, &[]).await?;
    connection.timeout = address.connect_timeout();
    Ok(connection)
}

fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Escapes the slashes before a URL's `@`, which generated passwords often contain.
fn escape_credentials(url: &str) -> Option<String> {
    let (scheme, rest) = url.split_once("://")?;
    let (credentials, rest) = rest.split_once('@')?;
    let credentials = credentials.replace('/', "%2F");
    Some(format!("{scheme}://{credentials}@{rest}"))
}
