//! Why a declaration cannot be planned.

/// A declaration that cannot be planned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// The value of this configuration key does not fit the database's schema, or cannot be kept
    /// live. The message names the fix.
    #[error("{1}")]
    Invalid(&'static str, String),
    /// The value of this configuration key is wrong whatever the schema, or unsafe. It prevents a
    /// start.
    #[error("{1}")]
    Malformed(&'static str, String),
    /// A posted statement reads this table, which is not among those that it may read.
    #[error("the statement reads a table that is not allowed")]
    NotAllowed(database::TableId),
    /// The database did not respond.
    #[error(transparent)]
    Database(database::Error),
}

impl PlanError {
    /// A [`Malformed`](Self::Malformed) value of the key `sql`.
    pub fn malformed(message: impl Into<String>) -> Self {
        Self::Malformed("sql", message.into())
    }

    /// Distinguishes a statement that the database rejects from a database that does not respond.
    pub(crate) fn from_database(error: database::Error) -> Self {
        match error {
            database::Error::Sql(message) => message.into(),
            error => Self::Database(error),
        }
    }

    /// Attributes the error to `key`.
    #[must_use]
    pub fn at(self, key: &'static str) -> Self {
        match self {
            Self::Invalid(_, message) => Self::Invalid(key, message),
            Self::Malformed(_, message) => Self::Malformed(key, message),
            other => other,
        }
    }
}

impl From<String> for PlanError {
    fn from(message: String) -> Self {
        Self::Invalid("sql", message)
    }
}

impl From<&str> for PlanError {
    fn from(message: &str) -> Self {
        message.to_owned().into()
    }
}

/// Suggests the name that is closest to `wrong`, or lists some.
pub(crate) fn suggest<'a>(wrong: &str, names: impl IntoIterator<Item = &'a str>) -> String {
    let names: Vec<_> = names.into_iter().collect();
    let distance = |name: &str| strsim::osa_distance(&name.to_lowercase(), &wrong.to_lowercase());
    match names.iter().min_by_key(|name| distance(name)) {
        Some(name) if distance(name) == 0 => format!("write \"{name}\", with the quotes"),
        Some(name) if distance(name) <= 2 => format!("did you mean `{name}`?"),
        Some(_) => format!("use one of: {}", names[..names.len().min(30)].join(", ")),
        None => "the database has none; run its migrations first".to_owned(),
    }
}

/// The outcome of an optimisation, which fails planning only if the database does not respond.
pub(crate) fn optional<T>(outcome: Result<T, PlanError>) -> Result<Option<T>, PlanError> {
    match outcome {
        Err(error @ PlanError::Database(_)) => Err(error),
        outcome => Ok(outcome.ok()),
    }
}
