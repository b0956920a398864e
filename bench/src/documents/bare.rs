//! The floor of a publish: it writes the files of the document tree, and syncs one journal record.
//!
//! It has no index, no hashes and no subscribers, and does not check what it replaces.

use std::collections::HashMap;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt, symlink};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use anyhow::Context;
use bytes::Bytes;
use tokio::task::spawn_blocking;

use crate::bare_http::Server;
use crate::floor::write_zeros;

/// It holds all records, so that a sync writes no metadata.
const JOURNAL_BYTES: u64 = 8 << 20;

pub(crate) struct Tree {
    root: PathBuf,
    journal: File,
    journal_offset: u64,
    versions: HashMap<String, u64>,
}

/// Serves the publishes of `tree` over HTTP.
pub(super) fn start(tree: Tree) -> anyhow::Result<Server> {
    let tree = Arc::new(Mutex::new(tree));
    Server::start(move |target, body| {
        let tree = tree.clone();
        let publish = move || {
            let path = target.path().trim_start_matches("/v1/documents/");
            mutex::lock(&tree).publish(path, &body)
        };
        async move { spawn_blocking(publish).await?.map(|()| Bytes::from("{}")) }
    })
}

impl Tree {
    pub(crate) fn create(root: PathBuf) -> anyhow::Result<Self> {
        fs::create_dir(&root)?;
        let journal = File::create(root.join("journal"))?;
        write_zeros(&journal, JOURNAL_BYTES)?;
        journal.sync_all()?;
        Ok(Self {
            root,
            journal,
            journal_offset: 0,
            versions: HashMap::new(),
        })
    }

    pub(crate) fn publish(&mut self, path: &str, body: &[u8]) -> anyhow::Result<()> {
        let (folder, name) = path.rsplit_once('/').context("no folder")?;
        let folder = self.root.join(folder);
        let version = self.versions.entry(path.to_owned()).or_default();
        *version += 1;
        if *version == 1 {
            fs::create_dir_all(folder.join("versions").join(name))?;
        }
        let version_file = format!("versions/{name}/v{version}");
        let new_link = self.root.join("new-link");
        symlink(&version_file, &new_link)?;
        fs::write(folder.join(version_file), body)?;
        self.journal.write_all_at(body, self.journal_offset)?;
        self.journal_offset += body.len() as u64;
        self.journal.sync_data()?;
        Ok(fs::rename(new_link, folder.join(name))?)
    }
}
