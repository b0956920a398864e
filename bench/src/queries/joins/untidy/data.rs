//! Copies of the untidy database. It is loaded once for each engine, and kept for later runs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use sha2::{Digest, Sha256};
use testkit::postgres::Cluster;

use super::workload::UNTIDY;
use crate::peers::install;

/// A table that is created and filled in one transaction then writes no WAL.
const LOAD_SETTINGS: &str = "wal_level = minimal\nmax_wal_senders = 0\nshared_buffers = 128MB";

/// Returns a cluster that is stopped.
pub(super) fn postgres(divisor: u32) -> anyhow::Result<Cluster> {
    let mut cluster = Cluster::start();
    let version = cluster.sql("show server_version_num");
    let data = cluster.socket_directory().join("data");
    let template = cached(version.trim(), divisor, |sql, path| {
        cluster.write_file("postgresql.auto.conf", LOAD_SETTINGS);
        cluster.restart();
        cluster.sql(sql);
        cluster.sql("vacuum (freeze, analyze)");
        cluster.stop();
        copy(&data, path)
    })?;
    cluster.stop();
    fs::remove_dir_all(&data)?;
    copy(&template, &data)?;
    Ok(cluster)
}

/// Returns the URL of a new file in `directory`.
pub(super) fn sqlite(divisor: u32, directory: &Path) -> anyhow::Result<String> {
    let template = cached("sqlite", divisor, |sql, path| {
        let script = format!("pragma synchronous = off; begin; {sql} commit; analyze");
        Ok(rusqlite::Connection::open(path)?.execute_batch(&script)?)
    })?;
    let path = directory.join("app.db");
    copy(&template, &path)?;
    Ok(format!("sqlite:{}", path.display()))
}

/// `load` receives the SQL, and the path at which to create the database.
fn cached(
    engine: &str,
    divisor: u32,
    load: impl FnOnce(&str, &Path) -> anyhow::Result<()>,
) -> anyhow::Result<PathBuf> {
    let sql = UNTIDY.schema.replace(":divisor", &divisor.to_string());
    let digest = Sha256::digest(&sql);
    let hex: String = digest[..6]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let directory = std::path::absolute(crate::target_dir().join("bench-data"))?;
    let path = directory.join(format!("untidy-{engine}-{hex}"));
    if !path.exists() {
        eprintln!("  loading {}", path.display());
        fs::create_dir_all(&directory)?;
        // The rename keeps an interrupted load from being used.
        let scratch = tempfile::tempdir_in(&directory)?;
        let partial = scratch.path().join("partial");
        load(&sql, &partial)?;
        fs::rename(partial, &path)?;
    }
    Ok(path)
}

/// Keeps the owner and permissions, which Postgres checks.
fn copy(source: &Path, target: &Path) -> anyhow::Result<()> {
    install::run(Command::new("cp").arg("-Rp").args([source, target]))?;
    Ok(())
}
