//! Keeps a webhook's checkpoint in a file, or for a cluster in NATS.
//!
//! The file of a cluster's node records only that the webhook has run. If NATS loses its data, or
//! the node becomes a single server, the receiver therefore gets a gap.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bus::{Bus, Register};
use serde_json::Value;
use storage::{Mode, Storage};
use tokio::task::block_in_place;

use crate::checkpoint::Checkpoint;
use crate::error::Error;

/// The folder in the data directory that has a file for each webhook.
pub const DIR: &str = ".tidings/webhooks";

const STREAM: &str = "webhooks";

/// Room for about 500 webhooks that each have a full message.
const STREAM_BYTES: i64 = 32 << 20;

/// Well above the largest checkpoint.
const FILE_BYTES_MAX: u64 = 4 << 20;

pub(crate) struct Store {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    register: Option<Register>,
    selection: Value,
}

impl Store {
    pub(crate) fn new(
        name: &str,
        selection: Value,
        storage: Arc<dyn Storage>,
        bus: Option<&Bus>,
    ) -> Self {
        let key = storage_key(name);
        Self {
            storage,
            path: Path::new(DIR).join(&key),
            register: bus.map(|bus| bus.register(STREAM, STREAM_BYTES, &key)),
            selection,
        }
    }

    /// Creates the folder. In a cluster, moves the file's checkpoint to NATS, unless that has one.
    pub(crate) async fn prepare(&mut self) -> Result<(), Error> {
        block_in_place(|| self.create_dir())?;
        let local = self.read_file()?.encode(&self.selection);
        if let Some(register) = &mut self.register {
            if register.read().await?.is_none() {
                register.write(local).await?;
            }
            block_in_place(|| self.replace_file(&Checkpoint::Lost.encode(&self.selection)))?;
        }
        Ok(())
    }

    pub(crate) async fn load(&mut self) -> Result<Checkpoint, Error> {
        let Some(register) = &mut self.register else {
            return self.read_file();
        };
        match register.read().await? {
            Some(bytes) => Checkpoint::decode(&bytes, &self.selection),
            None => Ok(Checkpoint::Lost),
        }
    }

    /// Fails if another node has saved since this one has loaded.
    pub(crate) async fn save(&mut self, checkpoint: &Checkpoint) -> Result<(), Error> {
        let bytes = checkpoint.encode(&self.selection);
        match &mut self.register {
            Some(register) => Ok(register.write(bytes).await?),
            // `spawn_blocking` could outlive this task, and overwrite its successor's file.
            None => Ok(block_in_place(|| self.replace_file(&bytes))?),
        }
    }

    fn create_dir(&self) -> io::Result<()> {
        let dir = Path::new(DIR);
        ignore(ErrorKind::AlreadyExists, self.storage.create_dir(dir))?;
        self.storage.sync_dir(dir.parent().expect("it is nested"))
    }

    fn read_file(&self) -> Result<Checkpoint, Error> {
        match block_in_place(|| self.storage.open(&self.path)?.read_all(FILE_BYTES_MAX)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Checkpoint::New),
            bytes => Checkpoint::decode(&bytes?.into(), &self.selection),
        }
    }

    fn replace_file(&self, bytes: &[u8]) -> io::Result<()> {
        let temporary = self.path.with_extension("new");
        ignore(ErrorKind::NotFound, self.storage.remove_file(&temporary))?;
        let file = self.storage.create_new(&temporary, Mode::Private)?;
        file.write_at(0, bytes)?;
        file.sync_data()?;
        self.storage.rename(&temporary, &self.path)?;
        self.storage.sync_dir(Path::new(DIR))
    }
}

/// A name such as `pusher.shop` without its dot, which would start a file's extension or another
/// token of a NATS subject.
pub(crate) fn storage_key(name: &str) -> String {
    name.replace('.', "=")
}

fn ignore(kind: ErrorKind, result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == kind => Ok(()),
        result => result,
    }
}
