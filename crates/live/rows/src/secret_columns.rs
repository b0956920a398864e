//! Finds the columns whose names look like those of secrets.
//!
//! An ORM selects every column by default, and a page also receives those that it does not show.
//! Nothing sends such a column until `allow_columns` lists it.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::Value as Json;

const SECRET_WORDS: &str = "apikey credential credentials passphrase passwd password secret token";

/// With `key` after one of these, a name such as `sort_key` is no secret, unlike `ping_key`.
const PLAIN_KEYS: &str = "cache composite foreign group i18n idempotency issue lookup natural \
    object order parent partition primary project public routing row s3 setting sort storage \
    translation unique";

/// With one of these at its end, a name such as `token_type` only describes a secret.
const DESCRIPTIONS: &str = "at count hint id kind label last name prefix scope scopes status type";

/// Columns that look secret, and are not allowed. `Display` states that.
#[derive(Debug)]
pub struct SecretColumns<'a> {
    refused: BTreeSet<&'a String>,
    allowed: &'a [String],
}

impl<'a> SecretColumns<'a> {
    /// Returns `None` if all of `names` can be sent.
    pub fn find(
        names: impl IntoIterator<Item = &'a String>,
        allowed: &'a [String],
    ) -> Option<Self> {
        let is_allowed = |name: &str| allowed.iter().any(|other| other.eq_ignore_ascii_case(name));
        let mut refused = BTreeSet::from_iter(names);
        refused.retain(|name| looks_secret(name) && !is_allowed(name));
        (!refused.is_empty()).then_some(Self { refused, allowed })
    }

    /// The line of the configuration that would allow them too.
    pub fn line(&self) -> String {
        let names = self.allowed.iter().chain(self.refused.iter().copied());
        let names = Vec::from_iter(names.map(|name| Json::from(name.as_str()).to_string()));
        format!("`allow_columns = [{}]`", names.join(", "))
    }
}

impl fmt::Display for SecretColumns<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Vec::from_iter(self.refused.iter().map(|name| format!("`{name}`")));
        write!(f, "it would send {}, which may be secret", names.join(", "))
    }
}

/// True if a column with this name is sent only if `allow_columns` lists it.
pub fn looks_secret(name: &str) -> bool {
    let is_in = |list: &str, word: &str| list.split(' ').any(|listed| listed == word);
    let mut words = words(name);
    // Equal names get suffixes, as in `token_2`.
    words.pop_if(|last| last.parse::<u32>().is_ok());
    let has_secret_word = words.iter().any(|word| is_in(SECRET_WORDS, word));
    let has_secret_key = words
        .windows(2)
        .any(|pair| pair[1] == "key" && !is_in(PLAIN_KEYS, &pair[0]));
    let is_description = words.last().is_some_and(|last| is_in(DESCRIPTIONS, last));
    (has_secret_word || has_secret_key) && !is_description
}

/// Splits `api_key`, `apiKey` and `API_KEY` into `api` and `key`.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut follows_lower_case = false;
    for letter in name.chars() {
        if follows_lower_case && letter.is_uppercase() {
            spaced.push(' ');
        }
        follows_lower_case = letter.is_lowercase();
        spaced.push(letter.to_ascii_lowercase());
    }
    let words = spaced.split(|letter: char| !letter.is_alphanumeric());
    Vec::from_iter(words.filter(|word| !word.is_empty()).map(str::to_owned))
}
