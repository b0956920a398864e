//! The routes of the event log. `docs/protocol/events.md` describes them.

mod read;
mod write;

use events::input::{AtomicAppend, NewEvent};
use events::limits::PAGE_ITEMS_MAX;
use events::output::{AggregatePage, LogStats};
use events::{EventLog, Key};
use hyper::Method;
use source::{Code, Fault};
use tidings_http::route::{Content, Parameter, Reply, Shape};
use wire::events::{ListPage, LogPage};

use crate::app::{Call, Route};

const AGGREGATE: &str = "/v1/events/{org}/{type}/{id}";

const ORG: Parameter = Parameter::path("org", "The org: a number, a UUID or a name.");
const TYPE: Parameter = Parameter::path("type", "The aggregate type.");
const ID: Parameter = Parameter::path("id", "The aggregate id.");
const VERSION: Shape = Shape::Integer(0, None);
const EXPECT: Parameter = Parameter::query(
    "expect",
    VERSION,
    "The version that the aggregate must have. 0 means that it must not exist.",
);
const INCARNATION: Parameter = Parameter::query(
    "incarnation",
    VERSION,
    "The incarnation that the aggregate must have. 0 means that it must not exist.",
);
const IDEMPOTENT: Parameter = Parameter::query(
    "idempotent",
    Shape::Flag,
    "Refuse the request unless it has an `Idempotency-Key`.",
);
const KEY: Parameter = Parameter::header(
    "Idempotency-Key",
    "A retry returns the first result. A key that ends in a colon and a number is read as \
     `CLIENT:SEQUENCE`, unless it is in double quotes.",
)
.shaped(crate::idempotency_key::KEY_SHAPE);
const TYPES: Parameter = Parameter::query("type", Shape::List, "Only events of these types.");
const LIMIT: Parameter = Parameter::query(
    "limit",
    Shape::Integer(1, Some(PAGE_ITEMS_MAX as u64)),
    "Maximum items on the page. The default is 1,000.",
);
const AFTER: Parameter = Parameter::query("after", Shape::Text, "The previous page's `next`.");
const DELETED: Parameter = Parameter::query("deleted", Shape::Flag, "Include deleted aggregates.");

const WRITE_ERRORS: &[Code] = &[
    Code::AggregateDeleted,
    Code::BadBody,
    Code::BadIdempotencyKey,
    Code::BadParameter,
    Code::BusUnavailable,
    Code::Busy,
    Code::IdempotencyKeyReused,
    Code::IdempotencyKeySuperseded,
    Code::LogDamaged,
    Code::MultipleShards,
    Code::NotFound,
    Code::NotPermitted,
    Code::StorageFull,
    Code::TooLarge,
    Code::Unready,
    Code::VersionConflict,
];

const fn ok(about: &'static str, content: &'static [Content]) -> [Reply; 1] {
    [Reply {
        status: 200,
        about,
        content,
        headers: &[],
    }]
}

const LIST: Route = Route {
    about: "The page is a snapshot at its `cursor`: watch from there to follow it.",
    answers: &ok("A page of names.", &[Content::of::<ListPage>()]),
    errors: &[
        Code::BadParameter,
        Code::BusUnavailable,
        Code::LogDamaged,
        Code::NotFound,
        Code::NotPermitted,
        Code::Unready,
    ],
    handler: |call| Box::pin(read::list(call)),
    ..Route::BLANK
};

pub(crate) const ROUTES: &[Route] = &[
    Route {
        method: Method::POST,
        template: AGGREGATE,
        id: "appendEvents",
        summary: "Append events, or trim an aggregate",
        about: "The body is one batch: a JSON array of events, or one event per line. With \
                `trim`, there is no body.",
        parameters: &[
            ORG,
            TYPE,
            ID,
            EXPECT,
            INCARNATION,
            Parameter::query("trim", VERSION, "Drop the versions below this one."),
            IDEMPOTENT,
            KEY,
        ],
        body: Some(Content::of::<Vec<NewEvent<'static>>>()),
        answers: &ok("Synced to disk.", &[Content::of::<write::Appended>()]),
        errors: WRITE_ERRORS,
        handler: |call| Box::pin(write::append_or_trim(call)),
        ..Route::BLANK
    },
    Route {
        template: AGGREGATE,
        id: "readEvents",
        summary: "Read an aggregate",
        about: "Follow `next` until it is absent.",
        parameters: &[
            ORG,
            TYPE,
            ID,
            Parameter::query(
                "from",
                VERSION,
                "The first version. The default is the oldest.",
            ),
            Parameter::query("to", VERSION, "The last version."),
            Parameter::query("backwards", Shape::Flag, "Start at the newest version."),
            TYPES,
            LIMIT,
        ],
        answers: &ok("A page of batches.", &[Content::of::<AggregatePage>()]),
        errors: &[
            Code::AggregateDeleted,
            Code::BadParameter,
            Code::BusUnavailable,
            Code::EventsTrimmed,
            Code::LogDamaged,
            Code::NotFound,
            Code::NotPermitted,
            Code::Unready,
        ],
        handler: |call| Box::pin(read::aggregate(call)),
        ..Route::BLANK
    },
    Route {
        method: Method::DELETE,
        template: AGGREGATE,
        id: "deleteAggregate",
        summary: "Delete an aggregate",
        about: "Without `recreate` or `continue`, its name can never be used again.",
        parameters: &[
            ORG,
            TYPE,
            ID,
            EXPECT,
            INCARNATION,
            Parameter::query("recreate", Shape::Flag, "Let an append create it again."),
            Parameter::query(
                "continue",
                Shape::Flag,
                "The same, continuing its versions.",
            ),
            IDEMPOTENT,
            KEY,
        ],
        answers: &ok("Synced to disk.", &[Content::of::<write::Appended>()]),
        errors: WRITE_ERRORS,
        handler: |call| Box::pin(write::delete(call)),
        ..Route::BLANK
    },
    Route {
        method: Method::POST,
        template: "/v1/events",
        id: "appendAtomically",
        summary: "Append to several aggregates atomically",
        about: "They must be on one shard. An entry can also delete its aggregate. Without \
                `events` or `delete`, it is a guard.",
        parameters: &[KEY],
        body: Some(Content::of::<AtomicAppend>()),
        answers: &ok(
            "Synced to disk.",
            &[Content::of::<write::AppendedAtomically>()],
        ),
        errors: WRITE_ERRORS,
        handler: |call| Box::pin(write::append_atomically(call)),
        ..Route::BLANK
    },
    Route {
        template: "/v1/events",
        id: "listOrgs",
        summary: "List orgs",
        parameters: &[AFTER, DELETED, LIMIT],
        ..LIST
    },
    Route {
        template: "/v1/events/{org}",
        id: "listAggregateTypes",
        summary: "List an org's aggregate types",
        parameters: &[ORG, AFTER, DELETED, LIMIT],
        ..LIST
    },
    Route {
        template: "/v1/events/{org}/{type}",
        id: "listAggregates",
        summary: "List aggregates",
        parameters: &[ORG, TYPE, AFTER, DELETED, LIMIT],
        ..LIST
    },
    Route {
        template: "/v1/event-log",
        id: "readEventLog",
        summary: "Read a shard in commit order",
        about: "Returns writes with their events, and other changes if `op` names them. Writes \
                that were trimmed or deleted since are listed in `omitted`.",
        parameters: &[
            Parameter::query(
                "scope",
                Shape::Text,
                "Such as `events:acme/orders`, or `events:acme/orders;part=0/3` for one of three \
                 workers. The default is all.",
            ),
            Parameter::query(
                "since",
                Shape::Text,
                "Read on from this cursor. The default is the start, or the head if `backwards`.",
            ),
            Parameter::query("backwards", Shape::Flag, "Newest first."),
            Parameter::query(
                "from_time",
                Shape::Text,
                "Only changes committed at or after this RFC 3339 time, or this date in UTC.",
            ),
            Parameter::query(
                "to_time",
                Shape::Text,
                "Only changes committed before this time or date.",
            ),
            Parameter::query(
                "split",
                Shape::Flag,
                "Keep to `limit` even within an atomic append.",
            ),
            TYPES,
            LIMIT,
        ],
        answers: &ok("A page of changes.", &[Content::of::<LogPage>()]),
        errors: &[
            Code::BadParameter,
            Code::BadScope,
            Code::BusUnavailable,
            Code::CursorInvalid,
            Code::LogDamaged,
            Code::MultipleShards,
            Code::NotFound,
            Code::NotPermitted,
            Code::ShardRequired,
            Code::Unready,
        ],
        handler: |call| Box::pin(read::log(call)),
        ..Route::BLANK
    },
    Route {
        template: "/v1/event-log/stats",
        id: "eventLogStats",
        summary: "Get the event log's layout and size",
        about: "Requires permission to read every aggregate.",
        answers: &ok(
            "The statistics of each shard.",
            &[Content::of::<LogStats>()],
        ),
        errors: &[Code::NotFound, Code::NotPermitted],
        handler: |call| Box::pin(async move { read::stats(&call) }),
        ..Route::BLANK
    },
    Route {
        method: Method::POST,
        template: "/v1/event-log/compact",
        id: "compactEventLog",
        summary: "Erase trimmed and deleted events from disk now",
        about: "In a cluster, also from NATS. Requires permission to delete every aggregate.",
        answers: &ok(
            "Compaction has finished.",
            &[Content::of::<write::Compacted>()],
        ),
        errors: &[
            Code::BusUnavailable,
            Code::Busy,
            Code::LogDamaged,
            Code::NotFound,
            Code::NotPermitted,
            Code::StorageFull,
            Code::Unready,
        ],
        handler: |call| Box::pin(write::compact(call)),
        ..Route::BLANK
    },
];

fn event_log(call: &Call) -> Result<&EventLog, Fault> {
    let missing = || Fault::detailed(Code::NotFound, "this server has no event log");
    call.app.events.as_ref().ok_or_else(missing)
}

fn key(call: &Call) -> Result<Key, Fault> {
    Key::new(["org", "type", "id"].map(|name| call.param(name)))
}

fn version(call: &Call, name: &str) -> Result<Option<u64>, Fault> {
    call.query.number(name, 0..=u64::MAX)
}
