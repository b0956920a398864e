//! The `Idempotency-Key` header.

use auth::{Claims, Identity};
use hyper::Response;
use hyper::header::{HeaderName, HeaderValue};
use idempotency::{Digest, ScopedKey};
use source::{Code, Fault};
use tidings_http::answer::Body;
use tidings_http::route::Shape;

use crate::app::Call;

pub(crate) const KEY: HeaderName = HeaderName::from_static("idempotency-key");
const REPLAYED: HeaderName = HeaderName::from_static("idempotency-replayed");

pub(crate) const KEY_SHAPE: Shape = Shape::Matching(r#"^([!-~]{1,255}|"[!-~]{1,255}")$"#);

/// The request's key, if it has one.
pub(crate) fn read(call: &Call) -> Result<Option<ScopedKey>, Fault> {
    read_as(call, Claims::identity)
}

/// Like [`read`], for a store that keeps the keys of each tenant apart by itself.
pub(crate) fn read_without_tenant(call: &Call) -> Result<Option<ScopedKey>, Fault> {
    read_as(call, |claims| Identity {
        tenant: None,
        ..claims.identity()
    })
}

/// A digest of the request's key, its caller, and the request itself with its `body`. It refuses
/// nothing: any text is a key, and with another request the same key is a new one.
pub(crate) fn read_with_request(call: &Call, body: &[u8]) -> Option<Digest> {
    let field = call.headers().get(KEY).filter(|field| !field.is_empty())?;
    let field = Digest::of(field.as_bytes());
    let target = call.head.uri.path_and_query()?;
    let request = format!("{field} {} {target} {}", call.head.method, Digest::of(body));
    let text = Digest::of(request.as_bytes()).hex();
    let access = call.context.access();
    ScopedKey::new(&text, &call.principal, &access, Claims::identity).map(|key| key.digest())
}

/// Adds `Idempotency-Replayed` to `response` if it is that of a retry.
pub(crate) fn mark_replayed(mut response: Response<Body>, is_replayed: bool) -> Response<Body> {
    if is_replayed {
        let replayed = HeaderValue::from_static("true");
        response.headers_mut().insert(REPLAYED, replayed);
    }
    response
}

fn read_as(call: &Call, identify: fn(&Claims) -> Identity) -> Result<Option<ScopedKey>, Fault> {
    let mut fields = call.headers().get_all(KEY).iter();
    let Some(field) = fields.next() else {
        return Ok(None);
    };
    let (Ok(text), None) = (field.to_str(), fields.next()) else {
        return Err(Code::BadIdempotencyKey.into());
    };
    let key = ScopedKey::new(text, &call.principal, &call.context.access(), identify);
    Ok(Some(key.ok_or(Code::BadIdempotencyKey)?))
}
