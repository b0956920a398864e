//! The tokens: a file that can be taken, tokens that ran out, places that nobody reads.

use std::path::Path;

use auth::{Keyring, Listed, Listing};
use jiff::Timestamp;

use super::Surroundings;
use super::finding::Finding;

const SUBJECT: &str = "tokens";

pub(super) fn examine(around: &Surroundings<'_>, found: &mut Vec<Finding>) {
    let settings = around.settings;
    let keyring = Keyring {
        tokens: settings.tokens_path(),
        closed: settings.closed_path(),
    };
    let data = settings.data.display();
    if let Some(path) = settings.protected.as_ref().filter(|path| !path.exists()) {
        let text = format!("{} is missing; the server cannot start", path.display());
        let fix = "copy .tidings/closed.toml there, or unset `auth.protected`";
        found.push(Finding::bad(SUBJECT, text, fix));
    }
    if settings.recordings().is_some() && settings.dev != Some(true) {
        found.extend(missing_recorder(&keyring, &data.to_string(), around.now));
    }
    if !keyring.tokens.exists() {
        found.push(absent(&keyring.tokens, settings.tokens.is_some()));
        if !keyring.closed.exists() {
            return;
        }
    }
    match keyring.list() {
        Ok(listing) => judge(
            &listing,
            &keyring.tokens,
            &data.to_string(),
            around.now,
            found,
        ),
        Err(error) => {
            let mend = format!("${{EDITOR:-vi}} '{}'", keyring.tokens.display());
            found.push(Finding::bad(SUBJECT, error.to_string(), mend));
        }
    }
}

fn missing_recorder(keyring: &Keyring, data: &str, now: Timestamp) -> Option<Finding> {
    let tokens = keyring.list().map(|listing| listing.tokens);
    let can_record = |token: &Listed| token.record && !token.has_expired(now);
    let text = "recordings are on, but no valid token can make one outside `tidings dev`";
    let fix = format!("tidings token --data '{data}' add --record");
    (!tokens.iter().flatten().any(can_record)).then(|| Finding::warn(SUBJECT, text, fix))
}

fn absent(path: &Path, is_named: bool) -> Finding {
    let shown = path.display();
    if is_named {
        let what = format!("tokens file {shown} is missing; the server cannot start");
        let fix = format!("tidings token --tokens '{shown}' add --read '/**' --publish '/**'");
        return Finding::bad(SUBJECT, what, fix);
    }
    let what = format!("{shown} does not exist; only public paths are readable");
    Finding::ok(SUBJECT, what)
}

fn judge(listing: &Listing, path: &Path, data: &str, now: Timestamp, found: &mut Vec<Finding>) {
    let before = found.len();
    if listing.exposed {
        let what = format!("{} is accessible to other users", path.display());
        let mend = format!("chmod 600 '{}'", path.display());
        found.push(Finding::warn(SUBJECT, what, mend));
    }
    for warning in listing.pattern_warnings() {
        let fix = format!("${{EDITOR:-vi}} '{}'", path.display());
        found.push(Finding::warn(SUBJECT, warning, fix));
    }
    for token in listing.tokens.iter().filter(|token| token.has_expired(now)) {
        found.push(expired(token, data));
    }
    let is_live = |label: &String| {
        let named = |token: &&Listed| token.label == *label && !token.has_expired(now);
        listing.tokens.iter().any(|token| named(&token))
    };
    for place in &listing.places {
        if !place.readers.iter().any(is_live) {
            let pattern = &place.pattern;
            let what = format!("{pattern} is protected, but no valid token can read it");
            let mend =
                format!("tidings token --data '{data}' open '{pattern}'   # makes it public");
            found.push(Finding::warn(SUBJECT, what, mend));
        }
    }
    if found.len() == before {
        let (tokens, places) = (listing.tokens.len(), listing.places.len());
        let what = format!("{tokens} valid, {places} protected paths");
        found.push(Finding::ok(SUBJECT, what));
    }
}

fn expired(token: &Listed, data: &str) -> Finding {
    let label = &token.label;
    let ended = token.expires.map(|at| format!(" at {at}"));
    let what = format!("`{label}` expired{}", ended.unwrap_or_default());
    let mend = format!("tidings token --data '{data}' revoke '{label}'");
    Finding::warn(SUBJECT, what, mend)
}
