//! The sections of a Markdown text.

use std::ops::Range;

use comrak::Arena;
use comrak::nodes::NodeValue;
use unicode_normalization::UnicodeNormalization;

use crate::link::{markdown_options, without_front_matter};
use crate::mkdocs::translate_heading;

/// The headings of a text, other than those in code, quotes and lists.
#[derive(Clone, Debug)]
pub struct Outline {
    headings: Vec<Heading>,
    text_len: usize,
}

#[derive(Clone, Debug)]
struct Heading {
    level: u8,
    text: String,
    /// The offset of its first line.
    start: usize,
}

impl Outline {
    /// Parses a document, which may have front matter.
    pub fn parse(text: &str) -> Self {
        let body = without_front_matter(text);
        let offset = text.len() - body.len();
        let breaks = body.match_indices(['\n', '\r']);
        let breaks = breaks.filter(|(at, _)| !body[*at..].starts_with("\r\n"));
        let lines = Vec::from_iter([0].into_iter().chain(breaks.map(|(at, _)| at + 1)));

        let mut options = markdown_options();
        options.extension.front_matter_delimiter = None;
        let arena = Arena::new();
        let blocks = comrak::parse_document(&arena, &without_attributes(body), &options).children();
        let headings = blocks.filter_map(|node| {
            let data = node.data();
            let NodeValue::Heading(heading) = &data.value else {
                return None;
            };
            Some(Heading {
                level: heading.level,
                text: node.collect_text(),
                start: offset + lines.get(data.sourcepos.start.line.checked_sub(1)?)?,
            })
        });
        Self {
            headings: headings.collect(),
            text_len: text.len(),
        }
    }

    /// Returns the text of each heading.
    pub fn headings(&self) -> impl Iterator<Item = &str> {
        self.headings.iter().map(|heading| &*heading.text)
    }

    /// Returns the level and text of each heading, and the bytes of its section.
    pub fn sections(&self) -> impl Iterator<Item = (u8, &str, Range<usize>)> {
        self.headings.iter().enumerate().map(|(index, heading)| {
            let mut later = self.headings[index + 1..].iter();
            let next = later.find(|next| next.level <= heading.level);
            let end = next.map_or(self.text_len, |next| next.start);
            (heading.level, &*heading.text, heading.start..end)
        })
    }

    /// Returns the bytes of the first section called `name`, with its heading and subsections.
    ///
    /// Case and punctuation matter only if they tell two headings apart. `Tea#Green` is the section
    /// `Green` within `Tea`.
    pub fn section(&self, name: &str) -> Option<Range<usize>> {
        let all = 0..self.headings.len();
        let mut parts = name.split('#').filter(|part| !part.trim().is_empty());
        let nested = || {
            let outermost = self.find(all.clone(), parts.next()?)?;
            parts.try_fold(outermost, |found, part| {
                self.find(found.start + 1..found.end, part)
            })
        };
        let found = self.find(all.clone(), name).or_else(nested)?;
        let end = self
            .headings
            .get(found.end)
            .map_or(self.text_len, |next| next.start);
        Some(self.headings[found.start].start..end)
    }

    /// Returns the indexes of the heading `name` and of those below it.
    fn find(&self, mut among: Range<usize>, name: &str) -> Option<Range<usize>> {
        let key = letters(name);
        let is_exact = |index: &usize| self.headings[*index].text == name.trim();
        let is_alike =
            |index: &usize| !key.is_empty() && letters(&self.headings[*index].text) == key;
        let first = among
            .clone()
            .find(is_exact)
            .or_else(|| among.find(is_alike))?;
        let level = self.headings[first].level;
        let below = self.headings[first + 1..].iter();
        Some(first..first + 1 + below.take_while(|next| next.level > level).count())
    }
}

/// Removes the attribute lists of headings. Line numbers are preserved.
fn without_attributes(text: &str) -> String {
    let mut output = String::with_capacity(text.len());
    for line in text.split_inclusive(['\n', '\r']) {
        let (content, ending) = line.split_at(line.trim_end().len());
        let heading = translate_heading(content);
        output.extend([heading.as_deref().unwrap_or(content), ending]);
    }
    output
}

fn letters(text: &str) -> String {
    let letters = text.nfc().filter(|letter| letter.is_alphanumeric());
    letters.flat_map(char::to_lowercase).collect()
}
