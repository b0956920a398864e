//! What planning a query and a mutation have in common.

use database::{Catalog, Database, Dialect, Error, Type};
use sqlparser::ast::{Expr, Statement, VisitMut};

use crate::convert::is_parsed_by_postgres;
use crate::error::{PlanError, suggest};
use crate::infer::{Inference, Relations};
use crate::input::{Inputs, Template};
use crate::relation::for_each_expr;

/// Plans one declaration.
#[derive(Debug)]
pub struct Planner<'a> {
    database: &'a dyn Database,
    pub(crate) catalog: &'a Catalog,
    pub(crate) inputs: Inputs,
    pub(crate) is_query: bool,
    limit_max: usize,
}

impl<'a> Planner<'a> {
    /// `limit_max` is the ceiling of `LIMIT :n`.
    pub fn new(database: &'a dyn Database, catalog: &'a Catalog, limit_max: usize) -> Self {
        let inputs = Inputs {
            dialect: catalog.dialect,
            all: Vec::new(),
        };
        Self {
            database,
            catalog,
            inputs,
            is_query: false,
            limit_max,
        }
    }

    /// Has the database validate `statement`, and learns the types of its inputs and columns.
    pub(crate) async fn prepare(
        &mut self,
        statement: &mut Statement,
    ) -> Result<(Template, Vec<(String, Type)>), PlanError> {
        let relations = Relations::of(self.catalog, statement);
        let limit_max = self.limit_max.try_into().unwrap_or(i64::MAX);
        let _ = statement.visit(&mut Inference {
            relations,
            inputs: &mut self.inputs,
            limit_max,
            has_untyped_params: self.is_query && self.catalog.dialect == Dialect::Sqlite,
        });
        let template = self.inputs.template(&statement.to_string());
        let description = match self.database.describe(&template.sql).await {
            Ok(description) => description,
            Err(Error::Sql(message) | Error::Setup(message)) => {
                return Err(self.with_hint(statement, &template, message).into());
            }
            Err(error) => return Err(PlanError::Database(error)),
        };
        let mut type_names = description.param_type_names.into_iter();
        for (index, kind) in template.inputs.iter().zip(description.params) {
            let input = &mut self.inputs.all[*index];
            let type_name = type_names.next();
            if input.parsed_as.is_none() {
                input.parsed_as =
                    type_name.filter(|name| is_parsed_by_postgres(name, kind, input.is_list));
            }
            if kind != Type::Any && !input.is_list {
                input.kind = kind;
            }
        }
        Ok((template, description.columns))
    }

    /// Adds the likely fix to the database's message.
    fn with_hint(&self, statement: &Statement, template: &Template, message: String) -> String {
        let words: Vec<_> = message
            .split(|c: char| !c.is_alphanumeric() && !"_$".contains(c))
            .collect();
        let number = words
            .iter()
            .find_map(|it| it.strip_prefix('$')?.parse::<usize>().ok());
        if let Some(path) =
            number.and_then(|it| self.inputs.all[*template.inputs.get(it.checked_sub(1)?)?].path())
        {
            return format!("{message}; give {path} a type, as in `cast(:name as text)`");
        }
        if words.contains(&"operator") && !template.inputs.is_empty() {
            return format!("{message}; a parameter may need a type, as in `cast(:name as date)`");
        }
        if words.contains(&"ambiguous") {
            return format!("{message}; qualify the column with its table or alias");
        }
        let relations = Relations::of(self.catalog, statement).1;
        if !words.contains(&"column") || relations.is_empty() {
            return message;
        }
        let mut unknown = String::new();
        for_each_expr(statement, |expr| {
            let name = match expr {
                Expr::Identifier(name) => Some(name),
                Expr::CompoundIdentifier(parts) => parts.last(),
                _ => None,
            };
            if let Some(name) = name
                && words.iter().any(|it| it.eq_ignore_ascii_case(&name.value))
                && relations.iter().all(|it| it.named(name).is_none())
            {
                unknown.clone_from(&name.value);
            }
        });
        let columns = relations
            .iter()
            .flat_map(|it| &it.table.columns)
            .map(|it| &*it.name);
        match &*unknown {
            "" => format!(
                "{message}; the columns are {}",
                columns.collect::<Vec<_>>().join(", ")
            ),
            unknown => format!("{message}; {}", suggest(unknown, columns)),
        }
    }
}
