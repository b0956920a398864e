//! The values that a statement takes from its caller: parameters, claims and policy checks.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::Claims;
use auth::policy::Expression;
use database::{Dialect, Row, Session, Statement, Type, Value};
use serde_json::{Map, Value as Json};

use crate::form::{Literal, Original, Substitution};
use crate::posted::{self, ParamClass};
use crate::session::{Setting, Settings};
use crate::text::Text;
use crate::{array_text, clock, convert};

/// Parameters or claims by name.
pub type Params = Map<String, Json>;

/// The inputs of one query or mutation.
#[derive(Clone, Debug)]
pub struct Inputs {
    pub(crate) dialect: Dialect,
    pub(crate) all: Vec<Input>,
    /// The labels of the inputs that are enums, by index.
    pub(crate) labels: BTreeMap<usize, Vec<String>>,
    /// The search path and the settings of a posted statement, where they differ from ours.
    pub(crate) shared_session: Session,
}

/// Values that were bound for equal inputs stay valid. A further label does not affect them.
impl PartialEq for Inputs {
    fn eq(&self, other: &Self) -> bool {
        self.all == other.all
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Input {
    pub(crate) source: Source,
    /// For a list, the type of its elements.
    pub(crate) kind: Type,
    pub(crate) is_list: bool,
    pub(crate) is_optional: bool,
    pub(crate) is_nullable: bool,
    /// The ceiling of a row count.
    pub(crate) max: Option<i64>,
    /// False if only policy checks read it. It then does not distinguish results.
    pub(crate) is_bound: bool,
    /// Its type in SQL, if Postgres parses it from text, and so knows spellings that we do not.
    pub(crate) parsed_as: Option<String>,
    /// True if a policy's verdict could depend on its spelling.
    pub(crate) is_compared: bool,
    /// The collation of a column that it is compared with, if that makes different strings equal.
    pub(crate) collation: Option<String>,
    /// True if it becomes a time in a result without `refresh`, and so cannot be `now`.
    pub(crate) is_fixed_time: bool,
    /// True for a claim whose digits SQLite reads as a number, even in a string.
    pub(crate) is_numeric_claim: bool,
    /// Set for a parameter of a posted statement.
    pub(crate) class: Option<ParamClass>,
    /// What the author of a posted statement wrote in its place. A list that is written out has a
    /// value for each item, but does not set `is_list`, because each is a parameter of its own.
    pub(crate) substitution: Substitution,
    /// True for a literal that means the same as a parameter, and is cheaper to run as one.
    pub(crate) is_bindable_literal: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Source {
    Param(String),
    /// A parameter of unknown type, as the text that it was in the URL.
    ParamText(String),
    Claim(Vec<String>),
    /// All claims as JSON, for the row-level security policies of this role.
    Identity(String),
    Setting(Setting),
    /// A condition on claims and parameters alone, which is true, false or unknown.
    Check(Expression),
}

/// A parameter that callers pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Param<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its type, or that of its elements.
    pub kind: Type,
    /// True if it is a list.
    pub is_list: bool,
    /// True if it defaults to NULL.
    pub is_optional: bool,
    /// True if it is stored in a column that allows NULL.
    pub is_nullable: bool,
    /// The values that it can have, if it is an enum.
    pub labels: &'a [String],
}

/// A value that cannot be bound. The message names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BindError {
    /// A parameter is missing, unknown or invalid.
    Param(String),
    /// A claim has the wrong type.
    Claim(String),
}

/// SQL whose numbered parameters are inputs.
#[derive(Clone, Debug)]
pub struct Template {
    /// The statement. For a [`Form`](crate::Form), it can be analysed, but not run.
    pub sql: Arc<str>,
    pub(crate) inputs: Vec<usize>,
    /// The number of those that were literals.
    literal_count: usize,
    /// What runs instead of `sql`, if that has lost literals or the items of lists.
    original: Option<Arc<Original>>,
}

impl Template {
    /// False if its author's text is the same for all callers.
    pub const fn has_inputs(&self) -> bool {
        self.inputs.len() > self.literal_count
    }

    /// The number of its inputs, with those in place of literals.
    pub const fn input_count(&self) -> usize {
        self.inputs.len()
    }

    /// True if it has inputs, but only in place of its author's literals.
    pub const fn has_only_literals(&self) -> bool {
        self.literal_count > 0 && !self.has_inputs()
    }
}

impl Inputs {
    pub(crate) fn new(dialect: Dialect) -> Self {
        Self {
            dialect,
            all: Vec::new(),
            labels: BTreeMap::new(),
            shared_session: Session::default(),
        }
    }

    /// The parameters, in the order of their first use.
    pub fn params(&self) -> impl Iterator<Item = Param<'_>> {
        self.all
            .iter()
            .enumerate()
            .filter_map(|(index, input)| match &input.source {
                Source::Param(name) => Some(Param {
                    name,
                    kind: input.kind,
                    is_list: input.is_list,
                    is_optional: input.is_optional,
                    is_nullable: input.is_nullable,
                    labels: self.labels.get(&index).map_or(&[], Vec::as_slice),
                }),
                _ => None,
            })
    }

    /// Declares a parameter that the SQL may not use.
    pub fn require(&mut self, name: &str) {
        self.add(Source::Param(name.to_owned()));
    }

    /// Declares a parameter with a type such as `int`, `text[]` or `uuid?`.
    pub(crate) fn declare(&mut self, name: &str, declaration: &str) -> Result<(), String> {
        let required = declaration.trim().trim_end_matches('?');
        let element = required.trim_end_matches("[]");
        let index = self.add(Source::Param(name.to_owned()));
        let input = &mut self.all[index];
        input.kind = convert::declared_type(element)?;
        input.is_list = element != required;
        input.is_optional = required != declaration.trim();
        input.is_nullable = input.is_optional;
        Ok(())
    }

    /// Reads parameters from the text of a URL.
    pub fn parse_url<'a>(&self, pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Params {
        let parse = |(name, text): (&str, &str)| {
            let param = self.params().find(|it| it.name == name);
            let json = param.map(|it| convert::from_url(text, it.kind, it.is_list));
            (name.to_owned(), json.unwrap_or_default())
        };
        pairs.into_iter().map(parse).collect()
    }

    /// Rejects parameters that are not declared.
    pub fn check_names(&self, params: &Params) -> Result<(), BindError> {
        let known: Vec<_> = self.params().map(|it| it.name).collect();
        let Some(name) = params.keys().find(|name| !known.contains(&name.as_str())) else {
            return Ok(());
        };
        let known = if known.is_empty() {
            "none".to_owned()
        } else {
            known.join(", ")
        };
        Err(BindError::Param(format!(
            "unknown parameter `{name}`; expected {known}"
        )))
    }

    /// Converts each parameter to its type, so that policies see what the database will.
    pub fn normalize(&self, params: &mut Params) -> Result<(), BindError> {
        for input in &self.all {
            let Source::Param(name) = &input.source else {
                continue;
            };
            let json = match params.get_mut(name) {
                None | Some(Json::Null) if input.is_optional => continue,
                None => return Err(input.error("is required")),
                Some(json) => json,
            };
            let values = input.convert(json, self.dialect)?;
            // No database checks the time that an action declares.
            if input.kind == Type::Time
                && !input.is_bound
                && !values.iter().all(convert::is_iso_time)
            {
                return Err(input.error("must be an ISO 8601 date or time"));
            }
            if input.is_compared && input.is_bound {
                let checked = convert::check_spelling(json, input.kind, self.dialect);
                checked.map_err(|expected| input.error(&format!("must be {expected}")))?;
            }
            let mut converted = values.iter().map(|it| convert::to_json(it, input.kind));
            match input.kind {
                Type::Json | Type::Array | Type::Other | Type::Any => {}
                _ if input.is_list => *json = converted.collect(),
                _ => *json = converted.next().unwrap_or_default(),
            }
        }
        Ok(())
    }

    /// Returns the values of each input: one, or the elements of a list.
    pub fn bind(&self, claims: &Claims, params: &Params) -> Result<Vec<Row>, BindError> {
        self.bind_with(claims, params, &Settings::new())
    }

    /// Like [`bind`](Self::bind), with the settings of the application's connection.
    pub fn bind_with(
        &self,
        claims: &Claims,
        params: &Params,
        settings: &Settings,
    ) -> Result<Vec<Row>, BindError> {
        let bind = |input: &Input| {
            let json = match &input.source {
                _ if !input.is_bound => return Ok(Row::default()),
                Source::Param(name) => params.get(name),
                Source::ParamText(name) => Some(&params.get(name).map(convert::as_text).into()),
                Source::Claim(path) => Some(&input.claim(claims, path)),
                Source::Identity(_) => Some(&claims.members().clone().into()),
                Source::Setting(setting) => Some(&setting.value(claims, settings)?),
                Source::Check(check) => Some(&check.truth(claims, params).into()),
            };
            input.convert(json.unwrap_or(&Json::Null), self.dialect)
        };
        self.all.iter().map(bind).collect()
    }

    /// True if [`bind`](Self::bind) accepts these parameters.
    pub fn accepts(&self, params: &Params) -> bool {
        self.all.iter().all(|input| match &input.source {
            Source::Param(name) if input.is_bound => {
                let json = params.get(name).unwrap_or(&Json::Null);
                input.convert(json, self.dialect).is_ok()
            }
            _ => true,
        })
    }

    /// Fills `template` with the result of [`bind`](Self::bind).
    pub fn statement(&self, template: &Template, bound: &[Row]) -> Statement {
        if let Some(original) = &template.original {
            return original.statement(self, bound);
        }
        let value = |index: &usize| self.value(bound, *index, 0);
        Statement {
            sql: template.sql.clone(),
            params: template.inputs.iter().map(value).collect(),
        }
    }

    /// What the database receives for an input, or for one `element` of a list that is written out.
    pub(crate) fn value(&self, bound: &[Row], index: usize, element: usize) -> Value {
        if self.is_list(index) {
            convert::list(&bound[index], self.dialect)
        } else {
            bound[index][element].clone()
        }
    }

    /// What the author wrote in place of an input.
    pub(crate) fn substitution(&self, index: usize) -> Substitution {
        let input = self.all.get(index);
        input.map(|input| input.substitution).unwrap_or_default()
    }

    /// The role to read as, if the query is under row-level security.
    pub fn role(&self) -> Option<&str> {
        match &self.all.first()?.source {
            Source::Identity(role) => Some(role),
            _ => None,
        }
    }

    /// Names the parameter of `template` that the database rejected.
    pub fn rejected(&self, template: &Template, index: usize, reason: &str) -> Option<BindError> {
        // A list changes the numbers of the author's parameters.
        if self.all.iter().any(|input| input.substitution.is_list()) {
            let message = format!("one of the parameters is invalid: {reason}");
            return Some(BindError::Param(message));
        }
        let is_param = |input: &&usize| self.substitution(**input).literal.is_none();
        let input = self
            .all
            .get(*template.inputs.iter().filter(is_param).nth(index)?)?;
        Some(input.error(&format!("is invalid: {reason}")))
    }

    /// Adds an input and returns its index. Each use of a claim has a type of its own.
    pub(crate) fn add(&mut self, source: Source) -> usize {
        let is_same = |it: &Input| matches!(source, Source::Param(_)) && it.source == source;
        self.all.iter().position(is_same).unwrap_or_else(|| {
            let is_check = matches!(source, Source::Check(_));
            self.all.push(Input {
                source,
                kind: if is_check { Type::Bool } else { Type::Any },
                is_list: false,
                is_optional: false,
                is_nullable: false,
                max: None,
                is_bound: false,
                parsed_as: None,
                is_compared: false,
                collation: None,
                is_fixed_time: false,
                is_numeric_claim: false,
                class: None,
                substitution: Substitution::default(),
                is_bindable_literal: false,
            });
            self.all.len() - 1
        })
    }

    /// Numbers the placeholders of `text` in the order of their first use.
    pub(crate) fn template(&mut self, text: &Text) -> Template {
        let mut inputs = Vec::new();
        let sql = text.render(|index, position| {
            if !inputs.contains(&index) {
                inputs.push(index);
            }
            let number = 1 + inputs.iter().take_while(|other| **other != index).count();
            if let Some(input) = self.all.get_mut(index) {
                input.is_bound = true;
            }
            let placeholder = self.dialect.placeholder(number);
            let literal = self.substitution(index).literal;
            match self.dialect {
                Dialect::Postgres if let Some(name) = literal.and_then(Literal::postgres_type) => {
                    format!("({placeholder}::{name})")
                }
                Dialect::Sqlite if self.is_list(index) && text.follows(position, "in (") => {
                    format!("SELECT value FROM json_each({placeholder})")
                }
                Dialect::Mysql | Dialect::Postgres | Dialect::Sqlite => placeholder,
            }
        });
        let substitutions = inputs.iter().map(|index| self.substitution(*index));
        let literals = substitutions.clone().filter_map(|written| written.literal);
        let literal_count = literals.count();
        let is_form = literal_count > 0 || substitutions.clone().any(Substitution::is_list);
        Template {
            sql: sql.into(),
            literal_count,
            original: is_form.then(|| Original::of(text, self).into()),
            inputs,
        }
    }

    /// False also for the values that a derived statement takes after the caller's inputs.
    fn is_list(&self, index: usize) -> bool {
        self.all.get(index).is_some_and(|input| input.is_list)
    }

    /// Prints a part of a statement for a message, with its inputs by name.
    pub(crate) fn display(&self, sql: &str) -> String {
        let name = |index: usize, _| match &self.all[index].source {
            Source::Param(name) if self.all[index].class.is_some() => name.clone(),
            Source::Param(name) | Source::ParamText(name) => format!(":{name}"),
            Source::Claim(path) => format!("claims.{}", path.join(".")),
            Source::Check(_) | Source::Identity(_) | Source::Setting(_) => "…".to_owned(),
        };
        Text::new(sql, self.dialect).map_or_else(|_| sql.to_owned(), |text| text.render(name))
    }
}

impl Input {
    /// Its spelling in the policy language, unless it is a check.
    pub(crate) fn path(&self) -> Option<String> {
        let (root, path) = match &self.source {
            Source::Param(name) | Source::ParamText(name) => ("params", std::slice::from_ref(name)),
            Source::Claim(path) => ("claims", &path[..]),
            Source::Check(_) | Source::Identity(_) | Source::Setting(_) => return None,
        };
        let step = |text, name: &String| format!("{text}[{}]", convert::quoted(name));
        Some(path.iter().fold(root.to_owned(), step))
    }

    /// The claim at `path`. A list has the elements that `contains` finds in a policy.
    fn claim(&self, claims: &Claims, path: &[String]) -> Json {
        let root = claims.members().get(&path[0]);
        let json =
            root.and_then(|root| path[1..].iter().try_fold(root, |json, name| json.get(name)));
        match json.unwrap_or(&Json::Null) {
            json if !self.is_list => json.clone(),
            // Membership in this list is unknown, so its negation grants nothing either.
            Json::Null => Json::Array(vec![Json::Null]),
            Json::Array(items) => items
                .iter()
                .filter(|item| !item.is_null())
                .cloned()
                .collect(),
            json @ Json::Object(members) if auth::json::long_number(json).is_none() => {
                members.keys().map(String::as_str).collect()
            }
            Json::String(text) => Claims::elements(path, text).into(),
            json => json.clone(),
        }
    }

    fn convert(&self, json: &Json, dialect: Dialect) -> Result<Row, BindError> {
        let one = |json: &Json| {
            let value = match self.source {
                _ if self.is_numeric_claim && convert::is_long_integer(json) => {
                    Err(convert::SHORT_ID)
                }
                Source::Claim(_) => convert::claim_to_value(json, self.kind, dialect),
                _ if self.class.is_some() => posted::to_value(json, self, dialect),
                _ => convert::to_value(json, self.kind, dialect),
            };
            let value = value.map_err(|expected| self.error(&format!("must be {expected}")))?;
            if let Value::Text(text) = &value
                && self.is_fixed_time
                && clock::is_relative(text, dialect)
            {
                return Err(self.error("must be a fixed date or time, such as 2026-01-31"));
            }
            match self.max.filter(|_| self.class.is_none()) {
                Some(max) if !(Value::Int(0)..=Value::Int(max)).contains(&value) => {
                    Err(self.error(&format!("must be from 0 to {max}")))
                }
                _ => Ok(value),
            }
        };
        match json {
            _ if !self.is_list && !self.substitution.is_list() => Ok([one(json)?].into()),
            Json::Null if self.class.is_none() => Ok(Row::default()),
            // An element of another type is like NULL: it grants nothing, even under `not`.
            Json::Array(items) if matches!(self.source, Source::Claim(_)) => Ok(items
                .iter()
                .map(|item| one(item).unwrap_or(Value::Null))
                .collect()),
            Json::Array(items) => items.iter().map(one).collect(),
            Json::String(text)
                if self.class.is_some()
                    && let Some(items) = array_text::elements(text) =>
            {
                items.iter().map(one).collect()
            }
            _ => Err(self.error("must be a list")),
        }
    }

    fn error(&self, problem: &str) -> BindError {
        match &self.source {
            Source::Param(name) | Source::ParamText(name) => {
                BindError::Param(format!("`{name}` {problem}"))
            }
            Source::Claim(path) => {
                BindError::Claim(format!("`claims.{}` {problem}", path.join(".")))
            }
            Source::Check(_) | Source::Identity(_) | Source::Setting(_) => {
                BindError::Claim(format!("a policy condition {problem}"))
            }
        }
    }
}
