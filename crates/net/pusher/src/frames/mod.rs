//! The JSON frames of a socket, in each direction.

pub(crate) mod client;
pub(crate) mod delivery;
pub(crate) mod server;

use serde::Deserialize;

use crate::rejection::{Cause, Rejection};

/// Parses `what`, which must be an object. Serde would also accept an array for a struct.
pub(crate) fn parse_object<'a, T: Deserialize<'a>>(
    what: &str,
    json: &'a [u8],
) -> Result<T, Rejection> {
    if !json.trim_ascii_start().starts_with(b"{") {
        return Err(Cause::Frame.because(format!("invalid {what}: expected a JSON object")));
    }
    serde_json::from_slice(json).map_err(|error| Rejection::malformed(what, &error))
}
