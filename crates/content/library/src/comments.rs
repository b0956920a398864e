//! Documents without their `%%comments%%`.

use documents::{Fetched, Summary};
pub(crate) use views::without_comments;

/// Summarises the document without its comments, so that none of them supplies the title.
pub(crate) fn visible_summary(fetched: &Fetched) -> Summary {
    let summary = Summary::of(fetched);
    let visible = without_comments(&summary.text);
    if visible.len() == summary.text.len() {
        return summary;
    }
    let front_matter = fetched.body.strip_suffix(summary.text.as_bytes());
    let body = [front_matter.unwrap_or_default(), visible.as_bytes()].concat();
    Summary::of(&Fetched {
        body: body.into(),
        ..fetched.clone()
    })
}
