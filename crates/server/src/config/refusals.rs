//! Settings that can be read, but that no server starts with until a line is changed.
//!
//! A refusal does not stop the reading, so that one run of `tidings check` lists them all, followed
//! by the problems of the declarations.

use std::collections::BTreeMap;

use super::{ConfigError, Settings, placeholder};

/// The message for each refused setting, by its full name. A message starts with its location.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refusals(BTreeMap<String, String>);

impl Refusals {
    /// Replaces the refusal of `name`, as a variable replaces the value of the file.
    pub(super) fn set(&mut self, name: &str, location: &str, problem: Option<String>) {
        match problem {
            Some(problem) => {
                let message = format!("{location}: {name}: {problem}");
                self.0.insert(name.to_owned(), message)
            }
            None => self.0.remove(name),
        };
    }

    /// Adds a message that starts with its location.
    pub(crate) fn add(&mut self, message: String) {
        self.0.insert(message.clone(), message);
    }

    /// Fails if there are any.
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        match self.0.is_empty() {
            true => Ok(()),
            false => Err(self.followed_by(Vec::new())),
        }
    }

    /// Fails with the refusals, followed by the error of `result`, if there are any.
    pub(crate) fn before<T>(&self, result: anyhow::Result<T>) -> anyhow::Result<T> {
        if self.0.is_empty() {
            return result;
        }
        let others = result.err().map(|error| crate::engine::problems(&error));
        Err(self.followed_by(others.unwrap_or_default()).into())
    }

    /// The refusals in the order of their lines, and then `others`. Another problem at the location
    /// of a refusal is only its consequence, and is left out.
    fn followed_by(&self, mut others: Vec<String>) -> ConfigError {
        let mut problems = Vec::from_iter(self.0.values().cloned());
        problems.sort_by_key(|problem| line_of(problem).unwrap_or(usize::MAX));
        let locations = Vec::from_iter(problems.iter().map(|problem| location_of(problem)));
        others.retain(|other| !locations.contains(&location_of(other)));
        problems.append(&mut others);
        ConfigError::Problems(problems)
    }
}

impl Settings {
    /// Everything that prevents a server's start, although it could be read.
    pub(crate) fn refusals(&self) -> Refusals {
        let mut refusals = self.refusals.clone();
        refusals.set("bus", &self.location_of("bus.url"), self.bus.refusal());
        // Only a server needs these, so that `tidings backup` works without their variables.
        for secret in self.webhook_secrets().chain(self.pusher.secrets()) {
            if let Some(problem) = placeholder::problem(secret.value.as_str(), &secret.variable) {
                let error = self.table_error(secret.section, secret.table, &secret.key, &problem);
                refusals.add(error.to_string());
            }
        }
        refusals
    }

    /// Puts the refusals so far in front of an `error` that has ended the reading.
    pub(super) fn after_refusals(&self, error: ConfigError) -> ConfigError {
        if self.refusals.0.is_empty() {
            return error;
        }
        self.refusals
            .followed_by(crate::engine::problems(&error.into()))
    }
}

fn location_of(problem: &str) -> &str {
    problem.split_once(": ").map_or(problem, |parts| parts.0)
}

fn line_of(problem: &str) -> Option<usize> {
    location_of(problem).rsplit_once(':')?.1.parse().ok()
}
