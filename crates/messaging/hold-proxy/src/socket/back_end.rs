//! The back end of one held socket, and what it is told of its client.

use bytes::Bytes;
use holds::socket::Question;
use http_body_util::Full;
use hyper::header::{
    ACCEPT_ENCODING, CONNECTION, CONTENT_LENGTH, HOST, HeaderMap, HeaderValue,
    SEC_WEBSOCKET_EXTENSIONS, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use hyper::{Method, Request, Response, Uri};
use proxy::{Along, AnswerBody, Failure};

use crate::state::HoldProxy;
use crate::trust;
use crate::upstream::Asked;

/// Where messages of M0's held sockets go. No client can ask for it.
const MESSAGES: &str = "/ws/message";

/// The back end of one held socket.
#[derive(Debug)]
pub(super) struct BackEnd {
    /// What it is asked for.
    uri: Uri,
    /// What its client asked for, which says where it is.
    along: Along,
    /// What the client sent with its handshake, but for what is about that connection alone.
    headers: HeaderMap,
    client: proxy::Client,
}

impl BackEnd {
    pub(super) fn m0(asked: &Asked) -> Self {
        Self::new(asked, Uri::from_static(MESSAGES))
    }

    pub(super) fn over_http(asked: &Asked) -> Self {
        Self::new(asked, asked.uri.clone())
    }

    fn new(asked: &Asked, uri: Uri) -> Self {
        let mut headers = asked.headers.clone();
        for name in [
            CONNECTION,
            CONTENT_LENGTH,
            SEC_WEBSOCKET_EXTENSIONS,
            SEC_WEBSOCKET_KEY,
            SEC_WEBSOCKET_VERSION,
            UPGRADE,
        ] {
            headers.remove(name);
        }
        let authority = asked.uri.authority();
        let host = authority.and_then(|it| HeaderValue::from_str(it.as_str()).ok());
        headers.extend(host.map(|host| (HOST, host)));
        Self {
            uri,
            along: Along(asked.uri.clone()),
            headers,
            client: asked.client,
        }
    }

    /// What its client asked for.
    pub(super) fn path(&self) -> &str {
        self.along.0.path()
    }

    /// Asks it. Dropping the future closes the connection to it.
    pub(super) fn ask(
        &self,
        state: &HoldProxy,
        question: Question,
    ) -> impl Future<Output = Result<Response<AnswerBody>, Failure>> + Send + use<> {
        let proxy = state.front.proxy.clone();
        let mut headers = self.headers.clone();
        trust::vouch(&state.front, &mut headers, state.context.now());
        headers.extend(question.headers);
        headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        headers.insert(CONTENT_LENGTH, HeaderValue::from(question.body.len()));
        let mut request = Request::new(Full::<Bytes>::new(question.body));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.uri.clone();
        *request.headers_mut() = headers;
        request.extensions_mut().insert(self.along.clone());
        let client = self.client;
        async move {
            let forwarded = proxy.forward(request, &client).await?;
            Ok(forwarded.response)
        }
    }
}
