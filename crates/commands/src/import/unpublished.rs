//! What an import leaves out: drafts, and the attachments that no imported note uses.
//!
//! A note uses an attachment if it has the file's name anywhere, so that links, embeds, HTML,
//! shortcodes and front matter all count. Among files of one name, it means the one with the
//! longest path that it spells out, and then the nearest:
//!
//! ```text
//! /tea/index.md            ![](cover.png)          /tea/cover.png is imported
//! /rye/index.md (draft)    ![](cover.png)          /rye/cover.png is skipped
//!                          ![](../tea/cover.png)   /tea/cover.png is still imported
//! ```

use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use documents::Publication;
use percent_encoding::percent_decode;
use unicode_normalization::UnicodeNormalization;
use wire::DocPath;
use wire::attachment::is_attachment;

/// The reason for skipping an attachment.
pub(super) const UNUSED: &str =
    "skipped, because no imported note names it; --include-unused imports it";

/// How much of the text before an extension is kept: a name of 255 bytes, and some directories.
const MENTION_BYTES_MAX: usize = 512;

/// Which of the files that may be private are imported.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Selection {
    pub(super) includes_drafts: bool,
    pub(super) includes_unused: bool,
}

/// What one file contributes to [`Selection::unused_attachments`].
#[derive(Clone, Debug, Default)]
pub(super) struct Usage {
    pub(super) is_skipped: bool,
    /// The pieces of its text that end in the extension of an attachment, after [`fold`].
    mentions: Vec<String>,
}

impl Selection {
    /// Returns why `file` is skipped, if it is a note that is or may be a draft.
    pub(super) fn reason_to_skip(self, file: &Path, body: &[u8]) -> Option<String> {
        let is_checked = !self.includes_drafts && documents::is_markdown(file);
        let cause = match is_checked.then(|| Publication::of(body))? {
            Publication::Published => return None,
            Publication::Unpublished => "it is marked as unpublished".to_owned(),
            Publication::Unknown(error) => format!("it may be a draft: {error}"),
        };
        Some(format!(
            "skipped, because {cause}; --include-drafts imports it"
        ))
    }

    pub(super) fn usage(self, file: &Path, body: &[u8]) -> Usage {
        let is_skipped = self.reason_to_skip(file, body).is_some();
        let is_needed = !is_skipped && !self.includes_unused && documents::is_markdown(file);
        let mentions = if is_needed {
            mentions(body)
        } else {
            Vec::new()
        };
        Usage {
            is_skipped,
            mentions,
        }
    }

    /// Returns the attachments among `files` that are skipped, because no imported note uses them.
    pub(super) fn unused_attachments(self, files: &[(&DocPath, &Usage)]) -> BTreeSet<DocPath> {
        if self.includes_unused {
            return BTreeSet::new();
        }
        let paths = files.iter().map(|(path, _)| *path);
        let mut unused = BTreeSet::from_iter(paths.filter(|path| is_attachment(path.name())));
        let attachments = Attachments::new(unused.iter().copied());
        for (note, usage) in files.iter().filter(|(_, usage)| !usage.mentions.is_empty()) {
            for path in attachments.used_by(note, usage) {
                unused.remove(path);
            }
        }
        unused.into_iter().cloned().collect()
    }
}

fn mentions(body: &[u8]) -> Vec<String> {
    let text = fold(&percent_decode(body).decode_utf8_lossy());
    let mut mentions = Vec::new();
    for line in text.lines() {
        for (dot, _) in line.match_indices('.') {
            let extension = line[dot + 1..]
                .bytes()
                .take_while(u8::is_ascii_alphanumeric);
            let end = dot + 1 + extension.count();
            if is_attachment(&line[dot..end]) {
                let start = line.ceil_char_boundary(end.saturating_sub(MENTION_BYTES_MAX));
                mentions.push(line[start..end].to_owned());
            }
        }
    }
    mentions
}

/// Each attachment's folded and original path, by its folded name.
struct Attachments<'a>(HashMap<String, Vec<(String, &'a DocPath)>>);

impl<'a> Attachments<'a> {
    fn new(paths: impl Iterator<Item = &'a DocPath>) -> Self {
        let mut by_name = HashMap::<_, Vec<_>>::new();
        for path in paths {
            let namesakes = by_name.entry(fold(path.name())).or_default();
            namesakes.push((fold(path.as_str()), path));
        }
        Self(by_name)
    }

    fn used_by(&self, note: &DocPath, usage: &Usage) -> Vec<&'a DocPath> {
        let note = fold(note.as_str());
        let mut used = Vec::new();
        for mention in &usage.mentions {
            let Some(namesakes) = suffixes(mention).find_map(|name| self.0.get(name)) else {
                continue;
            };
            let ranks =
                Vec::from_iter(namesakes.iter().map(|(path, _)| rank(&note, mention, path)));
            let best = ranks.iter().max();
            let ranked = namesakes.iter().zip(&ranks);
            used.extend(
                ranked
                    .filter(|(_, rank)| Some(*rank) == best)
                    .map(|((_, path), _)| *path),
            );
        }
        used
    }
}

/// How well the attachment `path` fits a mention in `note`. The greatest rank wins: the segments
/// that are spelt out, whether they lead there from the note, and the directories in common.
fn rank(note: &str, mention: &str, path: &str) -> (usize, bool, usize) {
    let pairs = note.split('/').zip(path.split('/'));
    let shared = pairs.take_while(|(left, right)| left == right).count();
    let mut relative = vec![".."; note.matches('/').count().saturating_sub(shared)];
    relative.extend(path.split('/').skip(shared));
    let relative_len = matching_segments(mention, relative.iter().rev().copied());
    let suffix_len = matching_segments(mention, path.rsplit('/'));
    if relative_len == relative.len() && relative_len >= suffix_len {
        (relative_len, true, shared)
    } else {
        (suffix_len, false, shared)
    }
}

/// The number of `segments`, which come last to first, that `mention` ends with.
fn matching_segments<'a>(mention: &str, segments: impl Iterator<Item = &'a str>) -> usize {
    let pairs = mention.rsplit('/').zip(segments);
    let matching = pairs.take_while(|(text, segment)| suffixes(text).any(|end| end == *segment));
    matching.count()
}

/// The ends of `text` that do not start inside a word, longest first.
fn suffixes(text: &str) -> impl Iterator<Item = &str> {
    let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && !"-_".contains(letter);
    let separators = text.match_indices(is_separator);
    std::iter::once(text).chain(separators.map(|(at, separator)| &text[at + separator.len()..]))
}

/// Removes the differences that links ignore: case, Unicode normalisation and Markdown's escapes.
fn fold(text: &str) -> String {
    text.to_lowercase().replace('\\', "").nfc().collect()
}
