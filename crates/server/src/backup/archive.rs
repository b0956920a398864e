//! The backup file: a tar archive that starts with a manifest and ends with a checksum.
//!
//! `docs/formats.md` describes it.

use std::fs::{self, File, FileTimes, Metadata};
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, symlink};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, bail, ensure};
use commands::stderr;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use storage::Mode;
use tar::{EntryType, Header};
use tempfile::NamedTempFile;

/// The directory of the archive that corresponds to the data directory.
pub(super) const DATA_DIR: &str = "data";
pub(super) const DATABASE_FILE: &str = "database.sqlite";
/// Ends the name of a backup that is being written.
pub(super) const PARTIAL_SUFFIX: &str = ".partial";

const FORMAT: u32 = 1;
const MANIFEST_FILE: &str = "tidings-backup.json";
const MANIFEST_BYTES_MAX: u64 = 64 << 10;
const CHECKSUM_FILE: &str = "sha256";
/// Hexadecimal digits and a line feed.
const CHECKSUM_BYTES: u64 = 65;
/// The block with the checksum, and the two empty blocks that end a tar archive.
const TRAILER_BYTES: usize = 3 * 512;
const BUFFER_BYTES: usize = 1 << 20;

#[derive(Debug, Deserialize, Serialize)]
struct Manifest {
    format: u32,
    /// When the backup started, in RFC 3339 format.
    #[serde(default)]
    created: String,
    /// The release that wrote it.
    #[serde(default)]
    tidings: String,
}

/// Writes a backup under a temporary name, which is deleted unless it is finished.
pub(super) struct Writer {
    tar: tar::Builder<Hashing<BufWriter<File>>>,
    temporary: NamedTempFile,
    path: PathBuf,
    created: Timestamp,
}

impl Writer {
    pub(super) fn create(path: &Path) -> anyhow::Result<Self> {
        let name = path.display();
        ensure!(path != "-", "a backup cannot go to stdout; name a file");
        if let Ok(existing) = path.symlink_metadata() {
            let is_backup = || File::open(path).is_ok_and(|file| read_manifest(&file).is_some());
            ensure!(
                existing.is_file() && (existing.len() == 0 || is_backup()),
                "{name} exists and is not a Tidings backup; name another file"
            );
        }
        let temporary = tempfile::Builder::new()
            .prefix(".tidings-backup-")
            .suffix(PARTIAL_SUFFIX)
            .tempfile_in(parent(path))
            .with_context(|| format!("create {name}"))?;
        let file = BufWriter::with_capacity(BUFFER_BYTES, temporary.as_file().try_clone()?);
        let mut writer = Self {
            tar: tar::Builder::new(Hashing(file, Sha256::new())),
            temporary,
            path: path.to_owned(),
            created: Timestamp::now(),
        };
        let manifest = serde_json::to_vec(&Manifest {
            format: FORMAT,
            created: format!("{:.0}", writer.created),
            tidings: env!("CARGO_PKG_VERSION").to_owned(),
        })?;
        let mut header = file_header(manifest.len() as u64, Mode::Private.bits(), writer.created);
        (writer.tar).append_data(&mut header, MANIFEST_FILE, &*manifest)?;
        Ok(writer)
    }

    /// Adds a file of the data directory.
    pub(super) fn add_file(
        &mut self,
        path: &Path,
        bytes: &[u8],
        mode: Mode,
        modified: Timestamp,
    ) -> io::Result<()> {
        let mut header = file_header(bytes.len() as u64, mode.bits(), modified);
        let path = Path::new(DATA_DIR).join(path);
        let added = self.tar.append_data(&mut header, path, bytes);
        added.map_err(|error| self.write_error(&error))
    }

    /// Adds a file of the data directory that only its owner may read.
    pub(super) fn add_private(&mut self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.add_file(path, bytes, Mode::Private, self.created)
    }

    pub(super) fn add_link(&mut self, path: &Path, target: &Path) -> io::Result<()> {
        let mut header = file_header(0, 0o777, self.created);
        header.set_entry_type(EntryType::Symlink);
        let path = Path::new(DATA_DIR).join(path);
        let added = self.tar.append_link(&mut header, path, target);
        added.map_err(|error| self.write_error(&error))
    }

    /// Adds the database `copy`, with the permissions of the `original`.
    pub(super) fn add_database(&mut self, copy: &Path, original: &Metadata) -> io::Result<()> {
        let file = File::open(copy)?;
        let mode = original.mode() & 0o666;
        let mut header = file_header(file.metadata()?.len(), mode, self.created);
        let added = self.tar.append_data(&mut header, DATABASE_FILE, file);
        added.map_err(|error| self.write_error(&error))
    }

    /// Makes the backup durable under its name, and returns its size.
    pub(super) fn finish(mut self) -> anyhow::Result<u64> {
        let finish = || {
            let mut header = file_header(CHECKSUM_BYTES, Mode::Private.bits(), self.created);
            header.set_path(CHECKSUM_FILE)?;
            header.set_cksum();
            self.tar.get_mut().write_all(header.as_bytes())?;
            let Hashing(file, hash) = self.tar.get_mut();
            file.write_all(&trailer(hash.clone())[..512])?;
            self.tar.into_inner()?.flush()?;
            self.temporary.as_file().sync_all()?;
            let file = self.temporary.persist(&self.path)?;
            File::open(parent(&self.path))?.sync_all()?;
            io::Result::Ok(file.metadata()?.len())
        };
        finish().with_context(|| format!("write {}", self.path.display()))
    }

    fn write_error(&self, error: &io::Error) -> io::Error {
        let message = format!("write {}: {error}", self.path.display());
        io::Error::new(error.kind(), message)
    }
}

/// A backup whose format and checksum are valid.
pub(super) struct Verified {
    file: File,
    /// When the backup started.
    pub(super) created: String,
    pub(super) has_database: bool,
}

impl Verified {
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        let name = path.display();
        let metadata = path.metadata().with_context(|| format!("open {name}"))?;
        ensure!(metadata.is_file(), "{name} is not a regular file");
        let mut file = File::open(path).with_context(|| format!("open {name}"))?;
        let Some(manifest) = read_manifest(&file) else {
            bail!(
                "{name} is damaged or is not a Tidings backup; if it is compressed, decompress it"
            );
        };
        ensure!(
            manifest.format == FORMAT,
            "{name} has format version {}, but this release reads version {FORMAT}; restore it \
             with the release that wrote it ({})",
            manifest.format,
            manifest.tidings
        );
        file.rewind()?;
        ensure!(
            has_valid_checksum(&file).with_context(|| format!("read {name}"))?,
            "{name} is truncated or damaged: its checksum does not match; use another copy"
        );
        file.rewind()?;
        let mut has_database = false;
        for entry in tar::Archive::new(&file).entries_with_seek()? {
            let entry = entry?;
            check_entry(&entry).with_context(|| format!("{name} is not a valid backup"))?;
            has_database |= entry.path()? == Path::new(DATABASE_FILE);
        }
        Ok(Self {
            file,
            created: manifest.created,
            has_database,
        })
    }

    /// Extracts the archive into the empty directory `dir`.
    pub(super) fn unpack(&mut self, dir: &Path, with_database: bool) -> anyhow::Result<()> {
        self.file.rewind()?;
        let (mut report, total) = (stderr::reporter("Unpacking (MiB)"), self.file.metadata()?);
        let reader = BufReader::with_capacity(BUFFER_BYTES, &self.file);
        for entry in tar::Archive::new(reader).entries()? {
            let mut entry = entry?;
            check_entry(&entry)?;
            report(entry.raw_file_position() >> 20, total.len() >> 20);
            let name = entry.path()?.into_owned();
            if name.starts_with(DATA_DIR) || with_database && name == Path::new(DATABASE_FILE) {
                let unpacked = unpack_entry(&mut entry, &dir.join(&name));
                unpacked.with_context(|| format!("unpack {}", name.display()))?;
            }
        }
        Ok(())
    }
}

/// The directory that contains `path`.
pub(super) fn parent(path: &Path) -> &Path {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    parent.unwrap_or_else(|| Path::new("."))
}

fn file_header(len: u64, mode: u32, modified: Timestamp) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(EntryType::Regular);
    header.set_size(len);
    header.set_mode(mode);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(modified.as_second().try_into().unwrap_or(0));
    header
}

fn trailer(hash: Sha256) -> Vec<u8> {
    let digits = hash.finalize().into_iter().map(|it| format!("{it:02x}"));
    let mut bytes = (digits.collect::<String>() + "\n").into_bytes();
    bytes.resize(TRAILER_BYTES, 0);
    bytes
}

fn read_manifest(file: &File) -> Option<Manifest> {
    let mut archive = tar::Archive::new(file.take(MANIFEST_BYTES_MAX));
    let entry = archive.entries().ok()?.next()?.ok()?;
    let is_manifest = entry.path().ok()? == Path::new(MANIFEST_FILE);
    is_manifest.then(|| serde_json::from_reader(entry).ok())?
}

fn has_valid_checksum(mut file: &File) -> io::Result<bool> {
    let total = file.metadata()?.len().saturating_sub(TRAILER_BYTES as u64);
    let mut hashing = Hashing(io::sink(), Sha256::new());
    let mut report = stderr::reporter("Verifying (MiB)");
    for done in (0..total).step_by(BUFFER_BYTES) {
        report(done >> 20, total >> 20);
        let chunk = (total - done).min(BUFFER_BYTES as u64);
        io::copy(&mut file.take(chunk), &mut hashing)?;
    }
    let mut rest = Vec::new();
    file.read_to_end(&mut rest)?;
    Ok(rest == trailer(hashing.1))
}

/// Paths and link targets may only lead downwards, so nothing is unpacked outside the directory.
fn check_entry(entry: &tar::Entry<'_, impl Read>) -> anyhow::Result<()> {
    let descends = |path: &Path| {
        path.components()
            .all(|it| matches!(it, Component::Normal(_)))
    };
    let path = entry.path()?;
    let is_in_data = path.starts_with(DATA_DIR) && path != Path::new(DATA_DIR);
    let is_valid = match entry.header().entry_type() {
        EntryType::Regular => {
            let names = [MANIFEST_FILE, DATABASE_FILE, CHECKSUM_FILE].map(Path::new);
            is_in_data || names.contains(&&*path)
        }
        EntryType::Symlink => is_in_data && entry.link_name()?.is_some_and(|it| descends(&it)),
        _ => false,
    };
    ensure!(
        is_valid && descends(&path),
        "unexpected entry {}",
        path.display()
    );
    Ok(())
}

fn unpack_entry(entry: &mut tar::Entry<'_, impl Read>, path: &Path) -> io::Result<()> {
    fs::create_dir_all(parent(path))?;
    if entry.header().entry_type() == EntryType::Symlink {
        return symlink(entry.link_name()?.unwrap_or_default(), path);
    }
    let modified = UNIX_EPOCH.checked_add(Duration::from_secs(entry.header().mtime()?));
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(entry.header().mode()? & 0o666 | 0o600)
        .open(path)?;
    io::copy(entry, &mut file)?;
    file.set_times(FileTimes::new().set_modified(modified.unwrap_or(UNIX_EPOCH)))
}

/// Hashes the bytes that it writes.
struct Hashing<W>(W, Sha256);

impl<W: Write> Write for Hashing<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = self.0.write(bytes)?;
        self.1.update(&bytes[..len]);
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
