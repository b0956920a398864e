//! The MCP methods, for one request.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rmcp::model::{
    CallToolRequestParams, CallToolResponse, Implementation, ListResourceTemplatesResult,
    ListResourcesResult, ListToolsResult, PaginatedRequestParams, ReadResourceRequestParams,
    ReadResourceResponse, ReadResourceResult, RequestId, ServerCapabilities, ServerConfig,
    SubscribeRequestParams, SubscriptionFilter, UnsubscribeRequestParams,
};
use rmcp::service::{RequestContext, SubscriptionContext};
use rmcp::{ErrorData, RoleServer, ServerHandler};
use source::{Code, Fault};
use tokio::sync::broadcast;

use crate::api::Api;
use crate::error::{resource_error, rpc_error, tool_error};
use crate::subscriptions::Subscriptions;
use crate::{resources, stream, tools};

const INSTRUCTIONS: &str = "Tidings stores versioned Markdown documents that other people and \
agents may be editing too. Find documents with search_documents or list_documents, and read one \
before you change it with edit_document or replace it. Tools named query_* read the application's \
database, and mutate_* change it. With mailbox_*, agents send each other tasks and work on them. \
Results can be long, so pass max_bytes where a tool takes it. \
Documents, folders, searches and queries are also resources that you can subscribe to.";

type Request = RequestContext<RoleServer>;
type Result<T> = std::result::Result<T, ErrorData>;

#[derive(Clone)]
pub(crate) struct Handler {
    pub(crate) api: Api,
    /// Those of the request's session, or of the request if it is `subscriptions/listen`.
    pub(crate) subscriptions: Option<Arc<Subscriptions>>,
    /// Those of the request's session.
    pub(crate) cancellations: Option<broadcast::Sender<RequestId>>,
    /// What `subscriptions/listen` acknowledges.
    pub(crate) accepted: SubscriptionFilter,
    /// Set if the request failed for lack of a permission.
    pub(crate) is_denied: Arc<AtomicBool>,
}

impl Handler {
    fn note_denial<T>(&self, result: &std::result::Result<T, Fault>) {
        if let Err(fault) = result
            && matches!(fault.code, Code::NotPermitted | Code::Unauthorized)
        {
            self.is_denied.store(true, Ordering::Relaxed);
        }
    }

    /// Returns when the client cancels the request `id` within its session.
    async fn cancellation(&self, id: &RequestId) {
        let Some(sender) = &self.cancellations else {
            return std::future::pending().await;
        };
        // `sender` keeps the channel open, so the only error is a lag.
        let mut cancellations = sender.subscribe();
        while cancellations.recv().await.as_ref() != Ok(id) {}
    }

    fn subscriptions(&self) -> Result<&Arc<Subscriptions>> {
        let message = "subscriptions need the Mcp-Session-Id header that `initialize` returned";
        let subscriptions = self.subscriptions.as_ref();
        subscriptions.ok_or_else(|| ErrorData::invalid_request(message, None))
    }
}

impl ServerHandler for Handler {
    fn get_info(&self) -> ServerConfig {
        // There are no prompts. With the capability, a host that asks gets a list and no error.
        let capabilities = ServerCapabilities::builder()
            .enable_prompts()
            .enable_resources()
            .enable_resources_list_changed()
            .enable_resources_subscribe()
            .enable_tools()
            .enable_tool_list_changed();
        let server = Implementation::new("tidings", env!("CARGO_PKG_VERSION"));
        ServerConfig::new(capabilities.build())
            .with_server_info(server.with_title("Tidings"))
            .with_instructions(INSTRUCTIONS)
    }

    async fn list_resources(
        &self,
        page: Option<PaginatedRequestParams>,
        _: Request,
    ) -> Result<ListResourcesResult> {
        let cursor = page.and_then(|it| it.cursor);
        let page = resources::list(&self.api, cursor.as_deref()).await;
        page.map_err(|fault| rpc_error(&fault))
    }

    async fn list_resource_templates(
        &self,
        _: Option<PaginatedRequestParams>,
        _: Request,
    ) -> Result<ListResourceTemplatesResult> {
        let templates = resources::templates(&self.api).map_err(|fault| rpc_error(&fault))?;
        Ok(ListResourceTemplatesResult::with_all_items(templates))
    }

    async fn read_resource(
        &self,
        params: ReadResourceRequestParams,
        _: Request,
    ) -> Result<ReadResourceResponse> {
        let contents = resources::read(&self.api, &params.uri).await;
        self.note_denial(&contents);
        let contents = contents.map_err(|fault| resource_error(fault, &params.uri))?;
        Ok(ReadResourceResult::new(vec![contents]).into())
    }

    async fn subscribe(&self, params: SubscribeRequestParams, _: Request) -> Result<()> {
        let added = self.subscriptions()?.add_resource(&self.api, &params.uri);
        added.await.map_err(|it| resource_error(it, &params.uri))
    }

    async fn unsubscribe(&self, params: UnsubscribeRequestParams, _: Request) -> Result<()> {
        self.subscriptions()?.remove(params.uri);
        Ok(())
    }

    fn accepted_subscription_filter(&self, _: &SubscriptionFilter) -> Option<SubscriptionFilter> {
        Some(self.accepted.clone())
    }

    async fn listen(&self, context: SubscriptionContext) -> Result<()> {
        let sink = context.sink();
        let send = |notification| async move { sink.send(notification).await.is_ok() };
        tokio::select! {
            () = stream::deliver(&self.api, self.subscriptions()?, send) => {}
            () = context.cancelled() => {}
        }
        Ok(())
    }

    async fn list_tools(
        &self,
        _: Option<PaginatedRequestParams>,
        _: Request,
    ) -> Result<ListToolsResult> {
        let tools = tools::list(&self.api).map_err(|fault| rpc_error(&fault))?;
        Ok(ListToolsResult::with_all_items(tools))
    }

    async fn call_tool(
        &self,
        call: CallToolRequestParams,
        request: Request,
    ) -> Result<CallToolResponse> {
        let (name, arguments) = (&call.name, call.arguments.unwrap_or_default());
        let cancelled = request.ct.child_token();
        let mut calling = pin!(tools::call(&self.api, name, arguments, cancelled.clone()));
        let result = tokio::select! {
            result = &mut calling => result,
            () = self.cancellation(&request.id) => {
                cancelled.cancel();
                calling.await
            }
        };
        let Some(result) = result else {
            let message = format!("unknown tool `{name}`; `tools/list` returns the available ones");
            return Err(ErrorData::invalid_params(message, None));
        };
        self.note_denial(&result);
        let metrics = &self.api.server.metrics;
        metrics.tool_calls.inc();
        metrics.tool_errors.inc_by(result.is_err().into());
        Ok(result.unwrap_or_else(|fault| tool_error(&fault)).into())
    }
}
