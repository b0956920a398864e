//! Replaces the titles and tags that an earlier release logged by its own rules. Each node reads
//! those documents itself, and its snapshots keep the result.

use wire::DocPath;
use wire::attachment::is_attachment;

use super::record::Summary;
use super::{Catalog, FileId, History, Located};
use crate::Fetched;
use crate::index::Description;

impl History {
    pub(super) fn record_summary(&mut self, path: &DocPath, summary: &Summary) {
        if !summary.is_outdated() || is_attachment(path.name()) {
            self.outdated.remove(path);
        } else {
            self.outdated.insert(path.clone());
        }
    }
}

impl Catalog {
    /// Returns true if a summary is outdated.
    pub fn has_outdated(&self) -> bool {
        !self.history().outdated.is_empty()
    }

    /// Returns the current version of each document whose summary is outdated.
    pub fn outdated(&self) -> Vec<Located> {
        let history = self.history();
        let index = self.index();
        let documents = history
            .outdated
            .iter()
            .filter_map(|path| index.document(path));
        let located = documents.map(|document| Located {
            file: FileId::new(document.path(), document.current()),
            entry: document.current().clone(),
            current: crate::Current {
                version: document.current().number,
                hash: document.current().content_hash,
                archived: document.is_archived(),
            },
        });
        located.collect()
    }

    /// Replaces the summary of an outdated `file`, unless a later version exists by now. Without
    /// `fetched`, the file is lost, and its summary is kept. Any thread may call this.
    pub fn upgrade(&self, file: &FileId, fetched: Option<Fetched>) {
        let describe = |read: Fetched| Description::of(&read.path, read.info.metadata, &read.body);
        let description = fetched.map(describe);
        let mut history = self.history();
        let mut index = self.index_mut();
        let current = index
            .document(&file.path)
            .map(|document| document.current().clone());
        if let Some(entry) = current.filter(|entry| entry.file_hash == file.hash) {
            index.replace_version(&file.path, entry, description);
            history.outdated.remove(&file.path);
        }
    }
}
