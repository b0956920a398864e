//! Detects a damaged index.

use std::fmt::Display;
use std::fs;
use std::io::{self, Read};
use std::path::Path;

use lsm_tree::{AbstractTree, AnyTree};
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

/// How much is checksummed at start-up. Each block is also checked whenever it is read.
const VERIFIED_BYTES_MAX: u64 = 512 << 20;

/// Its presence makes the next start rebuild the index.
pub(super) const DAMAGE_MARKER: &str = "damaged";

/// The tree stores its manifest's checksum in `current`, but does not check it.
pub(super) fn verify_manifest(dir: &Path) -> io::Result<()> {
    if dir.join(DAMAGE_MARKER).exists() {
        return Err(invalid("a read failed its checksum"));
    }
    let current = fs::read(dir.join("current"))?;
    let (version, checksum) = current
        .split_first_chunk()
        .ok_or(io::ErrorKind::UnexpectedEof)?;
    let manifest = fs::read(dir.join(format!("v{}", u64::from_le_bytes(*version))))?;
    match checksum.starts_with(&xxh3_128(&manifest).to_le_bytes()) {
        true => Ok(()),
        false => Err(invalid("its manifest fails its checksum")),
    }
}

pub(super) fn verify_tables(tree: &AnyTree) -> io::Result<()> {
    let (mut verified, mut buffer) = (0, vec![0; 256 << 10]);
    for table in tree.current_version().iter_tables() {
        let (mut file, mut hasher) = (fs::File::open(&*table.path)?, Xxh3::new());
        while let len @ 1.. = file.read(&mut buffer)? {
            hasher.update(&buffer[..len]);
            verified += len as u64;
        }
        if hasher.digest128() != table.checksum().into_u128() {
            return Err(invalid(format!("table {} fails its checksum", table.id())));
        }
        if verified >= VERIFIED_BYTES_MAX {
            break;
        }
    }
    Ok(())
}

/// Corruption becomes `InvalidData`.
pub(super) fn into_io(error: lsm_tree::Error) -> io::Error {
    match error {
        lsm_tree::Error::Io(error) => error,
        corruption => invalid(corruption),
    }
}

pub(super) fn invalid(cause: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause.to_string())
}
