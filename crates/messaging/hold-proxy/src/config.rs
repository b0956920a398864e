//! The configuration of the proxy listener.

use std::net::SocketAddr;
use std::sync::Arc;

use gate::Certificate;
use holds::GrantKeys;

/// What signed URLs end with, below their prefix.
const STREAM: &str = "/stream";

/// The parameter that holds the grant.
pub(super) const GRANT: &str = "g";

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

/// Which URLs open streams by themselves.
#[derive(Clone, Debug)]
pub struct SignedUrls {
    /// The path that they lie below, such as `/live`.
    pub prefix: String,
    /// What they are signed with.
    pub keys: GrantKeys,
    /// The cookie that says whose session it is.
    pub cookie: String,
}

impl SignedUrls {
    /// The URL that `grant` makes, without its host.
    pub fn url(&self, grant: &str) -> String {
        let prefix = self.prefix.trim_end_matches('/');
        // A name may have characters that a query can't.
        let grant = percent_encoding::utf8_percent_encode(grant, UNSAFE);
        format!("{prefix}{STREAM}?{GRANT}={grant}")
    }

    /// True if a URL with this path is one of them.
    pub(super) fn has(&self, path: &str) -> bool {
        path.strip_suffix(STREAM) == Some(self.prefix.trim_end_matches('/'))
    }
}

/// What is written with percent signs in a query: all but letters, digits and the marks of a grant.
const UNSAFE: &percent_encoding::AsciiSet = &percent_encoding::NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b':')
    .remove(b'_');
