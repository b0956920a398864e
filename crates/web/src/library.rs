//! The routes of the library, which renders its pages in the `library` crate.
//!
//! None of them writes: the editor saves through `PUT /v1/documents`.

use std::sync::Arc;

use auth::Operation;
use bytes::Bytes;
use documents::Which;
use hyper::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, ETAG, HeaderValue, IF_NONE_MATCH};
use hyper::{Method, Response, StatusCode};
use library::limits::MERGE_LINES_MAX;
use library::{Part, Request, View};
use source::{Code, Fault};
use tidings_http::answer::{self, Answer, Body};
use tidings_http::route::{Content, Parameter, Reply, Shape};
use tidings_http::{blocking, upload};
use wire::attachment::is_attachment;
use wire::limits::BODY_LEN_MAX;
use wire::{ContentHash, DocPath};

use crate::app::{Call, Route};
use crate::documents::{fault, read_attachment, target};

const HTML: &str = "text/html; charset=utf-8";

/// Scripts and styles come only from this server, and never from the page itself.
const POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' https: data: \
     blob:; connect-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
);

/// A page depends on its caller, who may be identified by a cookie.
const PRIVATE: HeaderValue = HeaderValue::from_static("private, no-cache");

const TEMPLATE: &str = "/library/{path*}";
const PATH: Parameter = Parameter::path("path", "The path of a document or directory.");
const VERSION: Shape = Shape::Integer(1, None);
const BASE: Parameter = Parameter::query(
    "base",
    Shape::Integer(0, None),
    "The version that the editor's draft started from; 0 for a new document.",
);
const NOT_MODIFIED: Reply = Reply {
    status: 304,
    about: "The content matches If-None-Match.",
    content: &[],
    headers: &["ETag"],
};

/// The library explains its own errors in a page. Those of the router are JSON.
const PAGE_OR_ERROR: &[Content] = &[
    Content::text("text/html"),
    Content::of::<source::ErrorBody<'_>>(),
];

const fn error_page(status: u16, about: &'static str) -> Reply {
    Reply {
        status,
        about,
        content: PAGE_OR_ERROR,
        headers: &[],
    }
}

pub(crate) const ROUTES: &[Route] = &[
    Route {
        template: TEMPLATE,
        id: "libraryPage",
        summary: "View a document, attachment or directory in the library",
        about: "For browsers. The markup is not a stable interface.",
        parameters: &[
            PATH,
            Parameter::query("q", Shape::Text, "Show this search in place of the tree."),
            Parameter::query("version", VERSION, "Show this version."),
            Parameter::query("diff", VERSION, "Show what this version changed."),
            Parameter::query("history", Shape::Flag, "List the versions."),
            Parameter::query("before", VERSION, "With `history`, only earlier versions."),
            Parameter::query("graph", Shape::Flag, "Draw the linked documents."),
            Parameter::query("edit", Shape::Flag, "Show the editor."),
            BASE,
            Parameter::query("after", Shape::Text, "List the entries after this name."),
            Parameter::query("open", Shape::List, "A directory to expand in the tree."),
            Parameter::query(
                "part",
                Shape::Matching("^(main|sidebar)$"),
                "Return only this pane.",
            ),
        ],
        // Sites add tracking parameters to the links that people share.
        open_query: true,
        answers: &[
            Reply {
                status: 200,
                about: "An HTML page, or an attachment.",
                content: &[
                    Content::text("text/html"),
                    Content::text("image/*"),
                    Content::text("application/pdf"),
                ],
                headers: &["ETag"],
            },
            NOT_MODIFIED,
            error_page(401, "A valid token is required."),
            error_page(403, "The token cannot read the path."),
            error_page(404, "There is no such document."),
            error_page(410, "The document is archived."),
            error_page(503, "The store is unavailable, or the server is busy."),
        ],
        handler: |call| Box::pin(page(call)),
        ..Route::BLANK
    },
    Route {
        method: Method::POST,
        template: TEMPLATE,
        id: "libraryDraft",
        summary: "Preview or merge a draft",
        about: "Renders the body as HTML. With `base` and `version`, returns it merged with the \
                changes between those versions. Requires publish permission, but stores nothing.",
        parameters: &[
            PATH,
            BASE,
            Parameter::query("version", VERSION, "The version to merge."),
        ],
        body: Some(Content::text("text/markdown")),
        answers: &[Reply {
            status: 200,
            about: "The preview or the merged draft.",
            content: &[Content::text("text/html"), Content::text("text/markdown")],
            headers: &[],
        }],
        errors: &[
            Code::DocumentsDisabled,
            Code::Encoded,
            Code::NoTokens,
            Code::NotFound,
            Code::NotPermitted,
            Code::ReadOnly,
            Code::SlowBody,
            Code::StoreUnavailable,
            Code::TooLarge,
        ],
        handler: |call| Box::pin(draft(call)),
        ..Route::BLANK
    },
    Route {
        template: "/assets/{file}",
        id: "libraryAsset",
        summary: "Get a script or style sheet of the library",
        parameters: &[Parameter::path("file", "A name such as `library.js`.")],
        answers: &[
            Reply {
                status: 200,
                about: "The file.",
                content: &[
                    Content::text("text/css"),
                    Content::text("text/javascript"),
                    Content::text("image/svg+xml"),
                ],
                headers: &["ETag"],
            },
            NOT_MODIFIED,
        ],
        errors: &[Code::NotFound],
        handler: |call| {
            Box::pin(async move {
                let (kind, text) = library::asset(call.param("file")).ok_or(Code::NotFound)?;
                Ok(asset(&call, kind, text))
            })
        },
        ..Route::BLANK
    },
];

async fn page(call: Call) -> Result<Answer, Fault> {
    let request = request(&call)?;
    let call = Arc::new(call);
    if let Some(which) = attachment_version(&request) {
        match read_attachment(call.clone(), request.target.path.clone(), which).await {
            // A page explains these, or shows a folder that has such a name.
            Err(fault) if fault.code.is_denial() || fault.code == Code::Archived => {}
            result => return result,
        }
    }
    let account = call.principal.account();
    let (turn, context) = (call.turn().await?, call.context.clone());
    let rendering = blocking::run("render a library page", move || {
        let _turn = turn;
        let page = call.app.library.page(&request);
        let status = StatusCode::from_u16(page.status).unwrap_or(StatusCode::OK);
        let html = Bytes::from(page.html);
        conditional(&call, respond(status, HTML, html.clone()), &html)
    });
    Ok(context.reserve(account, rendering.await?).await?.into())
}

/// Returns the version to serve if the request is for the bytes of an attachment.
fn attachment_version(request: &Request) -> Option<Which> {
    let target = &request.target;
    if request.part != Part::Page || target.trailing_slash || !is_attachment(target.path.name()) {
        return None;
    }
    Some(match request.view {
        View::Version(version) => Which::Version(version),
        _ => Which::Current,
    })
}

fn request(call: &Call) -> Result<Request, Fault> {
    let query = &call.query;
    let version = |name| query.number(name, 1..=u64::MAX);
    let (base, before) = (query.number("base", 0..=u64::MAX)?, version("before")?);
    let views = [
        query.flag("edit")?.then_some(View::Edit { base }),
        query.flag("history")?.then_some(View::History { before }),
        query.flag("graph")?.then_some(View::Graph),
        version("diff")?.map(View::Diff),
        version("version")?.map(View::Version),
    ];
    let part = match query.one("part")? {
        None => Part::Page,
        Some("main") => Part::Main,
        Some("sidebar") => Part::Sidebar,
        Some(_) => {
            let detail = "`part` must be `main` or `sidebar`";
            return Err(Fault::detailed(Code::BadParameter, detail));
        }
    };
    Ok(Request {
        caller: call.principal.caller.clone(),
        base_url: call.base_url(),
        target: target(call)?,
        view: views.into_iter().flatten().next().unwrap_or(View::Read),
        part,
        after: query.one("after")?.map(str::to_owned),
        search: query.one("q")?.unwrap_or_default().trim().to_owned(),
        open: query.all("open").flat_map(DocPath::parse).collect(),
    })
}

async fn draft(mut call: Call) -> Result<Answer, Fault> {
    let (request, service) = (request(&call)?, &call.app.documents);
    let permission = service.authorize(&request.caller, Operation::Publish, &request.target.path);
    permission.map_err(fault)?;
    let base = call.query.number("base", 0..=u64::MAX)?;
    let upload = upload::receive(&mut call, BODY_LEN_MAX).await?;
    let account = call.principal.account();
    let (turn, context) = (call.turn().await?, call.context.clone());
    let rendering = blocking::run("preview or merge a draft", move || {
        let (_turn, upload, library) = (turn, upload, &call.app.library);
        let (kind, text) = match (base, request.view) {
            (Some(base), View::Version(version)) => {
                let merged = library.merge(&request, &upload.bytes, base, version);
                let detail = format!("a text has over {MERGE_LINES_MAX} lines; merge it by hand");
                let too_large = || Fault::detailed(Code::TooLarge, detail);
                let merged = merged.map_err(fault)?.ok_or_else(too_large)?;
                ("text/markdown; charset=utf-8", merged)
            }
            _ => (HTML, library.preview(&request, &upload.bytes)),
        };
        Ok::<_, Fault>(respond(StatusCode::OK, kind, text))
    });
    Ok(context.reserve(account, rendering.await??).await?.into())
}

/// Responds with an embedded file.
pub(crate) fn asset(call: &Call, kind: &'static str, text: &'static str) -> Answer {
    conditional(call, respond(StatusCode::OK, kind, text), text).into()
}

/// Responds with a page that uses only this server's scripts and style sheets.
pub(crate) fn html(page: String) -> Answer {
    respond(StatusCode::OK, HTML, page).into()
}

fn respond(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Response<Body> {
    let mut response = answer::typed(status, HeaderValue::from_static(kind), body);
    let headers = response.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, POLICY);
    headers.insert(CACHE_CONTROL, PRIVATE);
    response
}

/// Adds the ETag of `body` to a successful response, and omits the body if the client has it.
fn conditional(
    call: &Call,
    mut response: Response<Body>,
    body: impl AsRef<[u8]>,
) -> Response<Body> {
    let etag = format!("\"{}\"", ContentHash::of(body.as_ref()));
    if let (StatusCode::OK, Ok(value)) = (response.status(), HeaderValue::try_from(&etag)) {
        response.headers_mut().insert(ETAG, value);
        let cached = call.headers().get(IF_NONE_MATCH);
        if cached.is_some_and(|it| it.to_str().is_ok_and(|tags| tags.contains(&etag))) {
            return answer::bare(StatusCode::NOT_MODIFIED, response.into_parts().0.headers);
        }
    }
    response
}
