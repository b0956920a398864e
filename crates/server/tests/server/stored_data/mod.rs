//! The data that each release has stored opens whole. See the READMEs in `testdata/COMMIT/`.

mod documents;
pub(crate) mod finite_streams;
mod posted;
mod recording;
mod retention;
mod stores;
pub(crate) mod transcript;
mod webhooks;

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::Command;
use std::time::UNIX_EPOCH;

use tempfile::TempDir;
use testkit::process::ServerProcess;

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");
const TESTDATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata");

/// The text of a file below `testdata/`.
pub(crate) fn fixture(name: &str) -> String {
    fs::read_to_string(format!("{TESTDATA}/{name}")).unwrap()
}

fn run(arguments: &str) -> String {
    let output = Command::new(TIDINGS)
        .env_clear()
        .args(arguments.split_whitespace())
        .output()
        .unwrap();
    assert!(output.status.success(), "{arguments}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Loads a release's SQLite database, and returns its path.
fn create_sqlite(release: &str, dir: &TempDir) -> String {
    let database = dir.path().join("app.db").display().to_string();
    run(&format!(
        "sql --create --database {database} --file {TESTDATA}/{release}/sqlite.sql"
    ));
    database
}

/// Starts a server on a copy of a release's data directory, with one of its configurations.
fn serve_copy(release: &str, dir: &TempDir, config: &str, database: &str) -> ServerProcess {
    let data = dir.path().join("data");
    copy_data(release, &data);
    let config = format!("{TESTDATA}/{release}/{config}");
    let flags = ["--config", &config, "--database", database];
    ServerProcess::start(TIDINGS, &data, &flags)
}

/// Copies a release's data directory so that the server takes it for the original.
fn copy_data(release: &str, data: &Path) {
    testkit::process::copy("-RP", format!("{TESTDATA}/{release}/data"), data);
    // Git does not keep these modes.
    for name in [".tidings/tokens.toml", ".tidings/live-secret"] {
        let path = data.join(name);
        if path.exists() {
            fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
        }
    }
    rebind_segments(&data.join(".tidings"));
}

fn rebind_segments(directory: &Path) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            rebind_segments(&path);
        } else if path.extension().is_some_and(|extension| extension == "seg")
            && !directory.ends_with("idempotency")
        {
            rebind_segment(&path);
        }
    }
}

/// Makes a copied journal segment look like the original; the server discards such copies.
/// Rewrites the file identity and the checksums that depend on it, as in `docs/formats.md`.
fn rebind_segment(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    let metadata = fs::metadata(path).unwrap();
    let born = metadata
        .created()
        .unwrap_or(UNIX_EPOCH)
        .duration_since(UNIX_EPOCH)
        .unwrap();
    bytes[24..32].copy_from_slice(&metadata.ino().to_le_bytes());
    bytes[32..40].copy_from_slice(&born.as_nanos().to_le_bytes()[..8]);
    let seed = crc32c::crc32c(&bytes[..124]);
    bytes[124..128].copy_from_slice(&seed.to_le_bytes());
    let mut offset = 128;
    // Zeros are the padding after the last record.
    while let Some(header) = bytes.get_mut(offset..offset + 24)
        && header != [0; 24]
    {
        let checksum = crc32c::crc32c_append(seed, &header[..20]);
        header[20..].copy_from_slice(&checksum.to_le_bytes());
        offset += 24 + u32::from_le_bytes(header[..4].try_into().unwrap()) as usize;
    }
    fs::write(path, bytes).unwrap();
}
