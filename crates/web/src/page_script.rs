//! Serves the script that keeps a recorded page live (`docs/reference/page-script.md`), and the
//! module with `connectPage` (`docs/reference/connect-page.md`).

use std::sync::OnceLock;

use hyper::StatusCode;
use hyper::header::{
    ACCESS_CONTROL_ALLOW_ORIGIN, CACHE_CONTROL, CONTENT_ENCODING, ETAG, HeaderValue, IF_NONE_MATCH,
    VARY,
};
use tidings_http::answer::{self, Answer};
use tidings_http::compression::accepts_gzip;
use wire::ContentHash;

use crate::app::{Call, Route};

/// A browser that has the script can load it while the server is down. An older script keeps
/// working, as any older client does.
const CACHING: &str =
    "public, max-age=86400, stale-while-revalidate=2592000, stale-if-error=2592000";

/// A bundle of `clients/js/src`. It is committed, so that the server builds without Node.
struct Bundle {
    text: &'static str,
    gzipped: OnceLock<Vec<u8>>,
    /// Weak, because it is the same with and without gzip.
    tag: OnceLock<String>,
}

impl Bundle {
    const fn new(text: &'static str) -> Self {
        Self {
            text,
            gzipped: OnceLock::new(),
            tag: OnceLock::new(),
        }
    }
}

static SCRIPT: Bundle = Bundle::new(include_str!("../assets/page.js"));
static MODULE: Bundle = Bundle::new(include_str!("../assets/connect-page.js"));

const PUBLIC: Route = Route {
    // An application can add a parameter that makes browsers load it again.
    open_query: true,
    // Neither a rate limit nor an outage of the login endpoint may keep it from a page.
    is_probe: true,
    ..Route::BLANK
};

pub(crate) const ROUTES: &[Route] = &[
    Route {
        template: "/v1/recordings/script.js",
        id: "pageScript",
        handler: |call| Box::pin(async move { Ok(serve(&call, &SCRIPT)) }),
        ..PUBLIC
    },
    Route {
        template: "/v1/recordings/page.js",
        id: "pageModule",
        handler: |call| Box::pin(async move { Ok(serve(&call, &MODULE)) }),
        ..PUBLIC
    },
];

fn serve(call: &Call, bundle: &'static Bundle) -> Answer {
    let text = bundle.text.as_bytes();
    let hash = || format!("W/\"{}\"", ContentHash::of(text));
    let tag = bundle.tag.get_or_init(hash).as_str();
    let is_gzip = accepts_gzip(call.headers());
    let body: &'static [u8] = if is_gzip {
        let compress = || call.context.compressor.gzip(text);
        bundle.gzipped.get_or_init(compress)
    } else {
        text
    };
    let kind = HeaderValue::from_static("text/javascript; charset=utf-8");
    let mut response = answer::typed(StatusCode::OK, kind, body);
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static(CACHING));
    headers.insert(ETAG, HeaderValue::from_static(tag));
    headers.insert(VARY, HeaderValue::from_static("Accept-Encoding"));
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    let any_origin = HeaderValue::from_static("cross-origin");
    headers.insert("cross-origin-resource-policy", any_origin);
    let cached = call.headers().get(IF_NONE_MATCH);
    let cached = cached.and_then(|tags| tags.to_str().ok());
    if cached.is_some_and(|tags| tags.contains(tag)) {
        return answer::bare(StatusCode::NOT_MODIFIED, response.into_parts().0.headers).into();
    }
    if is_gzip {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response.into()
}
