//! Authorises a mutation, and takes it through its write, its events and its response.

use std::sync::Arc;

use auth::Claims;
use channels::{ChannelSource, Payload};
use database::{Row, Written};
use prometheus_client::registry::Registry;
use rows::schema::mutation::{Mutation, Publication};
use rows::{Config, Rows, Schema, fault};
use source::{Access, Code, Fault};
use sql::Params;

use crate::call::{Call, failed};
use crate::events::{Events, needs_log};
use crate::outbox::Claim;
use crate::publish::publish;
use crate::receipt::{self, Fingerprint};
use crate::request::{Action, Mutated, MutationRequest};
use crate::state::Shared;

/// Runs the declared mutations of one database.
#[derive(Clone, Debug)]
pub struct Mutator(Arc<Shared>);

impl Mutator {
    /// Writes to the database of `rows`.
    pub fn new(rows: &Rows, registry: &mut Registry) -> Self {
        Self(Shared::new(rows.core(), registry))
    }

    /// Publishes the events of interrupted mutations, once any can have events. Never returns.
    pub async fn recover_events(self, channels: ChannelSource) {
        let publishes = |config: &Config| {
            let mut declared = config.mutations.values();
            !config.live_tables.is_empty() || declared.any(|spec| !spec.publish.is_empty())
        };
        drop(self.0.core.watch_config().wait_for(publishes).await);
        self.0.outbox.run(&self.0.core, &channels).await;
    }

    /// Publishes the events that a backend has just committed. Returns what its log should say.
    pub async fn publish_committed(&self, channels: Option<&ChannelSource>) -> Vec<String> {
        let Some(channels) = channels else {
            return vec!["cannot publish events: no channel is declared".to_owned()];
        };
        let _awake = self.0.core.wake().await;
        let database = self.0.core.database();
        let recovered = self.0.outbox.recover(database, channels).await;
        // Otherwise they could fill the next scan.
        self.0.outbox.clear_finished(database).await;
        recovered.unwrap_or_else(|error| vec![format!("cannot publish events yet: {error}")])
    }

    /// Deletes the finished entries of the outbox. Call it before [`Rows::close`].
    pub async fn close(&self) {
        self.0.outbox.clear_finished(self.0.core.database()).await;
    }

    /// Why the database has lately refused a write, if it was for lack of space.
    pub fn storage_problem(&self) -> Option<String> {
        self.0.full.problem()
    }

    /// Fails if no parameters would let the caller run the mutation `name`.
    pub fn check_mutation(
        &self,
        name: &str,
        claims: &Claims,
        access: &Access,
    ) -> Result<(), Fault> {
        find(&self.0.core.stream()?.schema, name, claims, access).map(drop)
    }

    /// Authorises and runs a mutation. Dropping the future may lose its events.
    pub async fn mutate(
        &self,
        request: MutationRequest,
        action: impl Action,
    ) -> Result<Mutated, Fault> {
        // The schema may have changed during a sleep, but only a permitted caller ends one.
        self.check_mutation(&request.name, &request.claims, &request.access)?;
        let _awake = self.0.core.wake().await?;
        self.run_mutation(request, action).await
    }

    async fn run_mutation(
        &self,
        request: MutationRequest,
        action: impl Action,
    ) -> Result<Mutated, Fault> {
        let schema = self.0.core.stream()?.schema.clone();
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
        let key = fingerprint.find_key(&request, self.0.core.database()).await;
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
        self.0.applied.inc_by((!is_repeated).into());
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
        let found = receipt::find_resent(request, self.0.core.database()).await;
        let found = found.map_err(|error| failed(&self.0, &request.name, mutation, &error))?;
        let response = found.ok_or(fault)?.response;
        receipt::check_caller(request, None, &response)?;
        self.respond(&response, true).await
    }

    /// Adds a cursor to the stored `response`.
    async fn respond(&self, response: &str, is_repeated: bool) -> Result<Mutated, Fault> {
        let mut mutated: Mutated = serde_json::from_str(response).map_err(|_| Code::Internal)?;
        mutated.is_repeated = is_repeated;
        let seq = self.0.core.sync().await.ok();
        let stream = self.0.core.stream()?;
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
