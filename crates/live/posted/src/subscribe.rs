//! Subscriptions to `live:HANDLE`.

use std::sync::Arc;

use auth::{Caller, Claims, Identity};
use feed::{Outlet, Token};
use rows::{Permissions, QuerySubscription, Rows, only_scope};
use source::{
    Access, Batch, Client, Code, Decision, Fault, Opened, Principal, ReadStatus, Reader, Recheck,
    Replacement, ShareKey, Since, Source, SourceStatus, SubscribeOptions, Subscription,
};
use wire::{ContentHash, Cursor};

use crate::handle::{self, Grant, HANDLE_LEN_MAX, HandleKey};
use crate::post::PostedQueries;
use crate::statement::Statement;
use crate::{form, gate};

/// The start of a handle's scope.
pub const PREFIX: &str = "live:";
/// The start of a scope's short name. No handle begins with `#`.
const SHORT_PREFIX: &str = "live:#";

impl Source for PostedQueries {
    fn canonical(&self, scope: &str) -> Result<String, Fault> {
        if !scope.starts_with(SHORT_PREFIX) {
            parse(scope)?;
        }
        Ok(scope.to_owned())
    }

    fn short_name(&self, scope: &str) -> Option<String> {
        let hash = ContentHash::of(scope.as_bytes()).hex();
        Some(format!("{SHORT_PREFIX}{hash:.16}"))
    }

    fn authorize(
        &self,
        scopes: &[&str],
        options: SubscribeOptions<'_>,
        client: &mut Client,
        access: &Access,
    ) -> Decision<Arc<dyn Subscription>> {
        let scope = only_scope(scopes)?;
        let short = self.short_name(scope).filter(|_| options.short);
        authorize(&self.rows, scope, short, &client.principal, access)
    }

    fn status(&self) -> SourceStatus {
        self.rows.status()
    }
}

impl PostedQueries {
    /// Like [`Rows::cursor`], for a `live:` scope.
    pub async fn cursor(
        &self,
        scope: &str,
        caller: &Principal,
        access: &Access,
    ) -> Result<String, Fault> {
        let _permit = self.core().count_read(&caller.claims)?;
        open(&self.rows, scope, &caller.claims, access)?;
        self.core().cursor().await
    }
}

/// The handle in a scope.
fn parse(scope: &str) -> Result<&str, Fault> {
    let handle = scope.strip_prefix(PREFIX).unwrap_or_default();
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if (1..=HANDLE_LEN_MAX).contains(&handle.len()) && handle.bytes().all(is_base64) {
        return Ok(handle);
    }
    Err(Fault::detailed(
        Code::BadScope,
        "expected `live:HANDLE`, with the `handle` from POST /v1/live",
    ))
}

fn decrypt(rows: &Rows, handle: &str) -> Result<(Statement, Grant), Code> {
    let secrets = handle::secrets(&rows.core().config()).map_err(|_| Code::NotPermitted)?;
    let mut keys = secrets.iter().map(HandleKey::new);
    keys.find_map(|key| key.open(handle))
        .ok_or(Code::HandleExpired)
}

/// Decrypts a scope's handle, and checks that the caller can use it now.
fn open(
    rows: &Rows,
    scope: &str,
    claims: &Claims,
    access: &Access,
) -> Result<(Statement, Grant, Validity), Fault> {
    let (statement, grant) = decrypt(rows, parse(scope)?)?;
    let issuer = grant
        .issuer
        .as_deref()
        .and_then(|hex| ContentHash::parse_hex(hex).ok());
    let validity = Validity {
        expires: grant.expires,
        issuer: issuer.map(Caller::with_token_hash).unwrap_or_default(),
    };
    check_audience(&grant.audience(), claims)?;
    validity.check(access)?;
    Ok((statement, grant, validity))
}

fn authorize(
    rows: &Rows,
    scope: &str,
    short_name: Option<String>,
    principal: &Principal,
    access: &Access,
) -> Decision<Arc<dyn Subscription>> {
    let claims = &principal.claims;
    let caller = principal.account();
    let (statement, grant, validity) = open(rows, scope, claims, access)?;
    let permits = rows.core().count_subscription(claims, &[])?;
    let rows = rows.clone();
    let scope = scope.into();
    Ok(Box::pin(async move {
        let core = rows.core();
        let results = async {
            let mut verdict = None;
            if let Some(handle) = &grant.gate {
                let (statement, grant) = decrypt(&rows, handle)?;
                let filled = form::planned(core, &statement, &grant.params).await?;
                verdict = Some(gate::require(core, &filled, &grant, caller.clone()).await?);
            }
            let filled = form::planned(core, &statement, &grant.params).await?;
            let output = core.current(filled.acquire(core, &grant, caller)?).await?;
            Ok((output, Permissions::of_gate(core, verdict)))
        };
        let (output, permissions) = results.await.map_err(for_page)?;
        let inner = QuerySubscription::new(rows, scope, output, permits);
        Ok(Arc::new(HandleSubscription {
            inner,
            short_name: short_name.map(Into::into),
            validity,
            permissions,
            audience: grant.audience(),
        }) as _)
    }))
}

/// Removes what is meant for the backend. A page must not learn the SQL.
fn for_page(mut fault: Fault) -> Fault {
    if matches!(fault.code, Code::BadBody | Code::BadParameter) {
        fault.code = Code::QueryFailed;
    }
    fault.detail = None;
    fault
}

fn check_audience(audience: &Identity, claims: &Claims) -> Result<(), Fault> {
    let refuse = |detail: &'static str| Err(Fault::detailed(Code::NotPermitted, detail));
    let caller = claims.identity();
    if audience.subject.is_some() && claims.id("sub").is_none() {
        return refuse(
            "the handle is for one user, but this connection has no login (`auth.session`) or JWT",
        );
    }
    if audience.subject.is_some() && audience.subject != caller.subject {
        return refuse("the handle is bound to another user");
    }
    match (&audience.tenant, &caller.tenant) {
        (Some(_), None) => refuse(
            "the handle is for one tenant, but this connection lacks the claim that \
             `auth.tenant_claim` names",
        ),
        (Some(bound), Some(own)) if bound != own => refuse("the handle is bound to another tenant"),
        // The same user ID can be someone else's in another tenant.
        (None, Some(_)) if audience.subject.is_some() => refuse(
            "this connection has a tenant, but the handle names none; pass `tenant` to `live()` \
             or POST /v1/live",
        ),
        _ => Ok(()),
    }
}

/// What can end a handle while it is in use.
#[derive(Clone, Debug)]
struct Validity {
    expires: i64,
    issuer: Caller,
}

impl Validity {
    fn check(&self, access: &Access) -> Result<(), Code> {
        if !access.grants.allows_sql(&self.issuer, access.now) {
            Err(Code::NotPermitted)
        } else if access.now.as_second() >= self.expires {
            Err(Code::HandleExpired)
        } else {
            Ok(())
        }
    }
}

#[derive(Debug)]
struct HandleSubscription {
    inner: QuerySubscription,
    short_name: Option<Arc<str>>,
    validity: Validity,
    permissions: Permissions,
    audience: Identity,
}

impl HandleSubscription {
    fn guard(&self, inner: Box<dyn Reader>, outlet: &Arc<Outlet>) -> Box<dyn Reader> {
        Box::new(HandleReader {
            inner: self.permissions.guard(inner, outlet),
            validity: self.validity.clone(),
        })
    }
}

impl Subscription for HandleSubscription {
    fn share_key(&self) -> ShareKey {
        // A cohort's reader checks one handle, so the key always includes the whole of it.
        let key = self.inner.share_key();
        match &self.short_name {
            Some(name) => ShareKey::new([name.clone()], key),
            None => key,
        }
    }

    fn open(&self, since: &Since, outlet: &Arc<Outlet>) -> Opened {
        let (reader, start) = self.inner.open(since, outlet);
        (self.guard(reader, outlet), start)
    }

    fn open_shared(&self, outlet: &Arc<Outlet>) -> Box<dyn Reader> {
        self.guard(self.inner.open_shared(outlet), outlet)
    }

    fn reauthorize(&self, access: &Access) -> Recheck {
        let gate = self.permissions.check().map(drop);
        self.validity.check(access).and(gate).into()
    }

    fn change_principal(&self, principal: &Principal, _: &Access) -> Replacement {
        check_audience(&self.audience, &principal.claims).map(|()| None)
    }
}

/// Delivers nothing between a handle's end and the connection's next periodic check.
#[derive(Debug)]
struct HandleReader {
    inner: Box<dyn Reader>,
    validity: Validity,
}

impl Reader for HandleReader {
    fn read(&mut self, access: &Access, batch: &mut Batch) -> ReadStatus {
        match self.validity.check(access) {
            Ok(()) => self.inner.read(access, batch),
            Err(code) => ReadStatus::Denied(code),
        }
    }

    fn position(&self) -> Cursor {
        self.inner.position()
    }

    fn tokens(&self) -> Vec<Token> {
        self.inner.tokens()
    }
}
