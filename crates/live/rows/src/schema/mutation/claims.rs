//! Reads the claims that fill a topic or identify the caller of a stored response.

use auth::Claims;
use serde_json::Value as Json;

/// A claim's name, and then the names of its nested members.
pub type ClaimPath = Vec<String>;

/// The claim at `path` as text, unless it is missing or null.
pub fn lookup(claims: &Claims, path: &[String]) -> Option<String> {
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
