//! Turns a stored message into a signed request.

use std::time::Duration;

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use hmac::{Hmac, KeyInit, Mac};
use jiff::Timestamp;
use sha2::Sha256;

/// The minimum of the Standard Webhooks specification.
pub(crate) const KEY_BYTES_MIN: usize = 24;

/// Some tools drop the final `=` of a variable.
const KEY_ENCODING: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The requests that a receiver expects.
pub trait RequestFormat: Send + Sync {
    /// Makes one attempt's request for the message `id`, whose `body` has its items in `data`.
    /// Returns `None` if the format can express none of them.
    fn sign(&self, id: &str, body: &Bytes, now: Timestamp) -> Option<SignedRequest>;

    /// How long `item` is repeated while the receiver's handler rejects it. `None` is for ever.
    fn rejection_time(&self, _item: &str) -> Option<Duration> {
        None
    }

    /// True if receivers look for header names such as `Content-Type`, and miss them in lower case.
    fn needs_title_case(&self) -> bool {
        false
    }

    /// True if every receiver expects gaps. Otherwise they are also logged.
    fn expects_gaps(&self) -> bool {
        false
    }
}

/// The parts of a request that depend on its format.
#[derive(Debug)]
pub struct SignedRequest {
    /// The headers that authenticate it.
    pub headers: [(&'static str, String); 2],
    /// JSON.
    pub body: Bytes,
}

/// The format of the Standard Webhooks specification.
pub(crate) struct StandardWebhooks {
    keys: Vec<Vec<u8>>,
}

impl StandardWebhooks {
    /// `secrets` are separated by commas or spaces. They can have quotes, which Docker keeps.
    pub(crate) fn parse(secrets: &str) -> Option<Self> {
        let mut keys = Vec::new();
        for secret in secrets.split(',').flat_map(str::split_whitespace) {
            let encoded = secret.trim_matches(['"', '\'']).strip_prefix("whsec_")?;
            let key = KEY_ENCODING.decode(encoded).ok();
            keys.push(key.filter(|key| key.len() >= KEY_BYTES_MIN)?);
        }
        (!keys.is_empty()).then_some(Self { keys })
    }
}

impl RequestFormat for StandardWebhooks {
    fn sign(&self, id: &str, body: &Bytes, now: Timestamp) -> Option<SignedRequest> {
        let timestamp = now.as_second();
        let signatures = self.keys.iter().map(|key| {
            let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("a key can have any length");
            mac.update(format!("{id}.{timestamp}.").as_bytes());
            mac.update(body);
            format!("v1,{}", BASE64_STANDARD.encode(mac.finalize().into_bytes()))
        });
        Some(SignedRequest {
            headers: [
                ("webhook-timestamp", timestamp.to_string()),
                ("webhook-signature", Vec::from_iter(signatures).join(" ")),
            ],
            body: body.clone(),
        })
    }

    fn expects_gaps(&self) -> bool {
        true
    }
}
