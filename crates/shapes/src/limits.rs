//! The fixed limits of shapes.

use std::time::Duration;

/// The text of one `where`, `order_by` or column list.
pub const CLAUSE_BYTES_MAX: usize = 32 << 10;

/// Nested parentheses, `NOT`s and function calls. Each takes up to 3 of the 50 levels that the
/// planner's parser allows.
pub const CLAUSE_DEPTH_MAX: usize = 12;

/// Columns, values and calls in one clause, where an `IN` list counts once. The planner allows a
/// chain of 100 conditions.
pub const CLAUSE_TERMS_MAX: usize = 128;

/// The values of one clause, counting each use of a parameter.
pub const VALUES_BYTES_MAX: usize = 1 << 20;

/// A `LIKE` pattern. Much longer ones make databases fail on some rows and not on others.
pub const PATTERN_BYTES_MAX: usize = 1 << 10;

/// How long a shape without requests is kept up to date. Browsers pause hidden tabs.
pub const SHAPE_LINGER: Duration = Duration::from_secs(300);
