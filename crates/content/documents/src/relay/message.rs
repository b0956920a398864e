//! The messages of the relay protocol. Unknown members are ignored.

use auth::{Caller, Snapshot};
use bytes::Bytes;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use wire::{ContentHash, Cursor, DocPath};

use crate::{
    Fetched, ListPage, ListRequest, Matches, PublisherMetadata, Resolved, VersionInfo,
    VersionsPage, VersionsRequest,
};

/// A request of a relay.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Request {
    /// The relay's position. A server that is behind it must not respond to a read.
    pub after: Option<Cursor>,
    /// Whose permissions apply.
    pub principal: Principal,
    /// The operation.
    pub call: Call,
}

/// On whose behalf a relay reads.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Principal {
    /// A client without a token.
    Anonymous,
    /// The relay, which checks the permission itself before it passes the result on.
    Relay,
    /// A client whose token has this hash.
    Token(ContentHash),
}

impl From<&Caller> for Principal {
    fn from(caller: &Caller) -> Self {
        match caller.token_hash() {
            Some(hash) => Self::Token(hash),
            None if *caller == Caller::vouched() => Self::Relay,
            None => Self::Anonymous,
        }
    }
}

impl From<Principal> for Caller {
    fn from(principal: Principal) -> Self {
        match principal {
            Principal::Anonymous => Self::anonymous(),
            Principal::Relay => Self::vouched(),
            Principal::Token(hash) => Self::with_token_hash(hash),
        }
    }
}

/// An operation of the relay protocol.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    /// Reads a version by its content hash.
    Content(ContentHash),
    /// Reads a page of a directory.
    List(DocPath, ListRequest),
    /// Searches below a directory.
    Lookup(DocPath, Query),
    /// Resolves a path, and reads the given or the current version.
    Read(DocPath, Option<u64>),
    /// Reads the server's [`Status`].
    Sync(SyncOptions),
    /// Reads a page of a document's history.
    Versions(DocPath, VersionsRequest),
}

/// What a [`Status`] includes.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct SyncOptions {
    /// The hash of the permissions that the relay already has.
    pub permissions: Option<ContentHash>,
    /// The bodies to include if they are small, or `None` if the relay serves no inline bodies.
    pub bodies: Option<Vec<ContentHash>>,
    /// True if the position must include the writes that other nodes have acknowledged.
    pub catch_up: bool,
}

/// A search, as its client wrote it.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Query {
    /// The search terms.
    pub text: String,
    /// The metadata conditions.
    pub filter: String,
    /// The maximum number of matches.
    pub limit: usize,
}

/// The response to a [`Request`].
#[derive(Debug, Deserialize, Serialize)]
pub struct Response {
    /// The hash of the permissions after the operation.
    pub permissions: ContentHash,
    /// The result.
    pub reply: Reply,
}

impl Response {
    /// Encodes one line of JSON, followed by the document's body if there is one.
    pub fn encode(&self) -> Bytes {
        let mut bytes = serde_json::to_vec(self).expect("all keys are strings");
        bytes.push(b'\n');
        if let Reply::Read(_, Ok(document)) = &self.reply {
            bytes.extend_from_slice(&document.body);
        }
        bytes.into()
    }

    /// Decodes a response, and verifies the document's body against its hash.
    pub fn decode(bytes: &[u8]) -> Result<Self, serde_json::Error> {
        let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
        let mut response: Self = serde_json::from_slice(parts.next().unwrap_or_default())?;
        if let Reply::Read(_, Ok(document)) = &mut response.reply {
            document.body = Bytes::copy_from_slice(parts.next().unwrap_or_default());
            if ContentHash::of(&document.body) != document.hash {
                return Err(serde::de::Error::custom("the body does not match its hash"));
            }
        }
        Ok(response)
    }
}

/// The result of a [`Call`].
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// A page of a directory.
    List(ListPage),
    /// The matches of a search.
    Lookup(Matches),
    /// The path does not exist, or the principal may not read it.
    NotFound,
    /// What the path refers to, and the requested version.
    Read(Resolved, Result<Document, Missing>),
    /// The server's status.
    Sync(Status),
    /// A page of a document's history.
    Versions(History),
}

/// Why a path has no document to return.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Missing {
    /// The document is archived.
    Archived,
    /// There is no such document or version.
    NotFound,
}

/// The state of an upstream server.
#[derive(Debug, Deserialize, Serialize)]
pub struct Status {
    /// Whether the server can reach its own storage.
    pub availability: Availability,
    /// The ids of the relays from this server to the origin. Empty for the origin.
    pub chain: Vec<String>,
    /// The URL of the origin, unless this server is the origin.
    pub origin: Option<String>,
    /// The oldest cursor that a watch can resume from.
    pub oldest: Cursor,
    /// The position of the newest change.
    pub newest: Cursor,
    /// The number of documents.
    pub documents: usize,
    /// The permissions, unless the relay already has them.
    pub permissions: Option<Permissions>,
    /// Some of the requested bodies.
    pub bodies: Vec<String>,
}

/// Whether a server can reach its storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Availability {
    /// It can.
    Available,
    /// It cannot, but still keeps its subscriptions.
    Interrupted,
    /// It cannot, and has ended its subscriptions.
    Unavailable,
}

/// The serialised form of a [`Snapshot`].
#[derive(Debug, Deserialize, Serialize)]
pub struct Permissions(#[serde(with = "SnapshotFields")] pub Snapshot);

#[derive(Deserialize, Serialize)]
#[serde(remote = "Snapshot")]
struct SnapshotFields {
    tokens: Option<String>,
    protected: String,
}

/// The serialised form of a [`Fetched`].
#[derive(Debug, Deserialize, Serialize)]
pub struct Document {
    path: DocPath,
    version: u64,
    hash: ContentHash,
    file_hash: ContentHash,
    modified: Time,
    metadata: PublisherMetadata,
    current: u64,
    archived: bool,
    #[serde(skip)]
    body: Bytes,
}

impl From<Fetched> for Document {
    fn from(fetched: Fetched) -> Self {
        Self {
            path: fetched.path,
            version: fetched.info.version,
            hash: fetched.info.content_hash,
            file_hash: fetched.info.file_hash,
            modified: Time(fetched.info.modified),
            metadata: (*fetched.info.metadata).clone(),
            current: fetched.current,
            archived: fetched.archived,
            body: fetched.body,
        }
    }
}

impl From<Document> for Fetched {
    fn from(document: Document) -> Self {
        Self {
            path: document.path,
            info: VersionInfo {
                version: document.version,
                content_hash: document.hash,
                file_hash: document.file_hash,
                modified: document.modified.0,
                metadata: document.metadata.into(),
            },
            current: document.current,
            archived: document.archived,
            body: document.body,
        }
    }
}

/// The serialised form of a [`VersionsPage`].
#[derive(Debug, Deserialize, Serialize)]
pub struct History {
    current: u64,
    total: u64,
    chain_valid: bool,
    archived: bool,
    versions: Vec<(u64, Time, ContentHash)>,
    complete: bool,
}

impl From<VersionsPage> for History {
    fn from(page: VersionsPage) -> Self {
        let versions = page.versions.into_iter();
        Self {
            current: page.current,
            total: page.total,
            chain_valid: page.chain_valid,
            archived: page.archived,
            versions: versions.map(|(n, at, hash)| (n, Time(at), hash)).collect(),
            complete: page.complete,
        }
    }
}

impl From<History> for VersionsPage {
    fn from(page: History) -> Self {
        let versions = page.versions.into_iter();
        Self {
            current: page.current,
            total: page.total,
            chain_valid: page.chain_valid,
            archived: page.archived,
            versions: versions.map(|(n, at, hash)| (n, at.0, hash)).collect(),
            complete: page.complete,
        }
    }
}

/// A timestamp in RFC 3339.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
struct Time(Timestamp);

impl TryFrom<String> for Time {
    type Error = jiff::Error;

    fn try_from(text: String) -> Result<Self, jiff::Error> {
        text.parse().map(Self)
    }
}

impl From<Time> for String {
    fn from(time: Time) -> Self {
        time.0.to_string()
    }
}
