//! Editing the tokens file and the closed places, as the `tidings token` commands do.
//!
//! An edit keeps comments and order, and is refused while the file has a fault. Commands and the
//! running server hold the same lock for it. Closing comes before the token that closes, so a kill
//! between the two leaves a place closed and never open.

use std::fmt;
use std::fs::File;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use thiserror::Error;
use toml_edit::{Array, DocumentMut, Item, Table, value};

use crate::authority::{LoadError, located, read};
use crate::caller::TokenDigest;
use crate::closed::{self, Visibility};
use crate::file;
use crate::grants::Token;
use crate::pattern::{Pattern, pattern_warnings};
use crate::tokens;

/// A token's label names it in the log and in commands; longer ones don't fit a line.
const LABEL_LEN_MAX: usize = 64;

/// Bytes of randomness in a raw token: beyond guessing, and 64 hex digits as the format has it.
const TOKEN_BYTES: usize = 32;

/// A token that was just made. It can be shown once, by [`RawToken::expose`].
pub struct RawToken(String);

impl RawToken {
    /// True if `text` has the form of a generated token.
    pub fn is_shaped(text: &str) -> bool {
        text.len() == 2 * TOKEN_BYTES && text.bytes().all(|byte| byte.is_ascii_hexdigit())
    }

    fn make() -> Result<Self, getrandom::Error> {
        let mut bytes = [0; TOKEN_BYTES];
        getrandom::fill(&mut bytes)?;
        Ok(Self(wire::ContentHash::from_bytes(bytes).hex()))
    }

    /// The secret itself, to be handed to its owner and dropped.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for RawToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RawToken(hidden)")
    }
}

/// What a token to be made may do.
#[derive(Clone, Debug, Default)]
pub struct NewToken {
    /// Its name; made up if absent.
    pub label: Option<String>,
    /// Where it may read.
    pub read: Vec<Pattern>,
    /// Where it may publish.
    pub publish: Vec<Pattern>,
    /// True if it can post SQL.
    pub sql: bool,
    /// True if it can make recordings.
    pub record: bool,
    /// True if it can use the console.
    pub console: bool,
    /// The instant it ends.
    pub expires: Option<Timestamp>,
}

/// A token that was made.
#[derive(Debug)]
pub struct Added {
    /// The secret.
    pub token: RawToken,
    /// Its name.
    pub label: String,
    /// The places that this token closed for everyone else.
    pub closes: Vec<Pattern>,
}

/// A token that was taken out.
#[derive(Debug)]
pub struct Revoked {
    /// The places that stay closed though no token may read there any more.
    pub stay_closed: Vec<Pattern>,
}

/// A token as it is listed.
#[derive(Clone, Debug)]
pub struct Listed {
    /// Its name.
    pub label: String,
    /// Where it may read.
    pub read: Vec<Pattern>,
    /// Where it may publish.
    pub publish: Vec<Pattern>,
    /// True if it can post SQL.
    pub sql: bool,
    /// True if it can make recordings.
    pub record: bool,
    /// True if it can use the console.
    pub console: bool,
    /// The instant it ends.
    pub expires: Option<Timestamp>,
}

impl Listed {
    /// True if it opens nothing any more.
    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.expires.is_some_and(|expires| now >= expires)
    }
}

/// A closed place as it is listed.
#[derive(Clone, Debug)]
pub struct Place {
    /// The pattern.
    pub pattern: Pattern,
    /// The tokens that may read it, expired ones too.
    pub readers: Vec<String>,
}

/// Everything that `tidings token list` tells.
#[derive(Clone, Debug)]
pub struct Listing {
    /// The tokens by label.
    pub tokens: Vec<Listed>,
    /// The closed places.
    pub places: Vec<Place>,
    /// The paths that [`Keyring::open`] has made public.
    pub public: Vec<Pattern>,
    /// Others than the owner may read or write the tokens file.
    pub exposed: bool,
}

impl Listing {
    /// Warnings about patterns that match less than they appear to.
    pub fn pattern_warnings(&self) -> Vec<String> {
        let protected: Vec<_> = self
            .places
            .iter()
            .map(|path| path.pattern.clone())
            .collect();
        let granted = self
            .tokens
            .iter()
            .flat_map(|token| [&*token.read, &*token.publish]);
        Vec::from_iter(pattern_warnings(granted.chain([&*protected])))
    }
}

/// Why an edit was refused. Nothing was changed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum EditError {
    /// A file could not be read as it is.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// A token would be good for nothing.
    #[error(
        "token has no permissions; pass --read GLOB, --publish GLOB or both, --sql, --record or \
         --console"
    )]
    Nothing,
    /// A label that can't stand in the file as it is.
    #[error("label must be 1 to {LABEL_LEN_MAX} characters of A-Z a-z 0-9 _ -")]
    Label,
    /// The label is taken.
    #[error("token `{0}` already exists; revoke it first or use another label")]
    LabelTaken(String),
    /// More tokens, patterns or places than the limit.
    #[error("limit reached: {0} {1}")]
    Full(usize, &'static str),
    /// The successor of this token would have expired too.
    #[error("token `{0}` has expired; pass --expires for the new one")]
    Expired(String),
    /// No token of that label.
    #[error("token `{0}` does not exist; see `tidings token list`")]
    Unknown(String),
    /// The pattern is not in the file's list of public paths.
    #[error("`{0}` was not opened with `tidings token open`; opened paths: {1}")]
    NotOpened(Pattern, String),
    /// Tokens would close it again at once.
    #[error("`{0}` is still a read path of these tokens: {1}; revoke them first")]
    Held(Pattern, String),
    /// The system gave no random bytes.
    #[error("cannot generate random bytes: {0}")]
    Random(#[from] getrandom::Error),
    /// A file could not be written.
    #[error("{}: {source}", path.display())]
    Write {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
}

/// The tokens file and the file of closed places, for editing. Every method blocks on the disk.
#[derive(Clone, Debug)]
pub struct Keyring {
    /// The tokens file; made by the first `add`.
    pub tokens: PathBuf,
    /// The file of closed places; its directory must be there.
    pub closed: PathBuf,
}

impl Keyring {
    /// Makes a token and closes what it may read.
    pub fn add(&self, new: &NewToken) -> Result<Added, EditError> {
        self.insert(new, None)
    }

    /// Makes a token with the permissions and the idempotency keys of the token `old`, which stays
    /// valid. Without `expires`, both end at the same time.
    pub fn rotate(
        &self,
        old: &str,
        label: Option<String>,
        expires: Option<Timestamp>,
        now: Timestamp,
    ) -> Result<Added, EditError> {
        let (_, tokens) = self.read_tokens()?;
        let found = tokens.into_iter().find(|token| token.label == old);
        let old = found.ok_or_else(|| EditError::Unknown(old.to_owned()))?;
        let expires = expires.or(old.expires);
        if expires.is_some_and(|expires| now >= expires) {
            return Err(EditError::Expired(old.label));
        }
        let new = NewToken {
            label,
            read: old.read.clone(),
            publish: old.publish.clone(),
            sql: old.sql,
            record: old.record,
            console: old.console,
            expires,
        };
        self.insert(&new, Some(old.key_owner()))
    }

    fn insert(&self, new: &NewToken, keys_of: Option<&str>) -> Result<Added, EditError> {
        let has_paths = !new.read.is_empty() || !new.publish.is_empty();
        if !has_paths && !new.sql && !new.record && !new.console {
            return Err(EditError::Nothing);
        }
        if new.read.len().max(new.publish.len()) > tokens::PATTERNS_PER_TOKEN_MAX {
            return Err(EditError::Full(
                tokens::PATTERNS_PER_TOKEN_MAX,
                "patterns in one token",
            ));
        }
        let _held = self.lock()?;
        let blank = read(&self.tokens)?.and_then(|text| text.parse::<DocumentMut>().ok());
        let (mut document, tokens) = match blank.filter(|document| document.is_empty()) {
            // A file that was created ahead of its first token, perhaps with a comment.
            Some(blank) => (blank, Vec::new()),
            None => self.read_tokens()?,
        };
        if tokens.len() >= tokens::TOKENS_MAX {
            return Err(EditError::Full(tokens::TOKENS_MAX, "tokens"));
        }
        let label = free_label(new.label.as_deref(), &tokens)?;
        let token = RawToken::make()?;
        let closes = self.protect(&new.read)?;
        let mut entry = entry(TokenDigest::of(token.expose()), new);
        if let Some(owner) = keys_of {
            entry.insert("keys_of", value(owner));
        }
        let table = document.entry("tokens").or_insert_with(implicit_table);
        if let Some(table) = table.as_table_like_mut() {
            table.insert(&label, Item::Table(entry));
        }
        self.write(&self.tokens, &document.to_string())?;
        Ok(Added {
            token,
            label,
            closes,
        })
    }

    /// Lists the tokens and the closed places.
    pub fn list(&self) -> Result<Listing, EditError> {
        let (_, tokens) = self.read_tokens()?;
        let readers = |pattern: &Pattern| readers_of(&tokens, pattern);
        let Visibility {
            closed: mut places,
            public,
        } = self.read_visibility()?;
        closed::join(&mut places, tokens.iter().flat_map(|token| &token.read));
        let places = places
            .into_iter()
            .map(|pattern| Place {
                readers: readers(&pattern),
                pattern,
            })
            .collect();
        let list = |token: Token| Listed {
            label: token.label,
            read: token.read,
            publish: token.publish,
            sql: token.sql,
            record: token.record,
            console: token.console,
            expires: token.expires,
        };
        Ok(Listing {
            places,
            public,
            tokens: tokens.into_iter().map(list).collect(),
            exposed: file::is_open_to_others(&self.tokens),
        })
    }

    /// Takes the token of that label out. What it could read stays closed.
    pub fn revoke(&self, label: &str) -> Result<Revoked, EditError> {
        let _held = self.lock()?;
        let (mut document, tokens) = self.read_tokens()?;
        let revoked = tokens
            .iter()
            .find(|token| token.label == label)
            .ok_or_else(|| EditError::Unknown(label.to_owned()))?;
        self.protect(&revoked.read)?;
        if let Some(table) = document.get_mut("tokens").and_then(Item::as_table_like_mut) {
            table.remove(label);
        }
        if let Some(table) = document.get_mut("tokens").and_then(Item::as_table_mut) {
            // The header has to stay: a file without it reads as truncated.
            table.set_implicit(!table.is_empty());
        }
        self.write(&self.tokens, &document.to_string())?;
        let lonely = |place: &&Pattern| readers_of(&tokens, place) == [label];
        Ok(Revoked {
            stay_closed: revoked.read.iter().filter(lonely).cloned().collect(),
        })
    }

    /// Makes `pattern` public, and ends its protection. A reserved tree never becomes public.
    pub fn open(&self, pattern: &Pattern) -> Result<(), EditError> {
        let _held = self.lock()?;
        let (_, tokens) = self.read_tokens()?;
        let readers = readers_of(&tokens, pattern);
        if !readers.is_empty() {
            return Err(EditError::Held(pattern.clone(), readers.join(", ")));
        }
        let mut visibility = self.read_visibility()?;
        visibility.closed.retain(|closed| closed != pattern);
        if !pattern.is_reserved() {
            closed::join(&mut visibility.public, [pattern]);
        }
        self.write_visibility(&visibility)
    }

    /// Removes `pattern` from the paths that [`Self::open`] has made public.
    pub fn close(&self, pattern: &Pattern) -> Result<(), EditError> {
        let _held = self.lock()?;
        let mut visibility = self.read_visibility()?;
        if !visibility.public.contains(pattern) {
            let opened = Vec::from_iter(visibility.public.iter().map(Pattern::as_str));
            return Err(EditError::NotOpened(pattern.clone(), none_or(&opened)));
        }
        visibility.public.retain(|public| public != pattern);
        self.write_visibility(&visibility)
    }

    /// Protects `patterns`; returns those that were not protected.
    fn protect(&self, patterns: &[Pattern]) -> Result<Vec<Pattern>, EditError> {
        let mut visibility = self.read_visibility()?;
        let before = visibility.closed.len();
        if closed::join(&mut visibility.closed, patterns) {
            self.write_visibility(&visibility)?;
        }
        Ok(visibility.closed.split_off(before))
    }

    /// Holds both files until the result is dropped.
    fn lock(&self) -> Result<File, EditError> {
        file::lock(&self.closed).map_err(|source| EditError::Write {
            path: self.closed.clone(),
            source,
        })
    }

    fn read_tokens(&self) -> Result<(DocumentMut, Vec<Token>), EditError> {
        let Some(text) = read(&self.tokens)? else {
            return Ok((DocumentMut::new(), Vec::new()));
        };
        let parsed = located(&self.tokens, tokens::parse(&text))?;
        let document = text
            .parse()
            .map_err(|error| tokens::syntax_fault(&text, &error));
        let document = located(&self.tokens, document)?;
        let mut tokens: Vec<Token> = parsed.into_values().collect();
        tokens.sort_by(|a, b| a.label.cmp(&b.label));
        Ok((document, tokens))
    }

    fn read_visibility(&self) -> Result<Visibility, EditError> {
        match read(&self.closed)? {
            Some(text) => Ok(located(&self.closed, Visibility::parse(&text))?),
            None => Ok(Visibility::default()),
        }
    }

    fn write_visibility(&self, visibility: &Visibility) -> Result<(), EditError> {
        if visibility.closed.len().max(visibility.public.len()) > closed::CLOSED_MAX {
            let unit = "protected or public paths";
            return Err(EditError::Full(closed::CLOSED_MAX, unit));
        }
        self.write(&self.closed, &visibility.encode())
    }

    fn write(&self, path: &Path, text: &str) -> Result<(), EditError> {
        file::replace(path, text).map_err(|source| EditError::Write {
            path: path.to_owned(),
            source,
        })
    }
}

fn readers_of(tokens: &[Token], pattern: &Pattern) -> Vec<String> {
    tokens
        .iter()
        .filter(|token| token.read.contains(pattern))
        .map(|token| token.label.clone())
        .collect()
}

fn none_or(names: &[&str]) -> String {
    if names.is_empty() {
        "none".to_owned()
    } else {
        names.join(", ")
    }
}

fn implicit_table() -> Item {
    let mut table = Table::new();
    table.set_implicit(true);
    Item::Table(table)
}

fn free_label(wanted: Option<&str>, tokens: &[Token]) -> Result<String, EditError> {
    let Some(label) = wanted else {
        let mut bytes = [0; 4];
        getrandom::fill(&mut bytes)?;
        return Ok(format!("t{:08x}", u32::from_be_bytes(bytes)));
    };
    let bare = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
    if !(1..=LABEL_LEN_MAX).contains(&label.len()) || !label.bytes().all(bare) {
        return Err(EditError::Label);
    }
    if tokens.iter().any(|token| token.label == label) {
        return Err(EditError::LabelTaken(label.to_owned()));
    }
    Ok(label.to_owned())
}

/// The table of a token. Without a difference between the two sets it is the plain format.
fn entry(digest: TokenDigest, new: &NewToken) -> Table {
    let list = |patterns: &[Pattern]| patterns.iter().map(Pattern::as_str).collect::<Array>();
    let (paths, operations): (_, &[&str]) = match (&*new.publish, &*new.read) {
        (publish, read) if publish == read => (publish, &["publish", "read"]),
        ([], read) => (read, &["read"]),
        (publish, _) => (publish, &["publish"]),
    };
    let mut table = Table::new();
    table.insert("hash", value(digest.to_text()));
    table.insert("paths", value(list(paths)));
    table.insert(
        "operations",
        value(operations.iter().copied().collect::<Array>()),
    );
    if !operations.contains(&"read") && !new.read.is_empty() {
        table.insert("read_paths", value(list(&new.read)));
    }
    if new.sql {
        table.insert("sql", value(true));
    }
    if new.record {
        table.insert("record", value(true));
    }
    if new.console {
        table.insert("console", value(true));
    }
    if let Some(expires) = new.expires {
        table.insert("expires", value(expires.to_string()));
    }
    table
}
