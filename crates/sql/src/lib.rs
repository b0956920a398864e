//! Plans declared SQL: parameters, policies, predicates and dependencies.
//!
//! A [`QueryPlan`] says how to keep one SELECT live, and a [`MutationPlan`] how to run a write.
//! Only SQL from the configuration is parsed. What a caller supplies is bound through [`Inputs`].
//!
//! The planner evaluates an expression itself only where its result is certain to equal the
//! database's. Everything else is left to the database.

mod convert;
mod dependency;
mod error;
mod infer;
mod input;
mod key;
mod mutation;
mod parse;
mod planner;
mod policy;
mod predicate;
mod query;
mod relation;
mod window;

pub use dependency::{Dependency, Filter, TRACKED_KEYS_MAX};
pub use error::PlanError;
pub use input::{BindError, Inputs, Param, Params, Template};
pub use mutation::{MutationPlan, Returning, Step};
pub use parse::{find_table, names, statement_line};
pub use planner::Planner;
pub use policy::CallerPolicy;
pub use predicate::{Bindings, Predicate, Undecidable};
pub use query::{OutputColumn, QueryPlan};
pub use window::WindowPlan;
