//! Finds the tags in a document's text, as Obsidian writes them.
//!
//! `See #journal, #a/b and **#日記**.` has three. A `#` starts none within a word, before a number
//! such as `#12`, after a backslash, or in code, a heading, a link, a formula, HTML or a comment.

use std::collections::HashSet;

use comrak::nodes::NodeValue;
use comrak::{Arena, Node};
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

use crate::index::{fold, is_invisible};

/// The bytes of a document's tags that the index keeps in memory: some 400 tags.
const BODY_TAGS_BYTES_MAX: usize = 4 << 10;

/// Adds the tags of `text` to those of the front matter, unless they or the `published` ones have
/// them in some spelling. All three lists are separated by commas.
pub(crate) fn append(tags: &mut String, published: &str, text: &[u8]) {
    let text = String::from_utf8_lossy(text);
    // Most texts need no parser.
    let mut after_signs = text.split('#').skip(1);
    if !after_signs.any(|after| after.starts_with(is_tag_character)) {
        return;
    }
    let known = published.split(',').chain(tags.split(','));
    let known = known.map(|tag| fold(tag.trim().trim_start_matches('#')));
    let mut known = HashSet::<String>::from_iter(known);
    visit_tags(&text, &mut |tag| {
        if tags.len() + tag.len() < BODY_TAGS_BYTES_MAX && known.insert(fold(tag)) {
            let separator = if tags.is_empty() { "" } else { "," };
            tags.extend([separator, tag]);
        }
    });
}

fn visit_tags(markdown: &str, visit: &mut dyn FnMut(&str)) {
    let mut options = views::markdown_options();
    options.extension.front_matter_delimiter = None;
    options.parse.escaped_char_spans = true;
    let markdown = views::without_comments(markdown);
    let arena = Arena::new();
    let root = views::parse_markdown(&arena, &views::translate_mkdocs(&markdown), &options);
    let mut stack = vec![root];
    while let Some(node) = stack.pop() {
        match &node.data().value {
            NodeValue::Escaped
            | NodeValue::Heading(_)
            | NodeValue::Image(_)
            | NodeValue::Link(_)
            | NodeValue::WikiLink(_) => {}
            NodeValue::Text(text) => visit_text(text, starts_word(node), visit),
            _ => stack.extend(node.reverse_children()),
        }
    }
}

fn starts_word(node: Node<'_>) -> bool {
    node.previous_sibling()
        .is_none_or(|previous| match &previous.data().value {
            NodeValue::HtmlInline(html) => html.starts_with("<br"),
            value => matches!(value, NodeValue::LineBreak | NodeValue::SoftBreak),
        })
}

fn visit_text(text: &str, mut is_word_start: bool, visit: &mut dyn FnMut(&str)) {
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('#') {
        if let Some(last) = before.chars().rfind(|last| !is_invisible(*last)) {
            is_word_start = last.is_whitespace();
        }
        rest = after.trim_start_matches(is_tag_character);
        let name = after[..after.len() - rest.len()].trim_end_matches('/');
        // Joiners and variation selectors change how Persian and emoji look.
        let is_kept = |character: &char| {
            !is_invisible(*character) || matches!(character, '\u{200c}' | '\u{200d}' | '\u{fe0f}')
        };
        let name = String::from_iter(name.chars().filter(is_kept).nfc());
        // If this is a tag, another may follow it directly.
        is_word_start &= name.contains(is_letter_or_emoji) && !name.chars().all(char::is_numeric);
        if is_word_start {
            visit(&name);
        }
    }
}

fn is_tag_character(character: char) -> bool {
    is_letter_or_emoji(character)
        || matches!(character, '-' | '/' | '_')
        || is_combining_mark(character)
        || is_invisible(character)
}

fn is_letter_or_emoji(character: char) -> bool {
    character.is_alphanumeric()
        || matches!(character, '\u{2300}'..='\u{23ff}' | '\u{2600}'..='\u{27bf}')
        || matches!(character, '\u{2b00}'..='\u{2bff}' | '\u{1f000}'..='\u{1faff}')
}
