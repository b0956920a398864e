//! Writes under an idempotency key, and their recovery after a crash.
//!
//! The intent and the digest are stored, so every byte of both belongs to format 1 of the
//! idempotency records. They must not follow changes to type names or error messages.

use auth::Caller;
use idempotency::{Begun, Digest, Keys, Owner, Recovery, StoredResponse};
use jiff::Timestamp;
use serde_json::{Value, json};
use wire::{ContentHash, DocPath};

use super::{Action, ETags, InvalidETag, Result, Service, ServiceError, WriteRequest};
use crate::replica::Submission;
use crate::{Outcome, ReadError, Which, WriteError, Written};

/// How many versions recovery examines. An interrupted write is among the most recent.
const RECOVERY_VERSIONS_MAX: u64 = 1_000;

/// The verb in the intent of a move.
const MOVE: &str = "move";

impl Service {
    /// Applies `request` at most once per `key`. Returns the response and whether it is a replay.
    ///
    /// Successes and permanent rejections are rendered and stored. Other errors are returned.
    pub fn write_once(
        &self,
        caller: &Caller,
        request: &WriteRequest,
        keys: &Keys,
        key: Digest,
        render: impl FnOnce(Result<Written>) -> StoredResponse,
    ) -> Result<(StoredResponse, bool)> {
        self.authorize(caller, auth::Operation::Publish, &request.path)?;
        let owner = Owner::of(caller);
        if let Some(sequencer) = self.store.sequencer() {
            // A shared store commits the key together with the write, so `keys` is not used.
            let key = Some((key, digest(request), owner));
            let reply = self.with_target(caller, &request.path, |target| {
                let reply = sequencer.submit(Submission::new(request, &target, key)?);
                match reply.result {
                    Err(error @ ServiceError::Write(WriteError::OtherSpelling { .. })) => {
                        Err(error)
                    }
                    _ => Ok(reply),
                }
            })?;
            return match reply.result {
                Err(error) if is_transient(&error) => Err(error),
                result => Ok((render(result), reply.is_replay)),
            };
        }
        let intent = self.intent(request);
        let reservation =
            match keys.begin((key, owner), digest(request), intent, Timestamp::now())? {
                Begun::Fresh(reservation) => reservation,
                Begun::Repeat(response) => return Ok(((*response).clone(), true)),
            };
        match self.write(caller, request) {
            // After a failed sync the outcome is unknown, so the key stays reserved for recovery.
            Err(error @ ServiceError::Write(WriteError::Poisoned(_))) => Err(error),
            Err(error) if is_transient(&error) => {
                reservation.release();
                Err(error)
            }
            result => {
                let response = render(result);
                reservation.complete(response.clone());
                Ok((response, false))
            }
        }
    }

    /// Calls `run`, which moves a document and returns its new path, unless a move with `key` has
    /// finished. Returns the response and whether it is a replay. `key` must depend on the request.
    ///
    /// A move takes several writes, and repeating an interrupted one finishes it. So the key counts
    /// only once the move is complete. A shared store keeps the new document's version instead of
    /// the response, and `render` makes one from that.
    pub fn move_once(
        &self,
        caller: &Caller,
        keys: &Keys,
        key: Digest,
        run: impl FnOnce() -> Result<(DocPath, StoredResponse)>,
        render: impl FnOnce(Written) -> StoredResponse,
    ) -> Result<(StoredResponse, bool)> {
        let owner = Owner::of(caller);
        if let Some(sequencer) = self.store.sequencer() {
            match sequencer.submit(Submission::find_key(key, owner)).result {
                Err(ServiceError::Read(ReadError::NotFound)) => {}
                found => return Ok((render(found?), true)),
            }
            let (path, response) = run()?;
            sequencer
                .submit(Submission::store_key(key, owner, path))
                .result?;
            return Ok((response, false));
        }
        let reservation =
            match keys.begin((key, owner), key, json!({ "verb": MOVE }), Timestamp::now())? {
                Begun::Fresh(reservation) => reservation,
                Begun::Repeat(response) => return Ok(((*response).clone(), true)),
            };
        match run() {
            Ok((_, response)) => {
                reservation.complete(response.clone());
                Ok((response, false))
            }
            Err(error) => {
                reservation.release();
                Err(error)
            }
        }
    }

    /// Determines whether an interrupted write was applied, for [`Keys::open`].
    ///
    /// Returns `None` if that cannot be decided: retention removed the versions, or the archived
    /// state could have been changed back.
    pub fn recover(
        &self,
        intent: &Value,
        render: impl Fn(&DocPath, &Written) -> StoredResponse,
    ) -> Option<Recovery> {
        if intent["verb"] == MOVE {
            return Some(Recovery::NotApplied);
        }
        let requested = DocPath::parse(intent["path"].as_str()?).ok()?;
        let path = self.store.spelling(&requested);
        let (verb, before) = (intent["verb"].as_str()?, intent["before"].as_u64()?);
        let current = match self.store.current(&path) {
            Err(ReadError::NotFound) if before == 0 || verb == "publish" => {
                let has_no_newer = self.store.last_number(&path) <= before;
                return has_no_newer.then_some(Recovery::NotApplied);
            }
            result => result.ok()?,
        };
        let fetch = |version| self.store.fetch(&path, Which::Version(version)).ok();
        let applied = |outcome, version| {
            let info = fetch(version)?.info;
            let written = Written {
                outcome,
                version,
                modified: info.modified,
                hash: info.content_hash,
                cursor: self.feed().head(),
            };
            Some(Recovery::Applied(render(&requested, &written)))
        };
        let newer = current.version.saturating_sub(before);
        match verb {
            "archive" if current.archived => applied(Outcome::Archived, current.version),
            "unarchive" if !current.archived => applied(Outcome::Unarchived, current.version),
            "append" | "publish" if newer <= RECOVERY_VERSIONS_MAX => {
                let hash = ContentHash::parse(intent["hash"].as_str()?).ok()?;
                for version in before + 1..=current.version {
                    let body = fetch(version)?.body;
                    let sent = match verb {
                        "append" if version == 1 => None,
                        "append" => appended(&body, &fetch(version - 1)?.body),
                        _ => Some(&*body),
                    };
                    if sent.map(ContentHash::of) == Some(hash) {
                        return applied(Outcome::Created, version);
                    }
                }
                Some(Recovery::NotApplied)
            }
            _ => None,
        }
    }

    /// Describes a write, before it starts, for [`Self::recover`].
    pub(super) fn intent(&self, request: &WriteRequest) -> Value {
        let has_body = matches!(request.action, Action::Append | Action::Publish);
        json!({
            "before": self.store.last_number(&self.store.spelling(&request.path)),
            "hash": has_body.then(|| ContentHash::of(&request.body)),
            "path": request.path.as_str(),
            "verb": encode_action(request.action),
        })
    }
}

fn is_transient(error: &ServiceError) -> bool {
    use WriteError::{Closed, NotPermitted, Storage, Unavailable, Unconfirmed};
    match error {
        ServiceError::InvalidETag(_) | ServiceError::Precondition(_) => false,
        ServiceError::Write(error) => {
            matches!(
                error,
                Closed | NotPermitted | Storage(_) | Unavailable(_) | Unconfirmed(_)
            )
        }
        _ => true,
    }
}

/// Returns what `body` adds to `base`, without the line feed that an append inserts.
fn appended<'a>(body: &'a [u8], base: &[u8]) -> Option<&'a [u8]> {
    match body.strip_prefix(base)? {
        [b'\n', rest @ ..] if !base.ends_with(b"\n") => Some(rest),
        rest => Some(rest),
    }
}

/// Hashes the whole request, to detect the reuse of a key for a different one.
fn digest(request: &WriteRequest) -> Digest {
    let precondition = format!(
        "Conditions {{ expect: {}, matches: {}, none_matches: {} }}",
        encode_option(request.precondition.version),
        encode_option(request.precondition.if_match.as_ref().map(encode_tags)),
        encode_option(request.precondition.if_none_match.as_ref().map(encode_tags)),
    );
    let mut bytes = Vec::new();
    let mut add = |part: &[u8]| {
        bytes.extend_from_slice(&(part.len() as u64).to_le_bytes());
        bytes.extend_from_slice(part);
    };
    add(encode_action(request.action).as_bytes());
    add(request.path.as_str().as_bytes());
    add(precondition.as_bytes());
    for (key, value) in &request.metadata {
        add(key.as_bytes());
        add(value.as_bytes());
    }
    add(ContentHash::of(&request.body).as_bytes());
    Digest::of(&bytes)
}

const fn encode_action(action: Action) -> &'static str {
    match action {
        Action::Append => "append",
        Action::Archive => "archive",
        Action::Publish => "publish",
        Action::Unarchive => "unarchive",
    }
}

fn encode_tags(tags: &ETags) -> String {
    let ETags::List(hashes, invalid) = tags else {
        return "Any".to_owned();
    };
    let hashes = Vec::from_iter(hashes.iter().map(ToString::to_string)).join(", ");
    let invalid = encode_option(invalid.map(|tag| match tag {
        InvalidETag::Malformed => {
            "\"a tag is not the content hash of a body in quotes; send the ETag as it came\""
        }
        InvalidETag::Weak => "\"a weak tag never matches; send the ETag as it came\"",
    }));
    format!("Listed {{ hashes: [{hashes}], odd: {invalid} }}")
}

fn encode_option(value: Option<impl std::fmt::Display>) -> String {
    value.map_or_else(|| "None".to_owned(), |value| format!("Some({value})"))
}
