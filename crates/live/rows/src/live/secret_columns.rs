//! Warns of a posted statement that sends columns whose names look like those of secrets.
//!
//! An ORM selects every column by default, and the page receives those that it does not show too.
//! A name is only a hint, so nothing is refused.

use std::collections::BTreeSet;

use database::Type;
use matcher::Query;

const SECRET_WORDS: &str = "apikey credential credentials passphrase passwd password secret token";

/// With `key` after one of these, a name such as `sort_key` is no secret, unlike `ping_key`.
const PLAIN_KEYS: &str = "cache composite foreign group i18n idempotency issue lookup natural \
    object order parent partition primary project public routing row s3 setting sort storage \
    translation unique";

/// With one of these at its end, a name such as `token_type` only describes a secret.
const DESCRIPTIONS: &str = "at count hint id kind label last name prefix scope scopes status type";

/// The warning for the backend's log, unless `accepted` has all such columns.
pub(super) fn warning(query: &Query, accepted: &[String]) -> Option<String> {
    let is_accepted = |name: &str| {
        accepted
            .iter()
            .any(|other| other.eq_ignore_ascii_case(name))
    };
    let plan = &query.plan;
    let mut sent = Vec::new();
    // Origins have the stored names, also of the columns that are renamed or nested in JSON.
    let mut copies = BTreeSet::new();
    for origin in &plan.origins {
        for (index, path) in &origin.columns {
            let column = &query.catalog.tables[origin.table].columns[*index];
            sent.push((column.name.as_str(), column.kind));
            copies.extend(path.first().and_then(|name| name.as_str()));
        }
    }
    let outputs = plan
        .columns
        .iter()
        .map(|column| (&*column.name, column.kind));
    sent.extend(outputs.filter(|(name, _)| !copies.contains(name)));
    sent.retain(|(name, kind)| can_hold_secret(*kind) && looks_secret(name) && !is_accepted(name));
    let names = BTreeSet::from_iter(sent.iter().map(|(name, _)| format!("`{name}`")));
    (!names.is_empty()).then(|| {
        format!(
            "the page receives {}, which may be secret; select only the columns that its user can \
             see, or list these in `live.accept_secret_columns`",
            Vec::from_iter(names).join(", ")
        )
    })
}

const fn can_hold_secret(kind: Type) -> bool {
    match kind {
        Type::Bool | Type::Enum | Type::Float | Type::Int | Type::Time => false,
        Type::Any | Type::Array | Type::Json | Type::Other | Type::Text | Type::Uuid => true,
    }
}

fn looks_secret(name: &str) -> bool {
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
