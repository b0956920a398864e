//! Detects that a lookup has changed the user's session in the application.
//!
//! The browser never receives the cookies that a lookup's response sets. If one replaces a cookie
//! that was sent, the old value may be spent: Supabase revokes the whole session when it receives
//! a refresh token that is two rotations old. Such a value is sent again only when the browser
//! itself sends it.

use std::sync::Once;

use hyper::header::{HeaderMap, HeaderValue, SET_COOKIE};
use tracing::warn;

/// What a response did to the cookies of its request, from the least to the most harmful.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SessionEffect {
    Untouched,
    /// It set one to the same value, as a rolling session does.
    Extended,
    /// It set one to another value, or deleted it.
    Replaced,
}

/// Marks a request as one that the user has not made.
pub(crate) fn mark_as_lookup(headers: &mut HeaderMap) {
    headers.insert("tidings-lookup", HeaderValue::from_static("true"));
    // Without it, Laravel records the URL as the user's previous page.
    headers.insert(
        "x-requested-with",
        HeaderValue::from_static("XMLHttpRequest"),
    );
}

impl SessionEffect {
    /// `sent` is the request's `Cookie` header.
    pub(crate) fn of(sent: &str, response: &HeaderMap) -> Self {
        let effect = |field: &HeaderValue| {
            let pair = field.as_bytes().split(|byte| *byte == b';').next()?;
            let (name, value) = str::from_utf8(pair).ok()?.split_once('=')?;
            let pairs = sent.split("; ").filter_map(|pair| pair.split_once('='));
            let same_name = pairs.filter(|(own, _)| *own == name.trim());
            let effects = same_name.map(|(_, own)| {
                if own == value.trim() {
                    Self::Extended
                } else {
                    Self::Replaced
                }
            });
            effects.max()
        };
        let effects = response.get_all(SET_COOKIE).iter().filter_map(effect);
        effects.max().unwrap_or(Self::Untouched)
    }

    /// Logs each effect once. `endpoint` names the route for the operator.
    pub(crate) fn report(self, endpoint: &str) {
        static EXTENDED: Once = Once::new();
        static REPLACED: Once = Once::new();

        let (once, consequence) = match self {
            Self::Untouched => return,
            Self::Extended => (&EXTENDED, "an open page keeps an idle session alive"),
            Self::Replaced => (&REPLACED, "pages must reconnect to send their current one"),
        };
        once.call_once(|| {
            warn!(
                endpoint,
                "a lookup has set the session's cookie, so {consequence}; make the route read the \
                 session without saving or refreshing it"
            );
        });
    }
}

#[cfg(test)]
mod tests {
    use super::SessionEffect::{Extended, Replaced, Untouched};
    use super::*;

    #[test]
    fn only_a_cookie_that_was_sent_counts() {
        for (fields, effect) in [
            (&[][..], Untouched),
            (&["csrf=1", "xsid=2", "flag"], Untouched),
            (&["sid=a=b; Path=/; Max-Age=60"], Extended),
            (&["sid=a=b", "sig=2; HttpOnly"], Replaced),
            (&["sid=; Max-Age=0"], Replaced),
        ] {
            let header = |field: &&'static str| (SET_COOKIE, HeaderValue::from_static(field));
            let response = fields.iter().map(header).collect();
            assert_eq!(SessionEffect::of("sid=a=b; sig=1", &response), effect);
        }
    }
}
