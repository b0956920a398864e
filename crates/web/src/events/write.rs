//! Appends, trims, deletes and compaction.

use std::sync::Arc;

use events::limits::APPEND_BYTES_MAX;
use events::output::{AggregateVersion, Committed};
use events::{Action, Append, Command, IdempotencyKey, input};
use hyper::StatusCode;
use hyper::header::HeaderValue;
use schemars::JsonSchema;
use serde::Serialize;
use source::{Code, Fault};
use tidings_http::answer::{self, Answer};
use tidings_http::blocking;
use tidings_http::upload::{self, Upload};

use super::{event_log, key, version};
use crate::app::{App, Call};
use crate::idempotency_key::{self, REPLAYED};

/// A larger body takes about a millisecond to parse, and is parsed off the runtime.
const INLINE_PARSE_BYTES_MAX: usize = 256 << 10;

#[derive(Serialize, JsonSchema)]
pub(super) struct Appended {
    #[serde(flatten)]
    aggregate: AggregateVersion,
    /// True if this is the result of an earlier request with the same idempotency key.
    replayed: bool,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct AppendedAtomically {
    /// One for each entry that has events, in order.
    appends: Vec<AppendedBatch>,
    /// A position that includes them all.
    #[schemars(with = "String")]
    cursor: wire::Cursor,
    /// True if this is the result of an earlier request with the same idempotency key.
    replayed: bool,
}

#[derive(Serialize, JsonSchema)]
struct AppendedBatch {
    name: String,
    #[serde(flatten)]
    aggregate: AggregateVersion,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Compacted {
    freed_bytes: u64,
}

pub(super) async fn append_or_trim(mut call: Call) -> Result<Answer, Fault> {
    // The body is read first, so that a rejection leaves the connection usable.
    let upload = upload::receive(&mut call, APPEND_BYTES_MAX).await?;
    let (key, expect) = (key(&call)?, version(&call, "expect")?);
    let mut former_key = None;
    let command = match version(&call, "trim")? {
        Some(keep_from) if upload.bytes.is_empty() => Command::Trim {
            key,
            expect,
            keep_from,
        },
        Some(_) => {
            return Err(Fault::detailed(
                Code::BadBody,
                "a trim has no body; append first",
            ));
        }
        None => {
            let events = parse(&upload, input::events).await?;
            let keys = Keys::read(&call)?;
            former_key = keys.former;
            Command::Append {
                appends: vec![Append {
                    key,
                    expect,
                    events,
                }],
                idempotency: keys.own,
            }
        }
    };
    drop(upload.bytes);
    let app = authorize(call, &command)?;
    respond_with_version(execute(&app, command, former_key).await?)
}

pub(super) async fn append_atomically(mut call: Call) -> Result<Answer, Fault> {
    let upload = upload::receive(&mut call, APPEND_BYTES_MAX).await?;
    let appends = parse(&upload, input::appends).await?;
    let keys = Keys::read(&call)?;
    let batches = appends.iter().filter(|it| !it.events.is_empty());
    let names: Vec<String> = batches.map(|it| it.key.to_string()).collect();
    let command = Command::Append {
        appends,
        idempotency: keys.own,
    };
    drop(upload.bytes);
    let app = authorize(call, &command)?;
    let Committed {
        versions,
        cursor,
        is_replayed,
    } = execute(&app, command, keys.former).await?;
    let appends = names
        .into_iter()
        .zip(versions)
        .map(|(name, aggregate)| AppendedBatch { name, aggregate });
    let body = AppendedAtomically {
        appends: appends.collect(),
        cursor,
        replayed: is_replayed,
    };
    Ok(respond(&body, is_replayed))
}

pub(super) async fn delete(call: Call) -> Result<Answer, Fault> {
    let (recreate, continues) = (call.query.flag("recreate")?, call.query.flag("continue")?);
    if continues && !recreate && call.query.one("recreate")?.is_some() {
        return Err(Fault::detailed(
            Code::BadParameter,
            "`continue` contradicts `recreate=false`",
        ));
    }
    let command = Command::Delete {
        key: key(&call)?,
        expect: version(&call, "expect")?,
        recreate: recreate || continues,
        continues,
    };
    let app = authorize(call, &command)?;
    respond_with_version(execute(&app, command, None).await?)
}

pub(super) async fn compact(call: Call) -> Result<Answer, Fault> {
    let log = event_log(&call)?.clone();
    log.policies().check(
        Action::Delete,
        [None; 3],
        &call.principal,
        &call.context.access(),
    )?;
    let _turn = call.turn().await?;
    let freed_bytes = blocking::run("compact", move || log.compact()).await??;
    Ok(respond(&Compacted { freed_bytes }, false))
}

async fn parse<T: Send + 'static>(
    upload: &Upload,
    parse: fn(&[u8]) -> Result<T, Fault>,
) -> Result<T, Fault> {
    if upload.bytes.len() <= INLINE_PARSE_BYTES_MAX {
        return parse(&upload.bytes);
    }
    let bytes = upload.bytes.clone();
    blocking::run("parse events", move || parse(&bytes)).await?
}

/// A request's idempotency key, under its owner and under its former owner.
#[derive(Default)]
struct Keys {
    own: Option<IdempotencyKey>,
    former: Option<IdempotencyKey>,
}

impl Keys {
    fn read(call: &Call) -> Result<Self, Fault> {
        let Some(key) = idempotency_key::read(call)? else {
            return Ok(Self::default());
        };
        let under = |owner: &str| IdempotencyKey::new(owner, &key.text);
        Ok(Self {
            own: Some(under(&key.owner)),
            former: key.former_owner.as_deref().map(under),
        })
    }
}

/// Also frees the request. After the commit, its memory would be cold, and often another thread's.
fn authorize(call: Call, command: &Command) -> Result<Arc<App>, Fault> {
    let policies = event_log(&call)?.policies();
    policies.check_command(command, &call.principal, &call.context.access())?;
    Ok(call.app)
}

async fn execute(
    app: &App,
    command: Command,
    former_key: Option<IdempotencyKey>,
) -> Result<Committed, Fault> {
    let log = app.events.as_ref().ok_or(Code::Internal)?;
    let earlier = match (&command, former_key) {
        (Command::Append { appends, .. }, Some(key)) => log.find_append(appends, key).await?,
        _ => None,
    };
    let committed = match earlier {
        Some(committed) => committed,
        None => log.execute(command).await?,
    };
    if committed.is_replayed {
        app.context.metrics.replayed.inc();
    }
    Ok(committed)
}

fn respond_with_version(mut committed: Committed) -> Result<Answer, Fault> {
    let (aggregate, replayed) = (
        committed.versions.pop().ok_or(Code::Internal)?,
        committed.is_replayed,
    );
    Ok(respond(
        &Appended {
            aggregate,
            replayed,
        },
        replayed,
    ))
}

fn respond(body: &impl Serialize, is_replayed: bool) -> Answer {
    let mut response = answer::json(StatusCode::OK, body);
    if is_replayed {
        response
            .headers_mut()
            .insert(REPLAYED, HeaderValue::from_static("true"));
    }
    response.into()
}
