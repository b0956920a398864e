//! The file `.tidings/migrated`, which names the epoch that a bucket has taken over.
//!
//! If the old server wrote in that epoch too, one cursor would mean two different changes.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;

use anyhow::Context;
use wire::Epoch;

use crate::config::Settings;

pub(crate) fn read(settings: &Settings) -> anyhow::Result<Option<Epoch>> {
    let path = path(settings);
    let epoch = match fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => Err(anyhow::Error::new(error)),
        Ok(text) => Epoch::new(text.trim()).map_err(anyhow::Error::new),
    };
    let epoch = epoch.with_context(|| format!("read {}", path.display()))?;
    Ok(Some(epoch))
}

pub(crate) fn write(settings: &Settings, epoch: &Epoch) -> anyhow::Result<()> {
    let path = path(settings);
    let write = || {
        let temporary = path.with_extension("new");
        let mut file = File::create(&temporary)?;
        writeln!(file, "{epoch}")?;
        file.sync_all()?;
        fs::rename(temporary, &path)?;
        File::open(settings.private_dir())?.sync_all()
    };
    write().with_context(|| format!("write {}", path.display()))
}

fn path(settings: &Settings) -> PathBuf {
    settings.private_dir().join("migrated")
}
