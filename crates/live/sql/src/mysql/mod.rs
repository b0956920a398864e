//! What the planner must know about MySQL and MariaDB, whose servers do not say what a statement
//! reads, or which types its parameters have.
//!
//! 1. `tokens` gives the parser the tokens that mean to it what the text means to the server.
//! 2. `functions` judges calls by their names, and refuses what must go by tables.
//! 3. `comparisons` gives each parameter a type, and finds the conditions that convert one.
//! 4. `drivers` finds the parameters that mean something else if they are sent as literals.
//!
//! [`Dialect::Mysql`](database::Dialect::Mysql) has what the engine provides.

mod comparisons;
mod drivers;
mod functions;
#[cfg(test)]
mod tests;
mod tokens;

pub(crate) use self::comparisons::{converted_column, to_value, type_inputs};
pub(crate) use self::drivers::{depends_on_driver, mark_bindable_literals};
pub(crate) use self::functions::{
    AGGREGATES, calls, check_select, counts_found_rows, result_kind, uses_time_zone,
};
pub(crate) use self::tokens::{
    EXECUTABLE_COMMENT, escape, hide_executable_comments, is_executable, normalize, unescape,
};
