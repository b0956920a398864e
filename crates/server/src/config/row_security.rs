//! The keys of `[database]` that concern Postgres's row-level security.

use std::collections::BTreeMap;

use super::ConfigError;

#[derive(Clone, Debug, Default)]
pub(crate) struct RowSecurity {
    pub(super) settings: BTreeMap<String, String>,
}

impl RowSecurity {
    pub(super) fn settings(&self) -> Result<BTreeMap<String, String>, ConfigError> {
        for (name, source) in &self.settings {
            let is_claim = source
                .strip_prefix("claims.")
                .is_some_and(|path| !path.is_empty());
            if !name.contains('.') || !(is_claim || source.is_empty()) {
                return Err(ConfigError::Problems(vec![format!(
                    "database.settings has {name:?} = {source:?}; expected an application's own \
                     setting and a claim, as in \"app.tenant\" = \"claims.tenant\""
                )]));
            }
        }
        Ok(self.settings.clone())
    }
}
