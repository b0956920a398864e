//! The server as one caller sees it.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::http::request::Builder;
use hyper::{Request, Response};
use quota::FairSemaphore;
use rows::{MutationInfo, QueryInfo, Rows};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use source::{Code, Fault, Principal, Sources};
use tidings_http::Context;
use tidings_http::answer::Answer;
use tidings_http::call::Call;
use tidings_http::route::Answering;
use tidings_http::router::{self, Routed};

use crate::metrics::Metrics;

/// What all callers share.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) context: Arc<Context>,
    pub(crate) is_read_only: bool,
    pub(crate) metrics: Metrics,
    pub(crate) rows: Option<Rows>,
    pub(crate) sources: Sources,
    /// One permit for each resource that may be subscribed to.
    pub(crate) subscriptions: FairSemaphore,
}

/// Calls the HTTP API in the caller's name.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) server: Arc<Server>,
    pub(crate) principal: Principal,
    pub(crate) address: IpAddr,
    route: Arc<dyn Fn(Principal, Request<Bytes>) -> Answering + Send + Sync>,
}

impl Api {
    pub(crate) fn new<S: Routed + Send + Sync>(server: Arc<Server>, call: &Call<S>) -> Self {
        let (app, peer) = (call.app.clone(), call.peer);
        Self {
            server,
            principal: call.principal.clone(),
            address: peer.client,
            route: Arc::new(move |principal, request| {
                Box::pin(router::subrequest(app.clone(), peer, principal, request))
            }),
        }
    }

    /// Returns a successful response.
    pub(crate) async fn send(
        &self,
        request: Builder,
        body: impl Into<Bytes>,
    ) -> Result<Response<Bytes>, Fault> {
        let invalid = |error| Fault::detailed(Code::BadParameter, format!("{error}"));
        let request = request.body(body.into()).map_err(invalid)?;
        let Answer::Reply(response) = (self.route)(self.principal.clone(), request).await? else {
            return Err(Code::Internal.into());
        };
        let (head, body) = response.into_parts();
        let is_attachment = |value: &HeaderValue| {
            value == wire::attachment::PDF || value.as_bytes().starts_with(b"image/")
        };
        if head.headers.get(CONTENT_TYPE).is_some_and(is_attachment) {
            let detail = "the path is an image or PDF, and only Markdown can be read here; a \
                          browser shows it at the same path below /library/";
            return Err(Fault::detailed(Code::BadParameter, detail));
        }
        let body = body.collect().await.map_err(|_| Code::Internal)?.to_bytes();
        match head.status.is_success() {
            true => Ok(Response::from_parts(head, body)),
            false => Err(stored_fault(&body).ok_or(Code::Internal)?),
        }
    }

    pub(crate) async fn get(&self, target: &str) -> Result<Response<Bytes>, Fault> {
        self.send(Request::get(target), Bytes::new()).await
    }

    pub(crate) async fn get_json<T: DeserializeOwned>(&self, target: &str) -> Result<T, Fault> {
        json(&self.get(target).await?)
    }

    /// The queries that the caller may be able to use.
    pub(crate) fn queries(&self) -> Result<Vec<QueryInfo>, Fault> {
        let list = |rows: &Rows| rows.list(&self.principal.claims, &self.server.context.access());
        self.server.rows.as_ref().map_or(Ok(Vec::new()), list)
    }

    /// The mutations that the caller may be able to run.
    pub(crate) fn mutations(&self) -> Result<Vec<MutationInfo>, Fault> {
        let list = |rows: &Rows| rows.mutations(&self.principal.claims);
        self.server.rows.as_ref().map_or(Ok(Vec::new()), list)
    }
}

pub(crate) fn json<T: DeserializeOwned>(response: &Response<Bytes>) -> Result<T, Fault> {
    serde_json::from_slice(response.body()).map_err(|_| Code::Internal.into())
}

/// A write with an idempotency key returns its error as the response that was stored for the key.
fn stored_fault(body: &[u8]) -> Option<Fault> {
    let mut body: Value = serde_json::from_slice(body).ok()?;
    let mut members: Map<_, _> = std::mem::take(body.get_mut("error")?.as_object_mut()?);
    let [code, detail, ..] = ["code", "detail", "message", "fix"].map(|it| members.remove(it));
    let code = code?;
    let mut fault = Fault::new(*Code::ALL.iter().find(|it| code == it.as_str())?);
    fault.detail = detail.and_then(|it| it.as_str().map(str::to_owned));
    fault.members = members;
    Some(fault)
}
