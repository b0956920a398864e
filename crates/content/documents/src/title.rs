//! A document's title: its `title` metadata, else the title in its front matter, else its first
//! level-1 heading, else a leading heading above all its others, else its file name.
//!
//! Titles are stored. A change of these rules needs a new [`DESCRIPTION_REVISION`].

use std::borrow::Cow;

use wire::DocPath;
use wire::limits::PUBLISHER_LEN_MAX;

use crate::PublisherMetadata;
use crate::front_matter::FrontMatter;

/// The revision of the rules by which titles and tags are read. Stored ones of another revision
/// are read again. Revision 2 added inline tags, 3 leading headings below level 1, and 4 excludes
/// those that are one of several sections.
pub const DESCRIPTION_REVISION: u8 = 4;

/// The longest title that is kept, in bytes: a heading costs no more memory than a title could.
const TITLE_LEN_MAX: usize = PUBLISHER_LEN_MAX;

/// The deepest indentation of a heading or fence; a line that is indented more is code.
const INDENTATION_MAX: usize = 3;

/// The shortest run of characters that makes a code fence.
const FENCE_LEN_MIN: usize = 3;

/// The deepest level of a heading.
const LEVEL_MAX: usize = 6;

/// The starts and ends of comments and anchors, which a reader does not see.
const INVISIBLE: [(&str, &str); 4] = [
    ("<!--", "-->"),
    ("<a ", "></a>"),
    ("<a ", "/>"),
    ("<span ", "></span>"),
];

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
        .or_else(|| title_heading(text).map(Cow::Owned));
    let title = title.as_deref().unwrap_or_else(|| path.name());
    title[..title.floor_char_boundary(TITLE_LEN_MAX)].to_owned()
}

/// The text of the first level-1 heading outside code and comments, or else of a heading that
/// nothing visible precedes. That is only a section if a later heading is of equal or higher rank.
pub(crate) fn title_heading(text: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(text);
    let text = match text.contains("%%") {
        true => views::without_comments(&text).into(),
        false => text,
    };
    let mut scanner = Scanner::default();
    let mut leading = None;
    for line in lines(text.as_bytes()) {
        let is_underline = || underline_level(line.trim_ascii()).is_some();
        let is_leading = !scanner.has_content && (scanner.paragraph.is_empty() || is_underline());
        match scanner.heading_ended_by(line) {
            Some((_, heading)) if heading.is_empty() => {}
            Some((1, heading)) => return Some(heading),
            Some(heading) if is_leading => leading = Some(heading),
            Some((level, _)) => leading = leading.filter(|(first, _)| *first < level),
            None => {}
        }
    }
    leading.map(|(_, heading)| heading)
}

/// Finds the headings in the lines of a text.
#[derive(Default)]
struct Scanner {
    fence: Option<Fence>,
    is_in_comment: bool,
    /// The lines that an underline would make a heading, joined with spaces.
    paragraph: Vec<u8>,
    /// Something visible precedes `paragraph`.
    has_content: bool,
}

impl Scanner {
    /// Reads the next line. Returns the level and the text of the heading that it completes.
    fn heading_ended_by(&mut self, line: &[u8]) -> Option<(usize, String)> {
        if let Some(open) = self.fence {
            let is_closed = unindented(line).is_some_and(|line| open.is_closed_by(line));
            self.fence = (!is_closed).then_some(open);
            return None;
        }
        if self.is_in_comment || unindented(line).is_some_and(|line| line.starts_with(b"<!--")) {
            let line = String::from_utf8_lossy(line);
            let after = line.split_once("-->").map(|(_, after)| after);
            self.is_in_comment = after.is_none();
            self.end_block(after.is_some_and(|after| !is_invisible(after.as_bytes())));
            return None;
        }
        if line.trim_ascii().is_empty() {
            self.end_block(false);
            return None;
        }
        let Some(line) = unindented(line) else {
            self.has_content |= self.paragraph.is_empty();
            return None;
        };
        self.fence = Fence::opened_by(line);
        let underlined = underline_level(line).filter(|_| is_plain_paragraph(&self.paragraph));
        let underlined = underlined.map(|level| (level, self.paragraph.as_slice()));
        let heading = marked_heading(line).or(underlined);
        let heading = heading.map(|(level, text)| (level, visible_heading(text)));
        let is_rule = line.iter().all(|byte| b"-*_ \t".contains(byte));
        if heading.is_some() || self.fence.is_some() || is_rule {
            self.end_block(true);
        } else if self.paragraph.len() <= TITLE_LEN_MAX
            && !(self.paragraph.is_empty() && is_invisible(line))
        {
            let kept = line.trim_ascii().iter().take(2 * TITLE_LEN_MAX);
            self.paragraph.extend(kept.chain(b" "));
        }
        heading
    }

    fn end_block(&mut self, is_visible: bool) {
        self.has_content |= is_visible || !self.paragraph.is_empty();
        self.paragraph.clear();
    }
}

/// True for a line of comments and anchors, a link reference definition, and a label of MyST.
fn is_invisible(line: &[u8]) -> bool {
    let line = String::from_utf8_lossy(line);
    let line = trim_invisible(&line);
    let is_definition = |(label, rest): (&str, &str)| {
        label.starts_with('[') && !label.starts_with("[^") && rest.starts_with(':')
    };
    line.is_empty()
        || line.split_once(']').is_some_and(is_definition)
        || line.starts_with('(') && line.ends_with(")=")
}

/// Removes the comments and anchors at both ends of `text`.
fn trim_invisible(text: &str) -> &str {
    let mut text = text.trim_ascii();
    for (start, end) in INVISIBLE {
        if text.ends_with(end)
            && let Some((before, _)) = text.rsplit_once(start)
        {
            text = before.trim_ascii_end();
        }
        if text.starts_with(start)
            && let Some((_, after)) = text.split_once(end)
        {
            text = after.trim_ascii_start();
        }
    }
    text
}

/// The text of a heading without its comments, its anchors and an attribute list such as `{#id}`.
fn visible_heading(text: &[u8]) -> String {
    // More than is kept is cut off first, so that a body without line ends isn't copied.
    let text = String::from_utf8_lossy(&text[..text.len().min(2 * TITLE_LEN_MAX)]);
    let text = trim_invisible(&text);
    if !text.ends_with('}') {
        return text.to_owned();
    }
    let line = format!("# {text}");
    let line = views::translate_mkdocs(&line);
    trim_invisible(line.strip_prefix('#').unwrap_or(text)).to_owned()
}

fn underline_level(line: &[u8]) -> Option<usize> {
    let consists_of = |mark: u8| line.trim_ascii_end().iter().all(|byte| *byte == mark);
    (consists_of(b'=').then_some(1)).or_else(|| consists_of(b'-').then_some(2))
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

/// The level and the text of a heading that starts with `#`.
fn marked_heading(line: &[u8]) -> Option<(usize, &[u8])> {
    let level = line.iter().take_while(|byte| **byte == b'#').count();
    let text = &line[level..];
    if !(1..=LEVEL_MAX).contains(&level) || !matches!(text.first(), None | Some(b' ' | b'\t')) {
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
    Some((level, text))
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
    fn a_leading_heading_of_any_level_is_the_title_without_a_level_1_heading() {
        for body in [
            "## Tea\ntext\n### Later",
            "\n\n###### Tea ##",
            "Tea\n---\n### Later",
            "---\ntags: [hot]\n---\n\n### Tea",
            "<!-- old -->\n\n<a id=\"old\"></a>\n<a name='older'/>\n\n## Tea",
            "<!--\n# Licence\n\n    text -->\nTea\n-",
            "%%\n# Draft\n%%\n## Tea %%or coffee%%",
            "[//]: # (comment)\n(label)=\n## Tea",
            "## <span id=\"old\"></span>Tea <!-- omit in toc -->",
            "## Tea {#old .wide}",
            "## Intro\n\n# Tea",
            "## Tea\n```\n# comment\n```\n<!--\n# Old\n-->",
        ] {
            for (start, ending) in [("", "\n"), ("\u{feff}", "\r\n"), ("", "\r")] {
                let body = format!("{start}{}", body.replace('\n', ending));
                assert_eq!(title(&body), "Tea", "{body:?}");
            }
        }
        assert_eq!(title("## <T> and `Rc<T>` {x}"), "<T> and `Rc<T>` {x}");
    }

    #[test]
    fn a_subheading_after_other_content_is_not_the_title() {
        for body in [
            "text\n## Section",
            "text\n\nSection\n---",
            "    code\n## Section",
            "```\n```\n## Section",
            "***\n## Section",
            "- item\n---",
            "text\n- - -",
            "<!-- comment --> text\n\n## Section",
            "<!-- comment\n--> text\n\n## Section",
            "<a href=\"x\">text</a>\n\n## Section",
            "####### seven",
            "##tag",
        ] {
            assert_eq!(title(body), "tea.md", "{body:?}");
        }
    }

    #[test]
    fn the_first_of_several_sections_is_not_the_title() {
        for body in [
            "## Ingredients\n### Spices\n## Steps",
            "Ingredients\n---\n## Steps",
            "### Ingredients\n## Steps",
        ] {
            assert_eq!(title(body), "tea.md", "{body:?}");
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
