//! Reads the claims that fill a topic or identify the caller of a stored response.

use auth::Claims;
use serde_json::Value as Json;

/// A claim's name, and then the names of its nested members.
pub(crate) type ClaimPath = Vec<String>;

/// The claims of RFC 7519 that describe a token rather than its user.
const TOKEN_CLAIMS: [&str; 4] = ["exp", "iat", "jti", "nbf"];

/// The further claims that change when a user renews a token or signs in again. They come from
/// OpenID Connect, Microsoft Entra (`aio`, `rh`, `uti`), Clerk (`fva`), Cognito (`origin_jti`) and
/// Supabase (`session_id`).
const SESSION_CLAIMS: [&str; 13] = [
    "aio",
    "amr",
    "at_hash",
    "auth_time",
    "c_hash",
    "fva",
    "nonce",
    "origin_jti",
    "rh",
    "session_id",
    "session_state",
    "sid",
    "uti",
];

/// The names of the caller's claims that a renewed token is expected to keep.
pub(super) fn lasting(claims: &Claims) -> impl Iterator<Item = &String> {
    // Without `sub`, the session may be all that tells two callers apart.
    let has_subject = claims.identity().subject.is_some();
    claims.members().keys().filter(move |name| {
        let name = name.as_str();
        let changes = TOKEN_CLAIMS.contains(&name) || has_subject && SESSION_CLAIMS.contains(&name);
        !changes
    })
}

/// The [`text`] of the claim at `path`, unless it is missing or null.
pub(super) fn lookup(claims: &Claims, path: &[String]) -> Option<String> {
    let (name, members) = path.split_first()?;
    let root = claims.members().get(name)?;
    let claim = members
        .iter()
        .try_fold(root, |parent, member| parent.get(member))?;
    (!claim.is_null()).then(|| text(claim))
}

/// A string as it is, and any other value as JSON, so that `7` and `"7"` are the same ID.
pub(super) fn text(value: &Json) -> String {
    match value {
        Json::String(text) => text.clone(),
        other => auth::json::to_string(other),
    }
}

/// True if `text` starts like a reference to a claim.
pub(super) fn is_reference(text: &str) -> bool {
    after_root(text).is_some()
}

/// Reads a reference such as `claims.app.org` or `claims['https://example.com/org']`.
pub(crate) fn parse_reference(text: &str) -> Option<ClaimPath> {
    let mut rest = after_root(text)?;
    let mut path = ClaimPath::new();
    while !rest.is_empty() {
        let (name, after) = if let Some(bare) = rest.strip_prefix('.') {
            bare.split_at(bare.find(['.', '[']).unwrap_or(bare.len()))
        } else if let Some(quoted) = rest.strip_prefix("['") {
            quoted.split_once("']")?
        } else {
            rest.strip_prefix("[\"")?.split_once("\"]")?
        };
        if name.is_empty() || name.contains(['{', '}']) {
            return None;
        }
        path.push(name.to_owned());
        rest = after;
    }
    Some(path)
}

/// As in SQL, the case of the word `claims` does not matter.
fn after_root(text: &str) -> Option<&str> {
    let (root, rest) = text.trim().split_at_checked("claims".len())?;
    (root.eq_ignore_ascii_case("claims") && rest.starts_with(['.', '['])).then_some(rest)
}
