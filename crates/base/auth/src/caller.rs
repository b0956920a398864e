//! Who asks, known by the digest of the token they sent.

use std::fmt;

use sha2::{Digest, Sha256};
use wire::ContentHash;

/// Who asks: the digest of the token they sent, if any. Never holds the raw token.
///
/// Faces make one from the `auth` key of a request and drop the raw text at once, so that nothing
/// that is logged or kept can show it.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Caller {
    digest: Option<TokenDigest>,
    /// Its back end has answered for it.
    is_vouched: bool,
    /// An operator who acts as a user. The token then only keeps the caller valid.
    is_impersonating: bool,
}

impl Caller {
    /// A caller without a token.
    pub const fn anonymous() -> Self {
        Self {
            digest: None,
            is_vouched: false,
            is_impersonating: false,
        }
    }

    /// Somebody for whom the application's own back end answers: what it lets them read is not
    /// asked for again, and ends when the back end says so.
    pub const fn vouched() -> Self {
        Self {
            digest: None,
            is_vouched: true,
            is_impersonating: false,
        }
    }

    /// A caller who sent `token`. The empty text counts as no token.
    pub fn with_token(token: &str) -> Self {
        let digest = (!token.is_empty()).then(|| TokenDigest::of(token));
        Self {
            digest,
            is_vouched: false,
            is_impersonating: false,
        }
    }

    /// An operator who acts as a user. Like a user with a JWT, this caller has none of the
    /// permissions of `token`. It is valid for as long as `token` can use the console.
    pub fn impersonating(token: &str) -> Self {
        Self {
            is_impersonating: true,
            ..Self::with_token(token)
        }
    }

    /// A caller whose token has this hash, as reported by a relay.
    pub const fn with_token_hash(hash: ContentHash) -> Self {
        Self {
            digest: Some(TokenDigest(*hash.as_bytes())),
            is_vouched: false,
            is_impersonating: false,
        }
    }

    /// The hash of the token, by which a relay names the caller to its upstream server.
    pub fn token_hash(&self) -> Option<ContentHash> {
        self.digest.map(|digest| ContentHash::from_bytes(digest.0))
    }

    /// True if no token was sent.
    pub const fn is_anonymous(&self) -> bool {
        self.digest.is_none()
    }

    /// True if the application's own back end answers for it.
    pub(crate) const fn is_vouched(&self) -> bool {
        self.is_vouched
    }

    pub(crate) const fn is_impersonating(&self) -> bool {
        self.is_impersonating
    }

    pub(crate) const fn digest(&self) -> Option<&TokenDigest> {
        self.digest.as_ref()
    }
}

impl fmt::Debug for Caller {
    /// Says only whether there was a token: the digest of a guessable token gives it away.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_anonymous() {
            "Caller(anonymous)"
        } else {
            "Caller(token)"
        })
    }
}

/// The SHA-256 digest of a raw token.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct TokenDigest([u8; 32]);

impl TokenDigest {
    pub(crate) fn of(token: &str) -> Self {
        Self(Sha256::digest(token.as_bytes()).into())
    }

    pub(crate) const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The text form of the tokens file, `sha256-<hex>`.
    pub(crate) fn to_text(self) -> String {
        ContentHash::from_bytes(self.0).to_string()
    }
}

impl fmt::Debug for TokenDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenDigest(hidden)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_tells_nothing_of_the_token() {
        let caller = Caller::with_token("secret");
        assert_eq!(format!("{caller:?}"), "Caller(token)");
        assert_eq!(format!("{:?}", Caller::anonymous()), "Caller(anonymous)");
    }

    #[test]
    fn an_empty_token_is_no_token() {
        assert_eq!(Caller::with_token(""), Caller::anonymous());
    }
}
