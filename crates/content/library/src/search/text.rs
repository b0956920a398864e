//! Extracts the text that a reader sees, in passages that record where it stands in the body.
//!
//! ```text
//! body                        passage       section     marks (text → body)
//! # Tea⏎⏎Brew **it**⏎hot.     Tea⏎…hot.⏎    Tea         0 → 0, 4 → 7, 12 → 19
//! ## Green⏎                   Green         Tea#Green   17 → 24
//! ```
//!
//! A change here needs a new format version of the index.

use comrak::nodes::{LineColumn, NodeValue};
use comrak::{Arena, node_matches};
use html5ever::data::NAMED_ENTITIES;
use unicode_normalization::char::canonical_combining_class;
use unicode_normalization::{IsNormalized, UnicodeNormalization, is_nfc_quick};

use super::source_map::SourceMap;
use crate::limits::SECTIONS_MAX;

/// A passage ends at a heading, or after about this many bytes, so that it fits a database page.
const PASSAGE_BYTES: usize = 1_500;

/// Each line of the body has a mark, and a long line one in about this many bytes.
const MARK_SPACING_BYTES: usize = 200;

/// A section with a longer name is called by its own heading alone, which is cut at this length.
const SECTION_BYTES_MAX: usize = 256;

/// A body without markup and comments, in Unicode form NFC.
#[derive(Default)]
pub(super) struct PlainText {
    /// One block per line.
    pub(super) text: String,
    /// The headings alone.
    pub(super) headings: String,
    /// In order. Each extends to the start of the next.
    pub(super) passages: Vec<Passage>,
    /// The level and text of the headings that enclose the end of `text`.
    outline: Vec<(u8, String)>,
    section_count: usize,
    starts_section: bool,
    last_mark: Option<usize>,
}

#[derive(Debug)]
pub(super) struct Passage {
    /// Its offset in the text.
    pub(super) start: usize,
    /// The enclosing headings, as `read_document` takes them.
    pub(super) section: Option<String>,
    /// Offsets in the text, ascending, each with its offset in the body.
    pub(super) marks: Vec<(usize, usize)>,
}

impl PlainText {
    /// `visible` is the part of `body` from `start`, without its comments.
    pub(super) fn of(body: &str, start: usize, visible: &str) -> Self {
        let markdown = views::translate_mkdocs(visible);
        let source = SourceMap::new(body, start, &markdown);
        let mut options = views::markdown_options();
        options.extension.front_matter_delimiter = None;
        let arena = Arena::new();
        let root = comrak::parse_document(&arena, &markdown, &options);
        let mut plain = Self::default();
        for node in root.descendants() {
            let data = node.data();
            let is_block = data.value.block() || node_matches!(node, NodeValue::TableCell);
            if is_block && !plain.text.is_empty() && !plain.text.ends_with('\n') {
                plain.text.push('\n');
            }
            let mut push = |literal: &str| plain.push(literal, data.sourcepos.start, &source);
            match &data.value {
                NodeValue::Code(code) => push(&code.literal),
                NodeValue::CodeBlock(code) => push(&code.literal),
                NodeValue::Heading(heading) => {
                    let text = String::from_iter(node.collect_text().nfc());
                    plain.headings.extend([&text, "\n"]);
                    if node.parent().is_some_and(|parent| parent.same_node(root)) {
                        plain.enter_section(heading.level, &text);
                    }
                }
                NodeValue::HtmlBlock(html) => push(&without_tags(&html.literal)),
                NodeValue::HtmlInline(tag) if tag.starts_with("<br") => push(" "),
                NodeValue::LineBreak | NodeValue::SoftBreak => push(" "),
                NodeValue::Math(math) => push(&math.literal),
                NodeValue::Text(literal) => push(literal),
                _ => {}
            }
        }
        plain
    }

    fn enter_section(&mut self, level: u8, heading: &str) {
        self.section_count += 1;
        self.starts_section |= self.section_count <= SECTIONS_MAX + 1;
        self.outline.retain(|(outer, _)| *outer < level);
        let heading = &heading[..heading.floor_char_boundary(SECTION_BYTES_MAX)];
        if !heading.is_empty() {
            self.outline.push((level, heading.to_owned()));
        }
    }

    fn section(&self) -> Option<String> {
        let (_, own) = self
            .outline
            .last()
            .filter(|_| self.section_count <= SECTIONS_MAX)?;
        // `#` separates the headings, which are found regardless of their punctuation.
        let headings = self.outline.iter().map(|(_, text)| text.replace('#', ""));
        let path = Vec::from_iter(headings).join("#");
        let needs_path = self.outline.len() > 1 && path.len() <= SECTION_BYTES_MAX;
        Some(if needs_path { path } else { own.clone() })
    }

    /// Appends the `literal` that the parser found at `position`.
    fn push(&mut self, mut literal: &str, position: LineColumn, source: &SourceMap<'_>) {
        let (line, mut offset) = source.offsets(position);
        let is_long = literal.len() > MARK_SPACING_BYTES || literal.contains('\n');
        let mut line = Some(line);
        while !literal.is_empty() {
            let (piece, rest) = literal.split_at(piece_len(literal));
            if is_long {
                offset = source.find(piece, offset);
            }
            let new_line = line.take().filter(|line| self.is_new_line(*line));
            let last = new_line.or(self.last_mark).unwrap_or(0);
            let is_far = offset.abs_diff(last) >= MARK_SPACING_BYTES || self.is_passage_full();
            if let Some(mark) = is_far.then_some(offset).or(new_line) {
                self.mark(mark);
            }
            if piece.is_ascii() {
                self.text.push_str(piece);
            } else {
                self.text.extend(piece.nfc());
            }
            offset += piece.len();
            literal = rest;
        }
    }

    /// Footnotes are moved to the end, so their lines can precede the last mark. Such a line gets a
    /// mark for its distance.
    fn is_new_line(&self, line: usize) -> bool {
        self.starts_section || self.last_mark.is_none_or(|last| last < line)
    }

    fn is_passage_full(&self) -> bool {
        let last = self.passages.last();
        last.is_some_and(|last| self.text.len() - last.start >= PASSAGE_BYTES)
    }

    fn mark(&mut self, offset: usize) {
        let start = self.text.len();
        let mark = (start, offset);
        self.last_mark = Some(offset);
        let starts_passage = std::mem::take(&mut self.starts_section) || self.is_passage_full();
        match self.passages.last_mut() {
            Some(last) if !starts_passage => last.marks.push(mark),
            _ => self.passages.push(Passage {
                start,
                section: self.section(),
                marks: vec![mark],
            }),
        }
    }
}

/// The length of the first line of `text`, or of about [`MARK_SPACING_BYTES`] of it. It ends after
/// a space if possible, and never between characters that compose.
fn piece_len(text: &str) -> usize {
    let head = &text[..text.ceil_char_boundary(MARK_SPACING_BYTES)];
    let space = || head.rfind(' ').filter(|_| head.len() < text.len());
    let len = head
        .find('\n')
        .or_else(space)
        .map_or(head.len(), |index| index + 1);
    let is_stable = |character: char| {
        canonical_combining_class(character) == 0
            && is_nfc_quick(std::iter::once(character)) == IsNormalized::Yes
    };
    text[len..]
        .find(is_stable)
        .map_or(text.len(), |index| len + index)
}

/// Also omits HTML comments, scripts and styles, and decodes entities.
fn without_tags(mut html: &str) -> String {
    const HIDDEN: [(&str, &str); 3] = [
        ("!--", "-->"),
        ("script", "</script>"),
        ("style", "</style>"),
    ];
    let mut text = String::new();
    while let Some((before, tag)) = html.split_once('<') {
        push_decoded(before, &mut text);
        if !tag.starts_with("wbr") {
            text.push(' ');
        }
        let hidden = HIDDEN.iter().find(|(start, _)| tag.starts_with(start));
        let end = hidden.map_or(">", |(_, end)| end);
        html = tag.split_once(end).map_or("", |(_, after)| after);
    }
    push_decoded(html, &mut text);
    text
}

fn push_decoded(html: &str, text: &mut String) {
    let mut parts = html.split('&');
    text.extend(parts.next());
    for part in parts {
        let name = part.split_inclusive(';').next().unwrap_or_default();
        let decoded = entity(name);
        text.push(decoded.unwrap_or('&'));
        text.push_str(if decoded.is_some() {
            &part[name.len()..]
        } else {
            part
        });
    }
}

/// Decodes `shy;`, `#173;` or `#xAD;`.
fn entity(name: &str) -> Option<char> {
    let code = match name.strip_suffix(';')?.strip_prefix('#') {
        Some(number) => match number.strip_prefix(['x', 'X']) {
            Some(hex) => u32::from_str_radix(hex, 16).ok()?,
            None => number.parse().ok()?,
        },
        None => NAMED_ENTITIES.get(name)?.0,
    };
    char::from_u32(code).filter(|character| *character != '\0')
}
