//! The `Idempotency-Key` header.

use hyper::header::HeaderName;
use idempotency::Digest;
use source::{Code, Fault};

use crate::app::Call;

pub(crate) const KEY: HeaderName = HeaderName::from_static("idempotency-key");
pub(crate) const REPLAYED: HeaderName = HeaderName::from_static("idempotency-replayed");
/// The longest key.
const KEY_LEN_MAX: usize = 255;

/// The digest of the key that was sent, if one was. Keys are scoped to the caller.
pub(crate) fn digest(call: &Call) -> Result<Option<Digest>, Fault> {
    Ok(read(call)?.map(|(owner, key)| idempotency::key_digest(&owner, key)))
}

/// The caller's identity and the key, if one was sent.
pub(crate) fn read(call: &Call) -> Result<Option<(String, &str)>, Fault> {
    let mut fields = call.headers().get_all(KEY).iter();
    let Some(field) = fields.next() else {
        return Ok(None);
    };
    let text = field.to_str().ok().filter(|text| {
        (1..=KEY_LEN_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
    });
    let (Some(text), None) = (text, fields.next()) else {
        return Err(Code::BadIdempotencyKey.into());
    };
    let grants = call.app.documents.authority().current();
    // A renewed web token is the same caller.
    let owner = match (
        grants.label(&call.principal.caller, jiff::Timestamp::now()),
        call.principal.claims.subject(),
    ) {
        (Some(label), _) => format!("token {label}"),
        (None, Some(subject)) => format!("subject {subject}"),
        (None, None) if call.principal.login.is_some() => {
            let number = call.principal.claims.id("sub").unwrap_or_default();
            format!("subject {number}")
        }
        (None, None) => String::new(),
    };
    Ok(Some((owner, text)))
}
