//! Wakes a reader that has no feed behind it.

use std::fmt;
use std::sync::Arc;

use crate::outlet::{Outlet, Token, Wakes};
use crate::registration::Registration;
use crate::scope::Scope;
use crate::sync::lock;

/// A token of an outlet, for a source that keeps its own state.
pub struct Notifier {
    registration: Arc<Registration>,
    outlet: Arc<Outlet>,
}

impl Notifier {
    /// Registers with `outlet` until dropped.
    pub fn new(outlet: &Arc<Outlet>) -> Self {
        Self {
            registration: Arc::new(Registration::new(Scope::Exact(Arc::default()), outlet)),
            outlet: outlet.clone(),
        }
    }

    /// What the outlet reports.
    pub fn token(&self) -> Token {
        self.registration.token
    }

    /// Makes the outlet report the token, once for any number of calls before that.
    pub fn notify(&self) {
        self.outlet.queue(&self.registration, &mut Wakes::default());
    }
}

impl Drop for Notifier {
    fn drop(&mut self) {
        lock(&self.registration.due).take_outlet();
        self.outlet.leave(&self.registration);
    }
}

impl fmt::Debug for Notifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Notifier({:?})", self.token())
    }
}
