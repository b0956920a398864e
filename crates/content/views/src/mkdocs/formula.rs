//! Translates MathJax's delimiters. In CommonMark, `\[1\]` and `file\(s\)` are escapes, so the
//! content decides whether they enclose a formula.

use std::iter;

use comrak::nodes::{LineColumn, NodeValue};
use comrak::{Arena, Options};

use super::{Line, Replacement, Role, parse_markdown};

/// Lines that are searched for the end of a formula.
const FORMULA_LINES_MAX: usize = 64;

/// Turns a formula that has its lines to itself into a `math` block, in which a line such as `+ x`
/// cannot start a list.
pub(super) fn translate_block(first: &Line<'_>, rest: &[Line<'_>]) -> Option<Replacement> {
    let (opener, closer) = delimiters(first.content)?;
    // The parser has recognised this formula, or the dollars may close an earlier one.
    if opener == "$$" && (first.span_lines > 0 || first.role != Role::ParagraphStart) {
        return None;
    }
    let prefix = first.prefix;
    let is_fence = |content: &str| content.contains('`') || content.starts_with("~~~");
    let lines = iter::once(first).chain(rest).take(FORMULA_LINES_MAX);
    let lines = lines.take_while(|line| !line.content.is_empty() && !is_fence(line.content));
    let lines = lines.map_while(|line| line.text.strip_prefix(prefix));
    // Dollars on the first line are the opener.
    let skipped = usize::from(opener == closer);
    let last = lines
        .clone()
        .skip(skipped)
        .position(|line| line.contains(&closer))?;
    let line_count = skipped + last + 1;
    let source = Vec::from_iter(lines.take(line_count)).join("\n");
    let source = source.trim_end();
    let (inner, after) = source.strip_prefix(opener)?.split_once(&closer)?;
    let is_escape =
        opener == r"\[" && first.content != opener && !is_latex(inner) && !inner.contains(" = ");
    if is_escape || !after.is_empty() {
        return None;
    }
    let latex = if opener.is_empty() { source } else { inner };
    let text = format!("{prefix}```math\n{}\n```", latex.trim());
    Some(Replacement {
        text: text.replace('\n', &format!("\n{prefix}")),
        line_count,
    })
}

/// The delimiters of the block that `content` may open. An environment has an empty opener, because
/// its `\begin` is part of the formula.
pub(super) fn delimiters(content: &str) -> Option<(&'static str, String)> {
    if content.starts_with(r"\[") {
        Some((r"\[", r"\]".to_owned()))
    } else if let Some(rest) = content.strip_prefix("$$") {
        (!rest.is_empty() && !rest.contains("$$")).then(|| ("$$", "$$".to_owned()))
    } else {
        let (name, _) = content.strip_prefix(r"\begin{")?.split_once('}')?;
        Some(("", format!(r"\end{{{name}}}")))
    }
}

/// Gives `\(…\)` and `\[…\]` within paragraphs dollar delimiters of the same length. A plain
/// `\(n\)` is a formula only if another pair of parentheses in the text clearly is one.
pub(super) fn translate_spans(text: &str, mut options: Options<'_>) -> Option<String> {
    if !text.contains(r"\(") && !text.contains(r"\[") {
        return None;
    }
    options.extension.math_latex = true;
    let breaks = text.match_indices('\n').map(|(offset, _)| offset + 1);
    let line_starts = Vec::from_iter(iter::once(0).chain(breaks));
    let offset_after = |position: LineColumn| {
        Some(line_starts.get(position.line.checked_sub(1)?)? + position.column)
    };
    let arena = Arena::new();
    let nodes = parse_markdown(&arena, text, &options).descendants();
    let spans = Vec::from_iter(nodes.filter_map(|node| {
        let data = node.data();
        let NodeValue::Math(_) = data.value else {
            return None;
        };
        let start = offset_after(data.sourcepos.start)?.checked_sub(1)?;
        let source = text.get(start..offset_after(data.sourcepos.end)?)?;
        (!source.contains(['`', '$'])).then_some((start, source))
    }));
    let uses_parentheses = spans
        .iter()
        .any(|(_, source)| between(source, r"\(", r"\)").is_some_and(is_latex));
    let mut output = text.to_owned();
    for (start, source) in spans {
        let range = start..start + source.len();
        if let Some(latex) = between(source, r"\(", r"\)").filter(|_| uses_parentheses) {
            output.replace_range(range, &format!("$`{latex}`$"));
        } else if let Some(latex) = between(source, r"\[", r"\]").filter(|inner| is_latex(inner)) {
            output.replace_range(range, &format!("$${latex}$$"));
        }
    }
    Some(output)
}

fn between<'a>(text: &'a str, opener: &str, closer: &str) -> Option<&'a str> {
    text.strip_prefix(opener)?.strip_suffix(closer)
}

/// True if `text` has a command, a superscript or a subscript in braces. A Windows path, a footnote
/// such as `^1` and a block link such as `Pot#^rule` have none.
fn is_latex(text: &str) -> bool {
    let is_notation = |pair: &[u8]| match pair {
        [b'\\', next] => next.is_ascii_alphabetic(),
        [base, b'^'] => base.is_ascii_alphanumeric() || b")}".contains(base),
        _ => pair == b"_{",
    };
    let has_drive = |bytes: &[u8]| matches!(bytes, [b'C'..=b'Z', b':', b'\\']);
    !text.as_bytes().windows(3).any(has_drive)
        && text
            .split(r"\\")
            .any(|part| part.as_bytes().windows(2).any(is_notation))
}
