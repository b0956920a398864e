//! Attribute lists on headings, such as `## Tea {#brew .wide data-toc-label="Tea"}`.
//!
//! comrak's own extension reads Pandoc's lists, which lack the `{: …}` form and single quotes.

use comrak::Anchorizer;

/// Opening braces that are tried as the start of the list, since a quoted value can contain one.
const BRACES_MAX: usize = 4;

/// Returns the heading without its attribute list, if it has one. An ID becomes a second anchor, so
/// that links to the heading's text still work.
pub(crate) fn translate_heading(line: &str) -> Option<String> {
    let line = line
        .strip_suffix('}')
        .filter(|line| line.starts_with('#'))?;
    let mut braces = line.rmatch_indices(" {").take(BRACES_MAX);
    let (heading, id) =
        braces.find_map(|(start, _)| Some((&line[..start], parse_id(&line[start + 2..])?)))?;
    let (level, title) = heading.trim_end().split_once(' ')?;
    if id.is_empty() || id == Anchorizer::new().anchorize(title.trim_matches([' ', '#'])) {
        return Some(heading.to_owned());
    }
    Some(format!("{level} <a id=\"{id}\"></a>{}", title.trim_start()))
}

/// Returns the ID in `list`, which may be empty, or `None` if `list` is not an attribute list.
/// Values must be quoted, so that `{x=1}` stays text.
fn parse_id(list: &str) -> Option<&str> {
    let mut rest = list.strip_prefix(':').unwrap_or(list).trim();
    let mut id = "";
    loop {
        if let Some(name) = rest.strip_prefix('#') {
            (id, rest) = split_name(name)?;
        } else if let Some(class) = rest.strip_prefix('.') {
            rest = split_name(class)?.1;
        } else {
            rest = skip_quoted(split_name(rest)?.1.strip_prefix('=')?)?;
        }
        rest = rest.trim_start();
        if rest.is_empty() {
            return Some(id);
        }
    }
}

fn split_name(text: &str) -> Option<(&str, &str)> {
    let rest =
        text.trim_start_matches(|letter: char| letter.is_alphanumeric() || "-_".contains(letter));
    (rest.len() < text.len()).then(|| text.split_at(text.len() - rest.len()))
}

fn skip_quoted(text: &str) -> Option<&str> {
    let quote = text.chars().next().filter(|first| "\"'".contains(*first))?;
    let mut quotes = text.match_indices(quote).skip(1);
    let (end, _) = quotes.find(|(offset, _)| !text[..*offset].ends_with('\\'))?;
    Some(&text[end + 1..])
}
