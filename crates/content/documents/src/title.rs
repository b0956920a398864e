//! A document's title: its `title` metadata, else the title in its front matter, else its first
//! level-1 heading, else its file name.

use std::borrow::Cow;

use wire::DocPath;
use wire::limits::PUBLISHER_LEN_MAX;

use crate::PublisherMetadata;
use crate::front_matter::FrontMatter;

/// The longest title that is kept, in bytes: a heading costs no more memory than a title could.
const TITLE_LEN_MAX: usize = PUBLISHER_LEN_MAX;

/// The deepest indentation of a heading or fence; a line that is indented more is code.
const INDENTATION_MAX: usize = 3;

/// The shortest run of characters that makes a code fence.
const FENCE_LEN_MIN: usize = 3;

/// The title of the document at `path`. `text` is the body after its front matter.
pub(crate) fn title_of(
    path: &DocPath,
    metadata: &PublisherMetadata,
    front_matter: &FrontMatter,
    text: &[u8],
) -> String {
    let title = metadata
        .get("title")
        .map(|title| title.trim())
        .filter(|title| !title.is_empty())
        .or(front_matter.title.as_deref())
        .map(Cow::Borrowed)
        .or_else(|| first_heading(text));
    let title = title.as_deref().unwrap_or_else(|| path.name());
    title[..title.floor_char_boundary(TITLE_LEN_MAX)].to_owned()
}

/// The text of the first heading outside code fences that starts with `# ` or is underlined with
/// `=`.
fn first_heading(text: &[u8]) -> Option<Cow<'_, str>> {
    let mut fence: Option<Fence> = None;
    // The lines that an underline would make a heading, joined with spaces.
    let mut paragraph = Vec::new();
    for line in lines(text) {
        let Some(line) = unindented(line) else {
            if line.trim_ascii().is_empty() {
                paragraph.clear();
            }
            continue;
        };
        if let Some(open) = fence {
            fence = (!open.is_closed_by(line)).then_some(open);
        } else if let Some(open) = Fence::opened_by(line) {
            fence = Some(open);
            paragraph.clear();
        } else if let Some(heading) = heading(line) {
            return Some(heading);
        } else if line.iter().all(|byte| b"-*_ \t".contains(byte)) || is_subheading(line) {
            paragraph.clear();
        } else if is_underline(line) && is_plain_paragraph(&paragraph) {
            let heading = String::from_utf8_lossy(paragraph.trim_ascii());
            return Some(heading.into_owned().into());
        } else if paragraph.len() <= TITLE_LEN_MAX {
            paragraph.extend(line.trim_ascii().iter().take(2 * TITLE_LEN_MAX));
            paragraph.push(b' ');
        }
    }
    None
}

fn is_subheading(line: &[u8]) -> bool {
    let after_marks = line.iter().find(|byte| **byte != b'#');
    line.starts_with(b"#") && matches!(after_marks, None | Some(b' ' | b'\t'))
}

fn is_underline(line: &[u8]) -> bool {
    line.trim_ascii_end().iter().all(|byte| *byte == b'=')
}

/// False for nothing, and for a quotation, list item or HTML block, which an underline continues.
fn is_plain_paragraph(text: &[u8]) -> bool {
    !matches!(
        text.trim_ascii(),
        [] | [b'>' | b'<' | b'=', ..] | [b'-' | b'*' | b'+', b' ', ..]
    )
}

/// The lines of a body, which end with LF, CR LF or a lone CR.
fn lines(body: &[u8]) -> impl Iterator<Item = &[u8]> {
    body.split(|byte| *byte == b'\n')
        .map(|line| line.strip_suffix(b"\r").unwrap_or(line))
        .flat_map(|line| line.split(|byte| *byte == b'\r'))
}

fn unindented(line: &[u8]) -> Option<&[u8]> {
    let indentation = line.iter().take_while(|byte| **byte == b' ').count();
    let rest = &line[indentation..];
    (indentation <= INDENTATION_MAX && !rest.starts_with(b"\t")).then_some(rest)
}

fn heading(line: &[u8]) -> Option<Cow<'_, str>> {
    let text = line.strip_prefix(b"#")?;
    if !matches!(text.first(), Some(b' ' | b'\t')) {
        return None;
    }
    let text = text.trim_ascii();
    let unclosed = text.trim_ascii_end();
    let marks = unclosed
        .iter()
        .rev()
        .take_while(|byte| **byte == b'#')
        .count();
    let before = &unclosed[..unclosed.len() - marks];
    let text = match before.last() {
        None => before,
        Some(b' ' | b'\t') => before.trim_ascii_end(),
        Some(_) => text,
    };
    // More than is kept is cut off first, so that a body without line ends isn't copied.
    let text = &text[..text.len().min(TITLE_LEN_MAX + char::MAX.len_utf8())];
    (!text.is_empty()).then(|| String::from_utf8_lossy(text))
}

/// An open code fence.
#[derive(Clone, Copy)]
struct Fence {
    mark: u8,
    len: usize,
}

impl Fence {
    fn opened_by(line: &[u8]) -> Option<Self> {
        let fence = Self::run_of(line)?;
        let info = &line[fence.len..];
        // An info string with a backtick makes the line inline code.
        (fence.mark == b'~' || !info.contains(&b'`')).then_some(fence)
    }

    fn is_closed_by(self, line: &[u8]) -> bool {
        Self::run_of(line).is_some_and(|end| {
            end.mark == self.mark && end.len >= self.len && line[end.len..].trim_ascii().is_empty()
        })
    }

    fn run_of(line: &[u8]) -> Option<Self> {
        let mark = *line.first().filter(|byte| matches!(byte, b'`' | b'~'))?;
        let len = line.iter().take_while(|byte| **byte == mark).count();
        (len >= FENCE_LEN_MIN).then_some(Self { mark, len })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn title_of(path: &DocPath, metadata: &PublisherMetadata, body: &[u8]) -> String {
        let (front_matter, text) = FrontMatter::split(body);
        super::title_of(path, metadata, &front_matter, text)
    }

    fn title(body: &str) -> String {
        let path = DocPath::parse("/notes/tea.md").unwrap();
        title_of(&path, &PublisherMetadata::new(), body.as_bytes())
    }

    #[test]
    fn metadata_beats_the_heading_and_the_heading_beats_the_name() {
        let path = DocPath::parse("/notes/tea.md").unwrap();
        let metadata = PublisherMetadata::from([("title".into(), " Leaves ".into())]);
        assert_eq!(title_of(&path, &metadata, b"# Tea\n"), "Leaves");
        let blank = PublisherMetadata::from([("title".into(), " ".into())]);
        assert_eq!(title_of(&path, &blank, b"# Tea\n"), "Tea");
        assert_eq!(title("no heading"), "tea.md");
        assert_eq!(title(""), "tea.md");
    }

    #[test]
    fn headings_are_found_as_a_reader_sees_them() {
        for (body, expected) in [
            ("# Tea", "Tea"),
            ("intro\r\n# Tea\r\nmore", "Tea"),
            ("intro\r# Tea\rmore", "Tea"),
            ("\u{feff}# Tea", "Tea"),
            ("   # Tea ##  ", "Tea"),
            ("# C#", "C#"),
            ("# C #", "C"),
            ("#\tTea", "Tea"),
            ("    # code\n# Tea", "Tea"),
            ("#tag\n## Second\n# Tea", "Tea"),
            ("# \n# ##\n# Tea", "Tea"),
            ("Tea\n===\n# Later", "Tea"),
            ("\u{feff}intro\r\n\r\n Tea \r\n = \r\n", "Tea"),
            ("## Second\nMint\ntea\n===", "Mint tea"),
            ("Second\n---\nTea\n===", "Tea"),
            ("text\n\n===\n===\n# Tea", "Tea"),
            ("- item\n===\n\n> quote\n===\n\n\tcode\n===\n# Tea", "Tea"),
            ("text\n= =\n```\ncode\n===\n```\n===\n# Tea", "Tea"),
        ] {
            assert_eq!(title(body), expected, "{body:?}");
        }
    }

    #[test]
    fn code_fences_hide_headings() {
        for body in [
            "```sh\n# comment\n```\n# Tea",
            "````\n```\n# comment\n````\n# Tea",
            "~~~ `x`\n# comment\n~~~\n# Tea",
            "```\n# comment\n``` no end\n~~~\n# comment\n```\n# Tea",
            "```inline` code\n# Tea",
        ] {
            assert_eq!(title(body), "Tea", "{body:?}");
        }
        assert_eq!(title("```\n# comment"), "tea.md");
    }

    #[test]
    fn front_matter_beats_the_heading_and_contains_none() {
        for body in [
            "---\ntitle: Tea\n---\n# Heading",
            "---\nlayout: page\n# comment\n---\n# Tea",
            "\u{feff}+++\r\n# comment\r\n+++\r\nTea\r\n===\r\n",
        ] {
            assert_eq!(title(body), "Tea", "{body:?}");
        }
        let metadata = PublisherMetadata::from([("title".into(), "Leaves".into())]);
        let body = b"---\ntitle: Tea\n---\n";
        assert_eq!(title_of(&DocPath::root(), &metadata, body), "Leaves");
        assert_eq!(title("---\n# Tea"), "Tea", "a rule, and nothing closes it");
    }

    #[test]
    fn a_title_is_cut_at_a_character() {
        let long = title(&format!("# {}", "é".repeat(TITLE_LEN_MAX)));
        assert_eq!(long, "é".repeat(TITLE_LEN_MAX / 2));
    }

    #[test]
    fn bytes_that_are_no_text_are_shown_as_replacements() {
        let path = DocPath::parse("/tea.md").unwrap();
        let title = title_of(&path, &PublisherMetadata::new(), b"# T\xff");
        assert_eq!(title, "T\u{fffd}");
    }
}
