//! An import of files that lie by hand in the data directory of a server.
//!
//! Such files are no documents, and the server refuses to write over them. They become documents
//! where they are, so the store is opened here, which the server's lock allows only while it is
//! stopped.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use documents::{DraftError, FileStore, ImportError, OpenError, Written};
use wire::{DocPath, Target};

use super::place::{Outcome, read_note};
use super::unpublished::Selection;
use super::walk::{Rejection, VERSIONS_DIR, walk};
use super::{Tally, interrupt};
use crate::failure::Failure;
use crate::output::printable;
use crate::stderr::{self, say};

/// What marks the root of a data directory: the server's own files lie in it.
pub(super) const OWN_DIR: &str = ".tidings";

/// A folder in a data directory.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Place {
    root: PathBuf,
    dir: DocPath,
}

impl Place {
    /// Finds the data directory that `dir` is or lies in, if there is one.
    pub(super) fn of(dir: &Path) -> Result<Option<Self>, Failure> {
        let dir = dir.canonicalize()?;
        let Some(root) = data_directory_of(&dir) else {
            return Ok(None);
        };
        let below = dir.strip_prefix(root).unwrap_or_else(|_| Path::new(""));
        let spelled = Path::new("/").join(below);
        let target = Target::parse(spelled.as_os_str().as_encoded_bytes())
            .map_err(|error| Failure::usage(format!("{}: {error}", dir.display())))?;
        Ok(Some(Self {
            root: root.to_owned(),
            dir: target.path,
        }))
    }

    /// Fails if the folder has a draft, because an import in place cannot skip a note.
    pub(super) fn refuse_drafts(&self, selection: Selection) -> Result<(), Failure> {
        let is_draft = |file: &PathBuf| {
            let body = read_note(file).unwrap_or_default();
            selection.reason_to_skip(file, &body).is_some()
        };
        let items = walk(&self.folder(), &self.dir).items;
        let Some(draft) = items.into_iter().map(|item| item.file).find(is_draft) else {
            return Ok(());
        };
        let draft = printable(&draft.to_string_lossy());
        let cause = format!("{draft} may be a draft, and an import in place cannot skip it");
        Err(Failure::usage(cause).fix("move the drafts out, or pass --include-drafts"))
    }

    /// Warns that the files will be rewritten, and requires a confirmation.
    pub(super) fn confirm(&self, is_confirmed: bool) -> Result<(), Failure> {
        say!(
            "warning: {} is a data directory. Importing in place moves each Markdown file into \
             versions/, adds a header to it and leaves a symbolic link in its place.\n  \
             `tidings export DIR` writes plain files again. To leave the files unchanged, serve \
             another directory and run `tidings import DIR /` or `tidings import --watch DIR`.",
            printable(&self.root.to_string_lossy())
        );
        if is_confirmed {
            return Ok(());
        }
        if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
            return Err(Failure::usage("no file was changed").fix("to rewrite them, pass --yes"));
        }
        stderr::write(format_args!("Rewrite these files? [y/N] "));
        let mut reply = String::new();
        io::stdin().read_line(&mut reply)?;
        match reply.trim().to_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(Failure::no("import cancelled; no file was changed")),
        }
    }

    /// Fails if a server is using the data directory, which would then be its own destination.
    pub(super) fn check_unused(&self) -> Result<(), Failure> {
        match documents::check_ancestors(&self.root.join(OWN_DIR)) {
            Err(OpenError::Nested { other }) => {
                let other = printable(&other.to_string_lossy());
                let text = format!("{other} is the data directory of a running server");
                Err(Failure::usage(text).fix("start the server with another --data directory"))
            }
            result => result.map_err(Failure::no),
        }
    }

    /// Makes documents of the files.
    pub(super) fn import(&self, tally: &mut Tally) -> Result<(), Failure> {
        let config = documents::Config::default();
        let store = FileStore::open(&self.root, config, &mut |_| {}).map_err(unopened)?;
        crate::owner::warn_if_different(&self.root);
        for item in walk(&self.folder(), &self.dir).items {
            tally.check_front_matter(&item.file);
        }
        let mut told = Ok(());
        let interrupted = interrupt::listen()?;
        let should_stop = || interrupted.is_cancelled();
        let imported =
            store.import_in_place_until(&self.dir, &should_stop, &mut |file, result, progress| {
                tally.expect(progress.total);
                let counted = match self.outcome(file, result) {
                    Some(outcome) => tally.count(&file.to_string_lossy(), &outcome),
                    None => tally.count_other(file),
                };
                if told.is_ok() {
                    told = counted;
                }
            });
        store.close().map_err(unopened)?;
        imported?;
        told?;
        if should_stop() {
            return Err(interrupt::failure());
        }
        self.report_ignored(tally)
    }

    fn folder(&self) -> PathBuf {
        self.root.join(self.dir.as_str().trim_start_matches('/'))
    }

    /// Converts the store's result for `file`; `None` if the file is of another type.
    fn outcome(&self, file: &Path, result: Result<Written, ImportError>) -> Option<Outcome> {
        Some(match result {
            Ok(written) if written.outcome == documents::Outcome::Unchanged => Outcome::Unchanged,
            Ok(_) => Outcome::Created,
            Err(_) if wire::attachment::is_attachment(&file.to_string_lossy()) => Outcome::Skipped(
                "skipped, because attachments are not imported in place".to_owned(),
            ),
            Err(_) if !documents::is_markdown(file) => return None,
            Err(ImportError::Draft(DraftError::NotMarkdown)) => {
                Outcome::Refused("rename the file to end in .md to import it in place".to_owned())
            }
            Err(error @ (ImportError::Empty | ImportError::Draft(DraftError::NotUtf8))) => {
                let outcome = read_note(&self.root.join(file)).err();
                outcome.unwrap_or_else(|| Outcome::Refused(error.to_string()))
            }
            Err(error) => Outcome::Refused(error.to_string()),
        })
    }

    /// Names the notes that the store ignores because they resemble its own files.
    fn report_ignored(&self, tally: &mut Tally) -> Result<(), Failure> {
        for (file, reason) in walk(&self.folder(), &self.dir).refused {
            let is_ignored = match reason {
                Rejection::Link => file
                    .read_link()
                    .is_ok_and(|to| !to.starts_with(VERSIONS_DIR)),
                Rejection::Reserved => true,
                _ => false,
            };
            if is_ignored {
                let name = file.strip_prefix(&self.root).unwrap_or(&file);
                tally.count(
                    &name.to_string_lossy(),
                    &Outcome::Skipped(format!("skipped: {reason}")),
                )?;
            }
        }
        Ok(())
    }
}

/// The data directory that contains `dir`, which is canonical.
pub(crate) fn data_directory_of(dir: &Path) -> Option<&Path> {
    dir.ancestors().find(|above| above.join(OWN_DIR).is_dir())
}

fn unopened(error: OpenError) -> Failure {
    let is_in_use = matches!(error, OpenError::InUse { .. });
    let failure = Failure::no(error);
    if is_in_use {
        failure.fix("stop the server before importing files inside its data directory")
    } else {
        failure
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_in_a_data_directory_is_found_with_its_path() {
        let root = tempfile::tempdir().unwrap();
        let notes = root.path().join("notes");
        std::fs::create_dir(&notes).unwrap();
        assert_eq!(Place::of(&notes).unwrap(), None);
        std::fs::create_dir(root.path().join(OWN_DIR)).unwrap();
        let place = Place::of(&notes).unwrap().unwrap();
        assert_eq!(place.dir.as_str(), "/notes");
        assert!(Place::of(root.path()).unwrap().unwrap().dir.is_root());
    }
}
