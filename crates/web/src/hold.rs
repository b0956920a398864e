//! Streams, requests and sockets that are held for a back end.
//!
//! The [`front`] stands before the back ends: it passes requests on and looks at the head of each
//! answer. Most go to the client as they come; one that asks for it is held, and the back end is
//! free for the next request: as one of many streams that are told the same ([`stream`]), as a
//! stream with filters, ids and links of its own ([`session`]), as a request that waits for its
//! answer ([`response`]), or as a WebSocket ([`socket`]). A URL that the back end has signed opens
//! a stream without asking it ([`signed`]). What it publishes later comes in by GRIP's door
//! ([`door`]) or by the API ([`publish`]).

mod door;
mod front;
mod link;
mod present;
mod publish;
mod response;
mod session;
mod signed;
mod socket;
mod stream;
mod trust;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use gate::Certificate;
use holds::{Hub, Outcome, PublishError, Refusal};
use journal::JournalError;

pub(crate) use door::serve as serve_door;
pub(crate) use front::serve as serve_front;
pub(crate) use link::Links;
pub(crate) use publish::ROUTES;
pub use signed::SignedUrls;

use crate::blocking;
use crate::face::Face;
use crate::fault::{Code, Fault};

/// A listener in front of back ends.
#[derive(Clone, Debug)]
pub struct Front {
    /// Where to listen; port 0 takes a free one.
    pub addr: SocketAddr,
    /// The certificate that clients are shown; without one the listener is plain.
    pub certificate: Option<Certificate>,
    /// The way to the back ends.
    pub proxy: Arc<proxy::Proxy>,
    /// The paths, with all below them, whose sockets reach their back ends as WebSocket-over-HTTP.
    pub over_http: Vec<String>,
    /// Signs what is sent to them, so that they know it came this way.
    pub signer: Option<Arc<auth::jwt::Signer>>,
    /// URLs that open streams without a question to them.
    pub signed_urls: Option<SignedUrls>,
}

/// Publishes by `publishing`, beside the runtime where that blocks on the disk.
async fn publish_by(
    face: &Face,
    hub: &Hub,
    publishing: impl FnOnce(&Hub, Duration) -> Result<Vec<Outcome>, PublishError> + Send + 'static,
) -> Result<Vec<Outcome>, Fault> {
    let now = face.streams.now().elapsed;
    let published = if hub.is_durable() {
        let hub = hub.clone();
        blocking::run("publish to held streams", move || publishing(&hub, now)).await?
    } else {
        publishing(hub, now)
    };
    published.map_err(|error| unpublished(&error))
}

/// The refusal that tells why something was not published.
fn unpublished(error: &PublishError) -> Fault {
    let taken = error.taken;
    let detail = format!("{error}; {taken} of the items were published");
    let code = match &error.cause {
        Refusal::Storage(JournalError::TooLarge { .. }) => Code::TooLarge,
        Refusal::Storage(JournalError::Write { cause }) if storage::is_full(cause) => {
            Code::StorageFull
        }
        Refusal::Storage(JournalError::Full { .. }) | Refusal::Waiting => Code::Busy,
        Refusal::Storage(_) => Code::Unready,
    };
    Fault::detailed(code, detail)
}
