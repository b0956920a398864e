//! Translates the syntax of MkDocs and MathJax into the dialect of [`markdown_options`].
//!
//! ```text
//! source                  after pass 1            after pass 2
//!
//! ??? tip "Proof"         > [!tip]- Proof         > [!tip]- Proof
//!     === "Short"         > === "Short"           > > [!tab]+ Short
//!         Induction.      >     Induction.        > > Induction.
//! ```
//!
//! Each pass parses the text to learn which lines are prose, so code is never translated. To the
//! parser, the indented body of an admonition can be code, so each level of nesting takes a pass.
//! A text in which no line looks like this syntax is not parsed at all.

mod admonition;
mod attributes;
mod formula;

use std::borrow::Cow;

use comrak::nodes::{NodeValue, Sourcepos};
use comrak::{Arena, Node, Options};

use crate::link::markdown_options;
pub(crate) use attributes::translate_heading;

/// Levels of nested blocks that are translated. Deeper ones stay as written.
const MKDOCS_DEPTH_MAX: usize = 4;

/// Translates admonitions, content tabs, heading attributes and LaTeX delimiters in `text`, which
/// must not have front matter. Line numbers are not preserved.
pub fn translate_mkdocs(text: &str) -> Cow<'_, str> {
    let mut text = Cow::Borrowed(text.trim_start_matches('\u{feff}'));
    if text.contains('\r') {
        text = text.replace("\r\n", "\n").replace('\r', "\n").into();
    }
    let mut options = markdown_options();
    options.extension.front_matter_delimiter = None;
    for _ in 0..MKDOCS_DEPTH_MAX {
        match translate_blocks(&text, &options) {
            Some(translated) => text = translated.into(),
            None => break,
        }
    }
    formula::translate_spans(&text, options).map_or(text, Cow::Owned)
}

/// Parses `text` with `$$` blocks, unless one of them would swallow the text after it because its
/// end is missing or shares a line with the formula.
pub fn parse_markdown<'a>(arena: &'a Arena<'a>, text: &str, options: &Options<'_>) -> Node<'a> {
    let is_runaway = |node: Node<'_>| match &node.data().value {
        NodeValue::MathBlock(math) => !math.closed || math.literal.contains("$$"),
        _ => false,
    };
    let mut with_blocks = options.clone();
    with_blocks.extension.math_dollars_block = true;
    let root = comrak::parse_document(arena, text, &with_blocks);
    if root.descendants().any(is_runaway) {
        return comrak::parse_document(arena, text, options);
    }
    root
}

struct Line<'a> {
    text: &'a str,
    /// The indentation and quote markers.
    prefix: &'a str,
    /// What follows the prefix, without trailing whitespace.
    content: &'a str,
    role: Role,
    /// How many further lines belong to a code span or formula that starts on this one.
    span_lines: usize,
}

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Heading,
    HtmlStart,
    ParagraphStart,
    ParagraphRest,
    Other,
}

impl<'a> Line<'a> {
    fn new(text: &'a str) -> Self {
        let content = text.trim_start_matches([' ', '\t', '>']);
        Self {
            text,
            prefix: &text[..text.len() - content.len()],
            content: content.trim_end(),
            role: Role::Other,
            span_lines: 0,
        }
    }

    fn is_candidate(&self) -> bool {
        admonition::callout_header(self.content).is_some()
            || formula::delimiters(self.content).is_some()
            || translate_heading(self.content).is_some()
            || is_empty_element(self.content)
    }
}

/// The text that takes the place of `line_count` lines.
struct Replacement {
    text: String,
    line_count: usize,
}

/// Translates the outermost blocks. Returns `None` if there are none.
fn translate_blocks(text: &str, options: &Options<'_>) -> Option<String> {
    if !text.lines().any(|line| Line::new(line).is_candidate()) {
        return None;
    }
    let lines = classify_lines(text, options);
    let mut output = String::with_capacity(text.len());
    let mut is_changed = false;
    let mut span_end = 0;
    let mut index = 0;
    while let Some(line) = lines.get(index) {
        if index >= span_end
            && let Some(replacement) = translate_block(line, &lines[index + 1..])
        {
            output.extend([&replacement.text, "\n"]);
            index += replacement.line_count;
            is_changed = true;
        } else {
            output.extend([line.text, "\n"]);
            index += 1;
            span_end = span_end.max(index + line.span_lines);
        }
    }
    is_changed.then_some(output)
}

fn classify_lines<'a>(text: &'a str, options: &Options<'_>) -> Vec<Line<'a>> {
    let mut lines = Vec::from_iter(text.lines().map(Line::new));
    let arena = Arena::new();
    for node in parse_markdown(&arena, text, options).descendants() {
        let data = node.data();
        let Sourcepos { start, end } = data.sourcepos;
        let Some([first, rest @ ..]) = lines.get_mut(start.line.saturating_sub(1)..end.line) else {
            continue;
        };
        match &data.value {
            NodeValue::Code(_) | NodeValue::Math(_) => first.span_lines = rest.len(),
            NodeValue::Heading(heading) if !heading.setext => first.role = Role::Heading,
            NodeValue::HtmlBlock(_) => first.role = Role::HtmlStart,
            NodeValue::Heading(_) | NodeValue::Paragraph => {
                first.role = Role::ParagraphStart;
                // A line that is indented further might be unable to start a block.
                for line in rest
                    .iter_mut()
                    .filter(|line| line.prefix.len() < start.column)
                {
                    line.role = Role::ParagraphRest;
                }
            }
            _ => {}
        }
    }
    lines
}

fn translate_block(first: &Line<'_>, rest: &[Line<'_>]) -> Option<Replacement> {
    let Line {
        prefix, content, ..
    } = first;
    let text = match first.role {
        Role::ParagraphStart | Role::ParagraphRest => {
            return admonition::translate(first, rest)
                .or_else(|| formula::translate_block(first, rest));
        }
        Role::Heading => format!("{prefix}{}", translate_heading(content)?),
        // MkDocs ends an HTML block with its element, whereas CommonMark needs a blank line.
        Role::HtmlStart if is_empty_element(content) => {
            let next = rest.first()?;
            if next.prefix != *prefix || next.content.is_empty() || next.content.starts_with('<') {
                return None;
            }
            format!("{prefix}{content}\n{prefix}")
        }
        _ => return None,
    };
    Some(Replacement {
        text,
        line_count: 1,
    })
}

/// True for a link target such as `<div id="a"></div>`, and for a `<meta>` tag.
fn is_empty_element(content: &str) -> bool {
    let after_tag = |start: &str| Some(content.strip_prefix(start)?.split_once('>')?.1);
    after_tag("<div id=") == Some("</div>") || after_tag("<meta ") == Some("")
}
