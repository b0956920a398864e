//! Writes documents to the folder, for `--write-back`. Blocks on the disk.
//!
//! A file appears whole or not at all, and is durable on return. A person can save at any moment,
//! so a file is exchanged with its replacement first, and deleted only if it then proves unchanged.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use rustix::fs::{CWD, RenameFlags, renameat_with};
use tempfile::NamedTempFile;
use wire::ContentHash;

use crate::import::in_place::OWN_DIR;

/// Creates `file`, and its directories below `root`. Fails if it exists, or if a scan of the folder
/// would not find it.
pub(super) fn create(root: &Path, file: &Path, body: &[u8]) -> io::Result<()> {
    let relative = file.strip_prefix(root).map_err(io::Error::other)?;
    let is_hidden = |name: &std::ffi::OsStr| name.as_encoded_bytes().starts_with(b".");
    if relative.iter().any(is_hidden) {
        return Err(io::Error::other("hidden files are not written"));
    }
    let mut directory = root.to_owned();
    for name in relative.parent().into_iter().flatten() {
        directory.push(name);
        match fs::create_dir(&directory) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            result => result.and_then(|()| sync_parent(&directory))?,
        }
        if !fs::symlink_metadata(&directory)?.is_dir() || directory.join(OWN_DIR).is_dir() {
            let name = directory.display();
            let message = format!("{name} is a file, a symbolic link or a data directory");
            return Err(io::Error::other(message));
        }
    }
    // The umask applies, as it does to an editor's new files.
    temporary(file, body, 0o666)?.persist_noclobber(file)?;
    sync_parent(file)
}

/// Replaces the content of `file`, unless it is read-only or no longer has the hash `expected`.
pub(super) fn replace(file: &Path, expected: ContentHash, body: &[u8]) -> io::Result<()> {
    let metadata = fs::symlink_metadata(file)?;
    if metadata.permissions().readonly() {
        return Err(io::Error::other("the file is read-only"));
    }
    let new = temporary(file, body, 0o600)?;
    fchown(&new, Some(metadata.uid()), Some(metadata.gid()))?;
    new.as_file().set_permissions(metadata.permissions())?;
    let exchange = |other: &Path| renameat_with(CWD, other, CWD, file, RenameFlags::EXCHANGE);
    exchange(new.path())?;
    let (_, displaced) = new.keep()?;
    let holds = |hash| fs::read(&displaced).is_ok_and(|body| ContentHash::of(&body) == hash);
    if holds(expected) {
        fs::remove_file(&displaced)?;
        return sync_parent(file);
    }
    if exchange(&displaced).is_ok() && holds(ContentHash::of(body)) {
        fs::remove_file(&displaced)?;
        return Err(io::Error::other("it was saved at the same moment"));
    }
    let name = displaced.display();
    let message = format!("it was saved at the same moment; merge {name} into it");
    Err(io::Error::other(message))
}

/// Writes `body` beside `file`. The name is not hidden, since after a crash it can hold an edit.
fn temporary(file: &Path, body: &[u8], mode: u32) -> io::Result<NamedTempFile> {
    let mut temporary = tempfile::Builder::new()
        .prefix("tidings-")
        .suffix(".tmp")
        .permissions(Permissions::from_mode(mode))
        .tempfile_in(file.parent().unwrap_or(file))?;
    temporary.write_all(body)?;
    temporary.as_file().sync_all()?;
    Ok(temporary)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_replaced_only_if_it_is_unchanged_and_writable() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a.md");
        for (saved, mode, result) in [
            ("old", 0o640, "new"),
            ("saved meanwhile", 0o640, "saved meanwhile"),
            ("old", 0o440, "old"),
        ] {
            fs::write(&file, saved).unwrap();
            fs::set_permissions(&file, Permissions::from_mode(mode)).unwrap();
            let replaced = replace(&file, ContentHash::of(b"old"), b"new");
            assert_eq!(replaced.is_ok(), result == "new", "{replaced:?}");
            assert_eq!(fs::read_to_string(&file).unwrap(), result);
            assert_eq!(file.metadata().unwrap().mode() & 0o777, mode);
            assert_eq!(fs::read_dir(&dir).unwrap().count(), 1);
        }
    }

    #[test]
    fn a_new_file_replaces_nothing_and_stays_where_a_scan_finds_it() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("notes");
        fs::create_dir_all(root.join("data").join(OWN_DIR)).unwrap();
        std::os::unix::fs::symlink(dir.path(), root.join("link")).unwrap();
        create(&root, &root.join("a/b/c.md"), b"first").unwrap();
        for name in ["a/b/c.md", ".git/x.md", ".x.md", "link/x.md", "data/x.md"] {
            let file = root.join(name);
            assert!(create(&root, &file, b"second").is_err(), "{name}");
            assert_ne!(fs::read(file).unwrap_or_default(), b"second");
        }
        assert_eq!(fs::read(root.join("a/b/c.md")).unwrap(), b"first");
    }
}
