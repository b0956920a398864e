//! What the core needs of a statement that is not declared.

use std::fmt::Debug;
use std::sync::Arc;

use database::{Catalog, Database, Error};
use futures_util::future::BoxFuture;
use matcher::{Limits, Query};
use source::{Code, Fault, RETRY_SOON};
use sql::PlanError;

use crate::config::Config;
use crate::stats::Stats;
use crate::tables;

/// A statement that is planned on its first use, and again after the stream has restarted.
pub trait Statement: Debug + Send + Sync {
    /// The name of its query. Statements with the same name must have the same plan, and no
    /// declared query can have it.
    fn name(&self) -> String;

    /// The text that the console shows.
    fn sql(&self) -> &str;

    /// How it counts towards `limits.queries.statements`.
    fn quota(&self) -> StatementQuota;

    /// Analyses it. The core then has the stream cover the plan's tables.
    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Query, PlanFailure>>;

    /// Fails unless `config` allows its `query`. A reload that makes it fail ends its
    /// subscriptions with `not-permitted`.
    fn check(&self, query: &Query, config: &Config) -> Result<(), Fault>;

    /// False if its subscribers must subscribe again when a reload replaces `previous`.
    fn survives_reload(&self, previous: &Config, next: &Config) -> bool;
}

/// See [`Statement::quota`].
#[derive(Debug)]
pub struct StatementQuota {
    /// Statements with the same key count once.
    pub key: String,
    /// Recorded statements have a quota of their own.
    pub is_recorded: bool,
    /// True if it is planned even when that quota is used up.
    pub is_exempt: bool,
}

/// What a statement is planned against.
#[derive(Clone, Copy, Debug)]
pub struct PlanContext<'a> {
    /// The schema of the database.
    pub catalog: &'a Arc<Catalog>,
    /// The current configuration.
    pub config: &'a Config,
    /// The database.
    pub database: &'a dyn Database,
    /// The server's limits.
    pub limits: &'a Limits,
    /// Gives the statement a title in the log.
    pub stats: &'a Stats,
}

/// Why a statement has no plan.
#[derive(Debug)]
pub enum PlanFailure {
    /// It does not fit the catalog, which may be out of date.
    Invalid(Fault),
    /// The database could not be asked, or cannot capture a table.
    Database(Error),
}

impl PlanFailure {
    /// Classifies an error of the planner.
    pub fn new(error: PlanError, catalog: &Catalog) -> Self {
        match error {
            PlanError::NotAllowed(id) => Self::Invalid(tables::not_allowed(id, catalog)),
            PlanError::Database(error) => Self::Database(error),
            PlanError::Invalid(key, message) | PlanError::Malformed(key, message) => {
                Self::Invalid(Fault::detailed(Code::BadBody, format!("{key}: {message}")))
            }
        }
    }
}

impl From<PlanFailure> for Fault {
    fn from(failure: PlanFailure) -> Self {
        match failure {
            PlanFailure::Invalid(fault) => fault,
            PlanFailure::Database(Error::Setup(fix)) => Self::detailed(Code::QueryFailed, fix),
            PlanFailure::Database(error) => {
                Self::detailed(Code::DatabaseUnavailable, error.to_string()).retry_after(RETRY_SOON)
            }
        }
    }
}
