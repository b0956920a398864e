//! The connections to the upstream server.

use std::time::Duration;

use client::{Client, Watch, WatchError};
use documents::relay::{self, Call, Principal, Reply, Request, Response, Status, SyncOptions};
use wire::{ContentHash, Cursor, DocPath, DocumentScope, Verb, attachment};

use crate::Config;

/// The most relays in a chain. Each adds latency, so a longer one is probably a mistake.
pub const CHAIN_LEN_MAX: usize = 8;

/// The time for one attempt of a status request. After it, a dead connection is replaced.
const SYNC_TIMEOUT: Duration = Duration::from_secs(3);

/// The time for one attempt of a read, which may carry a megabyte.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The time for all attempts of a request; below the 10 s for which clients wait.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(9);

/// Why a relay cannot follow its upstream server.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The origin has no access control, and other machines can connect to the relay.
    #[error(
        "the origin is in dev mode, so the relay must listen on loopback addresses; to serve \
         other machines, start the origin without --dev, and run `tidings token add --relay` there"
    )]
    DevExposed,
    /// The relay is its own upstream.
    #[error("relay loop: the upstream server follows this relay; point one of them at the origin")]
    Loop,
    /// The token is missing, invalid or not a relay token.
    #[error(
        "the upstream server requires a valid relay token; create one on the origin with `tidings \
         token add --relay`, and pass it in `--token` (`relay.token`)"
    )]
    Token,
    /// The chain exceeds [`CHAIN_LEN_MAX`].
    #[error("more than {CHAIN_LEN_MAX} relays in a chain; choose an upstream closer to the origin")]
    TooDeep,
    /// A request failed, and may succeed later.
    #[error("{0}")]
    Transient(String),
    /// The upstream server does not implement the relay protocol.
    #[error("the upstream server does not support this relay ({0}); run the same version on both")]
    Unsupported(String),
    /// The upstream server has ended its subscriptions.
    #[error("the upstream server cannot reach its own storage or upstream; check its /readyz")]
    UpstreamOutage,
}

impl From<client::Error> for Error {
    fn from(error: client::Error) -> Self {
        use wire::Status::{BadRequest, NotFound, NotPermitted, Unauthorized};
        match error.status() {
            Some(NotPermitted | Unauthorized) => Self::Token,
            Some(BadRequest | NotFound) => Self::Unsupported(error.to_string()),
            _ => Self::Transient(error.to_string()),
        }
    }
}

impl From<WatchError> for Error {
    fn from(error: WatchError) -> Self {
        Self::Transient(error.to_string())
    }
}

/// Clients of the upstream server. Reads have their own connection, so they cannot delay changes.
/// So have attachments, which would delay reads.
#[derive(Clone, Debug)]
pub(crate) struct Upstream {
    attachments: Client,
    changes: Client,
    reads: Client,
}

impl Upstream {
    pub(crate) fn new(config: &Config) -> Self {
        let mut builder = Client::builder(config.upstream.clone()).trust(config.trust.clone());
        if let Some(token) = &config.token {
            builder = builder.token(token);
        }
        Self {
            attachments: builder.clone().patience(REQUEST_TIMEOUT).build(),
            changes: builder.clone().patience(SYNC_TIMEOUT).build(),
            reads: builder.patience(READ_TIMEOUT).build(),
        }
    }

    /// Watches every document after `since`.
    pub(crate) async fn watch(&self, since: &Cursor) -> Result<Watch, Error> {
        let scope = DocumentScope {
            path: DocPath::root(),
            subtree: true,
        };
        Ok(self.changes.watch(&scope, Some(since)).await?)
    }

    /// Returns the server's status and the hash of its permissions.
    pub(crate) async fn sync(&self, options: SyncOptions) -> Result<(Status, ContentHash), Error> {
        let request = Request {
            after: None,
            principal: Principal::Relay,
            call: Call::Sync(options),
        };
        let response = send(&self.changes, &request).await?;
        match response.reply {
            Reply::Sync(status) => Ok((status, response.permissions)),
            _ => Err(Error::Unsupported("unexpected reply".to_owned())),
        }
    }

    pub(crate) async fn read(&self, request: &Request) -> Result<Response, Error> {
        if reads_attachment(request) {
            return send(&self.attachments, request).await;
        }
        send(&self.reads, request).await
    }

    pub(crate) async fn close(&self) {
        tokio::join!(
            self.attachments.close(),
            self.changes.close(),
            self.reads.close()
        );
    }
}

fn reads_attachment(request: &Request) -> bool {
    matches!(&request.call, Call::Read(path, _) if attachment::is_attachment(path.name()))
}

async fn send(client: &Client, request: &Request) -> Result<Response, Error> {
    let mut message = wire::Request::new(Verb::Fetch, relay::PATH)
        .with(relay::VERSION_KEY, relay::VERSION)
        .with_body(serde_json::to_vec(request).expect("all keys are strings"));
    if reads_attachment(request) {
        message.metadata.set(attachment::KEY, "true");
    }
    let response = tokio::time::timeout(REQUEST_TIMEOUT, client.send_read(message)).await;
    let response = response.map_err(|_| {
        let (server, seconds) = (client.server(), REQUEST_TIMEOUT.as_secs());
        Error::Transient(format!(
            "no response from {server} (UDP) within {seconds} s"
        ))
    })??;
    Response::decode(&response.body).map_err(|error| Error::Unsupported(error.to_string()))
}
