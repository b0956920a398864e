//! Line differences between two versions, and three-way merges. Line endings are ignored.

use std::time::{Duration, Instant};

use askama::Template;
use similar::{ChangeTag, InlineChange, TextDiff, TextMerge};

use crate::html;
use crate::limits::{DIFF_LINES_MAX, MERGE_LINES_MAX};

/// Unchanged lines around each change.
const CONTEXT_LINES: usize = 3;

/// After this time, the rest of a diff is correct but no longer minimal.
const TIMEOUT: Duration = Duration::from_millis(200);

#[derive(Template)]
#[template(path = "diff.html")]
struct Diff {
    hunks: Vec<Vec<Line>>,
    is_truncated: bool,
}

struct Line {
    class: &'static str,
    sign: &'static str,
    old: Option<usize>,
    new: Option<usize>,
    spans: Vec<Span>,
}

struct Span {
    text: String,
    is_changed: bool,
}

impl Line {
    fn of(change: &InlineChange<'_, str>) -> Self {
        let (class, sign) = match change.tag() {
            ChangeTag::Delete => ("removed", "−"),
            ChangeTag::Equal => ("", ""),
            ChangeTag::Insert => ("added", "+"),
        };
        let spans = change.iter_strings_lossy().map(|(is_changed, text)| Span {
            text: text.trim_end_matches('\n').to_owned(),
            is_changed,
        });
        Self {
            class,
            sign,
            old: change.old_index().map(|index| index + 1),
            new: change.new_index().map(|index| index + 1),
            spans: spans.collect(),
        }
    }
}

/// Renders the changes from `old` to `new` as a table.
pub(crate) fn render(old: &[u8], new: &[u8]) -> String {
    let (old, new, deadline) = (text(old), text(new), Instant::now() + TIMEOUT);
    let diff = TextDiff::configure()
        .deadline(deadline)
        .diff_lines(old.as_str(), new.as_str());
    let (mut hunks, mut room) = (Vec::new(), DIFF_LINES_MAX);
    for group in diff.grouped_ops(CONTEXT_LINES) {
        let changes = group
            .iter()
            .flat_map(|op| diff.iter_inline_changes_deadline(op, Some(deadline)));
        let lines = Vec::from_iter(changes.take(room).map(|change| Line::of(&change)));
        room -= lines.len();
        hunks.push(lines);
        if room == 0 {
            break;
        }
    }
    let is_truncated = room == 0;
    html(&Diff {
        hunks,
        is_truncated,
    })
}

/// Merges a draft with `theirs`, which is that `version`. Returns `None` if a text is too long.
pub(crate) fn merge(base: &[u8], draft: &[u8], theirs: &[u8], version: u64) -> Option<String> {
    let texts = [base, draft, theirs].map(text);
    if texts.iter().any(|it| it.lines().count() > MERGE_LINES_MAX) {
        return None;
    }
    let [base, draft, theirs] = texts.each_ref().map(String::as_str);
    let mut merge = TextMerge::from_lines(base, draft, theirs);
    merge.labels("base", "your draft", &format!("version {version}"));
    Some(merge.to_string())
}

/// Ends every line with a line feed.
fn text(body: &[u8]) -> String {
    let body = String::from_utf8_lossy(body);
    body.lines().flat_map(|line| [line, "\n"]).collect()
}
