//! HMAC-SHA256 in lower-case hex, which signs everything in Pusher's protocol.

use std::fmt;
use std::sync::Arc;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// One secret of an application. Cloning shares it.
#[derive(Clone)]
pub(crate) struct Secret(Arc<(Box<str>, Hmac<Sha256>)>);

impl Secret {
    pub(crate) fn new(text: &str) -> Self {
        let mac = Hmac::new_from_slice(text.as_bytes()).expect("a key can have any length");
        Self(Arc::new((text.into(), mac)))
    }

    pub(crate) fn sign(&self, message: &[u8]) -> String {
        hex::encode(self.mac(message).finalize().into_bytes())
    }

    /// Compares in constant time.
    pub(crate) fn has_signed(&self, message: &[u8], signature: &str) -> bool {
        let mut tag = [0; 32];
        hex::decode_to_slice(signature, &mut tag).is_ok()
            && self.mac(message).verify_slice(&tag).is_ok()
    }

    fn mac(&self, message: &[u8]) -> Hmac<Sha256> {
        self.0.1.clone().chain_update(message)
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        self.0.0 == other.0.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}
