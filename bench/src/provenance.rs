//! What a part was measured with: the build, the machine and the date.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::peers::install;

/// A field is `None` if it is unknown.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Provenance {
    pub(crate) date: Option<String>,
    /// The commit of the checkout, and whether its sources were modified.
    pub(crate) commit: Option<String>,
    pub(crate) binary_sha256: Option<String>,
    pub(crate) hardware: Option<String>,
    pub(crate) quick: bool,
}

impl Provenance {
    pub(crate) fn read(binary: &Path, quick: bool) -> anyhow::Result<Self> {
        let bytes = fs::read(binary).with_context(|| format!("read {}", binary.display()))?;
        let digest = Sha256::digest(bytes);
        Ok(Self {
            date: Some(jiff::Timestamp::now().strftime("%F").to_string()),
            commit: commit(),
            binary_sha256: Some(digest.iter().map(|byte| format!("{byte:02x}")).collect()),
            hardware: hardware(),
            quick,
        })
    }
}

fn commit() -> Option<String> {
    let git = |line: &str| install::run(Command::new("git").args(line.split(' '))).ok();
    let head = git("rev-parse --short HEAD")?;
    let changes = git("status --porcelain -- crates Cargo.toml Cargo.lock")?;
    let suffix = if changes.is_empty() { "" } else { "-dirty" };
    Some(format!("{}{suffix}", head.trim()))
}

fn hardware() -> Option<String> {
    let cpus = fs::read_to_string("/proc/cpuinfo").ok()?;
    let memory = fs::read_to_string("/proc/meminfo").ok()?;
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").ok()?;
    let model = field(&cpus, "model name").unwrap_or(std::env::consts::ARCH);
    let is_virtual = field(&cpus, "flags").is_some_and(|it| it.contains("hypervisor"));
    let kib: f64 = field(&memory, "MemTotal")?
        .strip_suffix(" kB")?
        .parse()
        .ok()?;
    Some(format!(
        "{model}, {} {}cores, {:.0} GiB of memory, Linux {}",
        std::thread::available_parallelism().ok()?,
        if is_virtual { "virtual " } else { "" },
        kib / 1024.0 / 1024.0,
        kernel.trim()
    ))
}

/// The value of the first `name: value` line.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut fields = text.lines().filter_map(|line| line.split_once(':'));
    fields.find_map(|(key, value)| (key.trim() == name).then(|| value.trim()))
}
