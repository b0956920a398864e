//! The database's current position, for a page that has written through its own application.

use source::{Access, Fault, Principal};

use crate::live::subscribe::{self as live, PREFIX};
use crate::scope::QueryScope;
use crate::service::Rows;

impl Rows {
    /// Returns a cursor that includes every earlier commit, if the caller can read the `query:` or
    /// `live:` scope. It counts as a read towards the caller's limit. Cancel-safe.
    pub async fn cursor(
        &self,
        scope: &str,
        caller: &Principal,
        access: &Access,
    ) -> Result<String, Fault> {
        let _permit = self.0.count_read(&caller.claims)?;
        if scope.starts_with(PREFIX) {
            live::open(self, scope, &caller.claims, access)?;
        } else {
            self.acquire(&QueryScope::parse(scope)?, caller, access)?;
        }
        let seq = self.0.sync_in_task().await?;
        Ok(format!("{}:{seq}", self.0.stream()?.database))
    }
}
