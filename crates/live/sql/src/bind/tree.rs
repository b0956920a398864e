//! A statement in which every name is resolved.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use database::{Dialect, Row, TableId, Value};

use crate::clock::TextSource;
use crate::value_type::ValueType;

/// An index into [`Tree::occurrences`].
pub(crate) type OccurrenceId = usize;

/// A statement, with the views that it uses.
#[derive(Debug, Default)]
pub(crate) struct Tree {
    /// False if the parser has failed, which leaves the rest empty.
    pub(crate) is_parsed: bool,
    pub(crate) root: Query,
    pub(crate) occurrences: Vec<Occurrence>,
    pub(crate) selects: Vec<Arc<Select>>,
    /// Each INSERT, UPDATE and DELETE, also in a CTE.
    pub(crate) writes: Vec<Write>,
    /// Every expression, after its operands.
    pub(crate) exprs: Vec<Arc<Expr>>,
    /// What each `table.*` in an expression stands for, by the expression's address.
    pub(crate) wildcards: BTreeMap<usize, OccurrenceId>,
    /// The same, and also for a table's bare name as a value.
    pub(crate) whole_rows: BTreeMap<usize, OccurrenceId>,
    /// The addresses of the items that a `*` in a select list or a RETURNING clause stands for.
    pub(crate) expanded: BTreeSet<usize>,
    /// The columns of tables and views that it names.
    pub(crate) columns: BTreeSet<(TableId, usize)>,
    /// True if it has names that may stand for any column, such as those of a function's rows.
    pub(crate) has_opaque_names: bool,
    /// The first thing that was not understood. The tree may then lack tables.
    pub(crate) unresolved: Option<Unresolved>,
    /// Why a name in the policy has no meaning of its own.
    pub(crate) policy_error: Option<String>,
    /// The position of each unqualified name in the policy, and its table or schema.
    pub(crate) qualifiers: Vec<(usize, String)>,
    /// The tables and views that the statement itself names without a schema, by position.
    pub(crate) unqualified_tables: BTreeMap<usize, String>,
    /// The policy's columns that a migration could move to another table of the same join.
    pub(crate) movable_columns: BTreeSet<String>,
    /// True if the policy names a column or an alias without a table.
    pub(crate) has_bare_policy_names: bool,
    /// The statement's own unqualified columns that a migration could move to another table.
    pub(crate) movable_names: Vec<Arc<Expr>>,
    /// The names in ORDER BY, GROUP BY and DISTINCT ON, which can mean a column of the result.
    pub(crate) output_references: BTreeSet<String>,
    /// The casts to types that only the database knows, such as domains, with each type's SQL.
    pub(crate) unknown_casts: Vec<(Arc<Expr>, String)>,
}

#[derive(Debug)]
pub(crate) struct Unresolved {
    /// The name that was not found, if that is the cause.
    pub(crate) name: Option<String>,
    pub(crate) message: String,
}

/// One item of a FROM clause. A table that is joined to itself has two.
#[derive(Debug, Default)]
pub(crate) struct Occurrence {
    /// The name that qualifies its columns, if any.
    pub(crate) alias: String,
    /// The table or view, unless it is a subquery, a CTE or a function.
    pub(crate) table: Option<TableId>,
    /// Its SQL, if it exposes the rows and columns of `table` as they are.
    pub(crate) plain_sql: Option<String>,
    /// In that case, the positions of its name and alias.
    pub(crate) tokens: Option<Range<usize>>,
    pub(crate) fields: Vec<Field>,
    /// True if it has further columns that only the database knows, as a function does.
    pub(crate) is_open: bool,
    /// True if an outer join can replace its row with NULLs.
    pub(crate) is_optional: bool,
    /// What the text in its unknown columns may come from.
    pub(crate) text_sources: BTreeSet<TextSource>,
    /// True if an expression uses its row as a whole or, in SQLite, its `rowid`.
    pub(crate) is_read_whole: bool,
    /// The definition of a subquery, a CTE or a view, without its fields.
    pub(crate) query: Query,
}

impl Occurrence {
    /// The type of a column that only the database knows.
    pub(crate) fn unknown_type(&self) -> ValueType {
        ValueType {
            text_sources: self.text_sources.clone(),
            ..ValueType::UNKNOWN
        }
    }

    /// The qualified name of a column.
    pub(crate) fn column_sql(&self, column: usize, dialect: Dialect) -> String {
        format!(
            "{}.{}",
            dialect.quote(&self.alias),
            dialect.quote(&self.fields[column].name)
        )
    }
}

/// A column of an occurrence or a result.
#[derive(Clone, Debug)]
pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) ty: ValueType,
}

impl Field {
    /// What Postgres calls a column for which it finds no name.
    pub(crate) const UNNAMED: &str = "?column?";

    pub(crate) const fn unknown(name: String) -> Self {
        Self {
            name,
            ty: ValueType::UNKNOWN,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ColumnRef {
    pub(crate) occurrence: OccurrenceId,
    pub(crate) column: usize,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Query {
    pub(crate) fields: Vec<Field>,
    /// True if `*` expands columns that only the database knows, so that `fields` has gaps.
    pub(crate) is_open: bool,
    /// True if it is certain to return exactly one row.
    pub(crate) has_one_row: bool,
    /// True if it may read a row of an enclosing query.
    pub(crate) is_correlated: bool,
    /// The enclosing queries' occurrences that it reads, if those are known.
    pub(crate) outer: Option<BTreeSet<OccurrenceId>>,
    pub(crate) has_ctes: bool,
    /// The SELECTs whose rows it returns: several for a set operation.
    pub(crate) branches: Vec<Arc<Select>>,
    /// True if each of its rows has the items of one of `branches`, and none of them is recursive.
    pub(crate) is_transparent: bool,
    /// True if LIMIT, OFFSET or FETCH picks some of the rows of a branch.
    pub(crate) is_sliced: bool,
    /// Its expressions outside `branches`, as in LIMIT and VALUES.
    pub(crate) exprs: Vec<Arc<Expr>>,
    /// What the text in its unknown columns may come from.
    pub(crate) text_sources: BTreeSet<TextSource>,
    /// Its body, unless that is a set operation, VALUES or a write.
    pub(crate) select: Option<Arc<Select>>,
    /// `None` for an OFFSET, a FETCH or a computed LIMIT.
    pub(crate) limit: Option<Limit>,
    /// Its LIMIT, also beside an OFFSET.
    pub(crate) page_size: Option<Limit>,
    pub(crate) target: Option<Target>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Limit {
    Fixed(usize),
    Input(usize),
}

impl Limit {
    /// The number of rows, or `usize::MAX`.
    pub(crate) fn rows(self, inputs: &[Row]) -> usize {
        match self {
            Self::Fixed(limit) => limit,
            Self::Input(index) => match inputs[index][..] {
                // SQLite writes "no limit" as -1, and Postgres as NULL.
                [Value::Int(limit)] => limit.try_into().unwrap_or(usize::MAX),
                _ => usize::MAX,
            },
        }
    }
}

/// The table that a statement changes.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) occurrence: OccurrenceId,
    /// The columns that it assigns by name.
    pub(crate) assigned: Vec<usize>,
    pub(crate) is_delete: bool,
    /// The items of its RETURNING clause.
    pub(crate) returned: Vec<Arc<Expr>>,
}

/// An INSERT, UPDATE or DELETE.
#[derive(Debug, Default)]
pub(crate) struct Write {
    /// Its clauses as a SELECT of what it returns. The first item in FROM is the changed table, and
    /// in an upsert, the second is `excluded`. The source of an INSERT is one of its subqueries.
    pub(crate) select: Select,
    /// For an INSERT, each column with each of its values.
    pub(crate) inserted: Option<Vec<(usize, Arc<Expr>)>>,
    /// The SELECT whose items those values are.
    pub(crate) source: Option<Arc<Select>>,
    /// The columns and values of its SET clause.
    pub(crate) updated: Vec<(usize, Arc<Expr>)>,
    /// The columns by which an upsert finds the row that it updates, if it names them.
    pub(crate) conflict_columns: Vec<usize>,
    /// True if it deletes or updates a row that conflicts in any key, as `REPLACE` does.
    pub(crate) overwrites_any_conflict: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Select {
    /// The position of the keyword.
    pub(crate) position: usize,
    pub(crate) from: Vec<OccurrenceId>,
    pub(crate) joins: Vec<Join>,
    /// The pairs of columns that USING or NATURAL equates.
    pub(crate) merged: Vec<[ColumnRef; 2]>,
    /// The select list, with `*` expanded.
    pub(crate) items: Vec<Arc<Expr>>,
    /// The conditions that WHERE joins with AND.
    pub(crate) conditions: Vec<Arc<Expr>>,
    pub(crate) groups: Vec<Arc<Expr>>,
    /// True if it has GROUP BY, HAVING or DISTINCT.
    pub(crate) combines_rows: bool,
    pub(crate) is_distinct: bool,
    pub(crate) has_having: bool,
    /// True if it may aggregate without GROUP BY, or has grouping sets. It can then return a row
    /// although none has passed WHERE.
    pub(crate) has_totals: bool,
    /// The PARTITION BY columns of each window function, and those of DISTINCT ON.
    pub(crate) windows: Vec<Vec<ColumnRef>>,
    pub(crate) order: Vec<SortTerm>,
    /// The expressions of all its clauses and their parts, but not those inside subqueries.
    pub(crate) exprs: Vec<Arc<Expr>>,
}

#[derive(Debug)]
pub(crate) struct Join {
    pub(crate) left: Vec<OccurrenceId>,
    pub(crate) right: Vec<OccurrenceId>,
    /// True if rows of the left side remain without a match, as in LEFT JOIN and FULL JOIN.
    pub(crate) keeps_left: bool,
    pub(crate) keeps_right: bool,
    /// The conditions that ON joins with AND, or those that USING stands for.
    pub(crate) conditions: Vec<Arc<Expr>>,
}

impl Select {
    /// The conditions of WHERE and of the inner joins.
    pub(crate) fn filters(&self) -> impl Iterator<Item = &Arc<Expr>> {
        let inner = self
            .joins
            .iter()
            .filter(|join| !join.keeps_left && !join.keeps_right);
        self.conditions
            .iter()
            .chain(inner.flat_map(|join| &join.conditions))
    }
}

#[derive(Debug)]
pub(crate) struct SortTerm {
    pub(crate) expr: Arc<Expr>,
    /// `None` for `USING operator`.
    pub(crate) is_descending: Option<bool>,
    pub(crate) nulls_first: Option<bool>,
}

#[derive(Debug)]
pub(crate) struct Expr {
    pub(crate) op: Op,
    pub(crate) args: Vec<Arc<Self>>,
    pub(crate) ty: ValueType,
    /// The parser's print of it.
    pub(crate) sql: String,
}

/// The operations that an analysis distinguishes. A `bool` is true for the negated form.
#[derive(Debug)]
pub(crate) enum Op {
    /// `+` or `-`.
    Add,
    Aggregate(String),
    And,
    /// A value, and the operand of `= ANY` unless that is an input.
    Any,
    /// A column, and the value that a write stores in it.
    Assign,
    Between(bool),
    Call(String),
    /// The test of each branch, then the result of each, then that of ELSE.
    Case,
    /// The first word of the type's name.
    Cast(String),
    Collate,
    Column(ColumnRef),
    /// `a >= b` is the negation of `Less`.
    Compare(Ordering, bool),
    Exists(bool),
    /// A value, and then a list, a list input or a subquery.
    In(bool),
    /// The input's index, and the position of its token.
    Input(usize, usize),
    /// `IS NOT DISTINCT FROM`.
    Is(bool),
    IsNull(bool),
    /// `IS TRUE` or `IS FALSE`.
    IsTruth {
        wanted: bool,
        is_negated: bool,
    },
    /// A number, a boolean or NULL.
    Literal,
    /// `->` and its relatives.
    Member,
    /// A name of something else than a known column, such as a whole row.
    Name,
    Not,
    Or,
    Other,
    Row,
    /// A subquery as the right side of IN or the argument of EXISTS.
    Rows(Box<Query>),
    String(String),
    /// `||`, LIKE and others whose operands are text.
    Textual,
}

impl Expr {
    /// Identifies it within its tree.
    pub(crate) fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    pub(crate) const fn column(&self) -> Option<ColumnRef> {
        match self.op {
            Op::Column(column) => Some(column),
            _ => None,
        }
    }

    pub(crate) const fn input(&self) -> Option<usize> {
        match self.op {
            Op::Input(index, _) => Some(index),
            _ => None,
        }
    }

    /// True if `test` holds for it or for any of its parts outside subqueries.
    pub(crate) fn contains(&self, test: &impl Fn(&Op) -> bool) -> bool {
        test(&self.op) || self.args.iter().any(|arg| arg.contains(test))
    }

    /// It and all its parts outside subqueries.
    pub(crate) fn parts(&self) -> Vec<&Self> {
        let mut parts = vec![self];
        let mut next = 0;
        while let Some(&part) = parts.get(next) {
            parts.extend(part.args.iter().map(Arc::as_ref));
            next += 1;
        }
        parts
    }

    pub(crate) fn subquery(&self) -> Option<&Query> {
        match &self.op {
            Op::Rows(query) => Some(query),
            _ => None,
        }
    }

    /// True if it calls an unknown function outside an aggregate. That may be an aggregate itself,
    /// or return any number of rows.
    pub(crate) fn has_unknown_call(&self) -> bool {
        match self.op {
            Op::Aggregate(_) => false,
            Op::Call(_) if self.ty.has_same_values(&ValueType::UNKNOWN) => true,
            _ => self.args.iter().any(|arg| arg.has_unknown_call()),
        }
    }

    /// The members of `(a, b)`, or a single value.
    pub(crate) fn fields(self: &Arc<Self>) -> &[Arc<Self>] {
        match self.op {
            Op::Row => &self.args,
            _ => std::slice::from_ref(self),
        }
    }

    /// The conditions that it joins with OR.
    pub(crate) fn disjuncts(self: &Arc<Self>) -> Vec<Arc<Self>> {
        match self.op {
            Op::Or => self.args.iter().flat_map(Self::disjuncts).collect(),
            _ => vec![self.clone()],
        }
    }

    /// The conditions that it joins with AND.
    pub(crate) fn conjuncts(self: &Arc<Self>) -> Vec<Arc<Self>> {
        match self.op {
            Op::And => self.args.iter().flat_map(Self::conjuncts).collect(),
            _ => vec![self.clone()],
        }
    }

    /// Columns that cannot be NULL where this condition is true.
    pub(crate) fn required_columns(&self) -> Vec<ColumnRef> {
        match self.op {
            Op::And => self
                .args
                .iter()
                .flat_map(|arg| arg.required_columns())
                .collect(),
            Op::Compare(..) => self.args.iter().filter_map(|arg| arg.column()).collect(),
            Op::IsNull(true) | Op::In(false) | Op::Between(_) => {
                Vec::from_iter(self.args[0].column())
            }
            _ => Vec::from_iter(self.column()),
        }
    }
}
