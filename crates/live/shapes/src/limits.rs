//! The fixed limits of shapes.

use std::time::Duration;

/// The text of one `where`, `order_by` or column list.
pub const CLAUSE_BYTES_MAX: usize = 32 << 10;

/// Nested parentheses, `NOT`s and function calls, as the client wrote them.
pub const CLAUSE_DEPTH_MAX: usize = 12;

/// Operators and calls from the top of a clause to a column or value. Parentheses do not count, and
/// a chain of `AND`s or of `OR`s counts once. In a debug build, the planner's parser takes about
/// 100 KiB of a thread's 2 MiB stack for each.
pub const CLAUSE_HEIGHT_MAX: usize = 8;

/// `AND`s and `OR`s in one clause. The planner nests a chain, and in a debug build takes about
/// 14 KiB of stack for each.
pub const CLAUSE_JOINS_MAX: usize = 63;

/// Columns, values and calls in one clause, where an `IN` list counts once.
pub const CLAUSE_TERMS_MAX: usize = 128;

/// The values of one clause, counting each use of a parameter.
pub const VALUES_BYTES_MAX: usize = 1 << 20;

/// A `LIKE` pattern. Much longer ones make databases fail on some rows and not on others.
pub const PATTERN_BYTES_MAX: usize = 1 << 10;

/// How long a shape without requests is kept up to date. Browsers pause hidden tabs.
pub const SHAPE_LINGER: Duration = Duration::from_secs(300);
