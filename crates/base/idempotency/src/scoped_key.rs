//! An idempotency key from a header or a frame, scoped to the caller.
//!
//! Releases up to `448cdbb` gave some callers a shared scope, and the keys that they stored must
//! still prevent a second write:
//!
//! ```text
//! JWT                          owner                  former owner
//! {"sub": "1"}                 subject 1              the same
//! {"sub": 1}                   subject 1              empty, like an anonymous caller's
//! {"sub": "1", "tenant": "a"}  tenant 1 a subject 1   subject 1
//! ```
//!
//! A request is therefore also a retry if the former owner has stored the same key for the same
//! request. A different request there may be another caller's, so it is no conflict.

use auth::{Claims, Identity};
use source::{Access, Principal};

use crate::{Digest, key_digest};

/// The longest key, not counting double quotes around it. They make any key opaque to the event
/// log, which otherwise reads `payment:1001` as a client and its sequence number. They remain part
/// of the key, as they are in the keys that earlier releases stored.
pub const KEY_LEN_MAX: usize = 255;

/// A key that a caller has sent.
#[derive(Debug)]
pub struct ScopedKey {
    /// The key as it was sent.
    pub text: String,
    /// The caller's capability token, or else their identity.
    pub owner: String,
    /// `None` if it equals `owner`.
    pub former_owner: Option<String>,
}

impl ScopedKey {
    /// Scopes `text` to `principal`, whose claims `identify` reads. Returns `None` unless `text` is
    /// 1 to [`KEY_LEN_MAX`] printable ASCII characters without spaces.
    pub fn new(
        text: &str,
        principal: &Principal,
        access: &Access,
        identify: fn(&Claims) -> Identity,
    ) -> Option<Self> {
        if !is_valid(text) {
            return None;
        }
        let (owner, former_owner) = match access.grants.key_owner(&principal.caller, access.now) {
            Some(label) => (format!("token {label}"), None),
            None => {
                let identity = identify(&principal.claims);
                let had_subject = principal.claims.subject().is_some() || principal.login.is_some();
                let former = Identity {
                    subject: identity.subject.clone().filter(|_| had_subject),
                    tenant: None,
                };
                let former_owner = (former != identity).then(|| former.to_string());
                (identity.to_string(), former_owner)
            }
        };
        Some(Self {
            text: text.to_owned(),
            owner,
            former_owner,
        })
    }

    /// Identifies the key among those of all callers.
    pub fn digest(&self) -> Digest {
        key_digest(&self.owner, &self.text)
    }

    /// The digest under which an earlier release stored the key, if that differs.
    pub fn former_digest(&self) -> Option<Digest> {
        let owner = self.former_owner.as_ref()?;
        Some(key_digest(owner, &self.text))
    }
}

fn is_valid(text: &str) -> bool {
    let unquoted = text
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'));
    let fits = unquoted.unwrap_or(text).len() <= KEY_LEN_MAX;
    fits && !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
}
