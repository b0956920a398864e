//! Loopback ports for the servers that tests start.
//!
//! A port stays unbound while its server starts or restarts, so nothing else may pick it. The ports
//! therefore lie below the kernel's ephemeral range, and all test processes take them in turn, from
//! a counter in a locked file.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::os::unix::fs::FileExt;

use tools::target_dir;

/// Several times what a full run takes. The tests of the manual use the ports above.
const PORTS: Range<u16> = 10_000..20_000;

/// A free TCP port that no other test is given.
pub fn free_tcp_port() -> SocketAddr {
    next_where(|address| TcpListener::bind(address).is_ok())
}

/// A free UDP port that no other test is given.
pub fn free_udp_port() -> SocketAddr {
    next_where(|address| UdpSocket::bind(address).is_ok())
}

fn next_where(is_free: impl Fn(&SocketAddr) -> bool) -> SocketAddr {
    let ports = PORTS.map(|_| next().expect("advance the port counter"));
    let mut addresses = ports.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    addresses.find(is_free).expect("a port is free")
}

fn next() -> io::Result<u16> {
    fs::create_dir_all(target_dir())?;
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    let counter = options.open(target_dir().join("last-port"))?;
    counter.lock()?;
    let mut last = [0; 2];
    counter.read_at(&mut last, 0)?;
    let following = u16::from_le_bytes(last).wrapping_add(1);
    let port = Some(following).filter(|port| PORTS.contains(port));
    let port = port.unwrap_or(PORTS.start);
    counter.write_all_at(&port.to_le_bytes(), 0)?;
    Ok(port)
}
