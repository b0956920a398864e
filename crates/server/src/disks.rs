//! The free space on the disks that the server writes to, for the log, readiness and metrics.
//!
//! It only reports. Each write finds out for itself whether it fits.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytesize::ByteSize;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

use crate::config::{DatabaseUrl, Settings};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Below this, the largest document and its journal record may not fit.
const FULL_BYTES: u64 = 2 << 20;
const FULL_INODES: u64 = 16;

/// A disk is low below these, or below a tenth of its size if that is less.
const LOW_BYTES: u64 = 1 << 30;
const LOW_INODES: u64 = 10_000;

/// The disks of the data directory and of a SQLite database. Clones share the samples.
#[derive(Clone, Debug)]
pub(crate) struct Disks(Arc<Vec<Disk>>);

#[derive(Debug)]
struct Disk {
    /// Its label in the metrics.
    name: &'static str,
    path: PathBuf,
    sample: Mutex<Sample>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    space: Option<Space>,
    level: Level,
}

#[derive(Clone, Copy, Debug)]
struct Space {
    free_bytes: u64,
    bytes: u64,
    free_inodes: u64,
    /// Zero on a file system that has no fixed number.
    inodes: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    #[default]
    Enough,
    Low,
    Full,
}

impl Disks {
    /// Takes the first samples. Blocks on the disks.
    pub(crate) fn new(settings: &Settings) -> Self {
        let mut paths = vec![("data", settings.data.as_path())];
        paths.extend(sqlite_file(settings).map(|path| ("database", path)));
        let disks = paths.into_iter().map(|(name, path)| Disk {
            name,
            path: path.to_owned(),
            sample: Mutex::default(),
        });
        let disks = Self(Arc::new(disks.collect()));
        disks.0.iter().for_each(Disk::update);
        disks
    }

    /// Samples for ever. Cancel-safe.
    pub(crate) async fn watch(self) {
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let disks = self.0.clone();
            let _ = tokio::task::spawn_blocking(move || disks.iter().for_each(Disk::update)).await;
        }
    }

    /// Describes the first disk that is full.
    pub(crate) fn problem(&self) -> Option<String> {
        self.0.iter().find_map(|disk| {
            let Sample { space, level } = *disk.sample();
            let space = space.filter(|_| level == Level::Full)?;
            Some(format!(
                "the disk of {} is full: {space}; free some space, and writes resume by themselves",
                disk.path.display()
            ))
        })
    }
}

/// The SQLite database, if the server uses one.
pub(crate) fn sqlite_file(settings: &Settings) -> Option<&Path> {
    match settings.database() {
        Ok(DatabaseUrl::Sqlite(path)) if settings.uses_database() => Some(path),
        _ => None,
    }
}

impl Collector for Disks {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut gauge = |name, help, value: fn(Space) -> u64| {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for disk in self.0.iter() {
                let space = disk.sample().space;
                if let Some(space) = space {
                    let labels = [("disk", disk.name)];
                    family.encode_family(&labels)?.encode_gauge(&value(space))?;
                }
            }
            Ok(())
        };
        gauge("free_bytes", "Space that the server can use.", |space| {
            space.free_bytes
        })?;
        gauge("size_bytes", "Size of the file system.", |space| {
            space.bytes
        })?;
        gauge("free_inodes", "Files that can be created.", |space| {
            space.free_inodes
        })?;
        gauge("inodes", "Files that the file system can hold.", |space| {
            space.inodes
        })
    }
}

impl Disk {
    /// Takes a sample, and logs a change of level.
    fn update(&self) {
        let Ok(space) = Space::of(&self.path) else {
            return;
        };
        let mut sample = self.sample();
        let previous = sample.level;
        // A level is left only with twice its threshold, so that the log does not alternate.
        let level = space.level(1).max(space.level(2).min(previous));
        *sample = Sample {
            space: Some(space),
            level,
        };
        drop(sample);
        let path = self.path.display();
        match level {
            _ if level == previous => {}
            Level::Full => tracing::error!(%path, "the disk is full, so writes fail: {space}"),
            Level::Low if previous == Level::Enough => {
                tracing::warn!(%path, "the disk is nearly full: {space}");
            }
            _ => tracing::info!(%path, "the disk has space again: {space}"),
        }
    }

    fn sample(&self) -> MutexGuard<'_, Sample> {
        self.sample.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Space {
    fn of(path: &Path) -> rustix::io::Result<Self> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(Self {
            free_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
            bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
            free_inodes: stat.f_favail,
            inodes: stat.f_files,
        })
    }

    /// The level if every threshold is multiplied by `factor`.
    fn level(self, factor: u64) -> Level {
        let is_below = |bytes: u64, inodes: u64| {
            self.bytes > 0 && self.free_bytes < factor * bytes
                || self.inodes > 0 && self.free_inodes < factor * inodes
        };
        if is_below(FULL_BYTES, FULL_INODES) {
            Level::Full
        } else if is_below(
            LOW_BYTES.min(self.bytes / 10),
            LOW_INODES.min(self.inodes / 10),
        ) {
            Level::Low
        } else {
            Level::Enough
        }
    }
}

impl fmt::Display for Space {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} of {} free",
            ByteSize(self.free_bytes),
            ByteSize(self.bytes)
        )?;
        if self.inodes > 0 && self.free_inodes < 2 * LOW_INODES {
            write!(f, ", and room for {} more files", self.free_inodes)?;
        }
        Ok(())
    }
}
