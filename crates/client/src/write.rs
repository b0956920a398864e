//! Writing documents, and finding out what became of a write whose answer was lost.
//!
//! A write is sent again only when that can't write twice. Where the server can't have begun it is
//! sent again at once. Where it may have arrived the client looks first: a write that expected
//! version N landed if N+1 has its content and metadata, and was overtaken otherwise; if there
//! is no N+1 yet it is sent again with the same expectation, which lets at most one of the two
//! through. A write without an expectation landed if the current version is the same in content and
//! metadata; if there is no document yet it is sent again as the first version. Everything else is
//! told to the caller as [`Error::UnknownOutcome`], never as a conflict and never as a success.
//!
//! Archiving creates no version, so a request that never arrived looks like one that another client
//! has undone. It is therefore not sent again, and succeeds only if the document is in that state.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use wire::{ContentHash, DocPath, Metadata, Request, Response, Status, Verb, attachment};

use crate::backoff::Backoff;
use crate::client::{Client, Tries};
use crate::document::{Document, Which};
use crate::error::{Error, Refusal, RequestError};
use crate::exchange::{AnswerError, ExchangeError};

/// How often an append without an expectation reads again after it was overtaken. Sixteen writers
/// at once rarely need ten.
const APPEND_TRIES_MAX: u32 = 64;

/// Before an overtaken append reads again; doubled each time up to the longest.
const APPEND_PAUSE: Duration = Duration::from_millis(10);
const APPEND_PAUSE_MAX: Duration = Duration::from_millis(640);

/// How often a write whose answer was lost is looked for, and the first pause after a look that
/// found nobody; doubled each time. Together they outlast a server's restart.
const LOOKS_MAX: u32 = 6;
const LOOK_PAUSE: Duration = Duration::from_millis(200);

/// The metadata of a write that the server does not store.
const UNSTORED_KEYS: [&str; 5] = [
    "auth",
    "expected-version",
    "if-modified-since",
    "if-none-match",
    "retention",
];

/// A version that is to be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Draft {
    /// The document, or what is added to it.
    pub body: Bytes,
    /// The version that must be current; 0 for none at all; absent for whatever is there.
    pub expected: Option<u64>,
    /// What is said of it: `title`, `tags`, `agent` and so on.
    pub metadata: Metadata,
}

/// A write that is done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The version that holds it.
    pub version: u64,
    /// A version was made; false if the current one said the same already.
    pub created: bool,
}

impl Client {
    /// Writes a version of a document.
    ///
    /// Cancelling leaves open whether it landed. The same is true after [`Error::UnknownOutcome`],
    /// and after no other error.
    pub async fn publish(&self, path: &DocPath, draft: &Draft) -> Result<Written, Error> {
        check_body(path, &draft.body)?;
        let result = Content::Whole(ContentHash::of(&draft.body));
        self.write(Verb::Publish, path, draft, result).await
    }

    /// Adds to the end of a document, on a line of its own.
    ///
    /// Without an expected version it reads the document, and reads again when another writer was
    /// faster. Cancelling leaves open whether it landed.
    pub async fn append(&self, path: &DocPath, draft: &Draft) -> Result<Written, Error> {
        check_body(path, &draft.body)?;
        if draft.expected.is_some() {
            return self
                .write(Verb::Append, path, draft, Content::Appended)
                .await;
        }
        let mut pauses = Backoff::new(APPEND_PAUSE, APPEND_PAUSE_MAX);
        let mut tries = 1;
        // A document has a first version, or the server says that there is none.
        let mut told = 1;
        loop {
            let (version, result) = self.base_of(path, &draft.body, told).await?;
            let draft = Draft {
                expected: Some(version),
                ..draft.clone()
            };
            match self.write(Verb::Append, path, &draft, result).await {
                Err(Error::Conflict { current, .. }) if tries < APPEND_TRIES_MAX => {
                    told = current;
                    tries += 1;
                    tokio::time::sleep(pauses.pause()).await;
                }
                written => return written,
            }
        }
    }

    /// The version that an append goes on from, and what it makes. Whoever may write there but not
    /// read goes on from the version that the last conflict told.
    async fn base_of(
        &self,
        path: &DocPath,
        addition: &[u8],
        told: u64,
    ) -> Result<(u64, Content), Error> {
        match self.read_past_cache(path, Which::Current).await {
            Ok(base) => {
                let version = base.version.ok_or_else(|| directory_refusal(path))?;
                let result = Content::Whole(hash_appended(&base.body, addition));
                Ok((version, result))
            }
            Err(error) => match error.status() {
                Some(Status::NotPermitted | Status::Unauthorized) => Ok((told, Content::Appended)),
                _ => Err(error),
            },
        }
    }

    /// Takes a document out of listings; its versions stay. Gives its version.
    ///
    /// Fails with [`Error::UnknownOutcome`] if the response is lost and the document is not
    /// archived afterwards, since another client may have restored it.
    pub async fn archive(&self, path: &DocPath) -> Result<u64, Error> {
        self.shelve(Verb::Archive, path, None).await
    }

    /// Restores an archived document. Gives its version, and fails like [`archive`](Self::archive).
    pub async fn unarchive(&self, path: &DocPath) -> Result<u64, Error> {
        // A PUBLISH without a body is how the protocol says it.
        self.shelve(Verb::Publish, path, None).await
    }

    /// Like [`archive`](Self::archive), but fails with [`Error::Conflict`] unless the document is
    /// at `version`.
    pub async fn archive_at(&self, path: &DocPath, version: u64) -> Result<u64, Error> {
        self.shelve(Verb::Archive, path, Some(version)).await
    }

    /// Like [`unarchive`](Self::unarchive), with the condition of [`archive_at`](Self::archive_at).
    pub async fn unarchive_at(&self, path: &DocPath, version: u64) -> Result<u64, Error> {
        self.shelve(Verb::Publish, path, Some(version)).await
    }

    /// Archives a `version` that must never be listed again, so a repeat cannot do harm. Leaves a
    /// later version alone.
    pub(crate) async fn archive_final(&self, path: &DocPath, version: u64) -> Result<(), Error> {
        let mut request = self.request(Verb::Archive, path.as_str());
        request.metadata.set("if-version", version.to_string());
        let response = self.ask(&request).await;
        self.forget(path);
        let response = response?;
        match response.status {
            Status::Conflict | Status::Ok => Ok(()),
            _ => Err(Refusal::of(&response).into()),
        }
    }

    async fn shelve(
        &self,
        verb: Verb,
        path: &DocPath,
        expected: Option<u64>,
    ) -> Result<u64, Error> {
        let mut request = self.request(verb, path.as_str());
        if let Some(version) = expected {
            request.metadata.set("if-version", version.to_string());
        }
        let encoded = request.encode().map_err(RequestError::from)?;
        let mut tries = Tries::new();
        let answer = loop {
            let answer = self.send(&request, encoded.clone()).await;
            let may_have_arrived = answer.as_ref().is_err_and(|cause| !cause.is_unbegun());
            match tries.after(&answer).filter(|_| !may_have_arrived) {
                Some(pause) => tokio::time::sleep(pause).await,
                None => break answer,
            }
        };
        self.forget(path);
        let response = match answer {
            Ok(response) => response,
            Err(cause) if cause.is_unbegun() => return Err(self.failed(cause)),
            Err(cause) => {
                return match keep_looking(path, || self.look_at_shelf(verb, path)).await {
                    Look::Landed(version) if expected.is_none_or(|own| own == version) => {
                        Ok(version)
                    }
                    _ => Err(Error::UnknownOutcome {
                        path: path.clone(),
                        cause,
                    }),
                };
            }
        };
        match (response.status, expected) {
            (Status::Ok, _) => match self.number(&response.metadata, "version")? {
                version if expected.is_none_or(|own| own == version) => Ok(version),
                version => Err(self.lie(AnswerError::IgnoredCondition(version))),
            },
            (Status::Conflict, Some(expected)) => Err(Error::Conflict {
                path: path.clone(),
                current: self.number(&response.metadata, "server-version")?,
                expected,
            }),
            _ => Err(Refusal::of(&response).into()),
        }
    }

    /// Checks whether the document is in the state that `verb` leads to.
    async fn look_at_shelf(&self, verb: Verb, path: &DocPath) -> Result<Look, Error> {
        let is_archiving = verb == Verb::Archive;
        let version = match self.read_past_cache(path, Which::Current).await {
            Ok(document) => document.version.filter(|_| !is_archiving),
            Err(error) if is_archiving && error.status() == Some(Status::Archived) => {
                Some(self.versions(path, None).await?.current)
            }
            Err(error) => return Err(error),
        };
        Ok(version.map_or(Look::Unclear, Look::Landed))
    }

    async fn write(
        &self,
        verb: Verb,
        path: &DocPath,
        draft: &Draft,
        content: Content,
    ) -> Result<Written, Error> {
        let mut attempt = Attempt {
            client: self,
            verb,
            path,
            draft,
            content,
            expected: draft.expected,
            lost: None,
        };
        let written = attempt.run().await;
        self.forget(path);
        written
    }

    /// Drops what the cache has of a document: it is about to be wrong.
    pub(crate) fn forget(&self, path: &DocPath) {
        if let Some(cache) = self.cache() {
            cache.forget(self, path);
        }
    }

    /// Reads what the server has this moment; a cache adds nothing where a write follows.
    async fn read_past_cache(&self, path: &DocPath, which: Which) -> Result<Document, Error> {
        let conditions = crate::Conditions::default();
        match self.fetch_if(path, which, &conditions).await? {
            crate::Fetched::Document(document) => Ok(document),
            crate::Fetched::NotModified => Err(self.lie(AnswerError::Key("status"))),
        }
    }
}

/// Repeats `look` while the server is unreachable: what has lost the response may last for seconds.
async fn keep_looking<F>(path: &DocPath, look: impl Fn() -> F) -> Look
where
    F: Future<Output = Result<Look, Error>>,
{
    let mut pauses = Backoff::new(LOOK_PAUSE, LOOK_PAUSE * 16);
    for _ in 0..LOOKS_MAX {
        let error = match look().await {
            Ok(look) => return look,
            Err(error) => error,
        };
        tracing::debug!(%path, %error, "cannot verify an unacknowledged write");
        if !matches!(error, Error::Unreachable { .. }) || error.is_untrusted() {
            break;
        }
        tokio::time::sleep(pauses.pause()).await;
    }
    Look::Unclear
}

/// What version N+1 holds if the write landed.
enum Content {
    /// This, known beforehand.
    Whole(ContentHash),
    /// Version N and the draft's body after it; N is read when it is needed.
    Appended,
}

/// One write from the first send to the last look.
struct Attempt<'a> {
    client: &'a Client,
    verb: Verb,
    path: &'a DocPath,
    draft: &'a Draft,
    content: Content,
    /// The caller's expectation, or 0 once a look found no document.
    expected: Option<u64>,
    /// How the answer of an earlier send was lost; that send may have landed.
    lost: Option<ExchangeError>,
}

/// What a look at the server finds.
enum Look {
    Landed(u64),
    NotLanded,
    Overtaken { current: u64 },
    Unclear,
}

impl Attempt<'_> {
    async fn run(&mut self) -> Result<Written, Error> {
        let mut tries = Tries::new();
        loop {
            let request = self.request();
            let encoded = request.encode().map_err(RequestError::from)?;
            let answer = self.client.send(&request, encoded).await;
            let pause = tries.after(&answer);
            match (answer, pause) {
                (Ok(response), Some(pause)) if response.status == Status::RateLimited => {
                    tokio::time::sleep(pause).await;
                }
                (Ok(response), _) => return self.answered(&response).await,
                (Err(error), Some(pause)) if error.is_unbegun() => {
                    tracing::debug!(path = %self.path, %error, "write not sent");
                    tokio::time::sleep(pause).await;
                }
                (Err(error), None) if error.is_unbegun() && self.lost.is_none() => {
                    return Err(self.client.failed(error));
                }
                (Err(error), pause) => {
                    let cause = self.lost.get_or_insert(error).clone();
                    match (self.look().await, pause) {
                        (Look::Landed(version), _) => return Ok(created(version)),
                        (Look::Overtaken { current }, _) => return Err(self.overtaken(current)),
                        (Look::NotLanded, Some(pause)) => {
                            self.expected.get_or_insert(0);
                            tokio::time::sleep(pause).await;
                        }
                        (Look::NotLanded, None) | (Look::Unclear, _) => {
                            return Err(self.unknown(cause));
                        }
                    }
                }
            }
        }
    }

    async fn answered(&self, response: &Response) -> Result<Written, Error> {
        match response.status {
            Status::Created | Status::Ok => Ok(Written {
                version: self.client.number(&response.metadata, "version")?,
                created: response.status == Status::Created,
            }),
            // A send whose answer was lost may be the very one that this conflicts with.
            Status::Conflict if self.lost.is_some() => match self.look().await {
                Look::Landed(version) => Ok(created(version)),
                Look::Overtaken { current } => Err(self.overtaken(current)),
                Look::NotLanded => self.conflict(response),
                Look::Unclear => Err(self.unknown_after_all()),
            },
            Status::Conflict => self.conflict(response),
            _ => Err(Refusal::of(response).into()),
        }
    }

    fn conflict(&self, response: &Response) -> Result<Written, Error> {
        let current = self.client.number(&response.metadata, "server-version")?;
        Err(self.overtaken(current))
    }

    /// Only who expected a version can be overtaken; to anyone else the outcome is unknown.
    fn overtaken(&self, current: u64) -> Error {
        match self.draft.expected {
            Some(expected) => Error::Conflict {
                path: self.path.clone(),
                current,
                expected,
            },
            None => self.unknown_after_all(),
        }
    }

    fn unknown_after_all(&self) -> Error {
        self.unknown(self.lost.clone().unwrap_or(ExchangeError::Timeout))
    }

    fn unknown(&self, cause: ExchangeError) -> Error {
        Error::UnknownOutcome {
            path: self.path.clone(),
            cause,
        }
    }

    fn request(&self) -> Request {
        let mut request = self.client.request(self.verb, self.path.as_str());
        for (key, value) in self.draft.metadata.iter() {
            request.metadata.set(key, value);
        }
        if let Some(expected) = self.expected {
            request
                .metadata
                .set("expected-version", expected.to_string());
        }
        request.body = self.draft.body.clone();
        request
    }

    async fn look(&self) -> Look {
        let look_once = || async move {
            match self.expected {
                Some(expected) => self.look_after(expected).await,
                None => self.look_at_current().await,
            }
        };
        keep_looking(self.path, look_once).await
    }

    /// Looks for the version after the one that was expected.
    async fn look_after(&self, expected: u64) -> Result<Look, Error> {
        let next = Which::Version(expected.saturating_add(1));
        let next = match self.client.read_past_cache(self.path, next).await {
            Ok(next) => next,
            Err(error) if error.status() == Some(Status::NotFound) => {
                return self.look_for_none_after(expected).await;
            }
            Err(error) => return Err(error),
        };
        let mine = match self.content {
            Content::Whole(hash) => hash,
            Content::Appended => {
                let base = Which::Version(expected);
                let base = self.client.read_past_cache(self.path, base).await?;
                hash_appended(&base.body, &self.draft.body)
            }
        };
        let version = expected.saturating_add(1);
        // Two writers can send the same text with different metadata.
        let is_mine = next.content_hash == mine && says(&next.metadata, &self.draft.metadata);
        Ok(if is_mine {
            Look::Landed(version)
        } else {
            Look::Overtaken {
                current: next.current.unwrap_or(version),
            }
        })
    }

    /// The next version isn't there: not yet, or not any more if versions were removed.
    async fn look_for_none_after(&self, expected: u64) -> Result<Look, Error> {
        let current = self
            .client
            .read_past_cache(self.path, Which::Current)
            .await
            .map(|document| document.version);
        Ok(match current {
            Ok(Some(version)) if version <= expected => Look::NotLanded,
            Ok(_) => Look::Unclear,
            Err(error) => match error.status() {
                // An archived document refuses the write by itself.
                Some(Status::NotFound | Status::Archived) => Look::NotLanded,
                _ => return Err(error),
            },
        })
    }

    async fn look_at_current(&self) -> Result<Look, Error> {
        let current = match self.client.read_past_cache(self.path, Which::Current).await {
            Ok(current) => current,
            // No version at all: versions are never removed to the last.
            Err(error) if error.status() == Some(Status::NotFound) => return Ok(Look::NotLanded),
            Err(error) => return Err(error),
        };
        let Content::Whole(mine) = self.content else {
            return Ok(Look::Unclear);
        };
        let same = current.content_hash == mine && says(&current.metadata, &self.draft.metadata);
        Ok(match current.version {
            Some(version) if same => Look::Landed(version),
            _ => Look::Unclear,
        })
    }
}

const fn created(version: u64) -> Written {
    Written {
        version,
        created: true,
    }
}

/// True if `stored` has all that `written` says; a server takes the blanks out of tags.
fn says(stored: &Metadata, written: &Metadata) -> bool {
    fn items(text: &str) -> Vec<&str> {
        text.split(',')
            .map(str::trim)
            .filter(|item| !item.is_empty())
            .collect()
    }
    written
        .iter()
        .filter(|(key, _)| !UNSTORED_KEYS.contains(key))
        .all(|(key, value)| stored.get(key).map(items) == Some(items(value)))
}

/// The hash of `base` with `addition` after it, on a line of its own.
fn hash_appended(base: &[u8], addition: &[u8]) -> ContentHash {
    let mut whole = BytesMut::with_capacity(base.len() + addition.len() + 1);
    whole.extend_from_slice(base);
    if !base.ends_with(b"\n") {
        whole.extend_from_slice(b"\n");
    }
    whole.extend_from_slice(addition);
    ContentHash::of(&whole)
}

fn check_body(path: &DocPath, body: &[u8]) -> Result<(), RequestError> {
    let max = attachment::body_len_max(path.name());
    match body.len() {
        0 => Err(RequestError::EmptyBody),
        len if len > max => Err(RequestError::BodyTooLong { len, max }),
        _ => Ok(()),
    }
}

fn directory_refusal(path: &DocPath) -> Refusal {
    Refusal {
        status: Status::BadRequest,
        message: format!("{path} is a directory"),
    }
}
