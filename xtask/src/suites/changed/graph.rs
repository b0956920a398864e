//! The repository's files, and which of them each one uses.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::references;
use crate::steps::root;

/// These packages load their own files by convention, so a user of one file uses them all.
const PACKAGES: [&str; 3] = ["clients/php", "clients/python/src", "clients/ruby"];

#[derive(Debug, Default)]
struct File {
    /// In lower case. It is empty unless the file is code or a page of the manual.
    text: String,
    /// Files and directories.
    references: BTreeSet<String>,
    /// The references that Rust's `include_str!` and `include_bytes!` compile into a crate.
    includes: BTreeSet<String>,
}

/// Paths are relative to the repository's root.
#[derive(Debug)]
pub(super) struct Graph(BTreeMap<String, File>);

impl Graph {
    /// A file that was deleted counts as empty.
    pub(super) fn read(paths: &BTreeSet<&str>) -> Self {
        let mut known = paths.clone();
        for path in paths {
            known.extend(path.match_indices('/').map(|(slash, _)| &path[..slash]));
        }
        let files = paths
            .iter()
            .map(|path| ((*path).to_owned(), read_file(path, &known)));
        Self(files.collect())
    }

    /// The files below the directory `path`, or else the file `path`.
    pub(super) fn files_at<'a>(&'a self, path: &str) -> Vec<&'a str> {
        // "0" is the character after "/".
        let below = self.0.range(format!("{path}/")..format!("{path}0"));
        let files = below.chain(self.0.get_key_value(path));
        files.map(|(file, _)| file.as_str()).collect()
    }

    pub(super) fn text(&self, file: &str) -> &str {
        &self.0[file].text
    }

    pub(super) fn references(&self, file: &str) -> Vec<&str> {
        self.expand(&self.0[file].references)
    }

    /// Its references without the directories, except those whose guides a test follows.
    pub(super) fn named(&self, file: &str) -> Vec<&str> {
        let mut paths = self.0[file].references.clone();
        paths.retain(|path| self.0.contains_key(path) || path.starts_with("docs/"));
        self.expand(&paths)
    }

    pub(super) fn includes(&self, file: &str) -> Vec<&str> {
        self.expand(&self.0[file].includes)
    }

    /// `file`, and the files that it uses directly or through others.
    pub(super) fn used_by<'a>(&'a self, file: &'a str) -> BTreeSet<&'a str> {
        let mut used = BTreeSet::new();
        let mut pending = vec![file];
        while let Some(next) = pending.pop() {
            if used.insert(next) {
                pending.extend(self.references(next));
            }
        }
        used
    }

    fn expand(&self, paths: &BTreeSet<String>) -> Vec<&str> {
        paths.iter().flat_map(|path| self.files_at(path)).collect()
    }
}

fn read_file(path: &str, known: &BTreeSet<&str>) -> File {
    let mut file = File::default();
    let is_code = references::is_code(path);
    if !is_code && !path.ends_with(".md") {
        return file;
    }
    let text = fs::read_to_string(root().join(path)).unwrap_or_default();
    file.text = text.to_lowercase();
    // Such a file passes its paths to a macro of its own.
    let includes_all = text.contains("include_str!(concat!(");
    let mut is_test = path.contains("/tests");
    for line in references::code_lines(&text).filter(|_| is_code) {
        let named = references::in_line(path, line, |name| known.contains(name));
        is_test |= line == "#[cfg(test)]";
        let includes = line.contains("include_str!") || line.contains("include_bytes!");
        if !is_test && (includes || includes_all) {
            file.includes.extend(named.clone());
        }
        file.references
            .extend(named.into_iter().map(package_or_itself));
    }
    file
}

fn package_or_itself(path: String) -> String {
    let package = PACKAGES
        .into_iter()
        .find(|package| path.starts_with(package));
    package.map_or(path, str::to_owned)
}
