//! Makes a mutation's write: SQL in one transaction, or an HTTP action in the application.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use database::{Dialect, Error, Mutations, Render, Row, Session, Statement, Write, Written};
use matcher::{key_parts, write_row};
use quota::Account;
use rows::schema::mutation::Mutation;
use rows::{KeyedRow, Schema, fault};
use serde_json::value::RawValue;
use source::{BoxFuture, Code, Fault, RETRY_SOON};
use tokio::time::timeout;

use crate::receipt::Fingerprint;
use crate::request::Mutated;
use crate::state::Shared;

/// How long a server that dies during an action blocks its key. An action times out before this.
const ACTION_LOCK: Duration = Duration::from_secs(60);

/// A checked request.
pub(crate) struct Call<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) name: &'a str,
    pub(crate) account: &'a Account,
    pub(crate) mutation: &'a Arc<Mutation>,
    pub(crate) bound: Vec<Row>,
    /// The idempotency key and the digest of the request.
    pub(crate) key: Option<(String, String)>,
    pub(crate) fingerprint: &'a Fingerprint,
    /// The ID and payload of its entry in the outbox.
    pub(crate) outbox: Option<(String, String)>,
}

impl Call<'_> {
    pub(crate) async fn run_sql(&self, schema: Arc<Schema>) -> Result<Written, Fault> {
        let (plan, mutation, core) = (
            &self.mutation.plan,
            self.mutation.clone(),
            self.shared.core.clone(),
        );
        let fingerprint = self.fingerprint.clone();
        let render = move |results: Option<Vec<Vec<Row>>>, txid| {
            let records_omitted = results.is_none();
            let records = records(
                &schema,
                &mutation,
                results.unwrap_or_default(),
                core.head() + 1,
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
        let turn = timeout(self.shared.core.limits().request_timeout, turn).await;
        let _turn = turn.map_err(|_| self.shared.core.refuse())?;
        let written = self.mutations()?.write(write).await;
        if matches!(written, Ok(Written::Applied(_))) {
            self.shared.full.clear();
        }
        written.map_err(|error| self.failed(&error))
    }

    fn mutations(&self) -> Result<&dyn Mutations, Fault> {
        let mutations = self.shared.core.database().mutations();
        mutations.map_err(|error| self.failed(&error))
    }

    /// Runs an action, unless one with the same key is running on any server.
    pub(crate) async fn run_action(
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
        let session = match self.shared.core.dialect()? {
            Dialect::Postgres => Some(Session {
                may_read_any_setting: true,
                ..Session::default()
            }),
            Dialect::Mysql | Dialect::Sqlite => None,
        };
        let bytes_max = self.shared.core.limits().database.result_bytes;
        let lane = format!("guard {}", self.name).into();
        let _turn = self.shared.core.turn(&lane, self.account).await?;
        let read = self
            .shared
            .core
            .database()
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

pub(crate) fn failed(shared: &Shared, name: &str, mutation: &Mutation, error: &Error) -> Fault {
    shared.core.suspect_lock(error);
    if let Error::StorageFull(message) = error {
        shared.full.record(message);
    }
    let plan = &mutation.plan;
    let steps = plan.steps.iter().map(|step| &step.template);
    let templates: Vec<_> = plan.guard.iter().chain(steps).collect();
    let fault = fault::failed(error, Code::MutationFailed, name, &plan.inputs, &templates);
    fault::with_limit(fault, error, shared.core.limits(), false)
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
