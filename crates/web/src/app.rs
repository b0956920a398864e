//! The state that the API's handlers use.

use std::sync::Arc;

use channels::ChannelSource;
use fanout::Fanout;
use idempotency::Keys;
use tidings_http::Context;
use tidings_http::router::Routed;
use tokio::sync::Semaphore;

pub(crate) type Call = tidings_http::call::Call<App>;
pub(crate) type Route = tidings_http::route::Route<App>;

#[derive(Debug)]
pub(crate) struct App {
    pub(crate) channels: Option<ChannelSource>,
    pub(crate) context: Arc<Context>,
    pub(crate) documents: documents::Service,
    pub(crate) fanout: Arc<Fanout>,
    pub(crate) holds: Option<holds::Hub>,
    pub(crate) keys: Keys,
    pub(crate) routes: Vec<&'static Route>,
    /// Limits the open status streams.
    pub(crate) viewers: Arc<Semaphore>,
}

impl Routed for App {
    fn context(&self) -> &Arc<Context> {
        &self.context
    }

    fn routes(&self) -> &[&'static Route] {
        &self.routes
    }
}
