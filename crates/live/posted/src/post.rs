//! Answers a backend's statement with its first rows and a handle.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use auth::Caller;
use bytes::Bytes;
use futures_util::future::OptionFuture;
use jiff::Timestamp;
use matcher::{OutputGuard, write_json};
use mutex::lock;
use rows::config::{interval, one_or_many};
use rows::{Core, QueryResult, Rows, planning, type_name};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};
use source::{Access, Code, Fault, Principal};
use sql::{Form, MovingBounds, ParamClass, QueryPlan, gate_sql};

use crate::connection::Connection;
use crate::form::Filled;
use crate::gate::{self, GateRequest};
use crate::handle::{self, Grant, HANDLE_LEN_MAX, HandleKey};
use crate::statement::Statement;
use crate::{clock, plan};

const TTL_DEFAULT_S: u32 = 3_600;
const TTL_MAX_S: u32 = 86_400;
/// The lifetime of a handle whose statement has a time that moves with the application's clock.
const TTL_MOVING_S: u32 = 60;
const NAME_LEN_MAX: usize = 200;

/// A statement that a backend has authorised for a user.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LiveRequest {
    /// One SELECT, with the placeholders `$1` on Postgres and `?` on SQLite.
    sql: String,
    /// Their values.
    #[serde(default)]
    params: Vec<Json>,
    /// The handle delivers rows only while this has one. Users with different gates share a result.
    gate: Option<GateRequest>,
    /// What the console calls the statement, such as the route that posts it.
    name: Option<String>,
    /// The `claims.sub` of the only user who can subscribe.
    user: Option<StringOrInteger>,
    /// In place of `user`: anyone who has the handle can subscribe.
    #[serde(default)]
    public: bool,
    /// Only callers of this tenant can subscribe. `auth.tenant_claim` names the claim.
    tenant: Option<StringOrInteger>,
    /// The columns that identify a row, by name or by index from 0.
    key: Option<Vec<StringOrInteger>>,
    /// How long the handle lasts: an hour by default, and at most a day. With a parameter such as
    /// a week ago or today's date, it is at most a minute, unless `fixed_time` is true.
    ttl_s: Option<u32>,
    /// How often the result is read without a write, such as `1m`. It allows the clock in the SQL.
    #[serde(default, deserialize_with = "interval")]
    #[schemars(with = "Option<String>")]
    refresh: Option<Duration>,
    /// True if the times among the parameters are meant to stay fixed, also with `refresh`.
    fixed_time: Option<bool>,
    /// The state of the application's connection. Postgres requires it; `{}` stands for ours.
    connection: Option<Connection>,
    /// Postgres: the schemas in which to find tables. One schema can be a string.
    #[serde(default, deserialize_with = "one_or_many")]
    schema: Option<Vec<String>>,
    /// Postgres: the role to read as, under row-level security.
    role: Option<String>,
    /// What that role's policies find in `request.jwt.claims`. By default, `sub` is `user`.
    claims: Option<Map<String, Json>>,
}

#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(
    untagged,
    expecting = "`user`, `tenant` and the elements of `key` must be strings or integers"
)]
enum StringOrInteger {
    String(String),
    Integer(i64),
}

/// What a response has besides a snapshot of the rows.
#[derive(Debug, Serialize, JsonSchema)]
pub struct LiveHandle {
    /// Watch `live:HANDLE` to keep the rows up to date.
    handle: String,
    /// The same for all handles of one result, user and tenant.
    id: String,
    /// When the handle expires, in RFC 3339.
    expires_at: String,
    /// The same, in seconds from now.
    ttl_s: u32,
    /// The columns of a row, in the statement's order.
    columns: Vec<LiveColumn>,
    /// The name of the database or its file, for the backend to compare with its own.
    database: String,
    /// In Postgres, the time zone in which the statement is evaluated.
    time_zone: Option<String>,
    /// Messages for the backend's log.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct LiveColumn {
    name: String,
    r#type: String,
    /// In Postgres, its base type or element type, such as `int4`.
    db_type: Option<String>,
    nullable: bool,
}

impl LiveColumn {
    fn all(plan: &QueryPlan) -> Vec<Self> {
        let mut db_types = plan.column_types.iter().cloned();
        let columns = plan.columns.iter().map(|column| Self {
            name: column.name.clone(),
            r#type: type_name(column.kind),
            db_type: db_types.next(),
            nullable: column.is_nullable,
        });
        columns.collect()
    }
}

impl LiveHandle {
    /// Encodes one object with the handle and the current rows.
    pub fn to_json(&self, result: &QueryResult) -> Bytes {
        let mut json = Vec::new();
        write_json(self, &mut json);
        json.pop();
        json.push(b',');
        json.extend_from_slice(&result.to_json()[1..]);
        json.into()
    }
}

/// Answers the statements that backends post. It is the source of `live:` scopes.
#[derive(Clone, Debug)]
pub struct PostedQueries {
    pub(crate) rows: Rows,
    /// What is known of the times in the statements.
    moving_bounds: Arc<Mutex<MovingBounds>>,
}

impl PostedQueries {
    /// Serves them from the database of `rows`.
    pub fn new(rows: Rows) -> Self {
        Self {
            rows,
            moving_bounds: Arc::default(),
        }
    }

    pub(crate) const fn core(&self) -> &Arc<Core> {
        self.rows.core()
    }

    /// Fails unless `caller` can post statements.
    pub fn authorize_post(&self, caller: &Caller, access: &Access) -> Result<(), Fault> {
        if !access.grants.allows_sql(caller, access.now) {
            let is_known = access.grants.knows(caller, access.now);
            let code = if is_known {
                Code::NotPermitted
            } else {
                Code::Unauthorized
            };
            return Err(Fault::detailed(
                code,
                "posting SQL needs a token from `tidings token add --sql`",
            ));
        }
        self.core().check_serves_rows()?;
        handle::secrets(&self.core().config()).map(drop)
    }

    /// Returns a handle, and a result that includes every earlier commit. Cancel-safe.
    pub async fn post(
        &self,
        request: LiveRequest,
        principal: &Principal,
        access: &Access,
    ) -> Result<(LiveHandle, QueryResult), Fault> {
        let caller = &principal.caller;
        self.authorize_post(caller, access)?;
        request
            .validate()
            .map_err(|detail| Fault::detailed(Code::BadBody, detail))?;
        let mut ttl_s = request.ttl_s.unwrap_or(TTL_DEFAULT_S);
        let is_fixed = request.fixed_time == Some(true);
        let issuer = caller.token_hash().filter(|_| !access.grants.is_dev());
        // Rounded up, so that it lasts for at least `ttl_s`.
        let expires = |ttl_s: u32| access.now.as_second() + 1 + i64::from(ttl_s);
        let issuer = issuer.map(|hash| hash.hex());
        let secret = handle::secrets(&self.core().config())?.swap_remove(0);
        let key = HandleKey::new(&secret);
        let plan = |request| self.plan_request(request, expires(ttl_s), issuer.clone(), access.now);
        let gate = request.to_gate(self.core())?.map(plan);
        let gate = OptionFuture::from(gate).await.transpose();
        let gate = gate.map_err(|fault| fault.within("gate"))?;
        let (statement, mut grant, filled, mut warnings) =
            plan(request).await.map_err(suggest_live_endpoint)?;
        let mut id_parts = id_parts(&filled.params, &grant);
        let is_moving =
            |filled| clock::has_moving_time(&mut lock(&self.moving_bounds), filled, access.now);
        if !is_fixed && (is_moving(&filled) || gate.iter().any(|gate| is_moving(&gate.2))) {
            ttl_s = ttl_s.min(TTL_MOVING_S);
            grant.expires = expires(ttl_s);
        }
        if let Some((statement, own, filled, own_warnings)) = &gate {
            gate::require(self.core(), filled, own, principal.account()).await?;
            grant.gate = Some(seal(&key, statement, own, filled)?);
            id_parts.push(json!([filled.planned.query.name, filled.params]).to_string());
            warnings.extend_from_slice(own_warnings);
        }
        let handle = seal(&key, &statement, &grant, &filled)?;
        let output = self.read(statement, &filled, &grant, principal).await?;
        let query = output.query();
        let handle = LiveHandle {
            handle,
            id: secret.digests().digest(&query.name, &id_parts),
            expires_at: Timestamp::from_second(grant.expires)
                .unwrap_or(Timestamp::MAX)
                .to_string(),
            ttl_s,
            columns: LiveColumn::all(&query.plan),
            database: self.core().database().name().to_owned(),
            time_zone: self.core().database().time_zone(),
            warnings,
        };
        Ok((handle, output.into()))
    }

    /// Returns the result, once it includes every earlier commit.
    async fn read(
        &self,
        statement: Statement,
        filled: &Filled,
        grant: &Grant,
        principal: &Principal,
    ) -> Result<OutputGuard, Fault> {
        let acquired = filled.acquire(self.core(), grant, principal.account())?;
        match self.core().current(acquired).await {
            // If a literal is invalid, or a migration has outdated the plan, this gives the reason.
            Err(fault) if fault.code == Code::QueryFailed => {
                let is_too_long = Form::is_too_long(&statement.sql, self.core().dialect()?);
                let own = (!is_too_long).then(|| statement.into());
                let own = own.unwrap_or_else(|| filled.planned.statement.clone());
                plan::planned(self.core(), own).await?;
                Err(fault)
            }
            outcome => outcome,
        }
    }

    /// Returns the request's statement, what its handle grants, its plan, and any warnings.
    async fn plan_request(
        &self,
        mut request: LiveRequest,
        expires: i64,
        issuer: Option<String>,
        now: Timestamp,
    ) -> Result<(Statement, Grant, Filled, Vec<String>), Fault> {
        let has_own_claims = request.claims.is_some();
        let is_fixed = request.fixed_time;
        if request.connection.is_none() {
            Connection::check_omitted(self.core().dialect()?)?;
        }
        // An empty one stands for our own.
        let connection = request
            .connection
            .take_if(|stated| *stated != Connection::default());
        let mut state = None;
        if let Some(connection) = &connection {
            state = connection.shared_state(&*connection.catalog(self.core()).await?)?;
            if !has_own_claims && (request.role.is_none() || request.role == connection.role) {
                request.claims = connection.claims()?;
            }
        }
        let (mut statement, mut grant) = request.split(expires, issuer);
        statement.connection = state;
        let (filled, warnings) = clock::planned(
            self.core(),
            &mut statement,
            &mut grant.params,
            is_fixed,
            now,
        )
        .await?;
        let planned = &filled.planned;
        // Otherwise a backend that forgot the role would take every row for the user's.
        if has_own_claims && !planned.query.plan.inputs.has_caller_session() {
            let detail = "`claims` are for row-level security, and need a `role`";
            return Err(Fault::detailed(Code::BadBody, detail));
        }
        grant.tables = planning::resolution(&planned.query);
        if let Some(connection) = &connection {
            connection.check_reproducible(&planned.query, &statement.sql, &grant.params)?;
            if planned.statement.connection.is_some() {
                grant.settings = Some(connection.caller_settings(&planned.query, has_own_claims)?);
            }
        }
        Ok((statement, grant, filled, warnings))
    }
}

/// Seals the author's statement, which can get a plan of its own if its form fails later. If that
/// is too long, seals its form, whose lists are compressed.
fn seal(
    key: &HandleKey,
    statement: &Statement,
    grant: &Grant,
    filled: &Filled,
) -> Result<String, Fault> {
    let mut handle = key.seal(statement, grant);
    if handle.len() > HANDLE_LEN_MAX {
        let grant = Grant {
            params: filled.params.clone(),
            ..grant.clone()
        };
        handle = key.seal(&filled.planned.statement, &grant);
    }
    if handle.len() > HANDLE_LEN_MAX {
        let detail = format!(
            "the handle would have {} characters, and the limit is {HANDLE_LEN_MAX}; it contains \
             the statement's values, so shorten them, or replace a long list with a join",
            handle.len()
        );
        return Err(Fault::detailed(Code::TooLarge, detail));
    }
    Ok(handle)
}

/// What distinguishes the IDs of one form's handles.
fn id_parts(params: &[Json], grant: &Grant) -> Vec<String> {
    let mut parts = vec![json!([params, grant.claims, grant.user]).to_string()];
    parts.extend(grant.tenant.clone());
    parts.extend(
        grant
            .settings
            .as_ref()
            .map(|settings| json!(settings).to_string()),
    );
    parts
}

impl LiveRequest {
    /// The request that plans its gate, if it has one, for the same connection and user.
    fn to_gate(&self, core: &Core) -> Result<Option<Self>, Fault> {
        let Some(gate) = &self.gate else {
            return Ok(None);
        };
        let sql = gate_sql(&gate.sql, core.dialect()?)
            .map_err(|detail| Fault::detailed(Code::BadBody, detail).within("gate"))?;
        Ok(Some(Self {
            sql,
            params: gate.params.clone(),
            gate: None,
            key: None,
            name: self.name.as_ref().map(|name| format!("{name} (gate)")),
            ..self.clone()
        }))
    }

    /// Separates what is planned once from what differs for each handle.
    fn split(self, expires: i64, issuer: Option<String>) -> (Statement, Grant) {
        let user = self.user.map(String::from);
        let own_claims = || {
            let subject = user.as_ref().filter(|_| self.role.is_some());
            Map::from_iter(subject.map(|user| ("sub".to_owned(), json!(user))))
        };
        let claims = self.claims.unwrap_or_else(own_claims);
        let statement = Statement {
            sql: self.sql,
            params: self.params.iter().map(ParamClass::of).collect(),
            key: self
                .key
                .map(|key| key.into_iter().map(String::from).collect()),
            refresh_ms: self.refresh.map(|interval| interval.as_millis() as u64),
            search_path: self.schema.unwrap_or_default(),
            role: self.role,
            connection: None,
            substitutions: Vec::new(),
            recorded: None,
        };
        let grant = Grant {
            params: self.params,
            claims,
            settings: None,
            tables: None,
            user,
            tenant: self.tenant.map(String::from),
            expires,
            issuer,
            name: self.name,
            gate: None,
        };
        (statement, grant)
    }

    fn validate(&self) -> Result<(), String> {
        let is_blank = matches!(&self.user, Some(StringOrInteger::String(user)) if user.is_empty());
        let is_bad_name = |name: &str| {
            !(1..=NAME_LEN_MAX).contains(&name.chars().count()) || name.contains(char::is_control)
        };
        if self.user.is_some() == self.public || is_blank {
            Err("pass either `user`, the ID of the signed-in user, or `\"public\": true`".into())
        } else if matches!(&self.tenant, Some(StringOrInteger::String(name)) if name.is_empty()) {
            Err("`tenant` is empty; pass the ID of the user's tenant, or omit it".into())
        } else if self
            .ttl_s
            .is_some_and(|ttl_s| !(1..=TTL_MAX_S).contains(&ttl_s))
        {
            Err(format!("`ttl_s` must be from 1 to {TTL_MAX_S}"))
        } else if self.name.as_deref().is_some_and(is_bad_name) {
            Err(format!(
                "`name` must be one line of 1 to {NAME_LEN_MAX} characters"
            ))
        } else {
            Ok(())
        }
    }
}

/// Adds the alternative to a refusal of the statement itself, unless that ends in SQL to copy.
fn suggest_live_endpoint(mut fault: Fault) -> Fault {
    if let Some(detail) = &mut fault.detail
        && detail.starts_with("sql: ")
        && !["ALTER ", "CREATE ", "GRANT "]
            .iter()
            .any(|word| detail.contains(word))
    {
        detail.push_str(
            "\nIf the application runs this SQL, a live endpoint accepts it as it is: \
             docs/guide/live-pages.md",
        );
    }
    fault
}

impl From<StringOrInteger> for String {
    fn from(value: StringOrInteger) -> Self {
        match value {
            StringOrInteger::String(string) => string,
            StringOrInteger::Integer(integer) => integer.to_string(),
        }
    }
}
