//! What a back end says ahead of its answer.

use std::fmt;
use std::sync::Arc;

use hyper::StatusCode;
use hyper::header::HeaderMap;

use crate::heads;
use crate::upload::Progress;

/// A request with this extension has its client told of interim answers, such as 103 with its early
/// hints. What belongs to the connection (100 and 101) is not among them.
#[derive(Clone)]
pub struct Interim(Arc<Tell>);

type Tell = dyn Fn(StatusCode, &HeaderMap) + Send + Sync;

/// Who is told of an interim answer.
#[derive(Clone)]
pub(crate) struct Heard {
    /// Of a body that waits to be invited.
    progress: Option<Arc<Progress>>,
    client: Option<Interim>,
}

impl Interim {
    /// Calls `tell` with each head, as it comes and ahead of the answer. It must not block.
    pub fn new(tell: impl Fn(StatusCode, &HeaderMap) + Send + Sync + 'static) -> Self {
        Self(Arc::new(tell))
    }
}

impl fmt::Debug for Interim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Interim").finish_non_exhaustive()
    }
}

impl Heard {
    /// None if nobody listens.
    pub(crate) fn new(client: Option<Interim>, progress: Option<&Arc<Progress>>) -> Option<Self> {
        let progress = progress.filter(|progress| !progress.is_invited()).cloned();
        (client.is_some() || progress.is_some()).then_some(Self { progress, client })
    }

    pub(crate) fn hear(&self, status: StatusCode, headers: &HeaderMap) {
        match (status, &self.progress, &self.client) {
            (StatusCode::CONTINUE, Some(progress), _) => progress.invite(),
            (StatusCode::CONTINUE | StatusCode::SWITCHING_PROTOCOLS, ..) => {}
            (_, _, Some(Interim(tell))) => {
                let mut headers = headers.clone();
                heads::strip_hops(&mut headers);
                tell(status, &headers);
            }
            _ => {}
        }
    }
}
