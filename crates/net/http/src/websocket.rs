//! The server side of the WebSocket handshake (RFC 6455, section 4.2).

use std::time::Duration;

use hyper::StatusCode;
use hyper::header::{
    CONNECTION, HeaderMap, HeaderName, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_EXTENSIONS,
    SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use source::{Code, Fault};
use tokio::io::{self, AsyncWriteExt};
use tokio::time::timeout;
use wire::websocket;

use crate::answer::Answer;
use crate::held::{Held, response_head};

/// How long a refused client has to read its messages and close its side.
const LINGER: Duration = Duration::from_secs(2);

const VERSION: HeaderValue = HeaderValue::from_static("13");

/// Validates the headers of a handshake request and returns those of the response.
pub fn accept(headers: &HeaderMap) -> Result<HeaderMap, Fault> {
    let has = |name: HeaderName, word: &str| {
        let fields = headers
            .get_all(name)
            .iter()
            .filter_map(|field| field.to_str().ok());
        fields
            .flat_map(|field| field.split(','))
            .any(|it| it.trim().eq_ignore_ascii_case(word))
    };
    let is_handshake = has(CONNECTION, "upgrade")
        && has(UPGRADE, "websocket")
        && headers.get(SEC_WEBSOCKET_VERSION) == Some(&VERSION);
    if !is_handshake {
        return Err(upgrade_required());
    }
    let key = headers
        .get(SEC_WEBSOCKET_KEY)
        .and_then(|key| key.to_str().ok());
    let accept = key.and_then(websocket::accept_key);
    let accept = accept.and_then(|accept| HeaderValue::try_from(accept).ok());
    let accept =
        accept.ok_or_else(|| Fault::detailed(Code::BadRequest, "invalid Sec-WebSocket-Key"))?;
    let mut answer = HeaderMap::new();
    answer.insert(UPGRADE, HeaderValue::from_static("websocket"));
    answer.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    answer.insert(SEC_WEBSOCKET_ACCEPT, accept);
    Ok(answer)
}

/// Accepts the request's offer of compression, if it has one.
pub fn accept_compression(request: &HeaderMap, response: &mut HeaderMap) {
    let mut offers = request.get_all(SEC_WEBSOCKET_EXTENSIONS).iter();
    if offers.any(|offer| offer.to_str().is_ok_and(websocket::offers_deflate)) {
        let accepted = HeaderValue::from_static(websocket::DEFLATE_ACCEPTED);
        response.insert(SEC_WEBSOCKET_EXTENSIONS, accepted);
    }
}

/// Completes a handshake with `headers` only to send `messages`, of which the last must be a close.
pub fn accept_and_close(mut headers: HeaderMap, messages: Vec<u8>) -> Answer {
    Answer::Hold(Box::new(move |mut held: Held| {
        headers.extend(std::mem::take(&mut held.headers));
        let response = [
            response_head(StatusCode::SWITCHING_PROTOCOLS, &headers),
            messages,
        ]
        .concat();
        tokio::spawn(timeout(LINGER, write_last(held, response)));
    }))
}

async fn write_last(mut held: Held, bytes: Vec<u8>) -> io::Result<()> {
    held.io.write_all(&bytes).await?;
    held.io.shutdown().await?;
    // Closing with unread input would send a reset, which can discard `bytes`.
    io::copy(&mut held.io, &mut io::sink()).await.map(drop)
}

/// The error for a request that is not a handshake.
pub fn upgrade_required() -> Fault {
    Fault::new(Code::UpgradeRequired)
        .header(UPGRADE, HeaderValue::from_static("websocket"))
        .header(SEC_WEBSOCKET_VERSION, VERSION)
}
