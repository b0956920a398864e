//! Reports the outcome of each file of an import, and the totals.

use std::collections::BTreeMap;
use std::path::Path;

use documents::Publication;
use indicatif::ProgressBar;
use serde::Serialize;

use super::ImportArgs;
use super::place::{Outcome, TOO_LARGE, read_note};
use crate::failure::Failure;
use crate::output::{Output, printable};
use crate::stderr::{self, say};

/// The number of file extensions that the summary names, so that it fits on one line.
const EXTENSIONS_SHOWN_MAX: usize = 5;

/// The outcome of one file, as `--json` prints it.
#[derive(Serialize)]
struct Record<'a> {
    name: &'a str,
    outcome: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
}

/// The outcomes so far.
pub(super) struct Tally {
    pub(super) hidden: usize,
    pub(super) refused: usize,
    pub(super) unchanged: usize,
    imported: usize,
    skipped: usize,
    /// The skipped attachments that exceed the size limit.
    too_large: usize,
    /// The notes whose front matter marks them as unpublished.
    unpublished: usize,
    skips_unpublished: bool,
    /// The number of files of other types, by extension.
    others: BTreeMap<String, usize>,
    /// Each change is printed, in place of a progress counter.
    is_verbose: bool,
    output: Output,
    bar: ProgressBar,
}

impl Tally {
    pub(super) fn new(args: &ImportArgs) -> Self {
        let is_verbose = args.watch;
        Self {
            hidden: 0,
            refused: 0,
            unchanged: 0,
            imported: 0,
            skipped: 0,
            too_large: 0,
            unpublished: 0,
            skips_unpublished: !args.include_drafts,
            others: BTreeMap::new(),
            is_verbose,
            output: Output::new(args.connection.json),
            bar: match is_verbose {
                true => ProgressBar::hidden(),
                false => stderr::progress("Importing files"),
            },
        }
    }

    /// Sets the total of the progress counter.
    pub(super) fn expect(&self, total: usize) {
        self.bar.set_length(total as u64);
    }

    /// Counts and reports the outcome of the file or document `name`.
    pub(super) fn count(&mut self, name: &str, outcome: &Outcome) -> Result<(), Failure> {
        let (word, reason) = match outcome {
            Outcome::Archived => ("archived", None),
            Outcome::Created => ("created", None),
            Outcome::Refused(reason) => ("refused", Some(reason.as_str())),
            Outcome::Skipped(reason) => ("skipped", Some(reason.as_str())),
            Outcome::Unchanged => ("unchanged", None),
            Outcome::Updated => ("updated", None),
            Outcome::Written => ("written", None),
        };
        match outcome {
            Outcome::Created | Outcome::Updated => self.imported += 1,
            Outcome::Refused(_) => self.refused += 1,
            Outcome::Unchanged => self.unchanged += 1,
            Outcome::Skipped(_) => self.skipped += 1,
            Outcome::Archived | Outcome::Written => {}
        }
        self.too_large += usize::from(reason == Some(TOO_LARGE));
        if let Some(reason) = reason {
            let (name, reason) = (printable(name), printable(reason));
            // A mirror's totals count these among many other lines.
            let is_labelled = self.is_verbose && matches!(outcome, Outcome::Refused(_));
            let label = if is_labelled { " (refused)" } else { "" };
            self.bar
                .suspend(|| say!("tidings: {name}: {reason}{label}"));
        }
        let is_change = reason.is_none() && *outcome != Outcome::Unchanged;
        let record = Record {
            name,
            outcome: word,
            reason,
        };
        self.print(&record, self.is_verbose && is_change)
    }

    /// Counts a file that is neither a note nor an attachment.
    pub(super) fn count_other(&mut self, file: &Path) -> Result<(), Failure> {
        let extension = file.extension().map_or_else(
            || "without extension".to_owned(),
            |extension| format!(".{}", extension.to_string_lossy().to_lowercase()),
        );
        *self.others.entry(extension).or_default() += 1;
        let record = Record {
            name: &file.to_string_lossy(),
            outcome: "skipped",
            reason: Some("not a Markdown file, image or PDF"),
        };
        self.print(&record, false)
    }

    /// Counts `file` if it is marked as unpublished. Warns if it is imported although its front
    /// matter is invalid.
    pub(super) fn check_front_matter(&mut self, file: &Path) {
        if documents::is_markdown(file) {
            self.check_front_matter_of(file, &read_note(file).unwrap_or_default());
        }
    }

    /// Like [`Self::check_front_matter`], for a file that has been read.
    pub(super) fn check_front_matter_of(&mut self, file: &Path, body: &[u8]) {
        if !documents::is_markdown(file) {
            return;
        }
        let publication = Publication::of(body);
        self.unpublished += usize::from(publication == Publication::Unpublished);
        if self.skips_unpublished && publication != Publication::Published {
            return;
        }
        if let Some(error) = documents::describe_invalid_front_matter(body) {
            let text = printable(&format!("{}: {error}", file.display()));
            self.bar
                .suspend(|| say!("warning: {text}; its title and tags are ignored"));
        }
    }

    /// Erases the progress counter.
    pub(super) fn hide_progress(&self) {
        self.bar.finish_and_clear();
    }

    /// Prints the totals.
    pub(super) fn end(&self) {
        self.hide_progress();
        let (imported, unchanged, refused) = (self.imported, self.unchanged, self.refused);
        let skipped = match self.skipped {
            0 => String::new(),
            count => format!(", {count} skipped"),
        };
        say!("tidings: {imported} imported, {unchanged} unchanged, {refused} refused{skipped}");
        let mut others = Vec::from_iter(&self.others);
        others.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
        let mut kinds: Vec<_> = others
            .iter()
            .take(EXTENSIONS_SHOWN_MAX)
            .map(|(extension, count)| format!("{count} {}", printable(extension)))
            .collect();
        kinds.extend((others.len() > EXTENSIONS_SHOWN_MAX).then(|| "...".to_owned()));
        let mut skipped = Vec::new();
        if !kinds.is_empty() {
            let (total, kinds) = (self.others.values().sum::<usize>(), kinds.join(", "));
            let files = if total == 1 {
                "file that is"
            } else {
                "files that are"
            };
            skipped.push(format!(
                "{total} {files} not Markdown, image or PDF ({kinds})"
            ));
        }
        match self.too_large {
            0 => {}
            1 => skipped.push("1 attachment over the size limit".to_owned()),
            count => skipped.push(format!("{count} attachments over the size limit")),
        }
        match self.hidden {
            0 => {}
            1 => skipped.push("1 hidden file or directory".to_owned()),
            count => skipped.push(format!("{count} hidden files and directories")),
        }
        if !skipped.is_empty() {
            say!("tidings: skipped {}", skipped.join(" and "));
        }
        self.report_unpublished();
    }

    fn report_unpublished(&self) {
        let notes = match self.unpublished {
            0 => return,
            1 => "1 note".to_owned(),
            count => format!("{count} notes"),
        };
        let verb = match self.skips_unpublished {
            true => "skipped",
            false => "included",
        };
        say!("tidings: {verb} {notes} marked as unpublished");
    }

    fn print(&mut self, record: &Record<'_>, is_shown: bool) -> Result<(), Failure> {
        self.bar.inc(1);
        if !is_shown && !self.output.is_json() {
            return Ok(());
        }
        let fields = [record.outcome, record.name];
        self.bar.suspend(|| self.output.line(record, &fields))
    }
}
