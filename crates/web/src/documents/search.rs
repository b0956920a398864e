//! Full-text search.

use library::SearchQuery;
use schemars::JsonSchema;
use serde::Serialize;
use source::{Code, Fault};
use tidings_http::answer::Answer;
use tidings_http::blocking;
use tidings_http::route::{Content, Parameter, Reply, Shape};
use wire::Cursor;

use super::error::directory_fault;
use super::listing::at;
use super::lookup::{ANY, question};
use super::{BELOW, FILTER, LIMIT, SEARCH_ERRORS, WITH_TAG, WITH_TYPE, parse_target};
use crate::app::{Call, Route};
use crate::schema;

const WORDS: Parameter = Parameter::query(
    "q",
    Shape::Text,
    "Words, `prefixes*` and `\"phrases\"`. The default, `*`, matches all documents.",
);

pub(crate) const ROUTES: &[Route] = &[Route {
    template: "/v1/search",
    id: "searchDocuments",
    summary: "Search the text of documents",
    about: "Ranks bodies, headings, titles, tags and aliases. A document must contain every \
            phrase, or without phrases one of the words. Documents that the caller cannot read \
            do not affect the result.",
    parameters: &[WORDS, WITH_TAG, WITH_TYPE, FILTER, BELOW, LIMIT],
    answers: &[Reply {
        status: 200,
        about: "The matches, best first.",
        content: &[Content::of::<SearchResults>()],
        headers: &["Tidings-Cursor"],
    }],
    errors: SEARCH_ERRORS,
    handler: |call| Box::pin(super::handle(call, search)),
    ..Route::BLANK
}];

#[derive(Serialize, JsonSchema)]
struct SearchResults {
    /// False if `limit` cut off further matches, or if `indexing` is true.
    complete: bool,
    #[schemars(with = "schema::Cursor")]
    cursor: Cursor,
    /// True if the index has not reached `cursor` yet. Repeat the search in a moment.
    indexing: bool,
    matches: Vec<Hit>,
    path: String,
}

#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
struct Hit {
    /// Plain text around the best matches. Empty for the query `*`.
    excerpt: String,
    importance: String,
    /// The byte of the body at which the line with the match starts, or in a long line one
    /// shortly before the match. Null for the query `*`.
    offset: Option<usize>,
    path: String,
    /// The headings that enclose the match, such as `Plan#Tasks`.
    section: Option<String>,
    tags: Vec<String>,
    title: String,
    /// The version that `offset` refers to.
    version: Option<u64>,
}

async fn search(call: Call) -> Result<Answer, Fault> {
    let folder = parse_target(call.query.one("in")?.unwrap_or("/"))?.path;
    let query = SearchQuery::parse(call.query.one("q")?.unwrap_or(ANY))
        .map_err(|error| Fault::detailed(Code::BadParameter, format!("`q`: {error}")))?;
    let lookup = question(&call, ANY)?;
    let account = call.principal.account();
    let turn = call.turn().await?;
    let context = call.context.clone();
    let searching = blocking::run("search the text of documents", move || {
        let _turn = turn;
        let app = &call.app;
        app.documents.refresh()?;
        let cursor = app.documents.feed().head();
        let page = app
            .library
            .search(&call.principal.caller, &folder, &query, &lookup)?;
        let hits = page.hits.into_iter().map(|(row, excerpt)| Hit {
            excerpt: excerpt.text(),
            importance: row.importance,
            offset: excerpt.location.as_ref().map(|place| place.offset),
            path: row.path.as_str().to_owned(),
            version: excerpt.location.as_ref().map(|place| place.version),
            section: excerpt.location.and_then(|place| place.section),
            tags: row.tags,
            title: row.title,
        });
        let body = SearchResults {
            complete: !page.is_cut_off && !page.is_indexing,
            cursor,
            indexing: page.is_indexing,
            matches: hits.collect(),
            path: folder.with_slash(),
        };
        Ok(at(&body.cursor, &body))
    });
    Ok(context
        .reserve(account, searching.await?.map_err(directory_fault)?)
        .await?
        .into())
}
