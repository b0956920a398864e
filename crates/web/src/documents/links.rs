//! The links of a document, and where a wiki name leads.

use auth::Operation;
use schemars::JsonSchema;
use serde::Serialize;
use source::{Code, Fault, RETRY_SOON};
use tidings_http::answer::Answer;
use tidings_http::blocking;
use tidings_http::route::{Content, Parameter, Reply, Shape};
use wire::{Cursor, DocPath};

use super::listing::at;
use super::{SEARCH_ERRORS, fault, parse_target};
use crate::app::{Call, Route};
use crate::schema;

pub(crate) const ROUTES: &[Route] = &[Route {
    template: "/v1/links",
    id: "documentLinks",
    summary: "List a document's links in both directions",
    about: "Selects the document by `path`, or by the wiki name in `name`. Documents that the \
            caller cannot read are treated as missing.",
    parameters: &[
        Parameter::query(
            "path",
            Shape::Matching("^/"),
            "The document. With `name`, the document that contains that link.",
        ),
        Parameter::query("name", Shape::Text, "A wiki link, such as `Tea#Brewing`."),
    ],
    answers: &[Reply {
        status: 200,
        about: "The document and its links, sorted by path.",
        content: &[Content::of::<DocumentLinks>()],
        headers: &["Tidings-Cursor"],
    }],
    errors: SEARCH_ERRORS,
    handler: |call| Box::pin(super::handle(call, links)),
    ..Route::BLANK
}];

#[derive(Serialize, JsonSchema)]
struct DocumentLinks {
    backlinks: Vec<Neighbour>,
    /// False if a list was cut off, or if `indexing` is true.
    complete: bool,
    #[schemars(with = "schema::Cursor")]
    cursor: Cursor,
    /// What follows the `#` in `name`.
    heading: Option<String>,
    /// True if the index has not reached `cursor` yet. Repeat the request in a moment.
    indexing: bool,
    outgoing: Vec<Neighbour>,
    path: String,
}

#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
struct Neighbour {
    path: String,
    title: String,
}

async fn links(call: Call) -> Result<Answer, Fault> {
    let source = parse_target(call.query.one("path")?.unwrap_or("/"))?.path;
    let name = call.query.one("name")?.unwrap_or_default().to_owned();
    if name.is_empty() {
        let service = &call.app.documents;
        service
            .authorize(&call.principal.caller, Operation::Read, &source)
            .map_err(fault)?;
    }
    let account = call.principal.account();
    let turn = call.turn().await?;
    let context = call.context.clone();
    let listing = blocking::run("list the links of a document", move || {
        let _turn = turn;
        let app = &call.app;
        app.documents.refresh().map_err(fault)?;
        let cursor = app.documents.feed().head();
        let links = app.library.links(&call.principal.caller, &source, &name);
        let Some(links) = links.map_err(fault)? else {
            let detail = "the link index is being built";
            return Err(Fault::detailed(Code::Busy, detail).retry_after(RETRY_SOON));
        };
        let body = DocumentLinks {
            backlinks: neighbours(links.backlinks),
            complete: !links.is_cut_off && !links.is_indexing,
            cursor,
            heading: links.heading,
            indexing: links.is_indexing,
            outgoing: neighbours(links.outgoing),
            path: links.path.as_str().to_owned(),
        };
        Ok(at(&body.cursor, &body))
    });
    Ok(context.reserve(account, listing.await??).await?.into())
}

fn neighbours(documents: Vec<(DocPath, String)>) -> Vec<Neighbour> {
    let neighbour = |(path, title): (DocPath, String)| Neighbour {
        path: path.as_str().to_owned(),
        title,
    };
    documents.into_iter().map(neighbour).collect()
}
