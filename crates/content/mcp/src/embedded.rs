//! The server behind a document client that acts as one MCP caller.
//!
//! Each of the client's requests is a subrequest, so it has the caller's permissions and no others.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use client::http::embedded::{self, BoxFuture};
use client::{Client, Refusal};
use hyper::Response;
use hyper::http::request::Builder;
use mutex::lock;
use source::Fault;
use tidings_http::admission::Admitted;
use tokio_util::sync::CancellationToken;
use tokio_util::task::task_tracker::TaskTrackerToken;
use wire::{DocumentScope, Status};

use crate::api::Api;
use crate::metrics::Counted;
use crate::uri::{self, Resource};
use crate::watch::{Subject, Watch};

/// Serves the client of one tool call.
#[derive(Clone)]
pub(crate) struct Embedded {
    api: Api,
    /// Ends a wait, but never interrupts a write.
    cancelled: CancellationToken,
    /// The error of the latest request. The client's own errors have fewer codes.
    fault: Arc<Mutex<Option<Fault>>>,
}

impl Embedded {
    pub(crate) fn new(api: &Api, cancelled: CancellationToken) -> Self {
        Self {
            api: api.clone(),
            cancelled,
            fault: Arc::default(),
        }
    }

    pub(crate) fn client(&self) -> Client {
        embedded::client(Arc::new(self.clone()))
    }

    /// The error of the latest request, if it failed.
    pub(crate) fn take_fault(&self) -> Option<Fault> {
        lock(&self.fault).take()
    }

    fn refuse(&self, fault: Fault) -> Refusal {
        let message = fault.text();
        *lock(&self.fault) = Some(fault);
        Refusal {
            status: Status::BadRequest,
            message,
        }
    }

    async fn open(&self, scope: &DocumentScope) -> Result<Waiting, Fault> {
        let context = &self.api.server.context;
        let held = context.held.token();
        let mut admitted = context.admit_stream(self.api.address)?;
        let resource = Resource::parse(&uri::of_path(&scope.to_string()))?;
        let watch = Watch::open(&self.api, &Subject::Resource(resource)).await?;
        admitted.begin();
        Ok(Waiting {
            server: self.clone(),
            watch,
            _admitted: admitted,
            _held: held,
            _counted: Counted::new(&self.api.server.metrics.waits),
        })
    }
}

impl embedded::Server for Embedded {
    fn call(&self, request: Builder, body: Bytes) -> BoxFuture<'_, Response<Bytes>> {
        Box::pin(async move {
            let result = self.api.send(request, body).await;
            *lock(&self.fault) = result.as_ref().err().cloned();
            result.unwrap_or_else(|fault| {
                let mut response = Response::new(fault.body().to_string().into());
                *response.status_mut() = fault.code.status();
                response
            })
        })
    }

    fn watch(
        &self,
        scope: DocumentScope,
    ) -> BoxFuture<'_, Result<Box<dyn embedded::Watch>, Refusal>> {
        Box::pin(async move {
            let waiting = self
                .open(&scope)
                .await
                .map_err(|fault| self.refuse(fault))?;
            Ok(Box::new(waiting) as Box<dyn embedded::Watch>)
        })
    }
}

/// A tool call that waits. It counts as a stream, so a drain gives it a turn to end.
struct Waiting {
    server: Embedded,
    watch: Watch,
    _admitted: Admitted,
    _held: TaskTrackerToken,
    _counted: Counted,
}

impl embedded::Watch for Waiting {
    fn changed(&mut self) -> BoxFuture<'_, Result<bool, Refusal>> {
        let Self { server, watch, .. } = self;
        Box::pin(async move {
            tokio::select! {
                // A caller that has left must not claim the message that arrives next.
                biased;
                () = server.cancelled.cancelled() => Ok(false),
                () = crate::stream::ended(&server.api) => Ok(false),
                event = watch.next(&server.api) => {
                    event.map(|_| true).map_err(|fault| server.refuse(fault))
                }
            }
        })
    }
}
