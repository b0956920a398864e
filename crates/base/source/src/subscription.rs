//! One authorised subscription.

use std::any::Any;
use std::fmt::Debug;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use feed::Outlet;
use wire::{Cursor, GapReason};

use crate::batch::Batch;
use crate::fault::{Code, Fault};
use crate::principal::{Access, Principal};
use crate::reader::{Opened, Reader, Since};
use crate::share_key::ShareKey;

/// A future that the transport polls on its delivery task, and drops to cancel. It must not block.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The subscription that takes over after a token change, or `None` if the same one continues.
pub type Replacement = Result<Option<Arc<dyn Subscription>>, Fault>;

/// An authorised subscription. It owns source state such as a channel membership until dropped.
///
/// A subscriber starts on its own reader ([`open`](Self::open)). Once that is idle it switches to
/// its cohort's reader ([`open_shared`](Self::open_shared)). If its socket blocks or it is
/// suspended, it continues on its own again ([`resume`](Self::resume)).
pub trait Subscription: Debug + Send + Sync {
    /// The cohort that it belongs to.
    fn share_key(&self) -> ShareKey;

    /// Opens a reader at `since`, or at the head with a gap.
    fn open(&self, since: &Since, outlet: &Arc<Outlet>) -> Opened;

    /// Checks the permission again: periodically, and whenever the grants or the token change.
    fn reauthorize(&self, access: &Access) -> Recheck;

    /// Switches to the connection's new token. A replacement is required if the share key changes.
    /// It is reauthorised, and then resumes at the same position.
    fn change_principal(&self, principal: &Principal, access: &Access) -> Replacement;

    /// Opens the cohort's reader at the head. It may outlive this subscription.
    fn open_shared(&self, outlet: &Arc<Outlet>) -> Box<dyn Reader> {
        self.open(&Since::Head, outlet).0
    }

    /// Opens a reader after a position that was delivered on this connection.
    fn resume(&self, after: &Cursor, outlet: &Arc<Outlet>) -> Opened {
        let (reader, mut start) = self.open(&Since::After(after.clone()), outlet);
        if start.gap == Some(GapReason::TooOld) {
            start.gap = Some(GapReason::Lapped);
        }
        (reader, start)
    }

    /// Like [`resume`](Self::resume), for a member that leaves its cohort. The ring may have
    /// overwritten what the cohort's reader has [`prefetched`](Reader::prefetched).
    fn resume_after_prefetch(
        &self,
        after: &Cursor,
        _prefetched: Option<&dyn Any>,
        outlet: &Arc<Outlet>,
    ) -> Opened {
        self.resume(after, outlet)
    }

    /// Starts a permission check that needs I/O: once a minute, and whenever the grants or the
    /// token change. [`reauthorize`](Self::reauthorize) is called when it completes.
    fn revalidate(&self) -> Option<BoxFuture<()>> {
        None
    }

    /// The heartbeat interval, if the source wants a shorter one than the server's.
    fn heartbeat(&self) -> Option<Duration> {
        None
    }

    /// Where a subscriber can fetch the state of the scope with this index after a gap.
    fn catch_up_url(&self, _scope: usize) -> Option<String> {
        None
    }

    /// True if its cohort's [selective](Batch::is_selective) batch is not for this subscriber,
    /// which then reads that range on its own reader.
    fn skips(&self, _batch: &Batch) -> bool {
        false
    }

    /// The index and the error of each scope that has ended, for a stream to report as it closes.
    fn ended_scopes(&self) -> Vec<(usize, Code)> {
        Vec::new()
    }

    /// True if the source needs regular proof that the client is connected, as presence does.
    fn has_lease(&self) -> bool {
        false
    }

    /// Records that the client is still connected.
    fn renew_lease(&self) {}

    /// True if subscriptions with equal keys are interchangeable, so that a cohort stores only one.
    fn is_stateless(&self) -> bool {
        false
    }

    /// Reports how many watches share this stateless subscription.
    fn set_watches(&self, _count: usize) {}

    /// True if its readers check the permission and the token on every read. A stream then needs no
    /// periodic check of its own.
    fn reader_authorizes(&self) -> bool {
        false
    }
}

/// The result of [`Subscription::reauthorize`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Recheck {
    /// Deliver as usual.
    Keep,
    /// Undecided. Until the next `Keep` the subscriber stays on its own reader, which must withhold
    /// its items and then deliver them or report a gap.
    Suspend,
    /// End the subscription with this error.
    End(Code),
}

impl<E: Into<Fault>> From<Result<(), E>> for Recheck {
    fn from(result: Result<(), E>) -> Self {
        result.map_or_else(|error| Self::End(error.into().code), |()| Self::Keep)
    }
}
