//! Keeps a webhook's checkpoint in a file, or for a cluster in NATS.
//!
//! The file of a cluster's node records only that the webhook has run. If NATS loses its data, or
//! the node becomes a single server, the receiver therefore gets a gap.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bus::{Bus, Register};
use bytes::Bytes;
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

/// Room for a checkpoint's first line without the selection, and for the body around the items.
const ENVELOPE_BYTES: usize = 1024;

pub(crate) struct Store {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    register: Option<Register>,
    selection: Value,
    /// What was last loaded or saved.
    saved: Checkpoint,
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
            saved: Checkpoint::Lost,
        }
    }

    /// Creates the folder. In a cluster, moves the file's checkpoint to NATS, unless that has one.
    pub(crate) async fn prepare(&mut self) -> Result<(), Error> {
        block_in_place(|| self.create_dir())?;
        let local = self.encode(&self.read_file()?);
        if let Some(register) = &mut self.register {
            if register.read().await?.is_none() {
                register.write(local).await?;
            }
            block_in_place(|| self.replace_file(&self.encode(&Checkpoint::Lost)))?;
        }
        Ok(())
    }

    pub(crate) async fn load(&mut self) -> Result<Checkpoint, Error> {
        self.saved = match &mut self.register {
            Some(register) => match register.read().await? {
                Some(bytes) => Checkpoint::decode(&bytes, &self.selection)?,
                None => Checkpoint::Lost,
            },
            None => self.read_file()?,
        };
        Ok(self.saved.clone())
    }

    pub(crate) fn is_saved(&self, checkpoint: &Checkpoint) -> bool {
        self.saved == *checkpoint
    }

    /// Fails if another node has saved since this one has loaded.
    pub(crate) async fn save(&mut self, checkpoint: Checkpoint) -> Result<(), Error> {
        if self.is_saved(&checkpoint) {
            return Ok(());
        }
        let bytes = self.encode(&checkpoint);
        match &mut self.register {
            Some(register) => register.write(bytes).await?,
            // `spawn_blocking` could outlive this task, and overwrite its successor's file.
            None => block_in_place(|| self.replace_file(&bytes))?,
        }
        self.saved = checkpoint;
        Ok(())
    }

    /// How large the items of a message can be, so that it can still be stored.
    pub(crate) fn items_bytes_max(&self) -> usize {
        let overhead = ENVELOPE_BYTES + self.selection.to_string().len();
        self.bytes_max().saturating_sub(overhead)
    }

    fn bytes_max(&self) -> usize {
        let register = self.register.as_ref();
        register.map_or(usize::MAX, Register::value_bytes_max)
    }

    fn encode(&self, checkpoint: &Checkpoint) -> Bytes {
        checkpoint.encode(&self.selection, self.bytes_max())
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
