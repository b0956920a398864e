//! Runs mutations: SQL in one transaction, or an HTTP action in the application.

pub(crate) mod claims;
mod declaration;
pub(crate) mod full;
pub(crate) mod outbox;
mod publish;
mod receipt;
mod topic;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use auth::Claims;
use channels::{ChannelSource, Payload};
use database::{Dialect, Error, Mutations, Render, Row, Session, Statement, Write, Written};
use matcher::{key_parts, write_row};
use quota::Account;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use source::{Access, BoxFuture, Code, Fault, RETRY_SOON};
use sql::Params;
use tokio::time::timeout;

pub(crate) use self::declaration::Mutation;
use crate::fault;
use crate::mutations::outbox::Claim;
use crate::mutations::publish::{Events, needs_log, publish};
use crate::mutations::receipt::Fingerprint;
use crate::mutations::topic::Publication;
use crate::schema::Schema;
use crate::service::Rows;
use crate::shared::Shared;

/// How long a server that dies during an action blocks its key. An action times out before this.
const ACTION_LOCK: Duration = Duration::from_secs(60);

/// Posts a JSON body to the application, and returns its JSON response, if any.
pub trait Action:
    FnOnce(http::Uri, String) -> BoxFuture<Result<Option<Box<RawValue>>, Fault>>
{
}

impl<F: FnOnce(http::Uri, String) -> BoxFuture<Result<Option<Box<RawValue>>, Fault>>> Action for F {}

/// One call of a mutation.
#[derive(Debug)]
pub struct MutationRequest {
    /// The mutation.
    pub name: String,
    /// Its parameters.
    pub params: Params,
    /// The caller.
    pub claims: Arc<Claims>,
    /// Whose turns it takes.
    pub account: Account,
    /// The current grants.
    pub access: Access,
    /// The idempotency key, qualified by the caller's subject.
    pub key: Option<String>,
    /// The key as releases up to `448cdbb` qualified it, if that differs.
    pub former_key: Option<String>,
    /// Where its events are published.
    pub channels: Option<ChannelSource>,
}

/// The response to a mutation.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Mutated {
    /// A live query includes the write once it reaches this position. Null if the change stream
    /// is not running.
    pub cursor: Option<String>,
    /// The database's transaction ID. Null for an action that does not return one.
    pub txid: Option<u64>,
    /// The changed records, by entity.
    #[serde(default)]
    pub records: BTreeMap<String, Vec<KeyedRow>>,
    /// True if `records` is empty because the rows exceeded `limits.queries.result_bytes`. The
    /// write has committed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub records_omitted: bool,
    /// The JSON response of an action.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<Box<RawValue>>,
    /// True if an earlier request with the same key made the write.
    #[serde(skip)]
    pub is_repeated: bool,
}

/// A row and its key.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct KeyedRow {
    /// The values that identify the row.
    pub key: Vec<String>,
    /// The row is at least as new as this position.
    #[serde(default)]
    pub version: u64,
    /// The columns, or null for a deleted record.
    pub row: Option<Box<RawValue>>,
}

impl Rows {
    /// Fails if no parameters would let the caller run the mutation `name`.
    pub fn check_mutation(
        &self,
        name: &str,
        claims: &Claims,
        access: &Access,
    ) -> Result<(), Fault> {
        find(&self.0.stream()?.schema, name, claims, access).map(drop)
    }

    /// Authorises and runs a mutation. Dropping the future may lose its events.
    pub async fn mutate(
        &self,
        request: MutationRequest,
        action: impl Action,
    ) -> Result<Mutated, Fault> {
        // The schema may have changed during a sleep, but only a permitted caller ends one.
        self.check_mutation(&request.name, &request.claims, &request.access)?;
        let _awake = self.0.sleep.wake().await?;
        self.run_mutation(request, action).await
    }

    async fn run_mutation(
        &self,
        request: MutationRequest,
        action: impl Action,
    ) -> Result<Mutated, Fault> {
        let schema = self.0.stream()?.schema.clone();
        let mutation = find(&schema, &request.name, &request.claims, &request.access)?;
        let Checked {
            bound,
            body,
            events,
            fingerprint,
        } = match check(&mutation, &request) {
            Ok(checked) => checked,
            Err(fault) => return self.replay_or_refuse(&mutation, &request, fault).await,
        };
        let key = fingerprint.find_key(&request, &*self.0.database).await;
        let key = key.map_err(|error| failed(&self.0, &request.name, &mutation, &error))?;
        let is_tracked = request
            .channels
            .iter()
            .any(|channels| needs_log(channels, &events));
        let data = mutation.action.is_none().then_some(&*body);
        let claim = is_tracked.then(|| self.0.outbox.claim(&events, key.as_deref(), data));
        let call = Call {
            shared: &self.0,
            name: &request.name,
            account: &request.account,
            mutation: &mutation,
            bound,
            key: key.map(|key| (key, fingerprint.request.clone())),
            fingerprint: &fingerprint,
            outbox: claim.as_ref().map(Claim::entry),
        };
        let written = match mutation.action.clone() {
            Some(url) => call.run_action(action(url, body)).await,
            None => call.run_sql(schema).await,
        };
        let outcome = written.and_then(|written| response_of(written, &request, &fingerprint));
        let (response, is_repeated) = match outcome {
            Ok(outcome) => outcome,
            Err(fault) => {
                // After any other error, the write may have been made.
                if let Some(claim) = claim.filter(|_| !fault.is_temporary()) {
                    claim.finish();
                }
                return Err(fault);
            }
        };
        self.0.metrics.mutations.inc_by((!is_repeated).into());
        if let Some(channels) = request.channels.as_ref().filter(|_| !events.is_empty()) {
            let repeated_after = is_repeated.then(|| fingerprint.age_of_events(&response));
            publish(channels, events, claim, repeated_after, &self.0.quota).await;
        }
        self.respond(&response, is_repeated).await
    }

    /// Fails with `fault`, unless `request` is the retry of a write that an earlier deployment has
    /// made. Its caller would otherwise take that write as failed, and might enter it again.
    async fn replay_or_refuse(
        &self,
        mutation: &Mutation,
        request: &MutationRequest,
        fault: Fault,
    ) -> Result<Mutated, Fault> {
        if fault.code != Code::BadParameter {
            return Err(fault);
        }
        let found = receipt::find_resent(request, &*self.0.database).await;
        let found = found.map_err(|error| failed(&self.0, &request.name, mutation, &error))?;
        let response = found.ok_or(fault)?.response;
        receipt::check_caller(request, None, &response)?;
        self.respond(&response, true).await
    }

    /// Adds a cursor to the stored `response`.
    async fn respond(&self, response: &str, is_repeated: bool) -> Result<Mutated, Fault> {
        let mut mutated: Mutated = serde_json::from_str(response).map_err(|_| Code::Internal)?;
        mutated.is_repeated = is_repeated;
        let seq = self.0.sync().await.ok();
        let stream = self.0.stream()?;
        let cursor = seq.map(|seq| format!("{}:{seq}", stream.database));
        Ok(Mutated { cursor, ..mutated })
    }
}

/// The stored response, and whether an earlier request has made the write.
fn response_of(
    written: Written,
    request: &MutationRequest,
    fingerprint: &Fingerprint,
) -> Result<(String, bool), Fault> {
    match written {
        Written::Applied(response) => Ok((response, false)),
        Written::Repeated(first) if fingerprint.matches(request, &first) => {
            receipt::check_caller(request, Some(fingerprint), &first.response)?;
            Ok((first.response, true))
        }
        Written::Repeated(_) => Err(Code::IdempotencyKeyReused.into()),
        Written::Denied => Err(Code::NotPermitted.into()),
        Written::NoRows(index) => {
            let number = index + 1;
            let detail = format!("statement {number} changed no row, so nothing was written");
            Err(Fault::detailed(Code::MutationRejected, detail))
        }
    }
}

struct Call<'a> {
    shared: &'a Shared,
    name: &'a str,
    account: &'a Account,
    mutation: &'a Arc<Mutation>,
    bound: Vec<Row>,
    /// The idempotency key and the digest of the request.
    key: Option<(String, String)>,
    fingerprint: &'a Fingerprint,
    /// The ID and payload of its entry in the outbox.
    outbox: Option<(String, String)>,
}

impl Call<'_> {
    async fn run_sql(&self, schema: Arc<Schema>) -> Result<Written, Fault> {
        let (plan, mutation, head) = (
            &self.mutation.plan,
            self.mutation.clone(),
            self.shared.head.clone(),
        );
        let fingerprint = self.fingerprint.clone();
        let render = move |results: Option<Vec<Vec<Row>>>, txid| {
            let records_omitted = results.is_none();
            let records = records(
                &schema,
                &mutation,
                results.unwrap_or_default(),
                head.load(Ordering::Acquire) + 1,
            );
            fingerprint.encode(&Mutated {
                txid: Some(txid),
                records,
                records_omitted,
                ..Mutated::default()
            })
        };
        let write = Write {
            key: self.key.clone(),
            session: plan.inputs.session(&self.bound),
            guard: self.guard(),
            statements: plan
                .steps
                .iter()
                .map(|it| plan.inputs.statement(&it.template, &self.bound))
                .collect(),
            required: self.mutation.required_statements(),
            outbox: self.outbox.clone(),
            render: Box::new(render),
        };
        let turn = self.shared.writes.acquire(self.account.clone());
        let turn = timeout(self.shared.limits.request_timeout, turn).await;
        let _turn = turn.map_err(|_| self.shared.refuse())?;
        let written = self.mutations()?.write(write).await;
        if matches!(written, Ok(Written::Applied(_))) {
            self.shared.full.clear();
        }
        written.map_err(|error| self.failed(&error))
    }

    fn mutations(&self) -> Result<&dyn Mutations, Fault> {
        let mutations = self.shared.database.mutations();
        mutations.map_err(|error| self.failed(&error))
    }

    /// Runs an action, unless one with the same key is running on any server.
    async fn run_action(
        &self,
        action: BoxFuture<Result<Option<Box<RawValue>>, Fault>>,
    ) -> Result<Written, Fault> {
        let Some((key, _)) = &self.key else {
            return self.call_action(action).await;
        };
        let database = self.mutations()?;
        let name = format!("action {key}");
        let busy = || Fault::new(Code::IdempotencyKeyInProgress).retry_after(RETRY_SOON);
        let _running = self
            .shared
            .quota
            .acquire(name.clone(), 1)
            .ok_or_else(busy)?;
        let owner = getrandom::u64().map_err(|_| Code::Internal)?;
        let locked = database.try_lock(&name, owner, ACTION_LOCK).await;
        let is_locked = locked.map_err(|error| self.failed(&error))?;
        let written = match database.receipt(key).await {
            Ok(Some(receipt)) => Ok(Written::Repeated(receipt)),
            Ok(None) if is_locked => self.call_action(action).await,
            Ok(None) => Err(busy()),
            Err(error) => Err(self.failed(&error)),
        };
        if is_locked && let Err(error) = database.unlock(&name, owner).await {
            tracing::warn!(name = self.name, %error, "cannot unlock an idempotency key");
        }
        written
    }

    /// Reads the guard of an action. It shares the connections of queries, whose callers leave
    /// settings there.
    async fn passes(&self, guard: Statement) -> Result<bool, Fault> {
        let session = match self.shared.dialect()? {
            Dialect::Postgres => Some(Session {
                may_read_any_setting: true,
                ..Session::default()
            }),
            Dialect::Mysql | Dialect::Sqlite => None,
        };
        let bytes_max = self.shared.limits.database.result_bytes;
        let lane = format!("guard {}", self.name).into();
        let _turn = self.shared.turn(&lane, self.account).await?;
        let read = self
            .shared
            .database
            .read_in(session, vec![guard], bytes_max);
        let snapshot = read.await.map_err(|error| self.failed(&error))?;
        Ok(!snapshot.results.concat().is_empty())
    }

    /// The application's write and our receipt commit separately, so it receives the key too.
    async fn call_action(
        &self,
        action: BoxFuture<Result<Option<Box<RawValue>>, Fault>>,
    ) -> Result<Written, Fault> {
        let failed = |error| self.failed(&error);
        if let Some(guard) = self.guard()
            && !self.passes(guard).await?
        {
            return Ok(Written::Denied);
        }
        if self.outbox.is_some() {
            let write = Write {
                key: None,
                session: None,
                guard: None,
                statements: Vec::new(),
                required: Vec::new(),
                outbox: self.outbox.clone(),
                render: Box::new(|_, _| String::new()),
            };
            self.mutations()?.write(write).await.map_err(failed)?;
        }
        let result = action.await?;
        let reported = result
            .as_ref()
            .and_then(|it| serde_json::from_str(it.get()).ok());
        let response = self.fingerprint.encode(&Mutated {
            result,
            ..reported.unwrap_or_default()
        });
        if self.key.is_some() {
            let stored = response.clone();
            let render: Render = Box::new(move |_, _| stored.clone());
            let write = Write {
                key: self.key.clone(),
                session: None,
                guard: None,
                statements: Vec::new(),
                required: Vec::new(),
                outbox: None,
                render,
            };
            // The action has succeeded, and an error would make the caller repeat it.
            if let Err(error) = self.mutations()?.write(write).await {
                tracing::warn!(name = self.name, %error, "cannot store an idempotency key");
            }
        }
        Ok(Written::Applied(response))
    }

    fn guard(&self) -> Option<Statement> {
        let plan = &self.mutation.plan;
        Some(plan.inputs.statement(plan.guard.as_ref()?, &self.bound))
    }

    fn failed(&self, error: &Error) -> Fault {
        failed(self.shared, self.name, self.mutation, error)
    }
}

fn failed(shared: &Shared, name: &str, mutation: &Mutation, error: &Error) -> Fault {
    shared.locks.suspect(error);
    if let Error::StorageFull(message) = error {
        shared.full.record(message);
    }
    let plan = &mutation.plan;
    let steps = plan.steps.iter().map(|step| &step.template);
    let templates: Vec<_> = plan.guard.iter().chain(steps).collect();
    let fault = fault::failed(error, Code::MutationFailed, name, &plan.inputs, &templates);
    fault::with_limit(fault, error, &shared.limits, false)
}

fn find(
    schema: &Schema,
    name: &str,
    claims: &Claims,
    access: &Access,
) -> Result<Arc<Mutation>, Fault> {
    match schema.mutations.get(name) {
        Some(mutation) if mutation.plan.callers.admits(claims, None) => Ok(mutation.clone()),
        None if schema.is_broken("mutations", name) => Err(Code::MutationFailed.into()),
        None if schema.locked > 0 => Err(fault::unavailable()),
        None if access.grants.is_dev() => Err(fault::undeclared("mutations", name)),
        _ => Err(Code::NotPermitted.into()),
    }
}

/// A request that only the database can still refuse.
struct Checked<'a> {
    bound: Vec<Row>,
    /// The parameters as JSON.
    body: String,
    events: Events<'a>,
    fingerprint: Fingerprint,
}

/// Converts the parameters, applies the caller policy and validates the events.
fn check<'a>(mutation: &'a Mutation, request: &MutationRequest) -> Result<Checked<'a>, Fault> {
    let plan = &mutation.plan;
    let params = mutation.resolve_params(&request.params);
    let params = params.map_err(fault::unbound)?;
    if !plan.callers.admits(&request.claims, Some(&params)) {
        return Err(Code::NotPermitted.into());
    }
    let bound = plan.inputs.bind(&request.claims, &params);
    let bound = bound.map_err(fault::unbound)?;
    let body = auth::json::to_string(&params.clone().into());
    let events = events(mutation, request, &params, &body)?;
    Ok(Checked {
        fingerprint: Fingerprint::new(request, mutation, &params, &bound, &events),
        bound,
        body,
        events,
    })
}

/// Validates the events before the write, so that they cannot be refused afterwards.
fn events<'a>(
    mutation: &'a Mutation,
    request: &MutationRequest,
    params: &Params,
    body: &str,
) -> Result<Events<'a>, Fault> {
    let hub = request.channels.as_ref().map(|channels| &channels.hub);
    let event = |publication: &'a Publication| {
        // A reload replaces the mutations just before the channels.
        if hub.is_some_and(|hub| !hub.declares(&publication.channel, &publication.event)) {
            return Err(fault::unavailable());
        }
        let topic = publication.topic(&request.claims, params, hub)?;
        let data = Payload::parse(body.as_bytes())
            .map_err(|error| Fault::detailed(Code::TooLarge, error.to_string()))?;
        Ok((topic, &*publication.event, data))
    };
    mutation.publish.iter().map(event).collect()
}

fn records(
    schema: &Schema,
    mutation: &Mutation,
    results: Vec<Vec<Row>>,
    version: u64,
) -> BTreeMap<String, Vec<KeyedRow>> {
    let mut records = BTreeMap::<_, Vec<_>>::new();
    for (step, rows) in mutation.plan.steps.iter().zip(results) {
        let Some(returning) = &step.returning else {
            continue;
        };
        let entity = schema.entity(returning.table);
        let key_secret = schema
            .key_secret
            .as_ref()
            .filter(|_| returning.is_key_hidden);
        for row in &rows {
            let (mut json, key) = (Vec::new(), key_parts(&row[returning.columns.len()..]));
            let key = key_secret
                .map(|secret| secret.hide(&entity, &key))
                .unwrap_or(key);
            write_row(&returning.columns, row, &[], &mut json);
            let row = serde_json::from_slice(&json)
                .ok()
                .filter(|_| !returning.is_delete);
            records
                .entry(entity.clone())
                .or_default()
                .push(KeyedRow { key, version, row });
        }
    }
    records
}
