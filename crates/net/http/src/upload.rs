//! Reading the body of a request, within its bounds.
//!
//! A body that says it is too long is refused before a byte of it is read, and one that turns out
//! to be is refused there; the rest is never read and the connection ends. A body has one deadline
//! for all of it. Beyond a few KiB it counts as an upload, of which only so many run at once.

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::Version;
use hyper::body::{Body as _, Incoming};
use hyper::header::{CONNECTION, HeaderValue};
use quota::{Account, Permit};
use source::{Code, Fault};
use tokio::time::{Instant, timeout_at};

use crate::call::Call;
use crate::context::Context;
use crate::limits::Limit;
use crate::refusal::Refusal;

/// A body that needs more than this counts as an upload: most documents and every event fit.
const SMALL_BODY_BYTES: usize = 8 << 10;

/// Parsed JSON may take this many times its length, or [`TREE_BYTES_ALLOWED`]. A list of records
/// takes about ten times, and `[{"a":0},{"a":0},…]` ninety.
const TREE_FACTOR_MAX: usize = 16;
const TREE_BYTES_ALLOWED: usize = 16 << 20;

/// A body, and the place of a large one until this is dropped.
#[derive(Debug)]
pub struct Upload {
    /// The body.
    pub bytes: Bytes,
    /// Counts a large body against the upload limit.
    pub place: Option<Permit>,
}

/// Reads the body of `call`, which must be at most `len_max` bytes long. Fails if the caller's
/// token has expired or was revoked meanwhile, so no handler acts on an earlier decision about it.
///
/// Not cancel-safe: what was read is lost.
pub async fn receive<S>(call: &mut Call<S>, len_max: usize) -> Result<Upload, Fault> {
    let received = read(call, len_max).await;
    // What was not read would be taken for the next request.
    let upload = received.map_err(|fault| closing(call.head.version, fault))?;
    let credential = call.principal.credential();
    if credential.is_some_and(|credential| !credential.is_valid(&call.context.access())) {
        let detail = "the token expired or was revoked while the request was being received";
        return Err(Fault::detailed(Code::Unauthorized, detail));
    }
    Ok(upload)
}

/// Checks that there is memory for all values of `json`. Call it before parsing them.
pub fn admit_json(context: &Context, account: &Account, json: &[u8]) -> Result<(), Fault> {
    if json.len() <= SMALL_BODY_BYTES {
        return Ok(());
    }
    let tree_bytes = wire::sync::tree_bytes(json);
    let allowed = TREE_BYTES_ALLOWED.max(TREE_FACTOR_MAX * json.len());
    if tree_bytes > allowed {
        context.metrics.refused(Limit::BodyBytes);
        let detail = format!(
            "its JSON values would take {tree_bytes} bytes of memory, and the limit for its size \
             is {allowed}; split it, or send them as a string"
        );
        return Err(Fault::detailed(Code::TooLarge, detail));
    }
    context.admit_memory(account)?;
    context.memory.charge_briefly(account, tree_bytes);
    Ok(())
}

async fn read<S>(call: &mut Call<S>, len_max: usize) -> Result<Upload, Fault> {
    let context = call.context.clone();
    let too_large = || {
        context.metrics.refused(Limit::BodyBytes);
        let detail = format!("the limit is {len_max} bytes");
        Fault::detailed(Code::TooLarge, detail)
    };
    let Some(mut body) = call.body.take() else {
        let bytes = call.body.buffered.take().unwrap_or_default();
        let fits = bytes.len() <= len_max;
        return fits
            .then_some(Upload { bytes, place: None })
            .ok_or_else(too_large);
    };
    let announced = body.size_hint();
    if announced.lower() > len_max as u64 {
        return Err(too_large());
    }
    let deadline = Instant::now() + context.limits.request_timeout;
    let mut bytes = BytesMut::new();
    let mut place = None;
    loop {
        if place.is_none()
            && bytes.len() as u64 + body.size_hint().lower() > SMALL_BODY_BYTES as u64
        {
            let account = call.principal.account();
            context.admit_memory(&account)?;
            let taken = timeout_at(deadline, context.uploads.acquire(account)).await;
            place = Some(taken.map_err(|_| context.refuse(Refusal::Uploads))?);
        }
        let read = timeout_at(deadline, next(&mut body)).await;
        match read.map_err(|_| context.refuse(Refusal::RequestTimeout))?? {
            None => {
                let bytes = bytes.freeze();
                return Ok(Upload { bytes, place });
            }
            Some(piece) if bytes.len() + piece.len() > len_max => return Err(too_large()),
            Some(piece) => bytes.extend_from_slice(&piece),
        }
    }
}

/// The next piece; trailers are passed over.
async fn next(body: &mut Incoming) -> Result<Option<Bytes>, Fault> {
    loop {
        match body.frame().await {
            None => return Ok(None),
            Some(Ok(frame)) => {
                if let Ok(piece) = frame.into_data() {
                    return Ok(Some(piece));
                }
            }
            Some(Err(_)) => return Err(Fault::detailed(Code::BadBody, "the body is truncated")),
        }
    }
}

/// The refusal with which an HTTP/1 connection ends.
fn closing(version: Version, fault: Fault) -> Fault {
    if version == Version::HTTP_2 {
        return fault;
    }
    fault.header(CONNECTION, HeaderValue::from_static("close"))
}
