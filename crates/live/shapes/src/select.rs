//! Checks the types of a parsed clause, and prints it as SQL. No I/O.
//!
//! The SQL consists of fixed words and column names from the catalog. Every value is a parameter.
//! Both sides of a comparison have one type, so that no implicit cast can fail on a hidden row.

use database::{Column, Dialect, Table, Type, quote};
use serde_json::json;

use crate::clause::{Clause, Expr, Function, Name, SortKey, UNSUPPORTED_CAST};
use crate::limits::PATTERN_BYTES_MAX;
use crate::table::Select;

/// Besides the types that [`Type`] names, those whose comparisons cannot fail.
const COMPARABLE: [&str; 8] = [
    "bytea", "cidr", "inet", "interval", "macaddr", "numeric", "time", "timetz",
];

/// The type of an expression.
#[derive(Clone, Copy, Debug)]
struct Kind<'a>(Type, &'a str);

const BOOL: Kind<'_> = Kind(Type::Bool, "bool");
const TEXT: Kind<'_> = Kind(Type::Text, "text");

/// Prints one SELECT.
#[derive(Debug)]
pub struct Printer<'a> {
    table: &'a Table,
    dialect: Dialect,
    /// The columns that the next clause may name.
    pub(crate) allowed: &'a [usize],
    params: Vec<(String, String)>,
    conditions: Vec<String>,
    /// A column that follows those of the table.
    verdict: Option<String>,
    order: Vec<String>,
}

type Printed<T = String> = Result<T, String>;

impl<'a> Printer<'a> {
    /// Clauses may name only the `allowed` columns of `table`.
    pub const fn new(table: &'a Table, dialect: Dialect, allowed: &'a [usize]) -> Self {
        Self {
            table,
            dialect,
            allowed,
            params: Vec::new(),
            conditions: Vec::new(),
            verdict: None,
            order: Vec::new(),
        }
    }

    /// Adds a condition. The error names what is not supported.
    pub fn filter(&mut self, clause: &Clause) -> Result<(), String> {
        let condition = self.condition(&clause.0)?;
        self.conditions.push(condition);
        Ok(())
    }

    /// Adds a last column, which is 1 for the rows that satisfy `clause`, if any, and otherwise 0.
    pub(crate) fn select_verdict(&mut self, clause: Option<&Clause>) -> Printed<()> {
        let value = match clause {
            Some(clause) => format!("CASE WHEN {} THEN 1 ELSE 0 END", self.condition(&clause.0)?),
            None => "1".to_owned(),
        };
        self.verdict = Some(format!("{value} AS tidings_verdict"));
        Ok(())
    }

    pub(crate) fn sort(&mut self, key: &SortKey) -> Printed<()> {
        let kind = self
            .kind(&key.expr)?
            .ok_or("expected a column, not a value")?;
        let expr = self.print(&key.expr, comparable(kind)?)?;
        let direction = if key.is_descending { "DESC" } else { "ASC" };
        let nulls = if key.nulls_first { "FIRST" } else { "LAST" };
        self.order.push(format!("{expr} {direction} NULLS {nulls}"));
        Ok(())
    }

    /// The statement that selects `columns`.
    pub fn finish(self, columns: &[usize]) -> Select {
        let names = Vec::from_iter(
            columns
                .iter()
                .map(|it| quote(&self.table.columns[*it].name))
                .chain(self.verdict),
        );
        let mut sql = format!("SELECT {} FROM {}", names.join(", "), self.table.sql_name());
        if !self.conditions.is_empty() {
            sql += &format!(" WHERE {}", self.conditions.join(" AND "));
        }
        if !self.order.is_empty() {
            sql += &format!(" ORDER BY {}", self.order.join(", "));
        }
        let params = self.params;
        Select { sql, params }
    }

    /// The index of an allowed column. A hidden one looks like one that does not exist.
    pub(crate) fn find(&self, name: &Name) -> Printed<usize> {
        let name_of = |index: &usize| &*self.table.columns[*index].name;
        let is_named = |index: &&usize| {
            self.dialect
                .refers_to(&name.text, name.is_quoted, name_of(index))
        };
        self.allowed.iter().find(is_named).copied().ok_or_else(|| {
            let names = Vec::from_iter(self.allowed.iter().map(|it| quote(name_of(it))));
            format!(
                "unknown column `{}`; use one of: {}",
                name.text,
                names.join(", ")
            )
        })
    }

    fn column(&self, name: &Name) -> Printed<&'a Column> {
        Ok(&self.table.columns[self.find(name)?])
    }

    /// `None` for a value, which takes the type of what it is compared with.
    fn kind(&self, expr: &Expr) -> Printed<Option<Kind<'a>>> {
        Ok(Some(match expr {
            Expr::Value(_) => return Ok(None),
            Expr::Column(name) => self.column(name).map(|it| Kind(it.kind, &it.type_name))?,
            Expr::Call(Function::Coalesce, args) => self.common_kind(args)?.unwrap_or(TEXT),
            Expr::Call(Function::Length, _) => Kind(Type::Int, "int4"),
            Expr::Call(..) => TEXT,
            Expr::Cast { column, is_array } => match (self.column(column)?.kind, *is_array) {
                (Type::Enum, false) => TEXT,
                (Type::Array, true) => Kind(Type::Array, "text"),
                _ => return Err(UNSUPPORTED_CAST.into()),
            },
            _ => BOOL,
        }))
    }

    fn common_kind<'e>(
        &self,
        exprs: impl IntoIterator<Item = &'e Expr>,
    ) -> Printed<Option<Kind<'a>>> {
        exprs
            .into_iter()
            .try_fold(None, |found, expr| Ok(found.or(self.kind(expr)?)))
    }

    fn condition(&mut self, expr: &Expr) -> Printed {
        self.print(expr, BOOL)
    }

    /// Prints an expression that must have the type `wanted`.
    fn print(&mut self, expr: &Expr, wanted: Kind<'_>) -> Printed {
        if let Some(found) = self
            .kind(expr)?
            .filter(|it| !self.is_compatible(*it, wanted))
        {
            return Err(format!(
                "expected {}, found {}",
                wanted.name(),
                found.name()
            ));
        }
        Ok(match expr {
            Expr::Value(None) => "NULL".to_owned(),
            Expr::Value(Some(text)) if wanted.0 == Type::Bool => normalize(text, wanted)?,
            Expr::Value(Some(text)) => self.bind(normalize(text, wanted)?),
            Expr::Column(name) => quote(&self.column(name)?.name),
            Expr::Call(function, args) => self.call(*function, args, wanted)?,
            Expr::Compare(left, op, right) => self.compare(left, op, right)?,
            Expr::Cast { column, is_array } => {
                let target = if *is_array { "text[]" } else { "text" };
                format!("CAST({} AS {target})", quote(&self.column(column)?.name))
            }
            Expr::Any(value, array) => self.any(value.clone(), array)?,
            Expr::CompareArray(array, op, items) => self.compare_array(array, op, items)?,
            Expr::In(left, items) => {
                let kind = comparable(self.kind(left)?.ok_or("IN needs a column on its left")?)?;
                let left = self.print(left, kind)?;
                format!("({left} = ANY({}))", self.bind_list(items, kind)?)
            }
            Expr::Is(inner, test) => {
                let kind = self.kind(inner)?.ok_or("IS needs a column on its left")?;
                let kind = if *test == "NULL" { kind } else { BOOL };
                format!("({} IS {test})", self.print(inner, kind)?)
            }
            Expr::Join(word, parts) => {
                let parts = parts.iter().map(|part| {
                    let sql = self.condition(part)?;
                    // Nothing binds less tightly than OR, and parentheses cost the planner depth.
                    let is_redundant = *word == "OR" && matches!(part, Expr::Join(..));
                    Ok(if is_redundant {
                        sql[1..sql.len() - 1].to_owned()
                    } else {
                        sql
                    })
                });
                format!(
                    "({})",
                    parts
                        .collect::<Printed<Vec<_>>>()?
                        .join(&format!(" {word} "))
                )
            }
            Expr::Like {
                text,
                pattern,
                ignores_case,
            } => self.like(text, pattern, *ignores_case)?,
            Expr::Not(inner) => format!("(NOT {})", self.condition(inner)?),
        })
    }

    /// Like [`print`](Self::print), with one collation. Postgres reports conflicting and unsuitable
    /// collations only when it reaches a row.
    fn collated(&mut self, expr: &Expr, kind: Kind<'_>) -> Printed {
        let sql = self.print(expr, kind)?;
        Ok(match (self.dialect, kind.0, expr) {
            (Dialect::Postgres, Type::Text, Expr::Column(_)) => {
                format!("({sql} COLLATE \"default\")")
            }
            (Dialect::Postgres, Type::Text, Expr::Value(_)) => format!("CAST({sql} AS text)"),
            (Dialect::Mysql | Dialect::Postgres | Dialect::Sqlite, ..) => sql,
        })
    }

    fn compare(&mut self, left: &Expr, op: &str, right: &Expr) -> Printed {
        if let (Expr::Value(left), Expr::Value(right)) = (left, right) {
            return match (left.as_ref().zip(right.as_ref()), op) {
                (Some((left, right)), "=" | "<>") => {
                    Ok(((left == right) == (op == "=")).to_string())
                }
                _ => Err(format!("`{op}` needs a column on one side")),
            };
        }
        let kind = comparable(self.common_kind([left, right])?.unwrap_or(TEXT))?;
        let has_value = matches!(left, Expr::Value(_)) || matches!(right, Expr::Value(_));
        let mut side = |expr: &Expr| match has_value {
            true => self.print(expr, kind),
            false => self.collated(expr, kind),
        };
        Ok(format!("({} {op} {})", side(left)?, side(right)?))
    }

    fn any(&mut self, value: Option<String>, array: &Expr) -> Printed {
        let (array, element) = self.array(array)?;
        let value = self.print(&Expr::Value(value), element)?;
        Ok(format!("({value} = ANY({array}))"))
    }

    fn compare_array(&mut self, array: &Expr, op: &str, items: &[Option<String>]) -> Printed {
        let (array, element) = self.array(array)?;
        Ok(format!(
            "({array} {op} {})",
            self.bind_list(items, element)?
        ))
    }

    /// Prints an array column, and returns the type of its elements. Postgres looks for their
    /// equality operator only when it reaches a row, so the type must be known to have one.
    fn array(&mut self, expr: &Expr) -> Printed<(String, Kind<'a>)> {
        let Some(kind @ Kind(Type::Array, name)) = self.kind(expr)? else {
            return Err("expected a Postgres array column".into());
        };
        let element = match name {
            "bool" => Type::Bool,
            "int2" | "int4" | "int8" => Type::Int,
            "float4" | "float8" => Type::Float,
            "text" | "varchar" | "bpchar" | "citext" => Type::Text,
            "uuid" => Type::Uuid,
            "date" | "timestamp" | "timestamptz" => Type::Time,
            _ => Type::Other,
        };
        let element = comparable(Kind(element, name))
            .map_err(|error| format!("{error} in an array; cast the column to text[]"))?;
        Ok((self.print(expr, kind)?, element))
    }

    fn call(&mut self, function: Function, args: &[Expr], wanted: Kind<'_>) -> Printed {
        let name = match function {
            Function::Coalesce => "coalesce",
            Function::Concat => "concat",
            Function::Length => "length",
            Function::Lower => "lower",
            Function::Upper => "upper",
        };
        match (function, args.len()) {
            (Function::Coalesce, 2..) | (Function::Concat, _) => {}
            (Function::Coalesce, _) => return Err("`coalesce` takes two or more arguments".into()),
            (_, 1) => {}
            _ => return Err(format!("`{name}` takes one argument")),
        }
        let mut printed = Vec::new();
        for arg in args {
            let kind = match function {
                Function::Coalesce => comparable(wanted)?,
                Function::Concat => self.kind(arg)?.unwrap_or(TEXT),
                _ => TEXT,
            };
            printed.push(self.collated(arg, kind)?);
        }
        Ok(format!("{name}({})", printed.join(", ")))
    }

    fn like(&mut self, text: &Expr, pattern: &str, ignores_case: bool) -> Printed {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(format!(
                "a LIKE pattern is longer than {PATTERN_BYTES_MAX} bytes"
            ));
        }
        // Postgres rejects such a pattern only on a row that matches up to its end.
        let glob = glob(pattern, ignores_case).ok_or("a LIKE pattern cannot end with `\\`")?;
        let text = self.collated(text, TEXT)?;
        Ok(match (self.dialect, ignores_case) {
            (Dialect::Mysql, _) => return Err("MySQL has no shapes".into()),
            (Dialect::Sqlite, _) => format!("({text} GLOB {})", self.bind(glob)),
            (Dialect::Postgres, true) => {
                format!("({text} ILIKE {})", self.bind(pattern.to_owned()))
            }
            (Dialect::Postgres, false) => {
                format!("({text} LIKE {})", self.bind(pattern.to_owned()))
            }
        })
    }

    fn bind_list(&mut self, items: &[Option<String>], kind: Kind<'_>) -> Printed {
        let items = items
            .iter()
            .map(|item| item.as_ref().map(|text| normalize(text, kind)).transpose());
        let items = items.collect::<Printed<Vec<_>>>()?;
        Ok(self.bind(json!(items).to_string()))
    }

    fn bind(&mut self, text: String) -> String {
        let name = format!("value {}", self.params.len() + 1);
        let placeholder = format!(":{}", quote(&name));
        self.params.push((name, text));
        placeholder
    }

    fn is_compatible(&self, found: Kind<'_>, wanted: Kind<'_>) -> bool {
        match (found.0, wanted.0) {
            // SQLite compares any two values without an error.
            _ if self.dialect.converts_operands() => true,
            (Type::Int | Type::Float, Type::Int | Type::Float) | (Type::Text, Type::Text) => true,
            _ => found.0 == wanted.0 && found.1 == wanted.1,
        }
    }
}

impl Kind<'_> {
    fn name(self) -> String {
        format!(
            "{}{}",
            self.1,
            if self.0 == Type::Array { "[]" } else { "" }
        )
    }
}

fn comparable(kind: Kind<'_>) -> Printed<Kind<'_>> {
    match kind.0 {
        Type::Other if COMPARABLE.contains(&kind.1) => Ok(kind),
        Type::Array | Type::Json | Type::Other => Err(format!(
            "comparing values of type {} is not supported",
            kind.name()
        )),
        _ => Ok(kind),
    }
}

/// Checks a value against its type, as far as the database would not.
fn normalize(text: &str, kind: Kind<'_>) -> Printed {
    let lower = text.trim().to_ascii_lowercase();
    let is_relative = ["now", "today", "tomorrow", "yesterday"]
        .iter()
        .any(|it| lower.contains(it));
    match (kind.0, &*lower) {
        (Type::Bool, "t" | "true" | "1") => Ok("true".to_owned()),
        (Type::Bool, "f" | "false" | "0") => Ok("false".to_owned()),
        (Type::Bool, _) => Err(format!("expected true or false, found '{text}'")),
        (Type::Time | Type::Other, _) if is_relative => Err(format!(
            "'{text}' can change without a write; pass a fixed time"
        )),
        _ => Ok(text.to_owned()),
    }
}

/// Translates a LIKE pattern for SQLite, whose own LIKE ignores case, and only in ASCII.
fn glob(pattern: &str, ignores_case: bool) -> Option<String> {
    let (mut glob, mut chars) = (String::new(), pattern.chars());
    while let Some(next) = chars.next() {
        let literal = match next {
            '%' | '_' => {
                glob.push(if next == '%' { '*' } else { '?' });
                continue;
            }
            '\\' => chars.next()?,
            other => other,
        };
        let cases = [
            literal.to_lowercase().to_string(),
            literal.to_uppercase().to_string(),
        ];
        if ignores_case && cases[0] != cases[1] {
            let others = cases.into_iter().filter(|it| it.chars().count() == 1);
            glob += &format!("[{literal}{}]", others.collect::<String>());
        } else if "*?[".contains(literal) {
            glob += &format!("[{literal}]");
        } else {
            glob.push(literal);
        }
    }
    Some(glob)
}
