//! Compares the binder with the database's account of a query, and refuses what could go stale.

use std::collections::{BTreeMap, BTreeSet};

use database::{Call, Description, Dialect, Error, Reads, RoleReads, TableId, Type, Volatility};

use crate::bind::{Op, Tree};
use crate::clock::{self, TextSource};
use crate::error::PlanError;
use crate::planner::{Planner, Prepared};
use crate::session::UsedSettings;
use crate::text::Text;
use crate::{clause, mysql, parse};

const INLINE_FUNCTION: &str =
    "replace the call with the SQL of its body, or declare the query with `reads`";

/// The most arguments of a Postgres function, which the statement becomes in order to be analysed.
const ARGUMENTS_MAX: usize = 100;

/// The types that a parameter can have, but not the argument of a function in SQL.
const PSEUDO_TYPES: [&str; 4] = ["cstring", "record", "record[]", "void"];

/// What a query reads.
#[derive(Clone, Debug, Default)]
pub struct Audit {
    /// Why the result must be read again after every change to `tables`.
    pub fallback: Option<String>,
    /// The tables, without views.
    pub tables: BTreeSet<TableId>,
    /// Those of them that the policies of row-level security read.
    pub policy_tables: BTreeSet<TableId>,
    /// Those of them whose changes cannot be streamed, so that the result must be polled.
    pub polled: BTreeSet<TableId>,
    /// The columns that its role may not select, which no derived statement can add.
    pub denied_columns: BTreeSet<(TableId, usize)>,
    /// See [`RoleReads::conditions`].
    pub row_conditions: BTreeMap<TableId, String>,
    /// The columns that those conditions equate with the caller's tenant.
    pub(crate) tenant_columns: BTreeSet<(TableId, usize)>,
    /// The lower-case names of the objects whose definitions affect the plan.
    pub names: BTreeSet<String>,
    /// False if the database could not say what it reads, so that functions were judged by name.
    pub is_confirmed: bool,
    /// Why it could not, with the fix.
    pub unconfirmed_reason: Option<String>,
    /// True if it was planned without a role, but row policies apply to that of the application.
    pub is_filtered: bool,
    /// True if the statement, a view or a row policy may read the clock.
    pub reads_clock: bool,
    /// Its calls of functions that may read tables.
    pub(crate) table_readers: Vec<Call>,
    /// The settings that it reads.
    pub(crate) settings: UsedSettings,
}

impl Planner<'_> {
    pub(crate) async fn audit(&mut self, prepared: &Prepared) -> Result<Audit, PlanError> {
        let tree = &prepared.tree;
        self.check_allowed(tree)?;
        let (reads, policies) = self.ask_database(prepared).await?;
        let mut audit = Audit {
            fallback: tree
                .unresolved
                .as_ref()
                .map(|unresolved| unresolved.message.clone()),
            tables: tree
                .occurrences
                .iter()
                .filter_map(|occurrence| occurrence.table)
                .collect(),
            is_confirmed: reads.is_ok(),
            ..Audit::default()
        };
        let reads = match (reads, &audit.fallback) {
            (Ok(reads), _) => reads,
            (Err(reason), None) => {
                audit.unconfirmed_reason = Some(reason);
                self.reads_by_name(prepared)
            }
            (Err(_), Some(cause)) if matches!(self.catalog.dialect, Dialect::Mysql) => {
                return Err(cause.as_str().into());
            }
            (Err(reason), Some(cause)) => {
                return Err(format!("{cause}, and {}", cannot_list(&reason)).into());
            }
        };
        audit.is_filtered = reads.is_filtered && self.options.role.is_none();
        self.review_reads(&reads);
        self.review_reads(&policies.policies);
        for call in &reads.calls {
            self.check_call(call)?;
            if call.volatility == Volatility::KnownTables {
                audit
                    .fallback
                    .get_or_insert_with(|| format!("`{}()` reads tables", call.function));
            }
        }
        let readers = reads.calls.iter().filter(|call| may_read_tables(call));
        audit.table_readers = readers.cloned().collect();
        let mut calls = reads.calls.iter().chain(&policies.policies.calls);
        audit.reads_clock = calls.any(|call| call.volatility == Volatility::Clock)
            || clock::may_convert_now(&prepared.text, tree);
        self.compare(prepared, &reads, &mut audit)?;
        self.note_functions(&prepared.text, &reads);
        if self.options.recorded.is_none() {
            audit.settings = self.review_settings(&prepared.text, &reads, &policies.policies)?;
            self.bind_settings(&audit.settings);
        }
        audit.names.extend(self.overloadable_names(tree));
        self.add_policies(policies, &mut audit)?;
        self.add_declared_tables(&mut audit)?;
        self.review_tables(&mut audit);
        self.check_relations(&mut audit)?;
        self.check_texts(prepared, &audit.tables).await?;
        audit.names.extend(reads.definitions);
        let is_table = |id: &TableId| self.catalog.tables[*id].view.is_none();
        audit.policy_tables.retain(is_table);
        audit.tables.retain(is_table);
        audit.tables.extend(&audit.policy_tables);
        Ok(audit)
    }

    /// The functions that the statement calls. Even a built-in one can gain a better overload.
    fn overloadable_names(&self, tree: &Tree) -> Vec<String> {
        let calls = tree.exprs.iter().filter_map(|expr| match &expr.op {
            Op::Aggregate(name) | Op::Call(name) => Some(name.to_ascii_lowercase()),
            _ => None,
        });
        match self.catalog.dialect {
            Dialect::Postgres => calls.collect(),
            Dialect::Mysql | Dialect::Sqlite => Vec::new(),
        }
    }

    /// Runs before the other checks, so that none advises granting access to a forbidden table.
    fn check_allowed(&self, tree: &Tree) -> Result<(), PlanError> {
        let Some(posted) = self.options.posted else {
            return Ok(());
        };
        let forbidden = tree
            .occurrences
            .iter()
            .filter_map(|occurrence| occurrence.table)
            .filter(|id| self.catalog.tables[*id].view.is_none())
            .find(|id| !posted.allowed_tables.contains(id));
        forbidden.map_or(Ok(()), |id| Err(PlanError::NotAllowed(id)))
    }

    /// The problem of a query's table whose schema the database's error names. Without `USAGE`,
    /// Postgres reports only "permission denied for schema acme", whereas the catalog has the fix.
    pub(crate) fn schema_problem(&self, tree: &Tree, error: &str) -> Option<String> {
        if !self.is_query {
            return None;
        }
        let is_allowed = |id: &TableId| {
            let posted = self.options.posted;
            posted.is_none_or(|posted| posted.allowed_tables.contains(id))
        };
        let words = format!("{error} ").replace('\n', " ");
        tree.occurrences
            .iter()
            .filter_map(|occurrence| occurrence.table)
            .filter(is_allowed)
            .map(|id| &self.catalog.tables[id])
            .filter(|table| words.contains(&format!(" {} ", table.schema)))
            .find_map(|table| table.problem.clone())
    }

    /// What the statement reads, or why the database may not be asked, and what its row policies
    /// read.
    async fn ask_database(
        &self,
        prepared: &Prepared,
    ) -> Result<(Result<Reads, String>, RoleReads), PlanError> {
        let (sql, description) = as_function_body(prepared)?;
        let account = if self.options.role.is_some() {
            let session = self.session_as(self.options.role);
            let reads = self.database.reads_as(&session, &sql, &description);
            reads
                .await
                .map(|reads| (Ok(reads.statement.clone()), reads))
        } else {
            let role = self
                .options
                .posted
                .and_then(|posted| posted.session.role.as_deref());
            let session = self.session_as(role);
            let reads = match self.database.reads(&session, &sql, &description).await {
                Ok(reads) => Ok(reads.ok_or_else(|| "it does not support that".to_owned())),
                Err(Error::Setup(reason)) if can_judge_by_name(self.catalog.dialect) => {
                    Ok(Err(reason))
                }
                Err(error) => Err(error),
            };
            reads.map(|reads| (reads, RoleReads::default()))
        };
        let (reads, policies) = account.map_err(PlanError::from_database)?;
        if self.options.recorded.is_some() {
            return Ok((reads, policies));
        }
        if let Some(refusal) = policies.refusal {
            return Err(refusal.into());
        }
        let stated_role = self.options.posted.and_then(|posted| posted.stated_role);
        if let Some(exemption) = &policies.exemption
            && self.options.role != stated_role
        {
            let fix = match self.options.posted {
                Some(_) => ", or pass it as `connection.role` if the application connects with it",
                None => "",
            };
            return Err(format!("{exemption}; use a role that they apply to{fix}").into());
        }
        if self.options.posted.is_some() {
            let reads = reads.as_ref().map_err(|reason| cannot_list(reason))?;
            if let Some(function) = reads.immutable_readers.first() {
                return Err(format!(
                    "`{function}()` is declared IMMUTABLE, but reads tables; {INLINE_FUNCTION}"
                )
                .into());
            }
        }
        Ok((reads, policies))
    }

    pub(crate) fn add_conditions(
        &self,
        reads: &RoleReads,
        audit: &mut Audit,
    ) -> Result<(), String> {
        for ((schema, name), condition) in &reads.conditions {
            let table = self.relation(schema, name)?;
            let columns = self.tenant_columns(table, condition, &reads.statement.code);
            audit
                .tenant_columns
                .extend(columns.into_iter().map(|column| (table, column)));
            audit.row_conditions.insert(table, condition.clone());
        }
        Ok(())
    }

    fn add_policies(&self, reads: RoleReads, audit: &mut Audit) -> Result<(), String> {
        self.add_conditions(&reads, audit)?;
        let policies = reads.policies;
        let in_policy = |error| format!("in a row-level security policy: {error}");
        for call in &policies.calls {
            self.check_call(call).map_err(in_policy)?;
        }
        for (schema, name) in policies.relations.keys() {
            audit
                .policy_tables
                .insert(self.relation(schema, name).map_err(in_policy)?);
        }
        audit.names.extend(policies.definitions);
        Ok(())
    }

    fn relation(&self, schema: &str, name: &str) -> Result<TableId, String> {
        let mut tables = self.catalog.tables.iter();
        let id = tables.position(|table| table.schema == schema && table.name == name);
        id.ok_or_else(|| {
            format!("changes to `{name}` cannot be followed; read only the application's tables")
        })
    }

    /// Adds the database's tables, and falls back if the binder has missed anything.
    fn compare(&self, prepared: &Prepared, reads: &Reads, audit: &mut Audit) -> Result<(), String> {
        let mut differences = Vec::new();
        for ((schema, name), columns) in &reads.relations {
            let id = self.relation(schema, name)?;
            if audit.tables.insert(id) {
                differences.push(format!("the use of `{name}`"));
            }
            let denied = reads.denied_columns.get(&(schema.clone(), name.clone()));
            for (index, column) in self.catalog.tables[id].columns.iter().enumerate() {
                if denied.is_some_and(|denied| denied.contains(&column.name)) {
                    audit.denied_columns.insert((id, index));
                }
                if columns.contains(&column.name) && !prepared.tree.columns.contains(&(id, index)) {
                    differences.push(format!("the use of `{name}.{}`", column.name));
                }
            }
        }
        let keeps_types = match self.catalog.dialect {
            // In a temporary table of its own, an enum becomes text, for example.
            Dialect::Mysql => false,
            Dialect::Postgres | Dialect::Sqlite => true,
        };
        let described = &prepared.description.columns;
        if !prepared.tree.root.is_open && prepared.fields().is_empty() {
            differences.push("the number of columns".to_owned());
        }
        for (field, (name, kind)) in prepared.fields().iter().zip(described) {
            if keeps_types
                && field.ty.origin.is_some()
                && ![field.ty.kind, Type::Any].contains(kind)
            {
                differences.push(format!("the type of `{name}`"));
            }
            let is_referred_to = |name| prepared.tree.output_references.contains(name);
            let name_matters = match self.catalog.dialect {
                Dialect::Postgres => is_referred_to(name) || is_referred_to(&field.name),
                // Its ORDER BY sees only the names that the text spells out.
                Dialect::Mysql | Dialect::Sqlite => false,
            };
            if name_matters && *name != field.name {
                differences.push(format!("the name of the column `{name}`"));
            }
        }
        if let Some(subject) = differences.first() {
            let reason = || format!("Tidings and the database disagree about {subject}");
            audit.fallback.get_or_insert_with(reason);
        }
        Ok(())
    }

    fn check_call(&self, call: &Call) -> Result<(), String> {
        let function = format!("{}()", call.function);
        let message = match call.volatility {
            _ if self.options.recorded.is_some() => return Ok(()),
            Volatility::Clock if !self.options.follows_clock => reads_clock(&function),
            Volatility::UnknownTables if self.options.posted.is_some() => {
                format!("`{function}` may read tables that Tidings cannot see; {INLINE_FUNCTION}")
            }
            Volatility::UnknownTables if self.options.reads.is_none() => format!(
                "`{function}` may read tables that Tidings cannot see; list them in the query's \
                 `reads`, give the function a BEGIN ATOMIC body, or declare it IMMUTABLE if it is"
            ),
            Volatility::Unpredictable => {
                format!("`{function}` can change without a write; pass the value as a parameter")
            }
            _ => return Ok(()),
        };
        match &call.view {
            Some(view) => Err(format!("in the view `{view}`: {message}")),
            None => Err(message),
        }
    }

    /// Checks the statement and its views for what is not a table or a function.
    async fn check_texts(
        &mut self,
        prepared: &Prepared,
        tables: &BTreeSet<TableId>,
    ) -> Result<(), PlanError> {
        let dialect = self.catalog.dialect;
        let mut texts = vec![prepared.text.clone()];
        let tables = tables.iter().map(|id| &self.catalog.tables[*id]);
        for view in tables.filter(|table| table.view.is_some()) {
            let in_view = |error: String| format!("in the view `{}`: {error}", view.name);
            let text = parse::view_text(view, dialect).map_err(in_view)?;
            clause::check_select(&text).map_err(|error| in_view(error.to_string()))?;
            texts.push(text);
        }
        if self.options.follows_clock {
            return Ok(());
        }
        match self.check_clock(prepared, &texts).await {
            Err(PlanError::Invalid(..)) if self.options.recorded.is_some() => {
                self.options.follows_clock = true;
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Refuses text that becomes the current time. `texts` are the statement and its views.
    async fn check_clock(&mut self, prepared: &Prepared, texts: &[Text]) -> Result<(), PlanError> {
        let dialect = self.catalog.dialect;
        let literal = clock::parsed_literal(self.database, &prepared.text, &mut self.inputs).await;
        if let Some(literal) = literal.map_err(PlanError::Database)? {
            return Err(reads_clock(&literal).into());
        }
        let mut conversions = clock::conversions(&prepared.tree, dialect);
        let domains = clock::domain_conversions(self.database, &prepared.tree, dialect).await;
        conversions.extend(domains.map_err(PlanError::Database)?);
        if prepared.tree.unresolved.is_some() {
            conversions.extend(clock::possible_conversions(texts));
        }
        for (sql, sources) in conversions {
            for source in sources {
                let TextSource::Input(index) = source else {
                    return Err(reads_clock(&self.inputs.display(&sql)).into());
                };
                self.inputs.all[index].is_fixed_time = true;
            }
        }
        let base_types = &prepared.description.param_base_types;
        for (index, base_type) in prepared.template.inputs.iter().zip(base_types) {
            self.inputs.all[*index].is_fixed_time |= clock::is_time_type(base_type);
        }
        Ok(())
    }

    /// A substitute for the database's account, which cannot see behind operators and casts.
    fn reads_by_name(&self, prepared: &Prepared) -> Reads {
        let calls = match self.catalog.dialect {
            Dialect::Mysql => self.mysql_calls(&prepared.text, &prepared.tree),
            Dialect::Postgres | Dialect::Sqlite => self.postgres_calls(&prepared.tree),
        };
        Reads {
            calls,
            ..Reads::default()
        }
    }

    /// True if preparing it can run a function that has an effect. MySQL evaluates the second
    /// argument of `left(title, get_lock('a', 0))` to find the length of the result.
    pub(crate) fn is_unsafe_to_prepare(&self, text: &Text, tree: &Tree) -> bool {
        let may_have_effect = |call: &Call| !matches!(call.volatility, Volatility::Clock);
        match self.catalog.dialect {
            Dialect::Mysql => self.mysql_calls(text, tree).iter().any(may_have_effect),
            Dialect::Postgres | Dialect::Sqlite => false,
        }
    }

    fn mysql_calls(&self, text: &Text, tree: &Tree) -> Vec<Call> {
        let occurrences = tree.occurrences.iter();
        let tables =
            occurrences.filter_map(|occurrence| Some(&self.catalog.tables[occurrence.table?]));
        let views = tables.filter_map(|table| parse::view_text(table, Dialect::Mysql).ok());
        let views = Vec::from_iter(views);
        let texts = views.iter().chain([text]);
        texts.flat_map(mysql::calls).collect()
    }

    fn postgres_calls(&self, tree: &Tree) -> Vec<Call> {
        let calls = tree.exprs.iter().filter_map(|expr| {
            let Op::Call(name) = &expr.op else {
                return None;
            };
            let is_volatile = self.catalog.volatile_functions.contains(name);
            let volatility = if self.catalog.definitions.contains_key(name) {
                is_volatile.then_some(Volatility::UnknownTables)
            } else {
                Volatility::of_postgres_builtin(name, expr.args.len())
                    .or_else(|| is_volatile.then_some(Volatility::Unpredictable))
            };
            Some(Call {
                function: name.clone(),
                view: None,
                volatility: volatility?,
            })
        });
        calls.collect()
    }

    fn add_declared_tables(&self, audit: &mut Audit) -> Result<(), PlanError> {
        for name in self.options.reads.unwrap_or_default() {
            let id = self.declared_table(name);
            audit.tables.insert(id.map_err(|error| error.at("reads"))?);
            audit
                .fallback
                .get_or_insert_with(|| "it declares `reads`".to_owned());
        }
        Ok(())
    }

    fn declared_table(&self, name: &str) -> Result<TableId, PlanError> {
        let id = parse::find_table(self.catalog, name)?;
        if self.catalog.tables[id].view.is_some() {
            return Err(format!("`{name}` is a view; list its tables instead").into());
        }
        Ok(id)
    }
}

const fn may_read_tables(call: &Call) -> bool {
    match call.volatility {
        Volatility::KnownTables | Volatility::UnknownTables => true,
        Volatility::Clock | Volatility::Unpredictable => false,
    }
}

/// True if [`Planner::reads_by_name`] knows the dialect's functions.
const fn can_judge_by_name(dialect: Dialect) -> bool {
    match dialect {
        Dialect::Mysql | Dialect::Postgres => true,
        Dialect::Sqlite => false,
    }
}

fn cannot_list(reason: &str) -> String {
    format!("the database cannot list what the statement reads: {reason}")
}

/// Makes the parameters of a statement fit the arguments of a Postgres function.
///
/// What a statement reads depends on the types of its parameters, but not on which is which. So
/// `a = $1 or b = $2 or c = $3` becomes `a = $1 or b = $2 or c = $1` if `a` and `c` are integers.
///
/// NULL replaces those that still do not fit. It would not do for all, since it renames a column.
fn as_function_body(prepared: &Prepared) -> Result<(String, Description), String> {
    let described = &prepared.description.param_type_names;
    let is_pseudo = |name: &String| PSEUDO_TYPES.contains(&name.as_str());
    let sql = &prepared.template.sql;
    if described.len() <= ARGUMENTS_MAX && !described.iter().any(is_pseudo) {
        return Ok((sql.to_string(), prepared.description.clone()));
    }
    let mut types = Vec::<String>::new();
    let sql = Text::unlimited(sql, Dialect::Postgres)?.render(|number, _| {
        let name = described.get(number.wrapping_sub(1));
        let name = name.map_or("unknown", String::as_str);
        let known = types.iter().position(|known| known == name);
        let position = known.unwrap_or(types.len());
        if position >= ARGUMENTS_MAX || PSEUDO_TYPES.contains(&name) {
            return format!("(NULL::{name})");
        }
        types.extend(known.is_none().then(|| name.to_owned()));
        format!("${}", position + 1)
    });
    let description = Description {
        param_type_names: types,
        ..Description::default()
    };
    Ok((sql, description))
}

fn reads_clock(construct: &str) -> String {
    format!(
        "`{construct}` reads the clock, and so can change without a write; set the query's \
         `refresh`, as in \"1m\", or, outside a policy, pass the value as a parameter"
    )
}
