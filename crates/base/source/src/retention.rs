//! What the retention rules of documents and of events have in common.
//!
//! A narrower rule replaces a wider one, so a mistyped exception would let the wider rule delete:
//!
//! ```text
//! rule       /agents         keeps 1 version
//! rule       /agents/Audit   keeps 1000
//! document   /agents/audit/a.md
//! ```
//!
//! The second rule matches the document only [loosely](loose_form). Nobody knows which rule was
//! meant, so neither applies: the document is *spared* until a rule names it exactly.

use std::collections::BTreeMap;

/// The effect of each rule, by its path or scope. A rule without any effect can be missing.
pub type Survey = BTreeMap<String, RuleEffect>;

/// What one rule does to the stored documents or aggregates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleEffect {
    /// Those in its path or scope, even if a narrower rule applies to them.
    pub matched: u64,
    /// Those that it removes entirely.
    pub removed: u64,
    /// The versions that it removes, including those of `removed`.
    pub removed_versions: u64,
    /// Those that a wider rule would apply to, and that this one matches only loosely.
    pub spared: u64,
    /// The path or scope that would match the first of those.
    pub stored_spelling: Option<String>,
}

impl RuleEffect {
    /// Counts a document or aggregate that the rule would match if it were `spelled` so.
    pub fn spare(&mut self, spelled: impl FnOnce() -> String) {
        self.spared += 1;
        self.stored_spelling.get_or_insert_with(spelled);
    }

    /// The right path or scope, if the rule matches nothing but data that is spelled otherwise.
    pub fn correction(&self) -> Option<&str> {
        self.stored_spelling
            .as_deref()
            .filter(|_| self.matched == 0)
    }
}

/// Returns `name` without percent-encoding, case and white space.
pub fn loose_form(name: &str) -> String {
    let mut pieces = name.split('%');
    let mut decoded = Vec::from(pieces.next().unwrap_or_default());
    for piece in pieces {
        let escape = piece.split_at_checked(2);
        match escape.map(|(digits, rest)| (u8::from_str_radix(digits, 16), rest)) {
            Some((Ok(byte), rest)) => {
                decoded.push(byte);
                decoded.extend(rest.bytes());
            }
            _ => {
                decoded.push(b'%');
                decoded.extend(piece.bytes());
            }
        }
    }
    let mut loose = String::from_utf8_lossy(&decoded).to_lowercase();
    loose.retain(|character| !character.is_whitespace());
    loose
}
