//! Samples each server's memory, descriptors and disk use.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use testkit::process::ServerProcess;
use tokio::time::sleep_until;

use super::Run;
use crate::report::Figure;

/// The name and unit of each series.
pub(super) const RESOURCES: [(&str, &str); 10] = [
    ("memory", "MiB"),
    ("descriptors", ""),
    ("disk, live queries", "MiB"),
    ("disk, event log", "MiB"),
    ("disk, channels", "MiB"),
    ("disk, held streams", "MiB"),
    ("disk, documents", "MiB"),
    ("tracker memory", "MiB"),
    ("tracker descriptors", ""),
    ("tracker disk", "MiB"),
];

/// The points of a series. Each is the peak of its samples.
pub(super) const POINTS: u32 = 30;
const SAMPLES_PER_POINT: u32 = 12;

/// Memory has levelled off if its peak grows by at most this from the middle third to the last.
const GROWTH_MAX_PERCENT: f64 = 5.0;

/// The name of a point's figure. Points are counted from 1.
pub(super) fn point_name(resource: &str, point: u32) -> String {
    format!("{resource}, peak {point} of {POINTS}")
}

/// Samples until the run ends. Returns the peaks of the last two thirds with their difference, and
/// then the series.
pub(super) async fn sample(run: &Run, tracker: &ServerProcess) -> anyhow::Result<Vec<Figure>> {
    let (count, mut samples) = (POINTS * SAMPLES_PER_POINT, Vec::new());
    for index in 1..=count {
        sleep_until(run.start + run.duration * index / count).await;
        samples.push(read(run, tracker));
    }
    let (mut thirds, mut series) = (Vec::new(), Vec::new());
    for (column, (name, unit)) in RESOURCES.into_iter().enumerate() {
        let peaks = |parts: u32| {
            let chunks = samples.chunks((count / parts) as usize);
            chunks.map(move |it| it.iter().map(|row| row[column]).fold(0.0, f64::max))
        };
        let [middle, last] = [1, 2].map(|third| peaks(3).nth(third).unwrap_or_default());
        let mut growth = Figure::new(
            format!("{name}, growth"),
            "%",
            100.0 * (last / middle - 1.0),
        );
        growth.aim = name.ends_with("memory").then_some(GROWTH_MAX_PERCENT);
        thirds.extend([
            Figure::new(format!("{name}, middle third"), unit, middle),
            Figure::new(format!("{name}, last third"), unit, last),
            growth,
        ]);
        for (point, peak) in (1..).zip(peaks(POINTS)) {
            series.push(Figure::new(point_name(name, point), unit, peak));
        }
    }
    Ok([thirds, series].concat())
}

/// The current value of each of [`RESOURCES`].
fn read(run: &Run, tracker: &ServerProcess) -> [f64; 10] {
    let mib = |bytes: u64| bytes as f64 / f64::from(1 << 20);
    let (usage, data) = (run.server.usage(), run.server.data());
    let mut disk = [0; 5];
    visit(run.fixture.directory.path(), &mut |path, bytes| {
        let own = path.strip_prefix(data).unwrap_or(path).to_string_lossy();
        let source = match own.strip_prefix(".tidings/").unwrap_or_default() {
            name if name.starts_with("resume.db") || own.contains("app.db") => 0,
            name if name.starts_with("events") => 1,
            name if name.starts_with("channels") => 2,
            name if name.starts_with("holds") => 3,
            _ if path.starts_with(data) => 4,
            _ => return,
        };
        disk[source] += bytes;
    });
    let [a, b, c, d, e] = disk.map(mib);
    let (memory, descriptors) = (mib(usage.resident_bytes), usage.descriptors as f64);
    let mut tracker_disk = 0;
    visit(tracker.data(), &mut |_, bytes| tracker_disk += bytes);
    let usage = tracker.usage();
    let [f, g] = [usage.resident_bytes, tracker_disk].map(mib);
    [
        memory,
        descriptors,
        a,
        b,
        c,
        d,
        e,
        f,
        usage.descriptors as f64,
        g,
    ]
}

/// Reports the allocated bytes of everything below `directory`. Files may vanish meanwhile.
pub(crate) fn visit(directory: &Path, report: &mut impl FnMut(&Path, u64)) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let Ok(metadata) = entry.metadata() else {
            continue;
        };
        report(&entry.path(), metadata.blocks() * 512);
        if metadata.is_dir() {
            visit(&entry.path(), report);
        }
    }
}
