//! The Streamable HTTP transport.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::header::{
    ACCESS_CONTROL_EXPOSE_HEADERS, ALLOW, CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderName,
    HeaderValue,
};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use prometheus_client::registry::Registry;
use quota::FairSemaphore;
use rmcp::ErrorData;
use rmcp::model::{ProtocolVersion, RequestId, ServerJsonRpcMessage, SubscriptionFilter};
use rmcp::transport::streamable_http_server::session::never::NeverSessionManager;
use rmcp::transport::streamable_http_server::{StreamableHttpServerConfig, StreamableHttpService};
use rows::Rows;
use serde::Deserialize;
use serde_json::Value;
use source::{BoxFuture, Code, Fault, Sources};
use tidings_http::admission::Admitted;
use tidings_http::answer::{self, Answer, Body};
use tidings_http::call::Call;
use tidings_http::router::Routed;
use tidings_http::{Context, oauth, origin, upload};

use crate::api::{Api, Server};
use crate::error::resource_error;
use crate::handler::Handler;
use crate::limits::{MESSAGE_BYTES_MAX, SUBSCRIPTIONS_MAX};
use crate::metrics::Metrics;
use crate::session::Sessions;
use crate::subscriptions::Subscriptions;
use crate::tools;

const SESSION_ID: HeaderName = HeaderName::from_static("mcp-session-id");

/// Serves `POST`, `GET` and `DELETE` of the MCP route. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Endpoint {
    server: Arc<Server>,
    sessions: Arc<Sessions>,
}

/// What the transport needs to know of a request before rmcp validates it.
#[derive(Deserialize)]
struct Envelope {
    id: RequestId,
    method: String,
    params: Params,
}

#[derive(Deserialize)]
struct Params {
    #[serde(default)]
    notifications: SubscriptionFilter,
    /// The tool of a `tools/call`.
    name: Option<String>,
}

impl Envelope {
    fn is_write(&self) -> bool {
        self.method == "tools/call" && self.params.name.as_deref().is_some_and(tools::is_write)
    }
}

impl Endpoint {
    /// With `is_read_only`, no tools that write are listed. Needs a tokio runtime.
    pub fn new(
        context: Arc<Context>,
        sources: Sources,
        rows: Option<Rows>,
        is_read_only: bool,
        registry: &mut Registry,
    ) -> Self {
        Self {
            sessions: Sessions::start(&context),
            server: Arc::new(Server {
                context,
                is_read_only,
                metrics: Metrics::register(registry),
                rows,
                sources,
                subscriptions: FairSemaphore::new(SUBSCRIPTIONS_MAX),
            }),
        }
    }

    /// Responds to a request. A `GET` must have been admitted as a stream.
    ///
    /// Cancel-safe: a write that has started runs to completion.
    pub async fn serve<S: Routed + Send + Sync>(&self, mut call: Call<S>) -> Result<Answer, Fault> {
        let (context, host) = (&self.server.context, origin::host(&call.head)?);
        if origin::is_foreign(host.as_ref(), call.headers(), &context.origins) {
            context.metrics.foreign.inc();
            return Err(Code::ForeignOrigin.into());
        }
        let api = Api::new(self.server.clone(), &call);
        let mut response = match call.head.method {
            Method::POST => {
                let upload = upload::receive(&mut call, MESSAGE_BYTES_MAX).await?;
                upload::admit_json(context, &call.principal.account(), &upload.bytes)?;
                self.post_boxed(api, call.head, upload.bytes).await?
            }
            _ => self.manage_session(api, &call.head, call.admitted)?,
        };
        let no_store = HeaderValue::from_static("no-store, no-transform");
        response.headers_mut().insert(CACHE_CONTROL, no_store);
        Ok(response.into())
    }

    /// A future is compiled in each crate that polls it. The box keeps all of rmcp in this one.
    fn post_boxed(
        &self,
        api: Api,
        head: Parts,
        body: Bytes,
    ) -> BoxFuture<Result<Response<Body>, Fault>> {
        let endpoint = self.clone();
        Box::pin(async move { endpoint.post(api, head, body).await })
    }

    async fn post(&self, api: Api, head: Parts, body: Bytes) -> Result<Response<Body>, Fault> {
        let body = body.slice_ref(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body));
        let envelope = serde_json::from_slice::<Envelope>(&body).ok();
        let body = match &envelope {
            Some(envelope) if envelope.method == "tools/call" => {
                auth::json::tag_long_numbers(&body).into_owned().into()
            }
            _ => body,
        };
        let (context, request) = (&self.server.context, Request::from_parts(head, body));
        let mut handler = Handler {
            api,
            subscriptions: None,
            cancellations: None,
            accepted: SubscriptionFilter::new(),
            is_denied: Arc::default(),
        };
        match envelope {
            Some(it) if it.method == "initialize" => self.initialize(handler, request).await,
            Some(it) if it.method == "subscriptions/listen" => listen(handler, request, it).await,
            _ => {
                if let Some(id) = session_id(request.headers()) {
                    let session = self.sessions.get(id, &handler.api.principal)?;
                    handler.subscriptions = Some(session.subscriptions.clone());
                    handler.cancellations = Some(session.cancellations.clone());
                    if envelope.is_none()
                        && let Some(id) = cancelled_request(request.body())
                    {
                        // This fails if no call is running.
                        let _ = session.cancellations.send(id);
                    }
                }
                let is_anonymous = handler.api.principal.credential().is_none();
                let is_denied = handler.is_denied.clone();
                let account = handler.api.principal.account();
                let response = dispatch(handler, request).await;
                // Hosts start their sign-in only after status 401.
                let can_sign_in = is_anonymous && oauth::issuer(context).is_some();
                if can_sign_in && is_denied.load(Ordering::Relaxed) {
                    return Err(Code::Unauthorized.into());
                }
                // `busy` would make the client repeat a write that was already committed.
                match envelope.is_some_and(|it| it.is_write()) {
                    true => Ok(response),
                    false => context.reserve(account, response).await,
                }
            }
        }
    }

    async fn initialize(
        &self,
        handler: Handler,
        request: Request<Bytes>,
    ) -> Result<Response<Body>, Fault> {
        // A session holds memory, so it is refused whenever a stream would be.
        drop(self.server.context.admit_stream(handler.api.address)?);
        let api = handler.api.clone();
        let mut response = dispatch(handler, request).await;
        if response.status() == StatusCode::OK {
            let id = HeaderValue::try_from(self.sessions.create(&api).await?);
            let headers = response.headers_mut();
            headers.insert(SESSION_ID, id.map_err(|_| Code::Internal)?);
            headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, SESSION_ID.into());
        }
        Ok(response)
    }

    /// Opens a session's stream, or ends the session.
    fn manage_session(
        &self,
        api: Api,
        head: &Parts,
        admitted: Option<Admitted>,
    ) -> Result<Response<Body>, Fault> {
        let Some(id) = session_id(&head.headers).filter(|_| head.method != Method::HEAD) else {
            let detail = "this is an MCP endpoint; without a session, it accepts only POST";
            let fault = Fault::detailed(Code::MethodNotAllowed, detail);
            return Err(fault.header(ALLOW, HeaderValue::from_static("POST")));
        };
        let session = self.sessions.get(id, &api.principal)?;
        let Some(admitted) = admitted else {
            self.sessions.remove(id);
            return Ok(answer::bare(StatusCode::NO_CONTENT, HeaderMap::new()));
        };
        let mut response = Response::new(answer::arriving(session.open_stream(api)));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
        headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
        Ok(hold(&self.server.context, response, admitted))
    }
}

/// Opens the watches first, because rmcp acknowledges the request before it calls the handler.
///
/// The acknowledgement omits the URIs that are invalid or not permitted. It cannot give a reason,
/// so the request fails if it would be left with nothing to listen to.
async fn listen(
    mut handler: Handler,
    request: Request<Bytes>,
    envelope: Envelope,
) -> Result<Response<Body>, Fault> {
    let (api, mut filter) = (&handler.api, envelope.params.notifications);
    let (context, subscriptions) = (api.server.context.clone(), Arc::<Subscriptions>::default());
    let admitted = context.admit_stream(api.address)?;
    let (uris, mut refusal) = (filter.resource_subscriptions.take(), None);
    let max = context.limits.streams.watches_per_socket;
    for (index, uri) in uris.into_iter().flatten().enumerate() {
        if index == max {
            api.server.metrics.refusals.inc();
            let detail = format!("{max} resources per request (`limits.web.watches_per_socket`)");
            return Err(Fault::detailed(Code::SubscriptionLimit, detail));
        }
        match subscriptions.add_resource(api, &uri).await {
            Ok(()) => filter
                .resource_subscriptions
                .get_or_insert_default()
                .push(uri),
            Err(fault) if fault.is_temporary() => return Err(fault),
            Err(fault) => refusal = refusal.or_else(|| Some(resource_error(fault, &uri))),
        }
    }
    let has_list = [filter.resources_list_changed, filter.tools_list_changed].contains(&Some(true));
    if let Some(error) = refusal.filter(|_| !has_list && !subscriptions.has_resources()) {
        return Ok(error_response(envelope.id, error));
    }
    if filter.resources_list_changed == Some(true) {
        subscriptions.add_resource_list(api).await;
    }
    if filter.tools_list_changed == Some(true) {
        subscriptions.add_tool_list(api);
    }
    (handler.subscriptions, handler.accepted) = (Some(subscriptions), filter);
    Ok(hold(&context, dispatch(handler, request).await, admitted))
}

/// Passes a request to rmcp. The router and [`Endpoint::serve`] have checked its host and origin.
async fn dispatch(handler: Handler, request: Request<Bytes>) -> Response<Body> {
    let config = StreamableHttpServerConfig::default()
        .disable_allowed_hosts()
        .with_json_response(true)
        .with_legacy_session_mode(false)
        .with_max_request_body_bytes(MESSAGE_BYTES_MAX)
        .with_sse_keep_alive(Some(handler.api.server.context.limits.streams.heartbeat));
    let sessions = Arc::new(NeverSessionManager::default());
    let service = StreamableHttpService::new(move || Ok(handler.clone()), sessions, config);
    let response = Box::pin(service.handle(request.map(Full::new))).await;
    response.map(|body| body.map_err(|never| match never {}).boxed_unsync())
}

/// Counts `response` as a stream until it ends, so that a drain waits for it.
fn hold(context: &Context, response: Response<Body>, mut admitted: Admitted) -> Response<Body> {
    admitted.begin();
    response.map(|body| answer::keeping(body, (admitted, context.held.token())))
}

fn error_response(id: RequestId, mut error: ErrorData) -> Response<Body> {
    // Since 2026-07-28, an unknown resource has no code of its own.
    error.code = rmcp::model::ErrorCode::INVALID_PARAMS;
    answer::json(
        StatusCode::OK,
        &ServerJsonRpcMessage::error(error, Some(id)),
    )
}

/// The request that `message` cancels. Revisions without sessions close the connection instead.
fn cancelled_request(message: &[u8]) -> Option<RequestId> {
    let message: Value = serde_json::from_slice(message).ok()?;
    let id = RequestId::deserialize(&message["params"]["requestId"]).ok();
    id.filter(|_| message["method"] == "notifications/cancelled")
}

/// Revisions without sessions ignore the header.
fn session_id(headers: &HeaderMap) -> Option<&str> {
    let text = |name| Some(headers.get(name)?.to_str().unwrap_or_default());
    let version = text(HeaderName::from_static("mcp-protocol-version"));
    let has_sessions = version.is_none_or(|it| it < ProtocolVersion::NO_INITIALIZE.as_str());
    text(SESSION_ID).filter(|_| has_sessions)
}
