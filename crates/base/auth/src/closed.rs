//! Which documents can be read without a token, and the file that stores this.
//!
//! A document is private unless a public pattern matches it. A protected pattern takes precedence,
//! except over a public one that lies in a directory that it covers:
//!
//! ```toml
//! closed = ["/**", "/blog/drafts/**"]   # /a.md and /blog/drafts/b.md need a token
//! public = ["/blog/**"]                 # /blog/c.md does not
//! ```
//!
//! A pattern is protected from the first token that may read there until `token open` removes it,
//! so the loss of a token, or of the whole tokens file, opens nothing.

use toml_edit::Document;
use wire::DocPath;
use wire::attachment::is_attachment;

use crate::pattern::Pattern;
use crate::tokens::{Fault, FileFault, Reader, syntax_fault};

/// The most patterns in each list: every read looks at each of them.
pub const CLOSED_MAX: usize = 10_000;

const HEADER: &str = "# `closed` lists the protected paths, which outlast their last token.\n\
                      # `public` lists the paths from `tidings token open`.\n";

/// The protected and the public paths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Visibility {
    pub(crate) closed: Vec<Pattern>,
    pub(crate) public: Vec<Pattern>,
}

impl Visibility {
    /// Reads the text of the file.
    pub(crate) fn parse(text: &str) -> Result<Self, FileFault> {
        let missing = || Reader { text }.fault(None, Fault::Missing("closed"));
        Ok(Self {
            closed: parse_list(text, "closed")?.ok_or_else(missing)?,
            public: parse_list(text, "public")?.unwrap_or_default(),
        })
    }

    /// Writes the text of the file.
    pub(crate) fn encode(&self) -> String {
        let mut text = HEADER.to_owned() + &encode_list("closed", &self.closed);
        if !self.public.is_empty() {
            text += &encode_list("public", &self.public);
        }
        text
    }

    /// True if anyone can read `path`.
    pub(crate) fn is_public(&self, path: &DocPath) -> bool {
        let is_overridden = |public: &Pattern| {
            let mut protecting = self.closed.iter().filter(|closed| protects(closed, path));
            protecting.any(|closed| !public.is_nested_in(closed))
        };
        let mut matching = self.public.iter().filter(|it| it.matches_either(path));
        matching.any(|public| !is_overridden(public))
    }

    /// True if anyone could read something below `dir`.
    pub(crate) fn has_public_below(&self, dir: &DocPath) -> bool {
        let is_overridden = |public: &Pattern| {
            let mut covering = self.closed.iter().filter(|closed| closed.covers_below(dir));
            covering.any(|closed| !public.is_nested_in(closed))
        };
        let mut reaching = self.public.iter().filter(|it| it.reaches_below(dir));
        reaching.any(|public| !is_overridden(public))
    }

    /// True if `dir` is not protected, and one of `patterns` names a path below it. A caller who
    /// can read `/tenants/acme/**` can list and search `/`, and finds only those documents.
    pub(crate) fn leads_to(&self, dir: &DocPath, patterns: &[Pattern]) -> bool {
        patterns.iter().any(|pattern| pattern.passes_through(dir))
            && !self.closed.iter().any(|closed| closed.matches_either(dir))
    }

    /// True if every document is public, apart from the protected ones.
    pub(crate) fn is_root_public(&self) -> bool {
        self.public.contains(&Pattern::all_documents())
    }
}

/// A pattern such as `/private/*.md` also protects the attachments beside those notes.
fn protects(closed: &Pattern, path: &DocPath) -> bool {
    let protects_note =
        || DocPath::parse(&format!("{path}.md")).map_or(true, |it| closed.matches_either(&it));
    closed.matches_either(path) || is_attachment(path.name()) && protects_note()
}

/// Reads the list `key`, if `text` has it.
pub(crate) fn parse_list(text: &str, key: &'static str) -> Result<Option<Vec<Pattern>>, FileFault> {
    let document = Document::parse(text).map_err(|error| syntax_fault(text, &error))?;
    let parse = |item| Reader { text }.patterns(key, item, CLOSED_MAX, "paths in one list");
    document.get(key).map(parse).transpose()
}

pub(crate) fn encode_list(key: &str, patterns: &[Pattern]) -> String {
    let mut text = format!("{key} = [\n");
    for pattern in patterns {
        let quoted = toml_edit::Value::from(pattern.as_str());
        text.push_str(&format!("    {quoted},\n"));
    }
    text + "]\n"
}

/// Adds the places of `more` that are missing in `places`; true if there were some.
pub(crate) fn join<'a>(
    places: &mut Vec<Pattern>,
    more: impl IntoIterator<Item = &'a Pattern>,
) -> bool {
    let before = places.len();
    for place in more {
        if !places.contains(place) {
            places.push(place.clone());
        }
    }
    places.len() > before
}

#[cfg(test)]
mod tests {
    use super::*;

    fn visibility(closed: &str, public: &str) -> Visibility {
        let list =
            |text: &str| Vec::from_iter(text.split_whitespace().flat_map(str::parse::<Pattern>));
        Visibility {
            closed: list(closed),
            public: list(public),
        }
    }

    #[test]
    fn what_is_written_reads_back() {
        for written in [
            visibility("/private/** /a\"b/* /c\\*", "/blog/**"),
            Visibility::default(),
        ] {
            assert_eq!(Visibility::parse(&written.encode()).unwrap(), written);
        }
    }

    #[test]
    fn stored_data_of_revision_2_has_public_paths() {
        let stored = Visibility::parse(include_str!("../testdata/closed-v2.toml")).unwrap();
        assert_eq!(stored, visibility("/blog/drafts/**", "/blog/**"));
    }

    #[test]
    fn a_truncated_file_is_a_fault() {
        let fault = Visibility::parse("").unwrap_err().fault;
        assert_eq!(fault, Fault::Missing("closed"));
        assert!(Visibility::parse("closed = [\n  \"/private").is_err());
    }

    #[test]
    fn a_protected_pattern_yields_only_to_a_public_one_that_is_nested_in_it() {
        for (closed, public, path, is_public) in [
            ("", "", "/a/b.md", false),
            ("", "/**", "/a/b.md", true),
            ("", "/b/**", "/a/b.md", false),
            ("", "/**", "/.holds/b.md", false),
            ("/**", "/**", "/a/b.md", false),
            ("/a/**", "/**", "/a/b.md", false),
            ("/a/**", "/a/**", "/a/b.md", false),
            ("/**", "/a/**", "/a/b.md", true),
            ("/a/**", "/a/b.md", "/a/b.md", true),
            ("/** /a/b/**", "/a/**", "/a/b/c.md", false),
            ("/*/secret/**", "/a/**", "/a/secret/b.md", false),
            ("/a/*.md", "/a/**", "/a/b.png", false),
            ("", "/a/*.md", "/a/b.png", false),
        ] {
            let found = visibility(closed, public).is_public(&DocPath::parse(path).unwrap());
            assert_eq!(found, is_public, "{closed}; {public}; {path}");
        }
    }
}
