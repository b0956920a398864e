//! The header `Tidings-User`, in which a page names the user who began a write.
//!
//! A browser sends its current cookies, which may have changed since then:
//!
//! ```text
//! Ann's tab connects       `hello` has the user `subject ann`
//! Bob signs in elsewhere   the browser's cookie is now Bob's
//! Ann's tab writes         `Tidings-User: subject%20ann` gets `user-changed`
//! ```

use auth::Claims;
use hyper::header::{HeaderMap, HeaderName};
use source::{Code, Fault, Principal};

use crate::context::Context;
use crate::{principal, query};

const USER: HeaderName = HeaderName::from_static("tidings-user");

/// Stands for a caller without claims. No identity has this text.
const ANONYMOUS: &str = "anonymous";

/// Fails if the request names users, and its caller is none of them.
pub(crate) fn check(
    context: &Context,
    headers: &HeaderMap,
    principal: &Principal,
) -> Result<(), Fault> {
    let Some(expected) = headers.get(USER) else {
        return Ok(());
    };
    // Most writes ignore a token in a cookie, although it has named the user of the connection.
    if principal.claims.is_anonymous() && principal::has_token_cookie(context, headers) {
        return Ok(());
    }
    compare(expected.to_str().unwrap_or_default(), &principal.claims)
}

/// `expected` is a list of percent-encoded identities.
fn compare(expected: &str, claims: &Claims) -> Result<(), Fault> {
    let caller = match claims.is_anonymous() {
        true => ANONYMOUS.to_owned(),
        false => claims.identity().to_string(),
    };
    let is_caller = |name: &str| query::decode(name.trim()).is_ok_and(|name| name == caller);
    if expected.split(',').any(is_caller) {
        Ok(())
    } else if claims.is_anonymous() {
        let detail = "the user in `Tidings-User` is not signed in; a write needs a token, or a \
                      valid login cookie and an `Origin` header that `serve.origins` allows";
        Err(Fault::detailed(Code::Unauthorized, detail))
    } else {
        Err(Code::UserChanged.into())
    }
}
