//! The `tidings token` commands: they edit the tokens file, a running server notices by itself.
//!
//! The raw token is the one line that `token add` writes to stdout, and appears nowhere else.

mod patterns;

use std::io::{self, Write};
use std::path::Path;

use anyhow::Context;
use auth::{Keyring, Listing, NewToken, Pattern};
use clap::{Args, Subcommand};
use commands::stderr::say;
use commands::terminal::{printable_json, printable_lines};
use jiff::{SignedDuration, Timestamp};

use crate::config::{FileFlags, Settings, value};

/// Arguments of `tidings token`.
#[derive(Args, Debug)]
pub(crate) struct TokenCommand {
    #[command(flatten)]
    files: FileFlags,
    #[command(subcommand)]
    action: Action,
}

/// What to do with the tokens.
#[derive(Debug, Subcommand)]
enum Action {
    /// Create a token and print it. It cannot be shown again.
    Add(AddArgs),
    /// List tokens, protected paths and public paths.
    List {
        /// Print one JSON object.
        #[arg(long)]
        json: bool,
    },
    /// Create a successor of a token, with its permissions and idempotency keys, and print it.
    Rotate {
        /// The old token's ID. It stays valid until you revoke it.
        #[arg(value_name = "ID")]
        old: String,
        /// Expiry, as for `token add` [default: that of the old token].
        #[arg(long, value_name = "WHEN", value_parser = parse_expiry)]
        expires: Option<Expiry>,
        /// Name of the new token [default: generated].
        #[arg(long, value_name = "L")]
        label: Option<String>,
    },
    /// Revoke a token. The paths that it could read stay protected.
    Revoke {
        /// The token's ID, as `token list` prints it.
        #[arg(value_name = "ID")]
        label: String,
    },
    /// Let anyone read the documents at a path.
    Open {
        /// Path pattern. A directory, such as /blog/, includes everything below it.
        #[arg(value_name = "GLOB")]
        pattern: Pattern,
    },
    /// Undo `token open`.
    Close {
        /// Path pattern, as shown by `token list`.
        #[arg(value_name = "GLOB")]
        pattern: Pattern,
    },
}

/// Arguments of `tidings token add`.
#[derive(Args, Debug)]
struct AddArgs {
    /// Paths that the token can read. Those that were public now require a token. A
    /// directory, such as /private/, includes everything below it. /.channels/NAME is a channel,
    /// /.pusher/NAME a Pusher application, and /.events/ORG/TYPE/ID an aggregate of the event log.
    #[arg(long, value_name = "GLOB")]
    read: Vec<String>,
    /// Paths that the token can publish, append to and archive. /.channels/NAME is a channel, with
    /// all its topics, and /.pusher/NAME is a Pusher application, with all its channels.
    /// Held streams are below /.holds/, and aggregates below /.events/.
    #[arg(long, value_name = "GLOB")]
    publish: Vec<String>,
    /// Create a token for `tidings relay`. It can read all documents and the hashes of all tokens,
    /// and it leaves public documents public.
    #[arg(long)]
    relay: bool,
    /// Allow `POST /v1/live`, and so reading every table in `live.tables`. Only for a backend.
    #[arg(long)]
    sql: bool,
    /// Allow making recordings, and so learning when a table in `recordings.tables` changes. Only
    /// for a backend.
    #[arg(long)]
    record: bool,
    /// Allow the console, and so running queries and mutations as any user, and reading every
    /// declared channel and the event log. Only for an operator.
    #[arg(long)]
    console: bool,
    /// Expiry: 90m, 12h, 30d, 4w, or a timestamp such as 2030-01-01T00:00:00Z.
    #[arg(long, value_name = "WHEN", value_parser = parse_expiry)]
    expires: Option<Expiry>,
    /// Name of the token in logs and commands [default: generated].
    #[arg(long, value_name = "L")]
    label: Option<String>,
}

/// The end of a permission as it is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expiry {
    After(SignedDuration),
    At(Timestamp),
}

/// Runs the command.
pub(crate) fn run(command: &TokenCommand) -> anyhow::Result<()> {
    let settings = Settings::of_files(&command.files)?;
    settings.check_data_dir()?;
    let keyring = || keyring(&settings);
    match &command.action {
        Action::Add(args) => add(&settings, args, Timestamp::now()),
        Action::List { json } => {
            let mut listing = keyring()?.list()?;
            listing.public = public_paths(&listing, &settings)?;
            let now = Timestamp::now();
            let text = if *json {
                printable_json(&as_json(&listing, now))
            } else {
                printable_lines(&as_lines(&listing, now))
            };
            warn(&listing, &settings.tokens_path());
            io::stdout().write_all(text.as_bytes())?;
            Ok(())
        }
        Action::Rotate {
            old,
            expires,
            label,
        } => rotate(&keyring()?, old, label.clone(), *expires),
        Action::Revoke { label } => revoke(&keyring()?, label),
        Action::Open { pattern } => open(&keyring()?, pattern),
        Action::Close { pattern } => close(&keyring()?, pattern, &settings),
    }
}

fn keyring(settings: &Settings) -> anyhow::Result<Keyring> {
    if !settings.private_dir().exists() {
        say!(
            "warning: no server uses {} yet, so it becomes a new data directory; to change an \
             existing server's tokens, pass its --config or --data",
            std::path::absolute(&settings.data)?.display()
        );
    }
    settings.create_private_dir()?;
    Ok(Keyring {
        tokens: settings.tokens_path(),
        closed: settings.closed_path(),
    })
}

fn add(settings: &Settings, args: &AddArgs, now: Timestamp) -> anyhow::Result<()> {
    let mut token = NewToken {
        label: args.label.clone(),
        read: patterns::parse("--read", &args.read, settings)?,
        publish: patterns::parse("--publish", &args.publish, settings)?,
        sql: args.sql,
        record: args.record,
        console: args.console,
        expires: args.expires.map(|expiry| expiry.instant(now)).transpose()?,
    };
    if args.relay {
        token.read.push(auth::RELAY_PATTERN.parse()?);
    }
    let keyring = keyring(settings)?;
    let added = keyring.add(&token)?;
    say!(
        "Added token `{}` to {}.",
        added.label,
        keyring.tokens.display()
    );
    let listing = keyring.list()?;
    for place in added
        .closes
        .iter()
        .filter(|path| path.as_str() != auth::RELAY_PATTERN)
        .filter(|path| covering(&listing, path).is_none())
    {
        say!("{place} is now protected: reading it requires a token, including for open watches.");
        if settings.is_clustered() {
            say!("It stays public on the other nodes until you copy both token files there.");
        }
    }
    for public in public_paths(&listing, settings)? {
        if added.closes.iter().any(|path| public.is_nested_in(path)) {
            say!("{public} stays public.");
        }
    }
    say!("Copy the token now; it cannot be shown again:");
    writeln!(io::stdout(), "{}", added.token.expose())?;
    warn(&listing, &keyring.tokens);
    Ok(())
}

fn rotate(
    keyring: &Keyring,
    old: &str,
    label: Option<String>,
    expires: Option<Expiry>,
) -> anyhow::Result<()> {
    let now = Timestamp::now();
    let expires = expires.map(|expiry| expiry.instant(now)).transpose()?;
    let added = keyring.rotate(old, label, expires, now)?;
    say!(
        "Added token `{}`. Once its users have it, run `tidings token revoke {old}`.",
        added.label
    );
    say!("Copy the token now; it cannot be shown again:");
    Ok(writeln!(io::stdout(), "{}", added.token.expose())?)
}

fn revoke(keyring: &Keyring, label: &str) -> anyhow::Result<()> {
    let revoked = keyring.revoke(label)?;
    say!("Revoked token `{label}`.");
    let listing = keyring.list()?;
    for place in revoked
        .stay_closed
        .iter()
        .filter(|path| !path.is_reserved())
        .filter(|path| covering(&listing, path).is_none())
    {
        say!(
            "{place} stays protected, but no token can read it; `tidings token open '{place}'` \
             makes it public."
        );
    }
    Ok(())
}

fn open(keyring: &Keyring, pattern: &Pattern) -> anyhow::Result<()> {
    let listing = keyring.list()?;
    let is_listed = listing.places.iter().any(|path| path.pattern == *pattern);
    let pattern = if is_listed {
        pattern
    } else {
        &with_contents(pattern)
    };
    keyring.open(pattern)?;
    if pattern.is_reserved() {
        say!("{pattern} is not a path of documents, so it still requires a token or a policy.");
        return Ok(());
    }
    let protected = listing.places.iter().map(|path| &path.pattern);
    let prevailing = protected.filter(|other| *other != pattern && !pattern.is_nested_in(other));
    let exceptions = Vec::from_iter(prevailing.filter(|other| overlap(other, pattern)).cloned());
    match exceptions.is_empty() {
        true => say!("{pattern} is now public."),
        false => say!(
            "{pattern} is now public, except for {}.",
            joined(&exceptions)
        ),
    }
    Ok(())
}

fn close(keyring: &Keyring, pattern: &Pattern, settings: &Settings) -> anyhow::Result<()> {
    let pattern = with_contents(pattern);
    keyring.close(&pattern)?;
    let mut remaining = public_paths(&keyring.list()?, settings)?;
    remaining.retain(|other| overlap(other, &pattern));
    match remaining.is_empty() {
        true => say!("{pattern} now requires a token."),
        false => say!(
            "{pattern} is removed; still public: {}.",
            joined(&remaining)
        ),
    }
    Ok(())
}

/// The paths from `token open` and from `documents.public`.
fn public_paths(listing: &Listing, settings: &Settings) -> anyhow::Result<Vec<Pattern>> {
    Ok([listing.public.clone(), settings.public_paths()?].concat())
}

/// True if both patterns may match one document, to judge by the text before their wildcards.
fn overlap(left: &Pattern, right: &Pattern) -> bool {
    let starts = [left, right].map(|it| it.as_str().split(['*', '?', '[', '\\']).next());
    let [first, second] = starts.map(Option::unwrap_or_default);
    (first.starts_with(second) || second.starts_with(first))
        && left.is_reserved() == right.is_reserved()
}

/// Another protected pattern that covers the whole directory of `pattern`.
fn covering<'a>(listing: &'a Listing, pattern: &Pattern) -> Option<&'a Pattern> {
    let directory = wire::DocPath::parse(pattern.as_str()).ok()?.parent()?;
    let mut protected = listing.places.iter().map(|path| &path.pattern);
    protected.find(|other| *other != pattern && other.covers_below(&directory))
}

/// Widens `/private/` to `/private/**`, which is what a person who names a directory means.
fn with_contents(pattern: &Pattern) -> Pattern {
    pattern.with_contents().unwrap_or_else(|| pattern.clone())
}

fn warn(listing: &Listing, path: &Path) {
    for warning in listing.pattern_warnings() {
        say!("warning: {warning}");
    }
    if listing.exposed {
        say!(
            "warning: {} is accessible to other users; set its mode to 0600",
            path.display()
        );
    }
}

/// Tab-separated lines: `token LABEL READ PUBLISH EXPIRES [sql] [console] [record]`, then
/// `closed GLOB READERS`, then `public GLOB`.
fn as_lines(listing: &Listing, now: Timestamp) -> String {
    let mut text = String::new();
    for token in &listing.tokens {
        let ends = match token.expires {
            None => "never".to_owned(),
            Some(expires) if token.has_expired(now) => format!("{expires} (expired)"),
            Some(expires) => expires.to_string(),
        };
        text += &format!(
            "token\t{}\tread {}\tpublish {}\texpires {ends}{}{}{}\n",
            token.label,
            joined(&token.read),
            joined(&token.publish),
            if token.sql { "\tsql" } else { "" },
            if token.console { "\tconsole" } else { "" },
            if token.record { "\trecord" } else { "" },
        );
    }
    for place in &listing.places {
        let readers = match place.readers.as_slice() {
            [] => "nobody".to_owned(),
            readers => readers.join(" "),
        };
        text += &format!("closed\t{}\treaders {readers}\n", place.pattern);
    }
    for pattern in &listing.public {
        text += &format!("public\t{pattern}\n");
    }
    text
}

fn joined(patterns: &[Pattern]) -> String {
    if patterns.is_empty() {
        return "nothing".to_owned();
    }
    let texts: Vec<&str> = patterns.iter().map(Pattern::as_str).collect();
    texts.join(" ")
}

fn as_json(listing: &Listing, now: Timestamp) -> String {
    let texts = |patterns: &[Pattern]| -> Vec<String> {
        patterns
            .iter()
            .map(|pattern| pattern.as_str().to_owned())
            .collect()
    };
    let tokens: Vec<_> = listing
        .tokens
        .iter()
        .map(|token| {
            serde_json::json!({
                "label": token.label,
                "read": texts(&token.read),
                "publish": texts(&token.publish),
                "sql": token.sql,
                "record": token.record,
                "console": token.console,
                "expires": token.expires.map(|expires| expires.to_string()),
                "expired": token.has_expired(now),
            })
        })
        .collect();
    let closed: Vec<_> = listing
        .places
        .iter()
        .map(|place| {
            serde_json::json!({ "pattern": place.pattern.as_str(), "readers": place.readers })
        })
        .collect();
    format!(
        "{}\n",
        serde_json::json!({ "tokens": tokens, "closed": closed, "public": texts(&listing.public) })
    )
}

impl Expiry {
    pub(crate) fn instant(self, now: Timestamp) -> anyhow::Result<Timestamp> {
        let instant = match self {
            Self::At(instant) => instant,
            Self::After(span) => now.checked_add(span).context("--expires is out of range")?,
        };
        anyhow::ensure!(instant > now, "--expires is in the past: {instant}");
        Ok(instant)
    }
}

pub(crate) fn parse_expiry(text: &str) -> Result<Expiry, String> {
    let instant = text.trim().parse().ok().map(Expiry::At);
    let span = || value::duration(text.trim()).map(Expiry::After);
    instant.or_else(span).ok_or_else(expiry_forms)
}

fn expiry_forms() -> String {
    "expected 90m, 12h, 30d, 4w, or a timestamp like 2027-01-01T00:00:00Z".to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expiry_is_a_span_or_an_instant() {
        let day = SignedDuration::from_hours(24);
        assert_eq!(parse_expiry("30d"), Ok(Expiry::After(day * 30)));
        assert_eq!(parse_expiry("4w"), Ok(Expiry::After(day * 28)));
        assert_eq!(parse_expiry("1h30m"), parse_expiry("5400s"));
        assert_eq!(parse_expiry("30 days"), Ok(Expiry::After(day * 30)));
        let instant = "2027-01-01T00:00:00Z";
        assert_eq!(
            parse_expiry(instant),
            Ok(Expiry::At(instant.parse().unwrap()))
        );
        for text in ["", "d", "30", "-1d", "1M", "tomorrow", "é"] {
            assert!(parse_expiry(text).is_err(), "{text}");
        }
    }

    #[test]
    fn an_expiry_in_the_past_is_refused() {
        let now = "2026-06-01T00:00:00Z".parse().unwrap();
        assert!(Expiry::At(now).instant(now).is_err());
        assert!(Expiry::After(SignedDuration::ZERO).instant(now).is_err());
    }
}
