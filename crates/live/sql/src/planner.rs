//! What planning a query and a mutation have in common.

use std::collections::{BTreeMap, BTreeSet};

use database::{CaptureMode, Catalog, Database, Description, Dialect, Error, Session, Type, quote};

use crate::audit::Audit;
use crate::bind::{Expr, Field, Select, Tree, bind};
use crate::convert::is_parsed_by_postgres;
use crate::error::PlanError;
use crate::form::Literal;
use crate::infer::{infer, mark_numeric_claims};
use crate::input::{Input, Inputs, Source, Template};
use crate::output::Values;
use crate::policy::{self, CallerPolicy};
use crate::posted::{self, Posted};
use crate::recorded::{Recorded, Review};
use crate::text::Text;
use crate::value_type::{Structure, ValueType};
use crate::{clause, mysql, placeholder};

/// Why nothing but a recorded statement is planned, unless the dialect
/// [serves rows](Dialect::serves_rows).
pub const RECORDINGS_ONLY: &str = "on MySQL and MariaDB, Tidings has no `live()`, declared \
    queries, mutations, shapes or channel policies with SQL; use a live endpoint: \
    docs/guide/live-pages.md";

/// Plans one declaration.
#[derive(Debug)]
pub struct Planner<'a> {
    pub(crate) database: &'a dyn Database,
    pub(crate) catalog: &'a Catalog,
    pub(crate) options: Options<'a>,
    pub(crate) inputs: Inputs,
    pub(crate) warnings: BTreeSet<String>,
    /// The errors that do not end the planning, so that one run finds them all.
    pub(crate) refusals: Vec<PlanError>,
    pub(crate) resolved_objects: BTreeSet<String>,
    pub(crate) resolved_overloads: BTreeSet<String>,
    pub(crate) is_query: bool,
    pub(crate) review: Review,
    limit_max: i64,
}

/// What a declaration can have besides its SQL and its policy.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options<'a> {
    /// The form of the result's values.
    pub values: Values,
    /// True if the result is read again periodically, and so may depend on the clock.
    pub follows_clock: bool,
    /// True for a kind of declaration that has no `refresh`, which a refusal must then not advise.
    pub lacks_refresh_key: bool,
    /// If everything is polled, a relation that cannot be streamed needs no `refresh`.
    pub capture: CaptureMode,
    /// The tables that its functions read.
    pub reads: Option<&'a [String]>,
    /// The settings that its functions read by names that Tidings cannot list.
    pub reads_settings: Option<&'a [String]>,
    /// The tables whose rows it is meant to read without the policy.
    pub unfiltered_tables: &'a [String],
    /// The claim that names a caller's tenant. Without it, the plan's `tenant_use` is empty.
    pub tenant_claim: Option<&'a str>,
    /// The declared types of columns.
    pub types: Option<&'a BTreeMap<String, String>>,
    /// The declared types of an action's parameters.
    pub params: Option<&'a BTreeMap<String, String>>,
    /// What the query reads, if that is known from an earlier plan.
    pub audit: Option<&'a Audit>,
    /// The Postgres role to run as, under row-level security.
    pub role: Option<&'a str>,
    /// The claim that fills each setting, as `claims.NAME`, or nothing if it is to stay unset.
    pub settings: Option<&'a BTreeMap<String, String>>,
    /// Set if a backend has posted the statement.
    pub posted: Option<Posted<'a>>,
    /// Set if the application has run the statement, and only a change of its result matters.
    pub recorded: Option<Recorded<'a>>,
}

/// A statement that is bound, and that the database has accepted.
pub(crate) struct Prepared {
    pub(crate) text: Text,
    pub(crate) tree: Tree,
    pub(crate) template: Template,
    pub(crate) description: Description,
}

impl Prepared {
    /// The SQL of `expr`, in which the inputs have the types that they have in the whole statement.
    pub(crate) fn standalone(&self, expr: &Expr) -> Option<String> {
        Some(self.with_types(&self.text.excerpt(&expr.sql)?))
    }

    /// Prints a part of the text, with a cast on each input whose type is known.
    pub(crate) fn with_types(&self, part: &Text) -> String {
        part.render(|index, _| match self.input_type(index) {
            Some(type_name) => format!("(${index}::{type_name})"),
            None => format!("${index}"),
        })
    }

    /// False if Postgres has given an input a type with rules of its own. Beside a `char(4)`
    /// column, for example, it ignores trailing blanks in all its comparisons.
    pub(crate) fn compares_plainly(&self, index: usize, kind: Type) -> bool {
        let name = self.input_type(index);
        name.is_none_or(|name| match (kind, name.trim_end_matches("[]")) {
            (Type::Text, name) => ["text", "character varying"].contains(&name),
            (Type::Float, name) => name == "double precision",
            _ => true,
        })
    }

    /// The type that Postgres has given an input.
    pub(crate) fn input_type(&self, index: usize) -> Option<&String> {
        let number = self
            .template
            .inputs
            .iter()
            .position(|input| *input == index)?;
        self.description.param_type_names.get(number)
    }

    /// The binder's columns, or none if they do not line up with the database's.
    pub(crate) fn fields(&self) -> &[Field] {
        let root = &self.tree.root;
        let is_aligned = !root.is_open && root.fields.len() == self.description.columns.len();
        if is_aligned { &root.fields } else { &[] }
    }
}

impl<'a> Planner<'a> {
    /// `limit_max` is the ceiling of `LIMIT :n`.
    pub fn new(database: &'a dyn Database, catalog: &'a Catalog, limit_max: usize) -> Self {
        Self {
            database,
            catalog,
            options: Options::default(),
            inputs: Inputs::new(catalog.dialect),
            warnings: BTreeSet::new(),
            refusals: Vec::new(),
            resolved_objects: BTreeSet::new(),
            resolved_overloads: BTreeSet::new(),
            is_query: false,
            review: Review::default(),
            limit_max: limit_max.try_into().unwrap_or(i64::MAX),
        }
    }

    /// Replaces the default options.
    #[must_use]
    pub fn with(mut self, options: Options<'a>) -> Self {
        if let Some(posted) = options.posted {
            self.inputs.shared_session = Session {
                role: None,
                ..posted.session.clone()
            };
        }
        Self { options, ..self }
    }

    /// Adds the input from which the session takes `role` and the claims. It must be the first.
    pub(crate) fn bind_identity(&mut self, role: &str) {
        let index = self.inputs.add(Source::Identity(role.to_owned()));
        self.inputs.all[index].is_bound = true;
    }

    /// Reads one statement.
    pub(crate) fn text(&mut self, sql: &str) -> Result<Text, PlanError> {
        if !self.catalog.dialect.serves_rows() && self.options.recorded.is_none() {
            return Err(PlanError::malformed(RECORDINGS_ONLY));
        }
        let text = match &self.options.posted {
            Some(posted) => posted.substitute(sql, self.catalog.dialect, &mut self.inputs),
            None => placeholder::substitute(sql, self.catalog, &mut self.inputs),
        };
        let mut text = text.map_err(PlanError::malformed)?;
        let lacks_limit_forms = match self.catalog.dialect {
            Dialect::Mysql | Dialect::Postgres => false,
            Dialect::Sqlite => self.options.posted.is_none(),
        };
        if lacks_limit_forms {
            self.warnings.extend(clause::translate_limits(&mut text)?);
        }
        placeholder::interpret(&mut text, &mut self.inputs, self.limit_max)?;
        Ok(text)
    }

    /// Returns the policy's decision about callers and, if it also has a condition for the
    /// database, `select` with that condition.
    pub(crate) async fn apply_policy(
        &mut self,
        policy: &str,
        select: &Text,
    ) -> Result<(CallerPolicy, Option<Prepared>), PlanError> {
        let needs_database =
            |input: &&Input| input.parsed_as.is_some() || input.collation.is_some();
        let known = Vec::from_iter(
            self.inputs
                .all
                .iter()
                .filter(needs_database)
                .map(Input::path),
        );
        let applied = self.add_condition(policy, select).await?;
        // In `params.day >= '2026-01-01' and day = params.day`, only the second condition reveals
        // how the first must compare.
        let mut typed = self.inputs.all.iter().filter(needs_database);
        if typed.any(|input| {
            input.is_compared
                && matches!(input.source, Source::Param(_))
                && !known.contains(&input.path())
        }) {
            return self.add_condition(policy, select).await;
        }
        Ok(applied)
    }

    async fn add_condition(
        &mut self,
        policy: &str,
        select: &Text,
    ) -> Result<(CallerPolicy, Option<Prepared>), PlanError> {
        // Row policies often trust a role to stand for any signed-in user.
        let is_for_users = self.options.role.is_some_and(|role| role != "anon");
        let (callers, condition) =
            policy::compile(policy, is_for_users, self.catalog, &mut self.inputs)?;
        let Some(condition) = condition else {
            return Ok((callers, None));
        };
        let mut condition = Text::new(&condition, self.catalog.dialect)?;
        placeholder::interpret(&mut condition, &mut self.inputs, self.limit_max)?;
        for lexeme in &mut condition.lexemes {
            lexeme.is_policy = true;
        }
        let mut text = select.clone();
        let is_restricted = clause::restrict(&mut text, &condition);
        let tree = bind(&text, self.catalog, &[])?;
        if let Some(unresolved) = tree.unresolved.filter(|_| !tree.is_parsed) {
            let fix = "move that part into a view, or use only claims and parameters in the policy";
            return Err(format!(
                "{}, so it cannot add a condition; {fix}",
                unresolved.message
            )
            .into());
        }
        is_restricted?;
        if let Some(message) = tree.policy_error {
            return Err(message.into());
        }
        if !tree
            .root
            .branches
            .iter()
            .all(|branch| ends_with_policy(branch, &text))
        {
            return Err("the policy cannot be added to this SQL; move the SQL into a view".into());
        }
        let unqualified = check_qualified(&tree.movable_columns).err();
        self.refusals
            .extend(unqualified.map(|error| error.at("policy")));
        let edits = tree.qualifiers.iter().map(|(position, qualifier)| {
            let name = &text.lexemes[*position].spelling;
            text.edit(
                *position..position + 1,
                &format!("{}.{name}", quote(qualifier)),
            )
        });
        text.apply(edits.collect::<Result<_, _>>()?);
        clause::check_select(&text)?;
        Ok((callers, Some(self.prepare(text).await?)))
    }

    /// Binds `text`, has the database validate it, and learns the types of its inputs.
    pub(crate) async fn prepare(&mut self, mut text: Text) -> Result<Prepared, PlanError> {
        // A mutation's JSON body can give null for any parameter, but a URL cannot.
        let is_required = |index: &usize| {
            let input = &self.inputs.all[*index];
            let written = input.substitution;
            let may_have_null = input.is_list || written.is_list() && written.literal.is_none();
            matches!(input.source, Source::Param(_)) && !input.is_optional && !may_have_null
        };
        let required = (0..self.inputs.all.len()).filter(is_required);
        let required = Vec::from_iter(required.filter(|_| self.is_query));
        let (tree, template, description) = loop {
            let tree = bind(&text, self.catalog, &required)?;
            let template = self.inputs.template(&text);
            if self.is_unsafe_to_prepare(&text, &tree) {
                let description = describe_by_binder(&tree);
                break (tree, template, description);
            }
            let session = &self.inputs.shared_session;
            let message = match self.database.describe_in(session, &template.sql).await {
                Ok(description) => break (tree, template, description),
                // Postgres cannot determine its type.
                Err(Error::Parameter { index, message, .. }) => {
                    if let Some(input) = template.inputs.get(index)
                        && posted::cast_to_text(&mut text, &self.inputs, *input)?
                    {
                        continue;
                    }
                    message
                }
                Err(Error::Sql(message) | Error::Setup(message)) => message,
                Err(error) => return Err(PlanError::Database(error)),
            };
            let problem = self.schema_problem(&tree, &message);
            let problem = problem.unwrap_or_else(|| self.with_hint(&tree, &template, message));
            return Err(problem.into());
        };
        infer(&tree, &mut self.inputs);
        mark_numeric_claims(&tree, self.catalog, &mut self.inputs);
        match self.catalog.dialect {
            Dialect::Mysql => {
                let shares_time_zone = !self.has_foreign_settings();
                mysql::type_inputs(&tree, self.catalog, &mut self.inputs, shares_time_zone);
                mysql::mark_bindable_literals(&tree, self.catalog, &mut self.inputs);
            }
            Dialect::Postgres | Dialect::Sqlite => self.adopt_types(&template, &description),
        }
        Ok(Prepared {
            text,
            tree,
            template,
            description,
        })
    }

    /// Corrects the inferred types of the inputs by what the database will receive.
    fn adopt_types(&mut self, template: &Template, description: &Description) {
        for (number, (index, kind)) in template.inputs.iter().zip(&description.params).enumerate() {
            let input = &mut self.inputs.all[*index];
            if input.parsed_as.is_none() {
                let type_name = description.param_type_names.get(number).cloned();
                input.parsed_as =
                    type_name.filter(|name| is_parsed_by_postgres(name, *kind, input.is_list));
            }
            let base_type = description
                .param_base_types
                .get(number)
                .map_or("", String::as_str);
            let base = ValueType::named(self.catalog, base_type);
            match (*kind, input.is_list) {
                (Type::Any, _) => {}
                // Such a literal is exact as a float, so it can be compared with one.
                (Type::Int, _)
                    if input.kind == Type::Float
                        && input.substitution.literal == Some(Literal::Integer) => {}
                (_, true) if matches!(base.kind, Type::Any | Type::Json) => {}
                (_, true) => input.kind = base.kind,
                (kind, false) => input.kind = kind,
            }
            if let (Type::Enum, Structure::Labels(labels)) = (input.kind, base.structure) {
                self.inputs.labels.insert(*index, labels);
            }
        }
        if self.catalog.dialect.has_dynamic_types() {
            for input in self
                .inputs
                .all
                .iter_mut()
                .filter(|input| input.max.is_none())
            {
                input.kind = match (input.substitution.literal, input.class) {
                    // Only the database knows how it rounds.
                    (Some(Literal::Decimal), _) => Type::Other,
                    (_, Some(class)) => class.sqlite_type(input.kind),
                    (_, None) => input.kind,
                };
            }
        }
    }

    /// Prepares a statement that was derived from `original`, and must read its inputs alike.
    pub(crate) async fn prepare_variant(
        &mut self,
        text: Text,
        original: &Prepared,
    ) -> Result<Prepared, PlanError> {
        let template = self.inputs.template(&text);
        let description = self.describe(&template.sql).await;
        let variant = Prepared {
            description: description.map_err(PlanError::from_database)?,
            tree: bind(&text, self.catalog, &[])?,
            text,
            template,
        };
        let is_retyped = |index: &usize| {
            original
                .input_type(*index)
                .is_some_and(|known| variant.input_type(*index) != Some(known))
        };
        if variant.tree.unresolved.is_some() || variant.template.inputs.iter().any(is_retyped) {
            return Err("a derived statement would have another meaning".into());
        }
        Ok(variant)
    }

    /// Adds the likely fix to the database's message.
    fn with_hint(&self, tree: &Tree, template: &Template, message: String) -> String {
        if let Some(unresolved) = &tree.unresolved
            && unresolved
                .name
                .as_ref()
                .is_some_and(|name| message.contains(name))
        {
            return unresolved.message.clone();
        }
        let is_separator = |next: char| !next.is_alphanumeric() && !"_$".contains(next);
        let words = Vec::from_iter(message.split(is_separator));
        let untyped = words.iter().find_map(|word| {
            let number: usize = word.strip_prefix('$')?.parse().ok()?;
            self.inputs.all[*template.inputs.get(number.checked_sub(1)?)?].path()
        });
        if self.options.posted.is_some() {
            let hint = untyped.map(|path| format!("; cast {path} to its type"));
            message + &hint.unwrap_or_default()
        } else if words.contains(&"syntax") && template.sql.contains(['$', '?', '%']) {
            format!(
                "{message}; parameters are written `:name`, `= any(:ids)` or `cast(:n as TYPE)`"
            )
        } else if let Some(path) = untyped {
            format!("{message}; give {path} a type, as in `cast(:name as text)`")
        } else if (words.contains(&"operator") || words.starts_with(&["function"]))
            && (words.contains(&"unknown") || words.contains(&"text"))
            && !template.inputs.is_empty()
        {
            format!("{message}; a parameter may need a type, as in `cast(:name as TYPE)`")
        } else {
            message
        }
    }
}

/// The names of the result's columns, without their types.
pub(crate) fn describe_by_binder(tree: &Tree) -> Description {
    let column = |field: &Field| (field.name.clone(), Type::Any);
    Description {
        columns: tree.root.fields.iter().map(column).collect(),
        ..Description::default()
    }
}

/// Refuses `columns`, which decide about access, and which their author has not qualified.
pub(crate) fn check_qualified(columns: &BTreeSet<String>) -> Result<(), PlanError> {
    if columns.is_empty() {
        return Ok(());
    }
    Err(PlanError::malformed(format!(
        "an unqualified name would follow its column if a migration moved that to another table, \
         and could then grant other rows; write `{}`",
        Vec::from_iter(columns.iter().map(String::as_str)).join("` and `")
    )))
}

/// Confirms with the parser that the policy, which was placed by keywords, restricts `select`.
fn ends_with_policy(select: &Select, text: &Text) -> bool {
    let last = select.conditions.last();
    let mut ranges = last
        .into_iter()
        .flat_map(|condition| text.find(&condition.sql));
    ranges.any(|range| text.lexemes[range.start].is_policy)
}
