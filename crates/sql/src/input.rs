//! The values that a statement takes from its caller: parameters, claims and policy checks.

use std::sync::Arc;

use auth::Claims;
use auth::policy::Expression;
use database::{Dialect, Row, Statement, Type, Value};
use serde_json::{Map, Value as Json};
use sqlparser::ast::{self, Expr};

use crate::convert;

/// Surrounds an input's index in printed SQL. Declared SQL cannot contain it.
pub(crate) const MARK: char = '\0';

/// Parameters or claims by name.
pub type Params = Map<String, Json>;

/// The inputs of one query or mutation.
#[derive(Clone, Debug, PartialEq)]
pub struct Inputs {
    pub(crate) dialect: Dialect,
    pub(crate) all: Vec<Input>,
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
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Source {
    Param(String),
    /// A parameter of unknown type, as the text that it was in the URL.
    ParamText(String),
    Claim(Vec<String>),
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
    /// The statement.
    pub sql: Arc<str>,
    pub(crate) inputs: Vec<usize>,
}

impl Inputs {
    /// The parameters, in the order of their first use.
    pub fn params(&self) -> impl Iterator<Item = Param<'_>> {
        self.all.iter().filter_map(|input| match &input.source {
            Source::Param(name) => Some(Param {
                name,
                kind: input.kind,
                is_list: input.is_list,
                is_optional: input.is_optional,
                is_nullable: input.is_nullable,
            }),
            _ => None,
        })
    }

    /// Declares a parameter that the SQL may not use.
    pub fn require(&mut self, name: &str) {
        self.add(Source::Param(name.to_owned()));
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
        let bind = |input: &Input| {
            let json = match &input.source {
                _ if !input.is_bound => return Ok(Row::default()),
                Source::Param(name) => params.get(name),
                Source::ParamText(name) => match params.get(name) {
                    Some(json @ (Json::Number(_) | Json::Bool(_))) => {
                        Some(&json.to_string().into())
                    }
                    other => other,
                },
                Source::Claim(path) => Some(&input.claim(claims, path)),
                Source::Check(check) => Some(&check.truth(claims, params).into()),
            };
            input.convert(json.unwrap_or(&Json::Null), self.dialect)
        };
        self.all.iter().map(bind).collect()
    }

    /// Fills `template` with the result of [`bind`](Self::bind).
    pub fn statement(&self, template: &Template, bound: &[Row]) -> Statement {
        let value = |&index: &usize| match self.all[index].is_list {
            true => convert::list(&bound[index], self.dialect),
            false => bound[index][0].clone(),
        };
        Statement {
            sql: template.sql.clone(),
            params: template.inputs.iter().map(value).collect(),
        }
    }

    /// Names the parameter of `template` that the database rejected.
    pub fn rejected(&self, template: &Template, index: usize, reason: &str) -> Option<BindError> {
        let input = &self.all[*template.inputs.get(index)?];
        Some(input.error(&format!("is invalid: {reason}")))
    }

    /// Adds an input and returns its placeholder. Each use of a claim has a type of its own.
    pub(crate) fn add(&mut self, source: Source) -> String {
        let is_same = |it: &Input| matches!(source, Source::Param(_)) && it.source == source;
        let index = self.all.iter().position(is_same).unwrap_or_else(|| {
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
            });
            self.all.len() - 1
        });
        format!("{MARK}{index}{MARK}")
    }

    /// Adds a check and returns the expression that stands for it.
    pub(crate) fn add_check(&mut self, check: Expression) -> Expr {
        Expr::value(ast::Value::Placeholder(self.add(Source::Check(check))))
    }

    /// The input that `expr` stands for.
    pub(crate) fn get_mut(&mut self, expr: &Expr) -> Option<&mut Input> {
        self.all.get_mut(index_of(expr)?)
    }

    /// Numbers the placeholders in printed SQL.
    pub(crate) fn template(&mut self, printed: &str) -> Template {
        let (mut sql, mut inputs) = (String::new(), Vec::new());
        for (position, part) in printed.split(MARK).enumerate() {
            let Some(index) = part.parse::<usize>().ok().filter(|_| position % 2 == 1) else {
                sql += part;
                continue;
            };
            if !inputs.contains(&index) {
                inputs.push(index);
            }
            let number = 1 + inputs.iter().take_while(|it| **it != index).count();
            self.all[index].is_bound = true;
            sql += &match self.dialect {
                Dialect::Postgres => format!("${number}"),
                Dialect::Sqlite if self.all[index].is_list && sql.ends_with("IN (") => {
                    format!("SELECT value FROM json_each(?{number})")
                }
                Dialect::Sqlite => format!("?{number}"),
            };
        }
        Template {
            sql: sql.into(),
            inputs,
        }
    }
}

impl Input {
    /// Its spelling in the policy language, unless it is a check.
    pub(crate) fn path(&self) -> Option<String> {
        let (root, path) = match &self.source {
            Source::Param(name) | Source::ParamText(name) => ("params", std::slice::from_ref(name)),
            Source::Claim(path) => ("claims", &path[..]),
            Source::Check(_) => return None,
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
            _ if claims.is_anonymous() => Json::Array(vec![Json::Null]),
            Json::Array(items) => items
                .iter()
                .filter(|item| !item.is_null())
                .cloned()
                .collect(),
            Json::Object(members) => members.keys().map(String::as_str).collect(),
            Json::String(text) => claims.elements(path, text).into(),
            json => json.clone(),
        }
    }

    fn convert(&self, json: &Json, dialect: Dialect) -> Result<Row, BindError> {
        let one = |json: &Json| {
            let value = match self.source {
                Source::Claim(_) => convert::claim_to_value(json, self.kind, dialect),
                _ => convert::to_value(json, self.kind, dialect),
            };
            let value = value.map_err(|expected| self.error(&format!("must be {expected}")))?;
            match self.max {
                Some(max) if !(Value::Int(0)..=Value::Int(max)).contains(&value) => {
                    Err(self.error(&format!("must be from 0 to {max}")))
                }
                _ => Ok(value),
            }
        };
        match json {
            _ if !self.is_list => Ok([one(json)?].into()),
            Json::Null => Ok(Row::default()),
            Json::Array(items) => items.iter().map(one).collect(),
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
            Source::Check(_) => BindError::Claim(format!("a policy condition {problem}")),
        }
    }
}

/// The index of the input that `expr` stands for.
pub(crate) fn index_of(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Nested(inner) => index_of(inner),
        Expr::Value(literal) => match &literal.value {
            ast::Value::Placeholder(text) => text.trim_matches(MARK).parse().ok(),
            _ => None,
        },
        _ => None,
    }
}
