//! The client's side of Pusher's protocol, which is the same for every server.

use std::time::SystemTime;

use hmac::{Hmac, KeyInit, Mac};
use md5::{Digest, Md5};
use serde_json::{Value, json};
use sha2::Sha256;

use crate::tongue::{DIGITS, MARKER};

pub(crate) const APP_ID: &str = "1";
pub(crate) const APP_KEY: &str = "bench-key";
pub(crate) const APP_SECRET: &str = "bench-secret";

pub(crate) const ESTABLISHED: &str = "pusher:connection_established";
pub(crate) const SUBSCRIBED: &str = "pusher_internal:subscription_succeeded";

/// A class name, as Laravel sends it. Like [`ORDER`], it is escaped for a JSON string.
const EVENT: &str = r"App\\Events\\OrderShipmentStatusUpdated";

/// With the stamp, an event's `data` has 200 bytes.
const ORDER: &str = concat!(
    r#"{\"id\":48213,\"status\":\"shipped\",\"carrier\":\"Parcel Post Ltd\","#,
    r#"\"tracking_number\":\"PP004821300017\",\"total\":\"129.90\","#,
    r#"\"updated_at\":\"2026-03-14T09:26:53.000Z\"}"#,
);

/// A signed `POST` with one event.
pub(crate) struct Trigger {
    /// The path and the query.
    pub(crate) target: String,
    pub(crate) body: String,
}

impl Trigger {
    /// The event carries `stamp` after [`MARKER`]: its time of sending, or its number.
    pub(crate) fn new(channel: &str, stamp: u64) -> Self {
        let marker = str::from_utf8(MARKER).expect("the marker is ASCII");
        let data = format!(r#"{{\"order\":{ORDER},\"stamp\":\"{marker}{stamp:0DIGITS$}\"}}"#);
        let body = format!(r#"{{"name":"{EVENT}","data":"{data}","channels":["{channel}"]}}"#);
        let digest = format!("body_md5={}", hex(&Md5::digest(&body)));
        let target = signed_target("POST", "events", &digest);
        Self { target, body }
    }
}

/// The path and query of a `route` of the application. `parameters` are sorted, and follow `auth_`.
pub(crate) fn signed_target(method: &str, route: &str, parameters: &str) -> String {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let path = format!("/apps/{APP_ID}/{route}");
    let query = format!(
        "auth_key={APP_KEY}&auth_timestamp={}&auth_version=1.0&{parameters}",
        now.as_secs()
    );
    let mac = Hmac::<Sha256>::new_from_slice(APP_SECRET.as_bytes());
    let mut mac = mac.expect("HMAC takes a key of any length");
    mac.update(format!("{method}\n{path}\n{query}").as_bytes());
    let signature = hex(&mac.finalize().into_bytes());
    format!("{path}?{query}&auth_signature={signature}")
}

/// The stamp of the [`Trigger`] whose event is in `frame`.
pub(super) fn stamp(frame: &Value) -> Option<usize> {
    let data = frame["data"].as_str()?;
    let (_, rest) = data.split_once(str::from_utf8(MARKER).ok()?)?;
    rest.get(..DIGITS)?.parse().ok()
}

pub(crate) fn socket_path() -> String {
    format!("/app/{APP_KEY}?protocol=7")
}

/// The name of the public channel with this index.
pub(crate) fn channel(index: usize) -> String {
    format!("orders.{index}")
}

pub(crate) fn subscribe(channel: &str) -> Value {
    json!({"event": "pusher:subscribe", "data": {"channel": channel}})
}

fn hex(bytes: &[u8]) -> String {
    let nibbles = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    let digit = |nibble: u8| char::from(b"0123456789abcdef"[usize::from(nibble)]);
    nibbles.map(digit).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_has_200_bytes_of_json_with_its_stamp() {
        let body: Value = serde_json::from_str(&Trigger::new("orders.1", 7).body).unwrap();
        let data = body["data"].as_str().unwrap();
        assert_eq!(data.len(), 200);
        assert!(serde_json::from_str::<Value>(data).is_ok());
        assert_eq!(stamp(&body), Some(7));
    }
}
