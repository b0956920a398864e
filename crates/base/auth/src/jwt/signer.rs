//! Signing for those who have to know that a request came by us.

use std::fmt;

use jiff::{SignedDuration, Timestamp};
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use serde_json::json;

use super::KeyError;

/// How long a signature is good: a clock may be off by minutes, and one that leaks is soon void.
const VALID_FOR: SignedDuration = SignedDuration::from_mins(10);

/// Signs short-lived tokens with a shared secret (HS256).
pub struct Signer {
    issuer: String,
    key: EncodingKey,
}

impl Signer {
    /// Signs as `issuer` with `secret`, of any length: those who check it have chosen it.
    pub fn new(issuer: &str, secret: &[u8]) -> Result<Self, KeyError> {
        super::install_crypto();
        Ok(Self {
            issuer: issuer.to_owned(),
            key: EncodingKey::from_secret(secret).map_err(|_| KeyError::ShortSecret)?,
        })
    }

    /// A token that is good for ten minutes from `now`.
    pub fn sign(&self, now: Timestamp) -> String {
        let claims = json!({
            "iss": self.issuer,
            "exp": (now + VALID_FOR).as_second(),
        });
        encode(&Header::new(Algorithm::HS256), &claims, &self.key)
            .expect("two claims are JSON, and a secret signs whatever it is given")
    }
}

impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Signer")
            .field("issuer", &self.issuer)
            .finish_non_exhaustive()
    }
}
