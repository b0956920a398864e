//! One file of an import on its way to the server.

use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use client::{Client, Draft, Entry, Error, Refusal, Which};
use wire::attachment::is_attachment;
use wire::{ContentHash, DocPath, Metadata, Status, limits};

use super::Item;
use crate::failure::Failure;
use crate::source;

/// Between two tries of a file that the server took for one too many. The client has waited
/// for seconds by then.
const RATE_PAUSE: Duration = Duration::from_secs(1);

/// After so many tries an import gives up: the server isn't busy with it, but with others.
const RATE_TRIES_MAX: u32 = 60;

/// The reason for skipping a large attachment.
pub(super) const TOO_LARGE: &str = "skipped, because it exceeds the limit of 16 MiB";
const _: () = assert!(limits::ATTACHMENT_LEN_MAX == 16 << 20);

/// What became of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Archived,
    Created,
    Refused(String),
    /// Not imported for this reason, which does not fail the import.
    Skipped(String),
    Unchanged,
    Updated,
    /// The document was written to its file.
    Written,
}

impl Outcome {
    /// The outcome for a file that can never be published. Only a note fails the import.
    pub(super) fn rejected(name: &str, reason: String) -> Self {
        if is_attachment(name) {
            Self::Skipped(format!("skipped: {reason}"))
        } else {
            Self::Refused(reason)
        }
    }
}

/// Publishes one file, given what the server has in its place. An error ends the import; what
/// concerns this file alone is an outcome.
pub(super) async fn place(
    client: &Client,
    item: &Item,
    body: Bytes,
    known: Option<&Entry>,
    update: bool,
) -> Result<Outcome, Failure> {
    let hash = ContentHash::of(&body);
    let mut draft = Draft {
        body,
        expected: Some(0),
        metadata: Metadata::new(),
    };
    match known {
        Some(known) if known.is_archived => return Ok(Outcome::Refused(archived(item))),
        Some(known) if known.content_hash == Some(hash) => return Ok(Outcome::Unchanged),
        // A conflict for certain; what is there decides.
        Some(known) if !known.is_directory => {
            return over_existing(client, item, draft, hash, update).await;
        }
        _ => {}
    }
    match publish(client, item, &draft).await {
        Ok(true) => Ok(Outcome::Created),
        Ok(false) => Ok(Outcome::Unchanged),
        // Somebody else was faster, or the server doesn't list what it has.
        Err(Error::Conflict { .. }) => {
            draft.expected = None;
            over_existing(client, item, draft, hash, update).await
        }
        Err(error) => refused(item, error),
    }
}

async fn over_existing(
    client: &Client,
    item: &Item,
    mut draft: Draft,
    hash: ContentHash,
    update: bool,
) -> Result<Outcome, Failure> {
    let existing = match client.fetch(&item.path, Which::Current).await {
        Ok(existing) => existing,
        Err(error) => return refused(item, error),
    };
    if existing.content_hash == hash {
        return Ok(Outcome::Unchanged);
    }
    if !update {
        let version = existing.version.unwrap_or_default();
        return Ok(Outcome::Refused(format!(
            "the document exists with different content (version {version}); --update replaces it"
        )));
    }
    draft.expected = existing.version;
    // What was said of the document is kept: a file has nothing to say.
    draft.metadata = existing.metadata;
    match publish(client, item, &draft).await {
        Ok(_) => Ok(Outcome::Updated),
        Err(error) => refused(item, error),
    }
}

/// Publishes, and waits while the server has too much to do. True if a version was made.
async fn publish(client: &Client, item: &Item, draft: &Draft) -> Result<bool, Error> {
    let mut tries = 1;
    loop {
        match client.publish(&item.path, draft).await {
            Err(error) if error.status() == Some(Status::RateLimited) && tries < RATE_TRIES_MAX => {
                tries += 1;
                tokio::time::sleep(RATE_PAUSE).await;
            }
            written => return written.map(|written| written.created),
        }
    }
}

/// Sorts a refusal of this file from an error that every file would meet.
fn refused(item: &Item, error: Error) -> Result<Outcome, Failure> {
    match error {
        Error::Refused(Refusal {
            status: Status::Archived,
            ..
        }) => Ok(Outcome::Refused(archived(item))),
        Error::Refused(ref refusal)
            if !matches!(refusal.status, Status::Unauthorized | Status::RateLimited) =>
        {
            Ok(refusal_of(&item.path, &error))
        }
        Error::Conflict { .. } | Error::Request(_) | Error::UnknownOutcome { .. } => {
            Ok(Outcome::Refused(error.to_string()))
        }
        error => Err(error.into()),
    }
}

/// The outcome for a file that the server refused, with a remedy for a path collision.
pub(super) fn refusal_of(path: &DocPath, error: &Error) -> Outcome {
    let mut reason = error.to_string();
    // A token that takes only Markdown still imports the notes.
    if error.status() == Some(Status::NotPermitted) || reason.contains("must end in .md") {
        return Outcome::rejected(path.name(), reason);
    }
    // Mark has no status of its own for a collision.
    if reason.contains("path collision") {
        reason +=
            "; rename the file or its directory, since even archived documents keep their paths";
    }
    Outcome::Refused(reason)
}

fn archived(item: &Item) -> String {
    let path = &item.path;
    format!(
        "the document is archived; restore it with `tidings archive --undo {path}`, \
         unless it was moved"
    )
}

/// Reads a file, or returns why it cannot be a document.
pub(super) fn read_note(file: &Path) -> Result<Vec<u8>, Outcome> {
    check_note(file, source::read_file(file))
}

/// Returns the content that was read, or why it cannot be a document.
pub(super) fn check_note(file: &Path, read: io::Result<Vec<u8>>) -> Result<Vec<u8>, Outcome> {
    let body = read.map_err(|error| Outcome::Refused(error.to_string()))?;
    if body.is_empty() {
        return Err(Outcome::Skipped(
            "skipped, because the file is empty".to_owned(),
        ));
    }
    if is_attachment(&file.to_string_lossy()) {
        if body.len() > limits::ATTACHMENT_LEN_MAX {
            return Err(Outcome::Skipped(TOO_LARGE.to_owned()));
        }
        return Ok(body);
    }
    if body.len() > limits::BODY_LEN_MAX {
        let max = limits::BODY_LEN_MAX;
        return Err(Outcome::Refused(format!(
            "the file exceeds the limit of {max} bytes"
        )));
    }
    source::check_utf8(&body).map_err(Outcome::Refused)?;
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_document_is_named_before_it_is_sent() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (body, expected) in [
            ("\u{feff}a\r\n".as_bytes(), "Ok("),
            (b"", "Skipped"),
            (b"one\r\ncaf\xe9", "0xe9 on line 2"),
            (b"\xff\xfea\0", "UTF-16"),
            (b"a\0\n\0", "-f UTF-16LE"),
            (b"\0a\0\xe9\0\n", "-f UTF-16BE"),
            (b"a stray NUL\0", "Ok("),
            (&vec![b'x'; limits::BODY_LEN_MAX + 1], "1048576"),
        ] {
            std::fs::write(&file, body).unwrap();
            let result = format!("{:?}", read_note(file.path()));
            assert!(result.contains(expected), "{result}");
        }
    }
}
