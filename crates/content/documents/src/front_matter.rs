//! The title and tags in YAML or TOML front matter, as Hugo, Jekyll and Obsidian write it.
//!
//! Front matter is part of the body and is never changed. If it is invalid, it is ignored.

use saphyr_parser::{Event, Parser, ScalarStyle};
use wire::limits::{FRONT_MATTER_LEN_MAX, PUBLISHER_LEN_MAX};

/// The fields of front matter that are searched.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct FrontMatter {
    /// The title, on one line and not empty.
    pub(crate) title: Option<String>,
    /// Comma-separated tags; as many as fit in [`PUBLISHER_LEN_MAX`] bytes.
    pub(crate) tags: String,
    /// Other names of the document.
    pub(crate) aliases: Vec<String>,
    /// See [`Publication::Unpublished`].
    is_unpublished: bool,
}

/// Why front matter is ignored.
struct Invalid {
    /// The line within the block, from 1; 0 is the opening delimiter.
    line: usize,
    reason: String,
}

/// Describes the error that makes LOOKUP ignore the front matter of `body`, if there is one.
pub fn describe_invalid_front_matter(body: &[u8]) -> Option<String> {
    Some(FrontMatter::parse(body).0.err()?.describe(0))
}

impl Invalid {
    fn describe(&self, lines_before: usize) -> String {
        let line = lines_before + self.line + 1;
        let reason = one_line(&self.reason);
        format!("invalid front matter on line {line} ({reason})")
    }
}

/// Whether the author of a note wants it published.
#[derive(Debug, PartialEq, Eq)]
pub enum Publication {
    /// The note has no front matter, or none that forbids it.
    Published,
    /// The front matter has `draft: true` (Hugo), `publish: false` (Obsidian) or
    /// `published: false` (Jekyll).
    Unpublished,
    /// The front matter cannot be read, for this reason.
    Unknown(String),
}

impl Publication {
    /// Reads the front matter of `body`. It errs towards not publishing, so it also reads a block
    /// that LOOKUP takes for text: one after blank lines, or without an end.
    pub fn of(body: &[u8]) -> Self {
        let whole = String::from_utf8_lossy(body).replace("\r\n", "\n");
        let whole = whole.replace('\r', "\n");
        let text = whole.trim_start_matches(['\u{feff}', ' ', '\t', '\n']);
        let lines_before = whole[..whole.len() - text.len()].matches('\n').count();
        let (fields, rest) = FrontMatter::parse(text.as_bytes());
        let is_unclosed =
            rest.len() == text.len() && (text.starts_with("---") || text.starts_with("+++"));
        match fields {
            Err(invalid) => Self::Unknown(invalid.describe(lines_before)),
            Ok(fields) if fields.is_unpublished => Self::Unpublished,
            Ok(_) if is_unclosed && text.lines().any(is_unpublished_line) => Self::Unpublished,
            Ok(_) => Self::Published,
        }
    }
}

fn is_unpublished_line(line: &str) -> bool {
    let mut fields = FrontMatter::default();
    if let Some((key, value)) = line.split_once([':', '=']) {
        let value = value.split('#').next().unwrap_or_default();
        fields.set(key.trim_end(), value.trim().trim_matches(['"', '\'']));
    }
    fields.is_unpublished
}

impl FrontMatter {
    /// Parses the front matter of `body`, and returns it with the text that follows it.
    pub(crate) fn split(body: &[u8]) -> (Self, &[u8]) {
        let (fields, rest) = Self::parse(body);
        (fields.unwrap_or_default(), rest)
    }

    fn parse(body: &[u8]) -> (Result<Self, Invalid>, &[u8]) {
        let body = body.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(body);
        let (parse, (block, rest)): (fn(&str) -> _, _) =
            if let Some(parts) = delimited(body, b"---", b"...") {
                (Self::from_yaml, parts)
            } else if let Some(parts) = delimited(body, b"+++", b"+++") {
                (Self::from_toml, parts)
            } else {
                return (Ok(Self::default()), body);
            };
        let reason = match std::str::from_utf8(block) {
            Ok(text) if text.len() <= FRONT_MATTER_LEN_MAX => {
                return (parse(&text.replace("\r\n", "\n").replace('\r', "\n")), rest);
            }
            Ok(_) => format!("longer than {FRONT_MATTER_LEN_MAX} bytes"),
            Err(_) => "not UTF-8".to_owned(),
        };
        (Err(Invalid { line: 0, reason }), rest)
    }

    /// Reads parser events instead of building values: aliases are never expanded, nesting needs no
    /// recursion, and `title: 1.10` keeps its spelling.
    fn from_yaml(text: &str) -> Result<Self, Invalid> {
        // Hugo and Jekyll accept a closing bracket that is not indented, but YAML 1.2 does not.
        let text = text.replace("\n]", "\n ]").replace("\n}", "\n }");
        let mut fields = Self::default();
        let mut depth = 0_usize;
        // The top-level key whose value is being read.
        let mut key: Option<String> = None;
        let mut is_list = false;
        for event in Parser::new_from_str(&text) {
            let (event, _) = event.map_err(|error| Invalid {
                line: error.marker().line(),
                reason: error.info().to_owned(),
            })?;
            let scalar = match event {
                // A Markdown list between two horizontal rules.
                Event::SequenceStart(..) if depth == 0 => return Ok(Self::default()),
                start @ (Event::MappingStart(..) | Event::SequenceStart(..)) => {
                    depth += 1;
                    if depth == 2 {
                        is_list = matches!(start, Event::SequenceStart(..));
                    }
                    continue;
                }
                Event::MappingEnd | Event::SequenceEnd => {
                    depth = depth.saturating_sub(1);
                    String::new()
                }
                Event::Scalar(text, ScalarStyle::Plain, ..) if is_null(&text) => String::new(),
                Event::Scalar(text, ..) => text.into_owned(),
                Event::Alias(_) => String::new(),
                _ => continue,
            };
            match (depth, &key) {
                (1, None) => key = Some(scalar),
                (1, Some(name)) => {
                    fields.set(name, &scalar);
                    key = None;
                }
                (2, Some(name)) if is_list => fields.add_item(name, &scalar),
                _ => {}
            }
        }
        Ok(fields)
    }

    fn from_toml(text: &str) -> Result<Self, Invalid> {
        let scalar = |value: &toml::Value| match value {
            toml::Value::String(text) => text.clone(),
            toml::Value::Array(_) | toml::Value::Table(_) => String::new(),
            other => other.to_string(),
        };
        let mut fields = Self::default();
        let table = text.parse::<toml::Table>().map_err(|error| {
            let before = text.bytes().take(error.span().map_or(0, |span| span.start));
            Invalid {
                line: 1 + before.filter(|byte| *byte == b'\n').count(),
                reason: error.message().to_owned(),
            }
        })?;
        for (key, value) in &table {
            fields.set(key, &scalar(value));
            for item in value.as_array().into_iter().flatten() {
                fields.add_item(key, &scalar(item));
            }
        }
        Ok(fields)
    }

    /// Applies a scalar value. Keys ignore case, as in Hugo.
    fn set(&mut self, key: &str, value: &str) {
        let is_any =
            |text: &str, words: &[&str]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
        self.is_unpublished |= is_any(key, &["draft"]) && is_any(value, &["true", "yes", "on"])
            || is_any(key, &["publish", "published"]) && is_any(value, &["false", "no", "off"]);
        if key.eq_ignore_ascii_case("title") {
            self.title = Some(one_line(value)).filter(|title| !title.is_empty());
        } else if key.eq_ignore_ascii_case("tags") && !value.contains(',') {
            // Jekyll splits `tags` at spaces, but not `tag`.
            for tag in value.split_whitespace() {
                self.add_item(key, tag);
            }
        } else {
            self.add_item(key, value);
        }
    }

    /// Applies one item of a list. Obsidian allows a `#` before a tag.
    fn add_item(&mut self, key: &str, item: &str) {
        let is_alias = key.eq_ignore_ascii_case("aliases") || key.eq_ignore_ascii_case("alias");
        if is_alias && !item.is_empty() {
            self.aliases.push(one_line(item));
        }
        if !key.eq_ignore_ascii_case("tags") && !key.eq_ignore_ascii_case("tag") {
            return;
        }
        for tag in item.split(',') {
            let tag = one_line(tag.trim_start().trim_start_matches('#'));
            if !tag.is_empty() && self.tags.len() + tag.len() < PUBLISHER_LEN_MAX {
                if !self.tags.is_empty() {
                    self.tags.push(',');
                }
                self.tags.push_str(&tag);
            }
        }
    }
}

/// Splits `body` into the block between a leading `open` line and the next `open` or `close` line,
/// and the rest.
fn delimited<'a>(body: &'a [u8], open: &[u8], close: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let mut lines = lines_with_ends(body);
    let first = lines.next().filter(|line| line.trim_ascii_end() == open)?;
    let mut end = first.len();
    for line in lines {
        if [open, close].contains(&line.trim_ascii_end()) {
            return Some((&body[first.len()..end], &body[end + line.len()..]));
        }
        end += line.len();
    }
    None
}

/// The lines of `text`, each with its LF, CR LF or lone CR.
fn lines_with_ends(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.chunk_by(|byte, next| !matches!(byte, b'\n' | b'\r') || [*byte, *next] == *b"\r\n")
}

fn is_null(plain: &str) -> bool {
    matches!(plain, "~" | "null" | "Null" | "NULL")
}

fn one_line(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn titles_and_tags_are_read_in_each_dialect_and_line_ending() {
        for (fence, block, title, tags) in [
            ("---", "title: Rye\ntags:\n- a\n- b c", "Rye", "a,b c"),
            ("---", "Title: 'It''s: 1'\nTags: [a, 2]", "It's: 1", "a,2"),
            ("---", "title: 1.10 # note\ntags: a b", "1.10", "a,b"),
            (
                "---",
                "title: >\n  Dark\n\n  rye\ntag: a b",
                "Dark rye",
                "a b",
            ),
            ("---", "tags: a b, c\ntitle: \"\\u00e9\"", "é", "a b,c"),
            ("---", "tags: ['#a/b', ~, '', [x], {y: z}]", "", "a/b"),
            ("---", "tags: [\n  a,\n]\nb: {\n}\ntitle: x", "x", "a"),
            ("---", "title:\ntags:\nother: x", "", ""),
            ("---", "title: old\ntitle: new", "new", ""),
            ("---", "menu:\n  title: x\n  tags: [y]\ntag: a", "", "a"),
            ("---", "a: &a title\nb: *a\nc: {{date}}\ntitle: x", "x", ""),
            ("---", "? [k]\n: title\ntags: {a: b}\ntitle: x", "x", ""),
            ("---", "title: x\nbroken: [", "", ""),
            ("---", "- title\n- x", "", ""),
            ("---", "title", "", ""),
            ("+++", "title = 'Rye'\ntags = ['a', 2]", "Rye", "a,2"),
            ("+++", "Title = 1984\n[menu]\ntitle = 'x'", "1984", ""),
            ("+++", "title = unquoted", "", ""),
        ] {
            let plain = format!("{fence}\n{block}\n{fence}\nrest");
            for body in [format!("\u{feff}{}", plain.replace('\n', "\r\n")), plain] {
                let (fields, rest) = FrontMatter::split(body.as_bytes());
                let found = fields.title.unwrap_or_default();
                assert_eq!((&*found, &*fields.tags), (title, tags), "{body:?}");
                assert_eq!(rest, b"rest");
            }
        }
        let (fields, _) = FrontMatter::split(b"---\ntag: a\n...");
        assert_eq!(fields.tags, "a");
    }

    #[test]
    fn an_error_names_its_line_in_the_file() {
        let long = format!("---\na: {}\n---", "x".repeat(FRONT_MATTER_LEN_MAX));
        for (plain, line) in [
            ("---\ntags: [work]\ntitle: Meeting: budget\n---", Some(3)),
            ("+++\na = 1\n\ntitle = unquoted\n+++", Some(4)),
            (&long, Some(1)),
            ("---\ntitle: 'Meeting: budget'\n---", None),
            ("---\n- a list\n---", None),
            ("---\n---", None),
            ("a: b: c", None),
        ] {
            for body in [&format!("\u{feff}{}", plain.replace('\n', "\r\n")), plain] {
                let text = describe_invalid_front_matter(body.as_bytes());
                let found = text.map(|it| it.split(' ').nth(5).unwrap().parse().unwrap());
                assert_eq!(found, line, "{body:?}");
            }
        }
    }

    #[test]
    fn large_and_deep_front_matter_is_bounded() {
        let parse = |body: String| FrontMatter::split(body.as_bytes()).0;
        let many = parse(format!("---\ntags: {}\n---", "tag ".repeat(5000)));
        assert_eq!(many.tags.split(',').count(), PUBLISHER_LEN_MAX / 4);
        for body in [
            format!("---\ntitle: {}\n---", "x".repeat(FRONT_MATTER_LEN_MAX)),
            format!("---\ntags: {}\n---", "[".repeat(60_000)),
            format!("---\ntags:\n{}x\n---", "- ".repeat(30_000)),
            format!("+++\ntags = {}\n+++", "[".repeat(60_000)),
            format!("+++\n{}a = 1\n+++", "a.".repeat(30_000)),
        ] {
            assert_eq!(parse(body), FrontMatter::default());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn any_front_matter_gives_single_line_fields(
            fence in "---|\\+\\+\\+",
            block in "(title|tags|: |=|\n|\n |- |[\\[\\]{}'\"#&*!|>?%,\\\\\r\t\\x00]|\\PC){0,30}",
        ) {
            let body = format!("{fence}\n{block}\n{fence}\n");
            let (fields, _) = FrontMatter::split(body.as_bytes());
            let text = fields.title.unwrap_or_default() + &fields.tags;
            prop_assert!(!text.contains(['\n', '\r']));
        }
    }
}
