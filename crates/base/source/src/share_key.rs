//! The key by which subscriptions share a reader.

use std::any::Any;
use std::fmt::Debug;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

/// The canonical scopes of a subscription, at least one.
pub type Scopes = [Arc<str>];

/// Subscriptions with equal keys receive the same items and form a cohort.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ShareKey {
    /// What is subscribed to.
    pub scopes: Arc<Scopes>,
    /// The minimum time between two deliveries, for sources that coalesce changes.
    pub min_gap: Duration,
    audience: Audience,
}

impl ShareKey {
    /// `audience` is everything besides the scopes that affects the items: a caller, the claims
    /// that a filter reads, or `()` if all subscribers see the same.
    pub fn new(
        scopes: impl IntoIterator<Item = impl Into<Arc<str>>>,
        audience: impl Any + Debug + Eq + Hash + Send + Sync,
    ) -> Self {
        Self {
            scopes: scopes.into_iter().map(Into::into).collect(),
            min_gap: Duration::ZERO,
            audience: Audience(Arc::new(audience)),
        }
    }
}

#[derive(Clone, Debug)]
struct Audience(Arc<dyn DynKey>);

/// `Eq` and `Hash` for a value of any type.
trait DynKey: Any + Debug + Send + Sync {
    fn equals(&self, other: &dyn Any) -> bool;
    fn hash_into(&self, state: &mut dyn Hasher);
}

impl<T: Any + Debug + Eq + Hash + Send + Sync> DynKey for T {
    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref() == Some(self)
    }

    fn hash_into(&self, mut state: &mut dyn Hasher) {
        self.hash(&mut state);
    }
}

impl PartialEq for Audience {
    fn eq(&self, other: &Self) -> bool {
        self.0.equals(&*other.0)
    }
}

impl Eq for Audience {}

impl Hash for Audience {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash_into(state);
    }
}
