//! Grants: the permission for one held stream, signed, so that it can stand in the stream's URL.
//!
//! A back end hands its page such a URL and is not asked again when the page opens it. The format
//! is that of m0serve, so that what is signed for it is good here too:
//!
//! ```text
//! v1.<key>.<expires>.<channel>.<session>.<signature>
//! ```
//!
//! `key` is the beginning of the key's hash, `expires` seconds since 1970, `session` a hash of the
//! session's cookie, or `-` for whoever has the URL. The signature is an HMAC-SHA256 of everything
//! before its dot.

use std::fmt;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use hmac::{Hmac, KeyInit, Mac};
use jiff::Timestamp;
use sha2::{Digest, Sha256};
use thiserror::Error;

use crate::channel::Channel;

const VERSION: &str = "v1";

/// Bytes of a key's hash that name it.
const KEY_NAME_BYTES: usize = 4;

/// Bytes of a cookie's hash that stand for it.
const SESSION_BYTES: usize = 16;

/// Stands in the place of a session where the grant is for anybody.
const ANYBODY: &str = "-";

/// A permission whose signature is right and whose time has not come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// What may be followed.
    pub channel: Channel,
    /// When the permission ends, and the stream with it.
    pub expires: Timestamp,
}

/// Why a text grants nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum GrantError {
    /// It was good.
    #[error("the grant has expired")]
    Expired,
    /// It was made for a session that the client does not show.
    #[error("the grant is for another session")]
    Session,
    /// It is no grant, or signed with none of the keys.
    #[error("the grant has an invalid signature")]
    Signature,
}

/// The keys of grants: one that signs, and maybe the one that signed before.
#[derive(Clone)]
pub struct GrantKeys {
    current: Key,
    previous: Vec<Key>,
}

#[derive(Clone)]
struct Key {
    name: String,
    mac: Hmac<Sha256>,
}

impl GrantKeys {
    /// Signs with `current`, and takes what `previous` has signed as well.
    pub fn new(current: &[u8], previous: Option<&[u8]>) -> Self {
        Self {
            current: Key::new(current),
            previous: previous.into_iter().map(Key::new).collect(),
        }
    }

    /// Also verifies grants that were signed with `key`.
    #[must_use]
    pub fn accepting(mut self, key: &[u8]) -> Self {
        self.previous.push(Key::new(key));
        self
    }

    /// A grant for `channel`, to a client that has a cookie of this value, or to whoever has it.
    pub fn sign(&self, channel: &Channel, expires: Timestamp, session: Option<&str>) -> String {
        let key = &self.current;
        let session = session.map_or_else(|| ANYBODY.to_owned(), bound);
        let expires = expires.as_second();
        let signed = format!("{VERSION}.{}.{expires}.{channel}.{session}", key.name);
        let signature = key.over(&signed).finalize().into_bytes();
        format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
    }

    /// Reads a grant that a client came with. `sessions` are the values that its cookie has.
    ///
    /// The signature is checked first: nobody learns anything of a text that was not signed here.
    pub fn verify<'a>(
        &self,
        text: &str,
        sessions: impl IntoIterator<Item = &'a str>,
        now: Timestamp,
    ) -> Result<Grant, GrantError> {
        let (signed, signature) = text.rsplit_once('.').ok_or(GrantError::Signature)?;
        let read = Fields::read(signed).ok_or(GrantError::Signature)?;
        let mut keys = std::iter::once(&self.current).chain(&self.previous);
        let key = keys.find(|key| key.name == read.key);
        let signature = BASE64_URL_SAFE_NO_PAD.decode(signature);
        let (Some(key), Ok(signature)) = (key, signature) else {
            return Err(GrantError::Signature);
        };
        let checked = key.over(signed).verify_slice(&signature);
        checked.map_err(|_| GrantError::Signature)?;
        if read.expires <= now {
            return Err(GrantError::Expired);
        }
        let is_bound = |session: &str| bound(session) == read.session;
        if read.session != ANYBODY && !sessions.into_iter().any(is_bound) {
            return Err(GrantError::Session);
        }
        Ok(Grant {
            channel: read.channel,
            expires: read.expires,
        })
    }
}

impl fmt::Debug for GrantKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GrantKeys")
            .field("current", &self.current.name)
            .finish_non_exhaustive()
    }
}

impl Key {
    fn new(secret: &[u8]) -> Self {
        let hash = Sha256::digest(secret);
        let name = hash[..KEY_NAME_BYTES].iter();
        Self {
            name: name.map(|byte| format!("{byte:02x}")).collect(),
            mac: Hmac::new_from_slice(secret).expect("a key may have any length"),
        }
    }

    fn over(&self, signed: &str) -> Hmac<Sha256> {
        self.mac.clone().chain_update(signed)
    }
}

/// What is signed, in its parts.
struct Fields<'a> {
    key: &'a str,
    expires: Timestamp,
    channel: Channel,
    session: &'a str,
}

impl<'a> Fields<'a> {
    /// A dot may stand in the name of a channel alone.
    fn read(signed: &'a str) -> Option<Self> {
        let rest = signed.strip_prefix(VERSION)?.strip_prefix('.')?;
        let (key, rest) = rest.split_once('.')?;
        let (expires, rest) = rest.split_once('.')?;
        let (channel, session) = rest.rsplit_once('.')?;
        let seconds: i64 = expires.parse().ok()?;
        Some(Self {
            key,
            expires: Timestamp::from_second(seconds.min(Timestamp::MAX.as_second())).ok()?,
            channel: Channel::new(channel).ok()?,
            session,
        })
    }
}

/// What stands in a grant for a session whose cookie has this value.
fn bound(session: &str) -> String {
    let hash = Sha256::digest(session.as_bytes());
    BASE64_URL_SAFE_NO_PAD.encode(&hash[..SESSION_BYTES])
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &[u8] = b"a key of at least thirty-two bytes";

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn a_grant_is_written_byte_for_byte_as_others_write_it() {
        let keys = GrantKeys::new(KEY, None);
        let channel = Channel::new("room:7").unwrap();
        // Made with the function of the guide.
        assert_eq!(keys.sign(&channel, at(1_800_000_000), Some("abc")), BOUND);
        assert_eq!(keys.sign(&channel, at(1_800_000_000), None), OPEN);
    }

    const BOUND: &str = "v1.45805c24.1800000000.room:7.ungWv48Bz-pBQUDeXa4iIw.\
                         mnfDu6hYpu7JbpnguU-nQOJpcxwQ7uabzSwsFsRtILo";
    const OPEN: &str =
        "v1.45805c24.1800000000.room:7.-.VACaI_hpUbtc2G5_itnfo6wicNkTZ3SmMnB7OHsf4Fw";

    #[test]
    fn the_signature_goes_before_the_time_and_the_time_before_the_session() {
        let keys = GrantKeys::new(KEY, None);
        let verify = |text: &str, session: Option<&str>, now| keys.verify(text, session, at(now));
        let granted = Grant {
            channel: Channel::new("room:7").unwrap(),
            expires: at(1_800_000_000),
        };
        assert_eq!(verify(BOUND, Some("abc"), 0), Ok(granted.clone()));
        assert_eq!(verify(OPEN, None, 1_799_999_999), Ok(granted));
        assert_eq!(verify(OPEN, None, 1_800_000_000), Err(GrantError::Expired));
        assert_eq!(verify(BOUND, None, 0), Err(GrantError::Session));
        assert_eq!(verify(BOUND, Some("abd"), 0), Err(GrantError::Session));
        for place in 0..BOUND.len() {
            let mut bytes = BOUND.as_bytes().to_vec();
            bytes[place] ^= 1;
            let changed = String::from_utf8(bytes).unwrap();
            let refused = verify(&changed, Some("abc"), 1_900_000_000);
            assert_eq!(refused, Err(GrantError::Signature), "{changed}");
        }
        for text in ["", ".", "v1.....", "v1.a.b.c", "v2.x"] {
            assert_eq!(verify(text, None, 0), Err(GrantError::Signature), "{text}");
        }
    }

    #[test]
    fn the_previous_key_is_good_and_no_other() {
        let channel = Channel::new("news.sports").unwrap();
        let old = GrantKeys::new(KEY, None).sign(&channel, at(10), None);
        let rotated = GrantKeys::new(b"another", Some(KEY));
        let granted = rotated.verify(&old, None, at(0)).unwrap();
        assert_eq!(granted.channel, channel);
        let other = GrantKeys::new(b"another", Some(b"a third"));
        assert_eq!(other.verify(&old, None, at(0)), Err(GrantError::Signature));
    }
}
