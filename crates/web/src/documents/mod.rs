//! Documents over HTTP: read, list, search, publish, append, archive.
//!
//! The handlers parse requests and render responses. The logic is in [`documents::Service`].

mod condition;
mod error;
mod json;
pub(crate) mod links;
mod listing;
mod lookup;
pub(crate) mod moving;
mod read;
pub(crate) mod search;
mod tags;
mod write;

use documents::Action;
use source::{Code, Fault};
use tidings_http::route::{Content, Parameter, Reply, Shape};
use wire::{PathError, Target, limits};

use crate::app::{Call, Route};

pub(crate) use error::fault;
use error::handle;
pub(crate) use read::read_attachment;
pub(crate) use write::render_written;

/// Where a document's path stands in the table.
const TEMPLATE: &str = "/v1/documents/{path*}";
const PATH: Parameter = Parameter::path(
    "path",
    "Document path. Slashes may be percent-encoded. A trailing slash denotes a directory.",
);
const EXPECT: Parameter = Parameter::query(
    "expect",
    Shape::Integer(0, None),
    "Write only if the document is at this version; 0 means that it must not exist.",
);
const IF_MATCH: Parameter = Parameter::header(
    "If-Match",
    "Proceed only if the body has this ETag, which is its content hash in quotes.",
);
const IF_NONE_MATCH: Parameter = Parameter::header(
    "If-None-Match",
    "`*`: write only if the document does not exist. An ETag: proceed only if it does not match.",
);
const KEY: Parameter = Parameter::header(
    "Idempotency-Key",
    "Unique key for this write. A retry within 24 hours returns the original response.",
)
.shaped(crate::idempotency_key::KEY_SHAPE);
const TAG: Parameter = Parameter::query(
    "tag",
    Shape::List,
    "A tag for the version. Send other metadata in `Tidings-Meta-KEY` headers, percent-encoded.",
);
const TITLE: Parameter = Parameter::query("title", Shape::Text, "The title of the version.");
const WITH_TAG: Parameter = Parameter::query("tag", Shape::List, "Only documents with this tag.");
const WITH_TYPE: Parameter = Parameter::query("type", Shape::Text, "Only documents of this type.");
const FILTER: Parameter = Parameter::query(
    "filter",
    Shape::Text,
    "Comma-separated metadata conditions, such as `modified-after=2026-11-01`.",
);
const BELOW: Parameter =
    Parameter::query("in", Shape::Matching("^/"), "Only below this directory.");
const LIMIT: Parameter = Parameter::query(
    "limit",
    Shape::Integer(1, Some(limits::LOOKUP_ROWS_MAX as u64)),
    "Maximum number of matches.",
);
const SEARCH_ERRORS: &[Code] = &[
    Code::DocumentsDisabled,
    Code::NotFound,
    Code::NotPermitted,
    Code::StoreUnavailable,
];

const WRITTEN_FIELDS: &[&str] = &["ETag", "Tidings-Version", "Tidings-Cursor"];
const WRITTEN: &[Content] = &[Content::of::<json::Written>()];
const CREATED: Reply = Reply {
    status: 201,
    about: "A version was created, stored durably and published to subscribers.",
    content: WRITTEN,
    headers: WRITTEN_FIELDS,
};
const UNCHANGED: Reply = Reply {
    status: 200,
    about: "The document is in the requested state; no version was created.",
    content: WRITTEN,
    headers: WRITTEN_FIELDS,
};
const WRITE_ERRORS: &[Code] = &[
    Code::Archived,
    Code::BadDocument,
    Code::BadIdempotencyKey,
    Code::Collision,
    Code::ConditionFailed,
    Code::DocumentsDisabled,
    Code::Encoded,
    Code::IdempotencyKeyInProgress,
    Code::IdempotencyKeyReused,
    Code::NoTokens,
    Code::NotFound,
    Code::NotPermitted,
    Code::OutcomeUnknown,
    Code::ReadOnly,
    Code::SlowBody,
    Code::StorageFull,
    Code::StoreUnavailable,
    Code::TooLarge,
    Code::Unready,
];

pub(crate) const ROUTES: &[Route] = &[
    Route {
        template: TEMPLATE,
        id: "readDocument",
        summary: "Read a document, its history or a directory",
        about: "Returns the stored body unchanged. A trailing slash lists a directory, and \
                `?versions` returns the document's history.",
        parameters: &[
            PATH,
            IF_MATCH,
            IF_NONE_MATCH,
            Parameter::query("version", Shape::Integer(1, None), "Read this version."),
            Parameter::query("versions", Shape::Flag, "List versions, newest first."),
            Parameter::query("cursor", Shape::Text, "`next` from the previous page."),
            Parameter::query(
                "page_size",
                Shape::Integer(1, Some(limits::PAGE_ENTRIES_MAX as u64)),
                "Maximum number of entries.",
            ),
            Parameter::query("archived", Shape::Flag, "Include archived documents."),
            Parameter::query("attachments", Shape::Flag, "Include images and PDFs."),
        ],
        answers: &[
            Reply {
                status: 200,
                about: "The document body, directory listing or version history.",
                content: &[
                    Content::text("text/markdown"),
                    Content::of::<json::Reading>(),
                    Content::text("image/*"),
                    Content::text("application/pdf"),
                ],
                headers: &[
                    "ETag",
                    "Tidings-Version",
                    "Tidings-Current-Version",
                    "Tidings-Cursor",
                    "Tidings-Modified",
                ],
            },
            Reply {
                status: 304,
                about: "The document matches If-None-Match.",
                content: &[],
                headers: WRITTEN_FIELDS,
            },
        ],
        errors: &[
            Code::Archived,
            Code::ConditionFailed,
            Code::DocumentsDisabled,
            Code::NotFound,
            Code::NotPermitted,
            Code::StoreUnavailable,
        ],
        handler: |call| Box::pin(handle(call, read::read)),
        ..Route::BLANK
    },
    Route {
        method: hyper::Method::PUT,
        template: TEMPLATE,
        id: "publishDocument",
        summary: "Publish a version",
        about: "The body is the complete document in UTF-8 Markdown, or the bytes of an image or \
                PDF if the path has such an extension. The response is sent once the \
                version is durable and published to subscribers.",
        parameters: &[PATH, EXPECT, IF_MATCH, IF_NONE_MATCH, KEY, TAG, TITLE],
        body: Some(Content::text("text/markdown")),
        answers: &[CREATED, UNCHANGED],
        errors: WRITE_ERRORS,
        handler: |call| Box::pin(handle(call, |call| write::write(call, Action::Publish))),
        ..Route::BLANK
    },
    Route {
        method: hyper::Method::POST,
        template: TEMPLATE,
        id: "changeDocument",
        summary: "Append to a document, or unarchive it",
        about: "Use either `?append` with a body or `?unarchive` without one. Without a \
                precondition, the body is appended to the current version.",
        parameters: &[
            PATH,
            Parameter::query("append", Shape::Flag, "Append the body."),
            Parameter::query("unarchive", Shape::Flag, "Restore an archived document."),
            EXPECT,
            IF_MATCH,
            IF_NONE_MATCH,
            KEY,
            TAG,
            TITLE,
        ],
        body: Some(Content::text("text/markdown")),
        answers: &[CREATED, UNCHANGED],
        errors: WRITE_ERRORS,
        handler: |call| Box::pin(handle(call, write::change)),
        ..Route::BLANK
    },
    Route {
        method: hyper::Method::DELETE,
        template: TEMPLATE,
        id: "archiveDocument",
        summary: "Archive a document",
        about: "Its versions are retained and remain readable by number.",
        parameters: &[PATH, EXPECT, IF_MATCH, IF_NONE_MATCH, KEY],
        answers: &[UNCHANGED],
        errors: WRITE_ERRORS,
        handler: |call| Box::pin(handle(call, |call| write::write(call, Action::Archive))),
        ..Route::BLANK
    },
    Route {
        template: "/v1/lookup",
        id: "lookupDocuments",
        summary: "Search documents by tag and title",
        about: "Terms match regardless of case, accents and Unicode form. Documents that the \
                caller cannot read are omitted.",
        parameters: &[
            Parameter::query(
                "q",
                Shape::Text,
                "Search terms. The default, `*`, matches all.",
            ),
            WITH_TAG,
            WITH_TYPE,
            FILTER,
            BELOW,
            LIMIT,
        ],
        answers: &[Reply {
            status: 200,
            about: "The matches, best first.",
            content: &[Content::of::<json::Matches>()],
            headers: &["Tidings-Cursor"],
        }],
        errors: SEARCH_ERRORS,
        handler: |call| Box::pin(handle(call, lookup::lookup)),
        ..Route::BLANK
    },
];

/// The document or directory that the call's path names.
pub(crate) fn target(call: &Call) -> Result<Target, Fault> {
    parse_target(call.param("path"))
}

fn parse_target(text: &str) -> Result<Target, Fault> {
    let target = Target::parse(text.as_bytes()).map_err(|fault| match fault {
        PathError::Parent => Fault::new(Code::NotFound),
        fault => Fault::detailed(Code::BadPath, fault.to_string()),
    })?;
    let is_long = |name: &str| name.len() > limits::NAME_LEN_MAX;
    if target.path.segments().any(is_long) {
        let detail = format!("path segment exceeds {} bytes", limits::NAME_LEN_MAX);
        return Err(Fault::detailed(Code::BadPath, detail));
    }
    Ok(target)
}
