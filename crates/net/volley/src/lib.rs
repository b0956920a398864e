//! One frame to many sockets in one system call.
//!
//! A fan-out hands the same few bytes to thousands of sockets. One call for each costs the way into
//! the kernel and out again, and on the way out the kernel lets a reader that was just woken have
//! the processor: the writer is put aside for every single copy. A [`Volley`] asks for many sends
//! by io_uring and enters the kernel once.
//!
//! Nothing is left under way: every send is done, or was not taken, when [`Volley::send`] returns.
//! It never waits for a socket. Where the kernel offers no io_uring (an old one, another system, a
//! sandbox that forbids it) the same is done by one call for each socket, which only costs more.

#[cfg(target_os = "linux")]
mod ring;

use std::io;
use std::os::fd::BorrowedFd;

use rustix::net::SendFlags;

#[cfg(target_os = "linux")]
use ring::Ring;

/// Sends frames to many sockets at once.
#[derive(Debug)]
pub struct Volley {
    #[cfg(target_os = "linux")]
    ring: Option<Ring>,
}

impl Volley {
    /// With io_uring where the kernel has it, for up to `sockets_max` sockets a call.
    pub fn new(sockets_max: u16) -> Self {
        #[cfg(not(target_os = "linux"))]
        let _ = sockets_max;
        Self {
            #[cfg(target_os = "linux")]
            ring: Ring::new(sockets_max).ok(),
        }
    }

    /// One call for each socket, as where there is no io_uring.
    pub fn one_by_one() -> Self {
        Self {
            #[cfg(target_os = "linux")]
            ring: None,
        }
    }

    /// Hands `frame` to each of `sockets`, and puts into `taken`, in their order, how many bytes
    /// the kernel took of it. A socket that has no room is [`io::ErrorKind::WouldBlock`].
    ///
    /// Outside Linux the sockets must be non-blocking: macOS can block despite `MSG_DONTWAIT`.
    pub fn send<'s>(
        &mut self,
        frame: &[u8],
        sockets: impl IntoIterator<Item = BorrowedFd<'s>>,
        taken: &mut Vec<io::Result<usize>>,
    ) {
        self.send_each(sockets.into_iter().map(|socket| (socket, frame)), taken);
    }

    /// Like [`send`](Self::send), with different bytes for each socket.
    pub fn send_each<'s, 'b>(
        &mut self,
        writes: impl IntoIterator<Item = (BorrowedFd<'s>, &'b [u8])>,
        taken: &mut Vec<io::Result<usize>>,
    ) {
        taken.clear();
        #[cfg_attr(not(target_os = "linux"), expect(unused_mut))]
        let mut writes = writes.into_iter();
        #[cfg(target_os = "linux")]
        if let Some(ring) = &mut self.ring {
            match ring.send(&mut writes, taken) {
                Ok(()) => return,
                // What it did not get to is sent in the other way, as is everything from here on.
                Err(_broken) => self.ring = None,
            }
        }
        taken.extend(writes.map(|(socket, frame)| send_one(socket, frame)));
    }
}

/// Omits `MSG_NOSIGNAL`, which rustix lacks on macOS. The Rust runtime ignores `SIGPIPE`, so a send
/// to a closed socket still fails with `EPIPE`.
fn send_one(socket: BorrowedFd<'_>, frame: &[u8]) -> io::Result<usize> {
    Ok(rustix::net::send(socket, frame, SendFlags::DONTWAIT)?)
}
