//! Removes Obsidian's `%%comments%%` from Markdown.
//!
//! This works on the source, because a comment can open in one block and close in another, and can
//! contain the heading that would be the title. In doubt, text is hidden.

const MARKER: &str = "%%";

/// Returns `text` without its comments.
///
/// A marker in a code span or a fenced block is literal. A marker that nothing closes hides the
/// rest of the text if it starts its line, and is literal otherwise.
pub fn without_comments(text: &str) -> String {
    if !text.contains(MARKER) {
        return text.to_owned();
    }
    let mut visible = String::with_capacity(text.len());
    let mut rest = text;
    // After one fence without an end, looking for the ends of others would take quadratic time.
    let mut has_fences = true;
    while !rest.is_empty() {
        let line = rest.split_inclusive('\n').next().unwrap_or(rest);
        let mut len = line.len();
        if let Some(opening) = fence(line).filter(|_| has_fences) {
            let block = fenced_len(&rest[len..], opening);
            has_fences = block.is_some();
            len += block.unwrap_or(0);
        }
        if len > line.len() {
            visible.push_str(&rest[..len]);
            rest = &rest[len..];
        } else {
            rest = copy_line(rest, &mut visible);
        }
    }
    visible
}

/// Copies the first line of `text` without its comments, which may span lines. Returns the rest.
fn copy_line<'a>(text: &'a str, visible: &mut String) -> &'a str {
    let mut rest = text;
    while let Some(start) = rest.find(['\n', '\\', '`', '%']) {
        visible.push_str(&rest[..start]);
        rest = &rest[start..];
        if let Some(comment) = rest.strip_prefix(MARKER) {
            if let Some((_, after)) = comment.split_once(MARKER) {
                rest = after;
                continue;
            }
            if without_quotes(&text[..text.len() - rest.len()]).is_empty() {
                return "";
            }
        }
        let len = match rest.as_bytes() {
            [b'\\', b'\\' | b'`', ..] => 2,
            [b'`', ..] => code_span_len(rest),
            _ => 1,
        };
        let (literal, after) = rest.split_at(len);
        visible.push_str(literal);
        if literal == "\n" {
            return after;
        }
        rest = after;
    }
    visible.push_str(rest);
    ""
}

/// The length of the code span that starts `text` and ends on its line, or else of its backticks.
fn code_span_len(text: &str) -> usize {
    let run_at = |start: usize| {
        text[start..]
            .bytes()
            .take_while(|byte| *byte == b'`')
            .count()
    };
    let opening = run_at(0);
    let mut end = opening;
    // A bound on the run's length bounds the number of searches that can fail in one line.
    while opening <= 4
        && let Some(offset) = text[end..].find(['`', '\n'])
    {
        let run = run_at(end + offset);
        end += offset + run;
        if run == opening {
            return end;
        } else if run == 0 {
            break;
        }
    }
    opening
}

/// Returns the backticks or tildes with which `line` opens a fenced block.
fn fence(line: &str) -> Option<&str> {
    let line = without_quotes(line).trim_start_matches(is_list_marker);
    let symbol = line.chars().next().filter(|first| "`~".contains(*first))?;
    let info = line.trim_start_matches(symbol);
    let run = &line[..line.len() - info.len()];
    (run.len() >= 3 && !info.contains('`')).then_some(run)
}

fn is_list_marker(character: char) -> bool {
    character.is_ascii_digit() || "-*+.) ".contains(character)
}

/// The length of `text` up to the end of the line that closes the fence `opening`.
fn fenced_len(text: &str, opening: &str) -> Option<usize> {
    let mut len = 0;
    for line in text.split_inclusive('\n') {
        len += line.len();
        let line = without_quotes(line).trim_end();
        if line.starts_with(opening) && fence(line) == Some(line) {
            return Some(len);
        }
    }
    None
}

fn without_quotes(line: &str) -> &str {
    line.trim_start_matches([' ', '\t', '>'])
}
