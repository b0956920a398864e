//! Limits concurrent TLS handshakes, and queues the connections beyond the limit.
//!
//! Connections start their handshakes in order of arrival, except that the newest goes first while
//! the oldest has used up half of its time. One network can use half of the limit, so that clients
//! that never finish cannot block everyone else. A queued connection costs a file descriptor and a
//! task, and counts against the connection limits.
//!
//! Leaving the excess in the kernel's backlog was rejected: a network that has used up its half
//! would then delay the connections of all others.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use quota::Network;
use tidings_http::connection::Client;
use tidings_http::limits::Limit;
use tidings_http::semaphore::{Permit, Semaphore};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

/// The handshakes of all TLS listeners of a server.
#[derive(Debug)]
pub(crate) struct HandshakeQueue {
    total: Arc<Semaphore>,
    per_network: usize,
    /// The permits of each network that has a running or queued handshake, and how many it has.
    networks: Mutex<HashMap<Network, (Arc<Semaphore>, usize)>>,
}

/// The right to run one handshake, until it is dropped.
#[derive(Debug)]
struct HandshakePermit {
    queue: Arc<HandshakeQueue>,
    network: Option<Network>,
    permits: [Option<Permit>; 2],
}

impl HandshakeQueue {
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self {
            total: Semaphore::new(limit),
            per_network: (limit / 2).max(1),
            networks: Mutex::default(),
        })
    }

    /// Waits until the handshake of `client` can start. False if its connection must be closed.
    /// `network` is `None` for a trusted proxy, which can use the whole limit. Cancel-safe.
    pub(crate) async fn admit(
        self: Arc<Self>,
        network: Option<Network>,
        stream: &TcpStream,
        client: &mut Client,
    ) -> bool {
        let context = &client.context;
        let overdue_at = Instant::now() + context.limits.handshake_timeout / 2;
        let mut acquire = pin!(self.acquire(network, overdue_at));
        let permit = match poll_now(acquire.as_mut()) {
            Some(permit) => Some(permit),
            None => tokio::select! {
                permit = timeout(context.limits.handshake_timeout, acquire) => {
                    // Under overload, handshakes with clients that gave up would delay the rest.
                    permit.ok().filter(|_| !is_closed(stream))
                }
                () = context.stopping.cancelled() => return false,
            },
        };
        let Some(permit) = permit else {
            context.metrics.refused(Limit::Handshakes);
            return false;
        };
        client.seat.hold_during_handshake(permit);
        true
    }

    async fn acquire(
        self: Arc<Self>,
        network: Option<Network>,
        overdue_at: Instant,
    ) -> HandshakePermit {
        let share = network.map(|network| {
            let mut networks = self.networks();
            let unused = || (Semaphore::new(self.per_network), 0);
            let (share, users) = networks.entry(network).or_insert_with(unused);
            *users += 1;
            share.clone()
        });
        let mut permit = HandshakePermit {
            queue: self,
            network,
            permits: [None, None],
        };
        if let Some(share) = share {
            permit.permits[0] = Some(share.acquire(overdue_at).await);
        }
        permit.permits[1] = Some(permit.queue.total.acquire(overdue_at).await);
        permit
    }

    fn networks(&self) -> MutexGuard<'_, HashMap<Network, (Arc<Semaphore>, usize)>> {
        self.networks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for HandshakePermit {
    fn drop(&mut self) {
        let Some(network) = self.network else { return };
        if let Entry::Occupied(mut entry) = self.queue.networks().entry(network) {
            entry.get_mut().1 -= 1;
            if entry.get().1 == 0 {
                entry.remove();
            }
        }
    }
}

/// True if the peer is known to have closed its side, even behind unread bytes.
fn is_closed(stream: &TcpStream) -> bool {
    let ready = poll_now(pin!(stream.ready(Interest::READABLE)));
    matches!(ready, Some(Ok(ready)) if ready.is_read_closed())
}

fn poll_now<F: Future>(future: Pin<&mut F>) -> Option<F::Output> {
    match future.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_network_leaves_half_of_the_handshakes_to_others() {
        let queue = HandshakeQueue::new(4);
        let network = |last| Some(Network::of([192, 0, 2, last].into()));
        let acquire = |network| Box::pin(queue.clone().acquire(network, Instant::now()));
        let start = |network| poll_now(acquire(network).as_mut()).unwrap();

        let stalled = [start(network(1)), start(network(1))];
        let mut over_share = acquire(network(1));
        assert!(poll_now(over_share.as_mut()).is_none());
        let others = [start(network(2)), start(None)];
        let (mut over_total, mut cancelled) = (acquire(network(3)), acquire(network(4)));
        assert!(poll_now(over_total.as_mut()).is_none() && poll_now(cancelled.as_mut()).is_none());

        drop((others, cancelled));
        assert!(poll_now(over_total.as_mut()).is_some() && poll_now(over_share.as_mut()).is_none());
        drop(stalled);
        assert!(poll_now(over_share.as_mut()).is_some());
        assert!(queue.networks().is_empty());
        assert_eq!(queue.total.available_permits(), 4);
    }
}
