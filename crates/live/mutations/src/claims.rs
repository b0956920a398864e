//! Finds the claims that identify a caller from one token to the next.

use auth::Claims;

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
