//! A document client for code that runs inside the server. This module is internal.
//!
//! The MCP tools use it to run [`mailbox`](crate::mailbox) with their caller's permissions. It
//! opens no connection, and does not support [`Client::watch`].

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use hyper::Response;
use hyper::http::request::Builder;
use wire::DocumentScope;

use super::documents::DocumentApi;
use crate::{Client, Refusal, ServerAddress};

/// The result of a trait's asynchronous method.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The server as one caller sees it.
pub trait Server: Send + Sync {
    /// Returns the response that the HTTP API would send, also if that is an error.
    fn call(&self, request: Builder, body: Bytes) -> BoxFuture<'_, Response<Bytes>>;

    /// Starts a watch, which reports every change after this returns.
    fn watch(&self, scope: DocumentScope) -> BoxFuture<'_, Result<Box<dyn Watch>, Refusal>>;
}

/// Reports that documents may have changed.
pub trait Watch: Send {
    /// Returns true after a change or a gap, and false if the caller must stop waiting.
    /// Cancel-safe.
    fn changed(&mut self) -> BoxFuture<'_, Result<bool, Refusal>>;
}

/// Returns a client whose requests `server` handles.
pub fn client(server: Arc<dyn Server>) -> Client {
    // The address only appears in messages.
    Client::builder(ServerAddress::new("embedded", 0)).over_http(DocumentApi::Embedded(server))
}
