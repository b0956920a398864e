//! What a socket and its watch of one topic share: whether the watch may tell anything.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use source::Code;
use wire::Cursor;

use crate::payload::Payload;

/// A taken seat.
///
/// The socket changes it, the watch reads it before everything that it tells.
#[derive(Debug, Default)]
pub(crate) struct Seat {
    /// What the member said about itself when it joined; it comes back with that after a silence.
    meta: Option<Payload>,
    /// It belongs to a backend, which no policy applies to and no roster lists.
    pub(crate) is_observer: bool,
    /// The user as named by the authorisation endpoint.
    user: Mutex<Option<Arc<str>>>,
    /// True if the token has changed since the endpoint named `user`.
    is_user_outdated: AtomicBool,
    /// The head when the application disconnected it. Earlier events are still delivered.
    pub(crate) disconnected_at: OnceLock<Box<Cursor>>,
    /// In a cluster, the fingerprint of the subscriber's client id.
    pub(crate) client: OnceLock<Arc<str>>,
    has_ended: AtomicBool,
    is_suspended: AtomicBool,
    /// There was a suspension whose gap was not told. It may have been lifted already.
    owes_gap: AtomicBool,
    /// Authorisation requests that were started since the last verdict.
    pub(crate) unanswered: AtomicU32,
}

impl Seat {
    pub(crate) fn new(meta: Option<Payload>, is_observer: bool) -> Self {
        Self {
            meta,
            is_observer,
            ..Self::default()
        }
    }

    pub(crate) fn meta(&self) -> Option<Payload> {
        self.meta.clone()
    }

    pub(crate) fn user(&self) -> Option<Arc<str>> {
        self.user
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub(crate) fn set_user(&self, user: Option<Arc<str>>) {
        *self.user.lock().unwrap_or_else(PoisonError::into_inner) = user;
        self.is_user_outdated.store(false, Ordering::Release);
    }

    pub(crate) fn mark_user_outdated(&self) {
        self.is_user_outdated.store(true, Ordering::Release);
    }

    /// True if [`user`](Self::user) is what the endpoint has said about the current credentials.
    pub(crate) fn is_user_current(&self) -> bool {
        !self.is_user_outdated.load(Ordering::Acquire) && !self.is_suspended()
    }

    pub(crate) fn end(&self) {
        self.has_ended.store(true, Ordering::Release);
    }

    /// False if it was suspended already.
    pub(crate) fn suspend(&self) -> bool {
        let is_new = !self.is_suspended.swap(true, Ordering::AcqRel);
        self.owes_gap.store(true, Ordering::Release);
        is_new
    }

    /// False if it was not suspended.
    pub(crate) fn resume(&self) -> bool {
        self.is_suspended.swap(false, Ordering::AcqRel)
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Acquire)
    }

    /// The error that it ended with, if it has ended.
    pub(crate) fn end_code(&self) -> Option<Code> {
        self.has_ended().then(|| match self.disconnected_at.get() {
            Some(_) => Code::Disconnected,
            None => Code::NotPermitted,
        })
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.is_suspended.load(Ordering::Acquire)
    }

    /// True once after each suspension.
    pub(crate) fn take_gap(&self) -> bool {
        self.owes_gap.swap(false, Ordering::AcqRel)
    }
}

/// What a later verdict did to a seat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Settled {
    /// The seat is gone; its subscriber is told why.
    Ended,
    /// Nothing changed.
    Kept,
    /// The seat delivers again; its watch tells one gap first.
    Resumed,
    /// The seat or the caller is no longer the one that was asked about.
    Stale,
    /// The seat is kept and delivers nothing until a check passes.
    Suspended,
}
