//! Plans SQL: parameters, policies, predicates and dependencies.
//!
//! A [`QueryPlan`] says how to keep one SELECT live, and a [`MutationPlan`] how to run a write.
//! The SQL comes from the configuration or a backend. A user's values are bound through [`Inputs`].
//!
//! A query passes through these modules:
//!
//! 1. `placeholder` or `posted` replaces its parameters and claims with inputs. Before that,
//!    `form` turns the lists and literals of a posted statement into parameters.
//! 2. `bind` resolves its names and types. Every later step reads that tree.
//! 3. `policy` and `clause` add the policy to the author's text. `escape` refuses a read that it
//!    does not filter.
//! 4. `audit` asks the database what the statement reads, and refuses what could go stale.
//!    `polled` decides about the relations whose changes cannot be streamed.
//! 5. `scan` and `routing` decide which changes affect the result. They evaluate a condition
//!    only where the outcome is certain to equal the database's. If the binder and the database
//!    disagree, they are skipped, and every change to a table counts.
//! 6. `gate` separates the policy again, if callers can then share a result.
//! 7. `query::policy_first` writes a statement that no row which the policy denies can fail.
//!
//! For a statement that an application has already run, `recorded` turns the refusals of `audit`
//! into coarser ways of following it. On MySQL, `mysql` stands in for the database's account.

mod array_text;
mod audit;
mod bind;
mod bound_clock;
mod clause;
mod clock;
mod compile;
mod convert;
mod error;
mod escape;
mod exposure;
mod form;
mod gate;
mod infer;
mod input;
mod key;
mod mutation;
mod mysql;
mod origin;
mod output;
mod parse;
mod placeholder;
mod planner;
mod policy;
mod polled;
mod posted;
mod posted_gate;
mod predicate;
mod query;
mod recorded;
mod routing;
mod scan;
mod session;
mod text;
mod unset;
mod value_type;
mod window;

pub use audit::Audit;
pub use bound_clock::{BoundClock, ClockCheck};
pub use clock::SQLITE_TIME_FUNCTIONS;
pub use error::PlanError;
pub use escape::{TenantUse, Tenants, claim_sql};
pub use exposure::Exposure;
pub use form::{Form, Substitution};
pub use gate::Gate;
pub use input::{BindError, Inputs, Param, Params, Template};
pub use mutation::{MutationPlan, Returning, Step};
pub use origin::Origin;
pub use output::{Encoding, OutputColumn, Values};
pub use parse::{find_table, names, statement_line};
pub use planner::{Options, Planner, RECORDINGS_ONLY};
pub use policy::CallerPolicy;
pub use posted::{ParamClass, Posted, by_name};
pub use posted_gate::gate_sql;
pub use predicate::{Bindings, Predicate, Undecidable};
pub use query::QueryPlan;
pub use recorded::{
    Advice, ForeignSession, Ignored, MovingBounds, Outline, Recorded, RecordedPlan, RelationName,
    SessionColumn, SingleRead, StatementKind, UpdateEffects, UpdateRules, calls_any,
    has_clock_word, writing_functions,
};
pub use routing::{
    Alternative, Conversion, Link, Partitioning, Path, Reach, ReadPlan, Selectivity, Trace,
    can_look_up,
};
pub use session::Settings;
pub use window::WindowPlan;

#[cfg(test)]
mod tests;
