//! The database's current position, for a page that has written through its own application.

use auth::Claims;
use source::{Access, Code, Fault};

use crate::live::subscribe::{self as live, PREFIX};
use crate::scope::QueryScope;
use crate::service::Rows;

impl Rows {
    /// Returns a cursor that includes every earlier commit, if the caller can read the `query:` or
    /// `live:` scope. It counts as a read towards the caller's limit. Cancel-safe.
    pub async fn cursor(
        &self,
        scope: &str,
        claims: &Claims,
        access: &Access,
    ) -> Result<String, Fault> {
        let count = |user| {
            let limit = self.0.limits.per_user;
            self.0.quota.acquire(format!("reads {user}"), limit)
        };
        let permit = claims.members().get("sub").map(count);
        if matches!(permit, Some(None)) {
            return Err(self.0.refuse());
        }
        if scope.starts_with(PREFIX) {
            live::open(self, scope, claims, access)?;
        } else {
            self.acquire(&QueryScope::parse(scope)?, claims, access)?;
        }
        // In a task, because others wait for it even if this future is no longer polled.
        let shared = self.0.clone();
        let synced = tokio::spawn(async move { shared.sync().await });
        let seq = synced.await.map_err(|_| Code::Internal)??;
        Ok(format!("{}:{seq}", self.0.stream()?.database))
    }
}
