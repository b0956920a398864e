//! The database's own account of what a SELECT reads.

use std::collections::{BTreeMap, BTreeSet};

/// Everything that a statement reads, also through views.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reads {
    /// Each table and view by schema and name, with some or all of the columns in use.
    pub relations: BTreeMap<(String, String), BTreeSet<String>>,
    /// Those of their columns that the role which runs the statement may not select.
    pub denied_columns: BTreeMap<(String, String), BTreeSet<String>>,
    /// The functions whose results depend on more than their arguments.
    pub calls: Vec<Call>,
    /// The [definitions](crate::Catalog::definitions) in use.
    pub definitions: BTreeSet<String>,
    /// The application's IMMUTABLE functions that appear to read data nevertheless.
    pub immutable_readers: BTreeSet<String>,
    /// The schema and the name of each of the application's functions in use.
    pub functions: BTreeSet<(String, String)>,
    /// Those of their names that a built-in function has too.
    pub overloaded_names: BTreeSet<String>,
    /// The custom settings that `current_setting` reads, such as `app.tenant`, in lower case.
    pub settings: BTreeMap<String, SettingRead>,
    /// If there are such settings, the code through which they can affect the statement.
    pub code: Vec<Code>,
    /// The functions that may read settings which `settings` lacks, as by computing their names.
    pub computed_setting_readers: BTreeSet<String>,
    /// True if row policies would apply to the role of the session.
    pub is_filtered: bool,
}

impl Reads {
    /// Notes a further place that reads the setting `name`.
    pub fn add_setting(&mut self, name: String, read: SettingRead) {
        let all = self.settings.entry(name).or_insert(read);
        all.usage = all.usage.max(read.usage);
        all.is_only_compared &= read.is_only_compared;
        all.is_empty_like_null &= read.is_empty_like_null;
        all.is_unmatched_like_null &= read.is_unmatched_like_null;
    }
}

/// What holds for all the places that read a custom setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SettingRead {
    /// The strongest dependency.
    pub usage: SettingUse,
    /// True if each is an operand of `=` or `nullif`.
    pub is_only_compared: bool,
    /// True if `''` is certain to have the same result as NULL.
    pub is_empty_like_null: bool,
    /// True if text that equals no other is certain to have the same result as NULL.
    pub is_unmatched_like_null: bool,
}

/// A definition that a statement reaches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Code {
    /// What it defines.
    pub kind: CodeKind,
    /// The function, the view or the policy's table, in lower case and without its schema.
    pub name: String,
    /// The body, the SELECT or the condition.
    pub text: String,
}

/// The kind of a [`Code`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CodeKind {
    /// A function that is called by name.
    Function,
    /// A function that is also behind an operator or a cast.
    Operator,
    /// A row policy.
    Policy,
    /// A view.
    View,
}

/// Where a custom setting is read, from the weakest dependency to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SettingUse {
    /// In the source text of a function, which can probably do without a caller's value. The
    /// database defines one, or the setting describes an HTTP request.
    Optional,
    /// In what looks like a test that a missing value fails, as in
    /// `return current_setting('app.role', true) = 'admin'`.
    Test,
    /// Elsewhere in the source text of a function.
    Source,
    /// In SQL that the database has parsed.
    Expression,
}

/// What a statement reads under row-level security. The caller's role and claims count as
/// constants.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoleReads {
    /// What the statement itself reads.
    pub statement: Reads,
    /// What the row policies read besides the rows that they judge, also through other policies.
    pub policies: Reads,
    /// For some of the statement's tables, a condition in SQL that all their visible rows meet.
    pub conditions: BTreeMap<(String, String), String>,
    /// The reason, if the role is exempt from the policies of one of the statement's tables.
    pub exemption: Option<String>,
    /// The reason and the fix, if Tidings may not assume the role.
    pub refusal: Option<String>,
}

/// A call of a function, which may be behind an operator, a cast or an aggregate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The function's name.
    pub function: String,
    /// The view that contains the call.
    pub view: Option<String>,
    /// What the function depends on.
    pub volatility: Volatility,
}

/// What a function depends on besides its arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Volatility {
    /// The current time.
    Clock,
    /// Tables that are among [`Reads::relations`].
    KnownTables,
    /// Possibly tables, which the database cannot name.
    UnknownTables,
    /// Chance, the session or the state of the server.
    Unpredictable,
}

impl Volatility {
    /// Classifies a built-in function that Postgres declares STABLE, or that reads the clock. Most
    /// stable ones depend only on settings that are fixed for our connections.
    pub fn of_postgres_builtin(name: &str, argument_count: usize) -> Option<Self> {
        const CLOCK: &str = "clock_timestamp current_date current_time current_timestamp localtime \
            localtimestamp now statement_timestamp timeofday transaction_timestamp";
        const PURE: &str = "pg_basetype pg_collation_for pg_column_size pg_input_error_info \
            pg_input_is_valid pg_size_bytes pg_size_pretty pg_typeof";
        const STATE_PREFIXES: &str = "col_description current_setting current_user inet_client_ \
            inet_server_ mxid_age obj_description pg_ row_security_active session_user \
            shobj_description system_user to_reg txid_";
        let is_in = |list: &str| list.split(' ').any(|entry| entry == name);
        let reads_state = STATE_PREFIXES
            .split(' ')
            .any(|prefix| name.starts_with(prefix))
            || name == "user"
            || name.ends_with("_privilege")
            || name.contains("_to_xml");
        if is_in(CLOCK) || (name == "age" && argument_count == 1) {
            return Some(Self::Clock);
        }
        (reads_state && !is_in(PURE)).then_some(Self::Unpredictable)
    }
}
