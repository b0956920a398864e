//! What the index stores of one document. A change here needs a new format version.

use std::collections::HashMap;

use comrak::nodes::NodeValue;
use comrak::{Arena, node_matches};
use documents::Fetched;
use unicode_normalization::UnicodeNormalization;

use super::query::PREFIX_CHARS_MIN;
use super::words::{terms, words};
use crate::comments::{visible_summary, without_comments};
use crate::visit::stem;

/// A term's number of occurrences in a document is rounded down to one of these.
pub(super) const FREQUENCIES: [u32; 8] = [1, 2, 3, 5, 8, 13, 21, 34];

/// The occurrences that a word in a heading counts as, beyond the one in the text.
const HEADING_BONUS: u32 = 1;

/// A token that no word folds to. It keeps a phrase from spanning two blocks.
const BLOCK_END: &str = "¶ ";

/// Precedes the ending of a word in a title, by which `link` finds `Backlinks`.
pub(super) const INFIX: char = '§';

pub(super) struct Record {
    pub(super) title: String,
    /// Separated by commas.
    pub(super) tags: String,
    /// The body without markup and comments, one block per line.
    pub(super) text: String,
    /// The number of terms in `text`.
    pub(super) length: u32,
    /// The terms of the title, file name, tags and aliases, and the infixes of the first two.
    pub(super) names: String,
    /// The distinct terms of the text, for each of [`FREQUENCIES`].
    pub(super) terms: [String; FREQUENCIES.len()],
    /// The words of the names and the text, in order.
    pub(super) sequence: String,
}

impl Record {
    pub(super) fn of(fetched: &Fetched) -> Self {
        let summary = visible_summary(fetched);
        let (text, headings) = plain_text(&views::translate_mkdocs(&summary.text));
        let title = without_comments(&summary.title);
        let mut names = vec![stem(&title), stem(fetched.path.name())];
        let infixes = infixes(&String::from_iter(names.join(" ").nfc()));
        let others = summary.tags.iter().chain(&summary.aliases);
        names.extend(others.map(String::as_str));
        let names = String::from_iter(without_comments(&names.join("\n")).nfc());

        let mut counts = HashMap::<String, u32>::new();
        let mut length = 0;
        for term in terms(&text) {
            *counts.entry(term.folded).or_default() += 1;
            length += 1;
        }
        for term in terms(&headings) {
            *counts.entry(term.folded).or_default() += HEADING_BONUS;
        }
        let mut by_frequency = <[String; FREQUENCIES.len()]>::default();
        for (term, count) in &counts {
            let level = FREQUENCIES.partition_point(|frequency| frequency <= count) - 1;
            by_frequency[level].extend([term, " "]);
        }
        let mut sequence = String::new();
        for line in names.lines().chain(text.lines()) {
            words(line).for_each(|word| sequence.extend([&word.folded, " "]));
            sequence.push_str(BLOCK_END);
        }
        Self {
            names: infixes + &String::from_iter(terms(&names).map(|term| term.folded + " ")),
            title,
            tags: summary.tags.join(","),
            text,
            length,
            terms: by_frequency,
            sequence,
        }
    }
}

/// Returns the endings of each word that are long enough to be searched for.
fn infixes(title: &str) -> String {
    let mut infixes = String::new();
    for word in words(title) {
        let starts = word.folded.char_indices().rev().skip(PREFIX_CHARS_MIN - 1);
        for (start, _) in starts.filter(|(start, _)| *start > 0) {
            infixes.push(INFIX);
            infixes.extend([&word.folded[start..], " "]);
        }
    }
    infixes
}

/// Returns the text that a reader sees, and that of the headings alone.
fn plain_text(markdown: &str) -> (String, String) {
    let mut options = views::markdown_options();
    options.extension.front_matter_delimiter = None;
    let arena = Arena::new();
    let mut text = String::new();
    let mut headings = String::new();
    for node in comrak::parse_document(&arena, markdown, &options).descendants() {
        let is_block = node.data().value.block() || node_matches!(node, NodeValue::TableCell);
        if is_block && !text.is_empty() && !text.ends_with('\n') {
            text.push('\n');
        }
        match &node.data().value {
            NodeValue::Code(code) => text.push_str(&code.literal),
            NodeValue::CodeBlock(code) => text.push_str(&code.literal),
            NodeValue::Heading(_) => headings.extend([&node.collect_text(), "\n"]),
            NodeValue::HtmlBlock(html) => push_without_tags(&html.literal, &mut text),
            NodeValue::HtmlInline(tag) if tag.starts_with("<br") => text.push(' '),
            NodeValue::LineBreak | NodeValue::SoftBreak => text.push(' '),
            NodeValue::Math(math) => text.push_str(&math.literal),
            NodeValue::Text(literal) => text.push_str(literal),
            _ => {}
        }
    }
    (normalized(text), normalized(headings))
}

/// Returns `text` in Unicode form NFC.
fn normalized(text: String) -> String {
    if text.is_ascii() {
        return text;
    }
    text.nfc().collect()
}

/// Also omits HTML comments, scripts and styles.
fn push_without_tags(mut html: &str, text: &mut String) {
    const HIDDEN: [(&str, &str); 3] = [
        ("!--", "-->"),
        ("script", "</script>"),
        ("style", "</style>"),
    ];
    while let Some((before, tag)) = html.split_once('<') {
        text.extend([before, " "]);
        let hidden = HIDDEN.iter().find(|(start, _)| tag.starts_with(start));
        let end = hidden.map_or(">", |(_, end)| end);
        html = tag.split_once(end).map_or("", |(_, after)| after);
    }
    text.push_str(html);
}
