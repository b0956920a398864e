//! Translates admonitions, such as `!!! tip "Title"`, and content tabs into callouts.

use super::{Line, Replacement};

/// Turns `first` and the indented lines after it into a callout.
pub(super) fn translate(first: &Line<'_>, rest: &[Line<'_>]) -> Option<Replacement> {
    let header = callout_header(first.content)?;
    let prefix = first.prefix;
    let blank = prefix.trim_end();
    let mut body = Vec::from_iter(rest.iter().map_while(|line| {
        unindent(line.text, prefix).or_else(|| (line.text.trim_end() == blank).then_some(""))
    }));
    while body.pop_if(|line| line.trim().is_empty()).is_some() {}
    // Without a body or a quoted title, `!!! wow` is prose.
    if body.is_empty() && !first.content.ends_with('"') {
        return None;
    }
    // Each blank line gains the prefix, so a long one would make the output quadratic.
    if prefix.len() - blank.len() > INDENT_MAX {
        return None;
    }
    // Blank lines separate the callout from adjacent quotes and paragraphs.
    let mut text = format!("{blank}\n{prefix}> {header}\n{prefix}>\n");
    for line in &body {
        text.extend([prefix, "> ", line, "\n"]);
    }
    text.push_str(blank);
    Some(Replacement {
        text,
        line_count: 1 + body.len(),
    })
}

/// The indentation of four nested lists.
const INDENT_MAX: usize = 16;

/// Returns `[!tip]- Title` for `??? tip "Title"`.
pub(super) fn callout_header(content: &str) -> Option<String> {
    let (marker, rest) = content.split_once(' ')?;
    let fold = match marker {
        "!!!" => "",
        "???" => "-",
        "???+" => "+",
        "===" | "===+" | "===!" => return Some(format!("[!tab]+ {}", unquote(rest)?)),
        _ => return None,
    };
    let rest = rest.trim_start();
    let (kind, rest) = rest.split_once(' ').unwrap_or((rest, ""));
    let placements = ["inline end", "inline"];
    let after_placement = placements.iter().find_map(|words| rest.strip_prefix(words));
    let title = match after_placement.unwrap_or(rest) {
        "" => "",
        quoted => unquote(quoted).unwrap_or(rest),
    };
    let is_word = kind
        .chars()
        .all(|letter| letter.is_alphanumeric() || letter == '-');
    is_word.then(|| format!("[!{kind}]{fold} {title}"))
}

fn unquote(text: &str) -> Option<&str> {
    text.trim_start().strip_prefix('"')?.strip_suffix('"')
}

fn unindent<'a>(line: &'a str, prefix: &str) -> Option<&'a str> {
    let line = line.strip_prefix(prefix)?;
    line.strip_prefix("    ")
        .or_else(|| line.strip_prefix('\t'))
}
