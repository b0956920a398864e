//! Serves the script that keeps a recorded page live (`docs/reference/page-script.md`).

use std::sync::{LazyLock, OnceLock};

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

/// The bundle of `clients/js/src/page`. It is committed, so that the server builds without Node.
const SCRIPT: &str = include_str!("../assets/page.js");

/// Weak, because it is the same with and without gzip.
static TAG: LazyLock<String> =
    LazyLock::new(|| format!("W/\"{}\"", ContentHash::of(SCRIPT.as_bytes())));

pub(crate) const ROUTES: &[Route] = &[Route {
    template: "/v1/recordings/script.js",
    id: "pageScript",
    // An application can add a parameter that makes browsers load it again.
    open_query: true,
    // Neither a rate limit nor an outage of the login endpoint may keep it from a page.
    is_probe: true,
    handler: |call| Box::pin(async move { Ok(serve(&call)) }),
    ..Route::BLANK
}];

fn serve(call: &Call) -> Answer {
    static GZIPPED: OnceLock<Vec<u8>> = OnceLock::new();
    let is_gzip = accepts_gzip(call.headers());
    let body: &'static [u8] = if is_gzip {
        GZIPPED.get_or_init(|| call.context.compressor.gzip(SCRIPT.as_bytes()))
    } else {
        SCRIPT.as_bytes()
    };
    let kind = HeaderValue::from_static("text/javascript; charset=utf-8");
    let mut response = answer::typed(StatusCode::OK, kind, body);
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static(CACHING));
    headers.insert(ETAG, HeaderValue::from_static(TAG.as_str()));
    headers.insert(VARY, HeaderValue::from_static("Accept-Encoding"));
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    let any_origin = HeaderValue::from_static("cross-origin");
    headers.insert("cross-origin-resource-policy", any_origin);
    let cached = call.headers().get(IF_NONE_MATCH);
    let cached = cached.and_then(|tags| tags.to_str().ok());
    if cached.is_some_and(|tags| tags.contains(TAG.as_str())) {
        return answer::bare(StatusCode::NOT_MODIFIED, response.into_parts().0.headers).into();
    }
    if is_gzip {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response.into()
}
