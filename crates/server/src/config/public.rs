//! `documents.public`: the documents that anyone can read.

use auth::Pattern;

use super::{ConfigError, Settings};

impl Settings {
    /// The patterns of `documents.public`. A directory includes everything below it.
    pub(crate) fn public_paths(&self) -> Result<Vec<Pattern>, ConfigError> {
        let parse = |text: &String| match text.parse::<Pattern>() {
            Err(error) => Err(ConfigError::PublicPath(error.to_string())),
            Ok(pattern) if pattern.is_reserved() => Err(ConfigError::PublicPath(format!(
                "`{pattern}` is not a path of documents; other sources have their own policies"
            ))),
            Ok(pattern) => Ok(pattern.with_contents().unwrap_or(pattern)),
        };
        self.documents_public.iter().map(parse).collect()
    }
}
