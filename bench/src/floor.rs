//! What the machine itself can do, measured in the same run: the disk's sync and the bare UDP send.
//!
//! No server can be faster than its floor, so a figure is read as a ratio to it.

use std::fs::File;
use std::io::{self, Write};
use std::net::{Ipv4Addr, UdpSocket};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};

use crate::documents::bare::Tree;
use crate::spread::Spread;

/// The size of a watch block with a short path, and so of what one delivery must carry.
const BLOCK_BYTES: usize = 200;
/// The largest payload of a QUIC packet on loopback as both ends settle on it.
const PACKET_BYTES: usize = 1452;
const SYNCS: usize = 400;
const SENDS: usize = 200_000;
/// Only after a failure a packet is waited for so long.
const PATIENCE: Duration = Duration::from_secs(10);

/// Appends of 200 bytes, each with its `fdatasync`.
pub(crate) fn sync(directory: &Path) -> anyhow::Result<Spread> {
    let mut file = File::create(directory.join("floor-sync"))?;
    let mut spread = Spread::new();
    for _ in 0..SYNCS {
        let begun = Instant::now();
        file.write_all(&[b'.'; BLOCK_BYTES])?;
        file.sync_data()?;
        spread.record(begun.elapsed());
    }
    Ok(spread)
}

/// What a durable publish can't do without: a packet to the server, the file operations there,
/// a packet back. One on each beat of `pace`, as the writer that is compared with it, since a
/// machine that was idle in between is slower.
pub(crate) fn publish(directory: &Path, pace: Duration) -> anyhow::Result<Spread> {
    let writer = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    let server = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    writer.connect(server.local_addr()?)?;
    server.connect(writer.local_addr()?)?;
    // Loopback loses nothing that is asked for one by one; who failed leaves the other waiting.
    writer.set_read_timeout(Some(PATIENCE))?;
    server.set_read_timeout(Some(PATIENCE))?;
    let tree = Tree::create(directory.join("floor-publish"))?;
    let mut spread = Spread::new();
    std::thread::scope(|scope| {
        let serving = scope.spawn(|| serve_publishes(&server, tree));
        for _ in 0..SYNCS {
            let begun = Instant::now();
            writer.send(&[b'.'; BLOCK_BYTES])?;
            writer.recv(&mut [0; BLOCK_BYTES])?;
            spread.record(begun.elapsed());
            std::thread::sleep(pace.saturating_sub(begun.elapsed()));
        }
        serving
            .join()
            .map_err(|_| anyhow!("the serving thread panicked"))?
    })?;
    Ok(spread)
}

/// Does the file operations of a publish for each packet.
fn serve_publishes(server: &UdpSocket, mut tree: Tree) -> anyhow::Result<()> {
    for _ in 0..SYNCS {
        server.recv(&mut [0; BLOCK_BYTES])?;
        tree.publish("notes/tea.md", &[b'.'; 1024])?;
        server.send(&[b'.'; BLOCK_BYTES])?;
    }
    Ok(())
}

/// CPU time of one bare UDP send on loopback, for a small block and for a full packet.
pub(crate) fn udp_send() -> anyhow::Result<(Duration, Duration)> {
    Ok((cpu_per_send(BLOCK_BYTES)?, cpu_per_send(PACKET_BYTES)?))
}

fn cpu_per_send(bytes: usize) -> anyhow::Result<Duration> {
    let receiver = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    let sender = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    sender.connect(receiver.local_addr()?)?;
    let payload = vec![b'.'; bytes];
    let begun = thread_cpu();
    for _ in 0..SENDS {
        // A full buffer drops the packet, which costs the sender the same.
        sender
            .send(&payload)
            .context("loopback takes every packet")?;
    }
    Ok((thread_cpu() - begun) / u32::try_from(SENDS)?)
}

/// What the calling thread used up to now.
pub(crate) fn thread_cpu() -> Duration {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    let nanos = u32::try_from(now.tv_nsec).unwrap_or_default();
    Duration::new(u64::try_from(now.tv_sec).unwrap_or_default(), nanos)
}

/// Writes page by page, because the page cache would keep one large write in large folios.
pub(crate) fn write_zeros(file: &File, len: u64) -> io::Result<()> {
    const PAGE: [u8; 4096] = [0; _];

    let mut offsets = (0..len).step_by(PAGE.len());
    offsets.try_for_each(|offset| file.write_all_at(&PAGE, offset))
}
