//! Sends through io_uring: the requests lie in memory that the kernel shares, one call has it do
//! them all, and their outcomes lie in such memory too.
//!
//! The kernel reads the frame while it works on a request, so none may be under way once the
//! frame's borrow is over. Requests that must not wait are done within the call that submits them;
//! even so each is counted, and [`Ring::send`] does not return before it has every outcome.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

use io_uring::{IoUring, Probe, opcode, types};
use rustix::io::Errno;
use rustix::net::SendFlags;

/// The kernel's interface failed; the ring is of no more use.
#[derive(Debug)]
pub(crate) struct Broken;

pub(crate) struct Ring {
    ring: IoUring,
    /// How many requests one call submits.
    round: usize,
}

impl Ring {
    pub(crate) fn new(sockets_max: u16) -> io::Result<Self> {
        let mut builder = IoUring::builder();
        // The outcomes are looked at when the call returns; nobody need be interrupted for them.
        builder.setup_coop_taskrun().setup_submit_all();
        let ring = builder.build(u32::from(sockets_max.max(1)))?;
        let mut known = Probe::new();
        ring.submitter().register_probe(&mut known)?;
        if !known.is_supported(opcode::Send::CODE) {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let round = ring.params().sq_entries() as usize;
        Ok(Self { ring, round })
    }

    /// Sends each frame to its socket and adds what became of each. Those that a broken ring did
    /// not get to have no room, as far as the caller knows.
    pub(crate) fn send<'s, 'b>(
        &mut self,
        writes: &mut impl Iterator<Item = (BorrowedFd<'s>, &'b [u8])>,
        taken: &mut Vec<io::Result<usize>>,
    ) -> Result<(), Broken> {
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        loop {
            let first = taken.len();
            for (socket, frame) in writes.by_ref().take(self.round) {
                // The kernel counts in 32 bits; whatever is longer is taken in parts.
                let len = u32::try_from(frame.len()).unwrap_or(u32::MAX);
                let fd = types::Fd(socket.as_raw_fd());
                let request = opcode::Send::new(fd, frame.as_ptr(), len)
                    .flags(flags.bits().cast_signed())
                    .build()
                    .user_data(taken.len() as u64);
                // SAFETY: `frame` and `socket` are borrowed for longer than this call, which does
                // not return before the kernel is done with the request, or is told of none.
                #[expect(unsafe_code, reason = "the kernel reads what the request points to")]
                let pushed = unsafe { self.ring.submission().push(&request) };
                taken.push(Err(io::ErrorKind::WouldBlock.into()));
                if pushed.is_err() {
                    return Err(Broken);
                }
            }
            if taken.len() == first {
                return Ok(());
            }
            self.finish(taken.len() - first, taken)?;
        }
    }

    /// Has the kernel do `requests`, and notes their outcomes.
    fn finish(&mut self, requests: usize, taken: &mut [io::Result<usize>]) -> Result<(), Broken> {
        let (mut submitted, mut done) = (0, 0);
        let mut is_broken = false;
        while done < if is_broken { submitted } else { requests } {
            match self.ring.submit_and_wait(requests - done) {
                Ok(more) => submitted += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // What was not submitted never is; what was has its outcome already.
                Err(_) => is_broken = true,
            }
            for outcome in self.ring.completion() {
                done += 1;
                let index = usize::try_from(outcome.user_data()).unwrap_or(usize::MAX);
                if let Some(taken) = taken.get_mut(index) {
                    *taken = usize::try_from(outcome.result())
                        .map_err(|_| Errno::from_raw_os_error(-outcome.result()).into());
                }
            }
        }
        if is_broken { Err(Broken) } else { Ok(()) }
    }
}

impl std::fmt::Debug for Ring {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ring")
            .field("round", &self.round)
            .finish_non_exhaustive()
    }
}
