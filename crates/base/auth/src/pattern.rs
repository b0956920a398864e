//! The patterns of the tokens file: globs over whole path segments.
//!
//! | in a pattern | matches |
//! |---|---|
//! | `*` `?` `[a-z]` `[^a-z]` | any text, one character, one of a set; never a `/` |
//! | `\` and a character | that character |
//! | `**`, alone between slashes, once | any number of segments, at the end at least one |
//! | a trailing `/` | the directory in both its spellings |
//!
//! Paths are canonical and carry no trailing slash, so a path may be a document or a directory.
//! [`Pattern::matches_document`] takes it as written; [`Pattern::matches_either`] also as the
//! directory `PATH/`, which is how reading is granted and closed: a bare directory is what its
//! trailing slash is. Matching allocates nothing.
//!
//! A wildcard does not lead into the [`RESERVED`] trees, so `/**` means all documents.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use thiserror::Error;
use wire::attachment::is_attachment;
use wire::{DocPath, DocumentScope};

use crate::glob::Segment;

/// The top-level names that stand for other sources than documents, each with the text that a
/// pattern must start with to match below it.
const RESERVED: [(&str, &str); 7] = [
    (".channels", "/.channels"),
    (".events", "/.events"),
    (".events-delete", "/.events"),
    (".events-trim", "/.events"),
    (".holds", "/.holds"),
    (".pusher", "/.pusher"),
    (".relay", "/.relay"),
];

/// One pattern over paths.
#[derive(Clone, PartialEq, Eq)]
pub struct Pattern {
    text: String,
    /// The segments before `**`, or all of them.
    head: Vec<Segment>,
    /// The segments after `**`; `None` without one.
    tail: Option<Vec<Segment>>,
    /// The pattern ended in a slash: it names the directory itself.
    directory: bool,
}

impl Pattern {
    /// The pattern `/**`.
    pub fn all_documents() -> Self {
        Self {
            text: "/**".to_owned(),
            head: Vec::new(),
            tail: Some(Vec::new()),
            directory: false,
        }
    }

    /// The pattern as it was written.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// True if it names another source than documents, as `/.events/**` does.
    pub fn is_reserved(&self) -> bool {
        let first = self.text.split(['/', '*']).nth(1);
        RESERVED.iter().any(|(name, _)| first == Some(*name))
    }

    /// False if `first`, the first segment of a path, is reserved and the pattern does not name it.
    fn can_enter(&self, first: Option<&str>) -> bool {
        let reserved = RESERVED.iter().find(|(name, _)| first == Some(*name));
        reserved.is_none_or(|(_, start)| self.text.starts_with(start))
    }

    /// True if it names something inside a directory that `wider` covers, as `/a/b/**` and
    /// `/a/b.md` do for `/a/**`.
    pub fn is_nested_in(&self, wider: &Self) -> bool {
        let path = DocPath::parse(self.text.strip_suffix("/**").unwrap_or(&self.text));
        let parent = path.ok().and_then(|path| path.parent());
        parent.is_some_and(|parent| wider.covers_below(&parent))
    }

    /// True if it spells out the directory `dir` on the way to documents, as `/a/b/**` does for `/`
    /// and `/a`. A wildcard does not count, or it would reveal the names of other directories.
    pub(crate) fn passes_through(&self, dir: &DocPath) -> bool {
        let is_document = dir.name().ends_with(".md") || is_attachment(dir.name());
        let rest = self.text.strip_prefix(dir.as_str().trim_end_matches('/'));
        rest.is_some_and(|rest| rest.starts_with('/')) && !is_document && !self.is_reserved()
    }

    /// True if it names a directory and matches none of the documents in it, as `/private/` and
    /// `/private` do. Documents and attachments have extensions; channels and aggregates any name.
    fn is_directory_only(&self) -> bool {
        let name = self.text.rsplit('/').next().unwrap_or_default();
        let is_document =
            name.ends_with(".md") || is_attachment(name) || name.contains(['*', '?', '[']);
        let is_aggregate = self.text.starts_with("/.events") && self.head.len() == 4;
        let channel_folders = ["/.holds/", "/.channels/", "/.pusher/"];
        let is_channel = (channel_folders.iter()).any(|folder| self.text.starts_with(folder));
        self.directory || !(is_document || is_aggregate || is_channel)
    }

    /// For a pattern that names only a directory, the pattern that includes its contents.
    pub fn with_contents(&self) -> Option<Self> {
        let directory = self
            .is_directory_only()
            .then(|| self.text.trim_end_matches('/'))?;
        // A pattern can have only one `**`.
        format!("{directory}/**").parse().ok()
    }

    /// True if `path`, taken as the name of a document, is meant.
    pub fn matches_document(&self, path: &DocPath) -> bool {
        self.matches_path(path, path.is_root())
    }

    /// True if `path` or `PATH/` is meant.
    pub fn matches_either(&self, path: &DocPath) -> bool {
        self.matches_document(path) || self.matches_path(path, true)
    }

    /// True if some path below `dir` could match.
    pub fn reaches_below(&self, dir: &DocPath) -> bool {
        let agrees = self
            .head
            .iter()
            .zip(dir.segments())
            .all(|(segment, name)| segment.matches(name));
        agrees
            && self.can_enter(dir.segments().next())
            && (self.tail.is_some() || self.head.len() > dir.segments().count())
    }

    /// True if every path below `dir` matches.
    pub fn covers_below(&self, dir: &DocPath) -> bool {
        let open_ended = self.tail.as_ref().is_some_and(Vec::is_empty);
        let mut names = dir.segments();
        open_ended
            && self.can_enter(dir.segments().next())
            && self
                .head
                .iter()
                .all(|segment| names.next().is_some_and(|name| segment.matches(name)))
    }

    /// True if every path with these segments matches, where `None` stands for any name.
    pub fn covers(&self, names: &[Option<&str>]) -> bool {
        let covers = |(segment, name): (&Segment, &Option<&str>)| {
            name.map_or_else(|| segment.is_wildcard(), |name| segment.matches(name))
        };
        let has_length = match &self.tail {
            Some(tail) => names.len() >= self.head.len() + tail.len().max(1),
            None => names.len() == self.head.len(),
        };
        let tail = self.tail.iter().flatten().rev();
        has_length
            && !self.directory
            && self.can_enter(names.first().copied().flatten())
            && self.head.iter().zip(names).all(covers)
            && tail.zip(names.iter().rev()).all(covers)
    }

    /// True if anything that `scope` names could match.
    pub fn reaches(&self, scope: &DocumentScope) -> bool {
        if scope.subtree {
            self.reaches_below(&scope.path)
        } else {
            self.matches_either(&scope.path)
        }
    }

    fn matches_path(&self, path: &DocPath, slash: bool) -> bool {
        self.can_enter(path.segments().next()) && self.matches_names(path.segments(), slash)
    }

    fn matches_names<'a>(
        &self,
        names: impl DoubleEndedIterator<Item = &'a str>,
        slash: bool,
    ) -> bool {
        let last = (slash && !self.directory).then_some("");
        let mut names = names.chain(last);
        let begins = self
            .head
            .iter()
            .all(|segment| names.next().is_some_and(|name| segment.matches(name)));
        let Some(tail) = &self.tail else {
            return begins && names.next().is_none();
        };
        let ends = |names: &mut dyn DoubleEndedIterator<Item = &'a str>| {
            tail.iter()
                .rev()
                .all(|segment| names.next_back().is_some_and(|name| segment.matches(name)))
        };
        begins && ends(&mut names) && (!tail.is_empty() || names.next().is_some())
    }
}

/// A warning for each pattern that matches less than it appears to: one with braces, or one that
/// names only a directory whose contents its list does not cover.
pub(crate) fn pattern_warnings<'a>(
    lists: impl IntoIterator<Item = &'a [Pattern]>,
) -> BTreeSet<String> {
    let mut warnings = BTreeSet::new();
    for list in lists {
        for pattern in list.iter().filter(|pattern| pattern.text.contains('{')) {
            warnings.insert(format!(
                "the braces in `{pattern}` match literally; use one pattern for each alternative"
            ));
        }
        for pattern in list.iter().filter(|pattern| pattern.is_directory_only()) {
            let fix = match pattern.with_contents() {
                Some(wider) if list.contains(&wider) => continue,
                Some(wider) => wider.text,
                None => format!("{}/*", pattern.text.trim_end_matches('/')),
            };
            warnings.insert(format!(
                "the pattern `{pattern}` matches only the directory, so it neither protects nor \
                 grants the documents in it; use `{fix}`"
            ));
        }
    }
    warnings
}

impl FromStr for Pattern {
    type Err = PatternError;

    fn from_str(text: &str) -> Result<Self, PatternError> {
        if text.len() > DocPath::LEN_MAX {
            return Err(PatternError::TooLong);
        }
        let Some(rest) = text.strip_prefix('/') else {
            return Err(PatternError::Relative(text.to_owned()));
        };
        let mut pattern = Self {
            text: text.to_owned(),
            head: Vec::new(),
            tail: None,
            directory: rest.is_empty() || rest.ends_with('/'),
        };
        let names = rest.strip_suffix('/').unwrap_or(rest);
        if names.is_empty() && rest.is_empty() {
            return Ok(pattern);
        }
        for name in names.split('/') {
            pattern.push(name)?;
        }
        if pattern.directory && pattern.tail.as_ref().is_some_and(Vec::is_empty) {
            return Err(PatternError::SlashAfterStars(
                text.trim_end_matches('/').to_owned(),
            ));
        }
        Ok(pattern)
    }
}

impl Pattern {
    fn push(&mut self, name: &str) -> Result<(), PatternError> {
        match name {
            "" => return Err(PatternError::EmptySegment),
            "." | ".." => return Err(PatternError::Dots),
            "**" if self.tail.is_some() => return Err(PatternError::TwoStars),
            "**" => {
                self.tail = Some(Vec::new());
                return Ok(());
            }
            _ if name.contains("**") => return Err(PatternError::StarsInSegment),
            _ => {}
        }
        if name
            .chars()
            .any(|c| (c < ' ' && c != '\t') || c == '\u{7f}')
        {
            return Err(PatternError::ControlCharacter);
        }
        let segment = Segment::parse(name).ok_or_else(|| PatternError::Segment(name.to_owned()))?;
        self.tail.as_mut().unwrap_or(&mut self.head).push(segment);
        Ok(())
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pattern({})", self.text)
    }
}

/// Why a text is no pattern: it could never match, or means something else than it seems to.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum PatternError {
    /// A character that no path has.
    #[error("pattern must not contain control characters")]
    ControlCharacter,
    /// A `.` or `..` segment, which no canonical path has.
    #[error("pattern must not contain a `.` or `..` segment")]
    Dots,
    /// Two slashes in a row.
    #[error("pattern must not contain consecutive slashes")]
    EmptySegment,
    /// The pattern doesn't begin with a slash.
    #[error("pattern `{0}` must start with a slash; use `/{0}`")]
    Relative(String),
    /// An unclosed or empty set, or a `\` with nothing behind it.
    #[error("invalid segment `{0}`; use [a-z] for a character class, \\[ for a literal bracket")]
    Segment(String),
    /// `**` and then a slash at the end, which would name directories alone.
    #[error("a trailing slash after `**` matches only directories; use `{0}`")]
    SlashAfterStars(String),
    /// `**` beside other characters.
    #[error("`**` must be a whole segment, as in /notes/**/tea.md; use `*` within a segment")]
    StarsInSegment,
    /// More bytes than a path may have.
    #[error(
        "pattern exceeds the maximum path length of {} bytes",
        DocPath::LEN_MAX
    )]
    TooLong,
    /// A second `**`.
    #[error("pattern must not contain more than one `**`; use two patterns")]
    TwoStars,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> DocPath {
        text.parse_path()
    }

    trait ParsePath {
        fn parse_path(&self) -> DocPath;
    }

    impl ParsePath for str {
        fn parse_path(&self) -> DocPath {
            DocPath::parse(self).unwrap()
        }
    }

    fn pattern(text: &str) -> Pattern {
        text.parse().unwrap()
    }

    /// Matches the spelling as the Mark specification does: the trailing slash counts.
    fn spelled(glob: &str, text: &str) -> bool {
        pattern(glob).matches_names(path(text).segments(), text.ends_with('/'))
    }

    #[test]
    fn globs_match_as_the_table_says() {
        let paths = ["/notes", "/notes/", "/notes/tea.md", "/notes/a/x.md"];
        for (glob, expected) in [
            ("/notes/*", [false, true, true, false]),
            ("/notes/**", [false, true, true, true]),
            ("/notes/", [true, true, false, false]),
            ("/*", [true, false, false, false]),
            ("/**/tea.md", [false, false, true, false]),
            ("/**", [true, true, true, true]),
            ("/notes/t?a.md", [false, false, true, false]),
            ("/notes/[s-u]ea.md", [false, false, true, false]),
            ("/notes/[^s-u]ea.md", [false, false, false, false]),
            ("/notes/**/x.md", [false, false, false, true]),
        ] {
            let found = paths.map(|path| spelled(glob, path));
            assert_eq!(found, expected, "{glob}");
        }
    }

    #[test]
    fn stars_take_whole_segments() {
        let glob = pattern("/a/**/b.md");
        assert!(glob.matches_document(&path("/a/b.md")));
        assert!(glob.matches_document(&path("/a/x/y/b.md")));
        assert!(!glob.matches_document(&path("/a/xb.md")));
        assert!(!glob.matches_document(&path("/a/b.md/c")));
        assert!(!glob.matches_document(&path("/b.md")));
    }

    #[test]
    fn a_bare_directory_is_what_its_trailing_slash_is() {
        for glob in ["/notes/", "/notes/*", "/notes/**"] {
            assert!(pattern(glob).matches_either(&path("/notes")), "{glob}");
        }
        assert!(!pattern("/notes/**").matches_document(&path("/notes")));
        assert!(!pattern("/notes/**").matches_either(&path("/notesmore")));
    }

    #[test]
    fn case_counts_and_leading_dots_are_not_special() {
        assert!(!pattern("/Notes/*").matches_document(&path("/notes/a")));
        assert!(pattern("/notes/*").matches_document(&path("/notes/.hidden")));
    }

    #[test]
    fn only_a_pattern_that_names_a_reserved_tree_matches_in_it() {
        for (name, _) in RESERVED {
            let inside = path(&format!("/{name}/a"));
            let results = |glob: &str| {
                let glob = pattern(glob);
                [
                    glob.matches_document(&inside),
                    glob.matches_either(&inside),
                    glob.covers(&[Some(name), Some("a")]),
                    glob.covers_below(&inside),
                    glob.reaches_below(&inside),
                ]
            };
            for glob in ["/**", "/*/**", "/*/*", "/**/a", "/.*/**", "/[.]*/a"] {
                assert_eq!(results(glob), [false; 5], "{glob} in {name}");
            }
            assert_eq!(results(&format!("/{name}/**")), [true; 5], "{name}");
        }
        assert!(pattern("/.events*/**").matches_document(&path("/.events-trim/a")));
        assert!(pattern("/**").matches_document(&path("/.well-known/a.md")));
        assert_eq!(pattern("/**"), Pattern::all_documents());
    }

    #[test]
    fn the_root_matches_in_its_only_spelling() {
        for glob in ["/", "/*", "/**"] {
            assert!(pattern(glob).matches_document(&DocPath::root()), "{glob}");
        }
        assert!(!pattern("/").matches_either(&path("/a")));
    }

    #[test]
    fn patterns_that_never_match_are_refused_with_the_fix() {
        for (text, fix) in [
            ("notes/**", "use `/notes/**`"),
            ("", "use `/`"),
            ("/a//b", "consecutive slashes"),
            ("/a/../b", "must not contain a `.` or `..`"),
            ("/a/**/b/**", "two patterns"),
            ("/a**", "use `*`"),
            ("/a/**/", "use `/a/**`"),
            ("/[a", "[a-z]"),
            ("/[]", "[a-z]"),
            ("/[z-a]", "[a-z]"),
            ("/a\\", "[a-z]"),
            ("/a\u{7}", "control"),
        ] {
            let error = text.parse::<Pattern>().unwrap_err().to_string();
            assert!(error.contains(fix), "{text}: {error}");
        }
    }

    #[test]
    fn reach_and_cover_compare_whole_subtrees() {
        for (glob, dir, reaches, covers) in [
            ("/**", "/", true, true),
            ("/a/**", "/", true, false),
            ("/a/**", "/a", true, true),
            ("/a/**", "/a/b", true, true),
            ("/a/**", "/b", false, false),
            ("/a/*", "/a", true, false),
            ("/a/*", "/a/b", false, false),
            ("/a/", "/a", false, false),
            ("/*/**", "/", true, false),
            ("/*/**", "/a", true, true),
            ("/a/**/x.md", "/a/b", true, false),
            ("/a/x.md", "/", true, false),
            ("/a/x.md", "/a/x.md", false, false),
        ] {
            let glob = pattern(glob);
            assert_eq!(
                glob.reaches_below(&path(dir)),
                reaches,
                "{glob} reaches {dir}"
            );
            assert_eq!(glob.covers_below(&path(dir)), covers, "{glob} covers {dir}");
        }
    }
}
