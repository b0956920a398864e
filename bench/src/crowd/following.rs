//! The process behind a crowd.

use std::collections::HashMap;
use std::io::{BufRead, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{bail, ensure};
use memchr::memmem::Finder;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};

use super::Following;
use crate::clock;
use crate::spread::Spread;
use crate::tongue::{DIGITS, MARKER, Step, Tongue};
use crate::veil::{Veil, Wire};

/// Room for what one socket has to say at once.
const BUFFER_BYTES: usize = 256 << 10;
/// Sockets that are looked at for one question to the kernel.
const READY_MAX: usize = 1024;
/// After so long without an event nothing more is expected.
const QUIET_MAX: Duration = Duration::from_secs(5);
const LOOK_AGAIN: Duration = Duration::from_millis(20);
/// How long a server may take to answer a greeting.
const PATIENCE: Duration = Duration::from_secs(60);

/// Connects, says that it did, and reads until the parent's number of events came.
pub(crate) fn follow(following: &Following) -> anyhow::Result<()> {
    let greeting = following.tongue.greeting();
    let is_http2 = following.tongue == Tongue::SseHttp2;
    let veil = following.certificate.as_ref();
    let veil = veil.map(|path| Veil::new(path, is_http2)).transpose()?;
    let nodes = std::iter::once(&following.address).chain(&following.other_node);
    let mut sockets = nodes
        .cycle()
        .take(following.sockets)
        .map(|node| greet(*node, veil.as_ref(), &greeting))
        .collect::<anyhow::Result<Vec<_>>>()?;
    let expected = Arc::new(AtomicU64::new(u64::MAX));
    let told = expected.clone();
    std::thread::spawn(move || {
        let line = std::io::stdin().lock().lines().next();
        let number = line.and_then(Result::ok).and_then(|line| line.parse().ok());
        told.store(number.unwrap_or(0), Ordering::Relaxed);
    });
    println!("ready");
    let mut ears = Ears::new();
    listen(&mut sockets, &expected, &mut ears)?;
    println!(
        "{} {} {} {} {}",
        ears.events,
        ears.bytes,
        ears.ages.p50().as_nanos(),
        ears.ages.p99().as_nanos(),
        ears.last.as_nanos()
    );
    Ok(())
}

pub(crate) fn greet(
    address: SocketAddr,
    veil: Option<&Veil>,
    greeting: &[Step],
) -> anyhow::Result<Wire> {
    let mut wire = Wire::connect(address, veil)?;
    wire.socket().set_read_timeout(Some(PATIENCE))?;
    let mut bytes = [0; 4096];
    for step in greeting {
        wire.write_all(&step.say)?;
        let until = Finder::new(step.until);
        let mut heard = Vec::new();
        while until.find(&heard).is_none() {
            let len = wire.read(&mut bytes)?;
            ensure!(len > 0, "closed after {}", String::from_utf8_lossy(&heard));
            heard.extend_from_slice(&bytes[..len]);
        }
    }
    wire.socket().set_nonblocking(true)?;
    Ok(wire)
}

fn listen(sockets: &mut [Wire], expected: &AtomicU64, ears: &mut Ears) -> anyhow::Result<()> {
    let poll = epoll::create(CreateFlags::CLOEXEC)?;
    for (index, socket) in sockets.iter().enumerate() {
        epoll::add(
            &poll,
            socket.socket(),
            EventData::new_u64(index as u64),
            EventFlags::IN,
        )?;
    }
    let mut ready = Vec::with_capacity(READY_MAX);
    let pause = LOOK_AGAIN.try_into()?;
    loop {
        epoll::wait(&poll, spare_capacity(&mut ready), Some(&pause))?;
        let is_quiet = ready.is_empty();
        for event in ready.drain(..) {
            let index = event.data.u64() as usize;
            ears.hear(index, &mut sockets[index])?;
        }
        let expected = expected.load(Ordering::Relaxed);
        let is_over = is_quiet && expected < u64::MAX && ears.last + QUIET_MAX < clock::now();
        if ears.events >= expected || is_over {
            return Ok(());
        }
    }
}

/// What was heard up to now.
pub(crate) struct Ears {
    marker: Finder<'static>,
    buffer: Vec<u8>,
    /// The beginnings of times whose end is yet to come.
    begun: HashMap<usize, Vec<u8>>,
    pub(crate) events: u64,
    bytes: u64,
    pub(crate) ages: Spread,
    pub(crate) last: Duration,
}

impl Ears {
    pub(crate) fn new() -> Self {
        Self {
            marker: Finder::new(MARKER),
            buffer: vec![0; BUFFER_BYTES],
            begun: HashMap::new(),
            events: 0,
            bytes: 0,
            ages: Spread::new(),
            last: clock::now(),
        }
    }

    pub(crate) fn hear(&mut self, socket: usize, from: &mut impl Read) -> anyhow::Result<()> {
        let begun = match self.begun.is_empty() {
            true => None,
            false => self.begun.remove(&socket),
        };
        let begun = begun.unwrap_or_default();
        self.buffer[..begun.len()].copy_from_slice(&begun);
        let len = match from.read(&mut self.buffer[begun.len()..]) {
            Ok(0) => bail!("the server ended a stream"),
            Ok(len) => len,
            // Behind TLS not all that comes is for us.
            Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
            Err(error) => return Err(error.into()),
        };
        self.bytes += len as u64;
        let now = clock::now();
        let mut rest = &self.buffer[..begun.len() + len];
        while let Some(at) = self.marker.find(rest) {
            let Some(digits) = rest.get(at + MARKER.len()..at + MARKER.len() + DIGITS) else {
                rest = &rest[at..];
                break;
            };
            let sent = str::from_utf8(digits)?.parse()?;
            self.ages
                .record(now.saturating_sub(Duration::from_nanos(sent)));
            self.events += 1;
            self.last = now;
            rest = &rest[at + MARKER.len() + DIGITS..];
        }
        let tail = &rest[rest.len().saturating_sub(MARKER.len() + DIGITS)..];
        let cut = (0..tail.len()).find(|at| {
            let tail = &tail[*at..];
            MARKER.starts_with(tail) || tail.starts_with(MARKER)
        });
        if let Some(cut) = cut {
            self.begun.insert(socket, tail[cut..].to_vec());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_heard_once_wherever_it_is_cut() {
        let text = format!("..s{}{:0DIGITS$}..", "sent-at-", 7);
        for cut in 1..text.len() {
            let mut ears = Ears::new();
            for mut part in [&text.as_bytes()[..cut], &text.as_bytes()[cut..]] {
                ears.hear(3, &mut part).unwrap();
            }
            assert_eq!((ears.events, ears.bytes), (1, text.len() as u64), "{cut}");
        }
    }
}
