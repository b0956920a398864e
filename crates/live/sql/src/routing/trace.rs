//! Writes the statements that list the rows of a reach.
//!
//! A trace reads one table. Its conditions are printed from the predicates that also judge changes,
//! so the two agree, and it evaluates nothing that can fail.

use std::cmp::Ordering;

use database::{Column, Comparison, Dialect, Row, Statement, Type, Value};
use serde_json::{Value as Json, json};

use super::{Reach, ReadPlan};
use crate::convert;
use crate::predicate::{Bindings, Collation, Node, Operand, Predicate, item_count};
use crate::text::hex;

/// Postgres omits values of about this size from a change that leaves them as they are.
const POSTGRES_VALUE_BYTES_MAX: usize = 2_000;
/// The same for SQLite. MySQL sends every value, so there it only bounds a trace.
const SQLITE_VALUE_BYTES_MAX: usize = 16 << 10;

/// Postgres assumes this many values for a generic plan. A shorter list would make that plan seem
/// too costly, and so be planned for each execution.
const POSTGRES_ASSUMED_LIST_LEN: usize = 10;

/// The length that a page assumes for a value whose type does not bound it.
const TEXT_BYTES_ASSUMED: usize = 128;

/// A statement under construction.
#[derive(Debug)]
pub struct Trace<'a> {
    plan: &'a ReadPlan,
    reach: &'a Reach,
    /// The columns whose values are left out if they are large.
    optional: Vec<usize>,
    conditions: Vec<String>,
    params: Vec<Value>,
}

/// False for a value that might not find its row if it were sent back to the database.
pub fn can_look_up(value: &Value) -> bool {
    match value {
        Value::Int(_) | Value::Blob(_) => true,
        Value::Text(text) => !text.contains(['\0', char::REPLACEMENT_CHARACTER]),
        Value::Null | Value::Float(_) | Value::Unchanged => false,
    }
}

impl Reach {
    /// The total [weight](crate::SessionColumn::weight) of a session. It is 0 in any other table.
    pub fn session_weight(&self, row: &[Value]) -> u64 {
        let columns = self.session_columns.iter();
        columns
            .map(|(column, kind)| kind.weight(&row[*column]))
            .sum()
    }

    pub(crate) fn traced_columns(&self) -> impl Iterator<Item = &usize> {
        let of_session = self.session_columns.iter().map(|(column, _)| column);
        self.columns.iter().chain(of_session)
    }

    /// How many rows with these `columns` are expected to fit in `bytes`. It is at least one.
    pub fn rows_within(&self, columns: &[usize], bytes: usize) -> usize {
        let value_bytes = |column: &usize| {
            size_of::<Value>()
                + match self.table.columns[*column].kind {
                    Type::Bool | Type::Int | Type::Float => 0,
                    Type::Uuid | Type::Time => 36,
                    _ => TEXT_BYTES_ASSUMED,
                }
        };
        (bytes / columns.iter().map(value_bytes).sum::<usize>()).max(1)
    }
}

impl ReadPlan {
    /// True if a [page](Trace::page) of the reach `index` can continue after `key`.
    pub fn can_page_after(&self, index: usize, key: &[Value]) -> bool {
        let table = &self.reaches[index].table;
        // If an extension is not on the search path, `>` need not agree with the order of its type.
        let has_own_operator = |column: &Column| match self.dialect {
            Dialect::Postgres => {
                column.comparison != Comparison::None
                    || ["bpchar", "bytea", "numeric"].contains(&column.type_name.as_str())
            }
            // It sorts an enum by its position, but compares its label.
            Dialect::Mysql => column.comparison != Comparison::None && column.kind != Type::Enum,
            Dialect::Sqlite => true,
        };
        let mut columns = table.key.iter().map(|column| &table.columns[*column]);
        columns.all(has_own_operator) && key.iter().all(can_look_up)
    }

    /// Starts a trace of all rows of the table of one reach.
    pub fn trace(&self, index: usize) -> Trace<'_> {
        let reach = &self.reaches[index];
        let mut required = reach.table.key.clone();
        for (child, _, link) in self.links() {
            required.extend(link.columns.iter().filter(|_| child == index));
            required.extend(link.parent_columns.iter().filter(|_| link.parent == index));
        }
        if let Some(partitioning) = self
            .partitioning
            .as_ref()
            .filter(|plan| plan.anchor == index)
        {
            required.extend(&partitioning.columns);
        }
        let is_optional = |column: &usize| {
            let kind = reach.table.columns[*column].kind;
            matches!(
                kind,
                Type::Text | Type::Json | Type::Array | Type::Other | Type::Any
            ) && !required.contains(column)
        };
        Trace {
            plan: self,
            reach,
            optional: reach
                .traced_columns()
                .copied()
                .filter(is_optional)
                .collect(),
            conditions: Vec::new(),
            params: Vec::new(),
        }
    }

    /// Every link, after the indexes of its reach and its path.
    pub fn links(&self) -> impl Iterator<Item = (usize, usize, &super::Link)> {
        self.reaches.iter().enumerate().flat_map(|(index, reach)| {
            let paths = reach.paths.iter().enumerate();
            paths.filter_map(move |(number, path)| Some((index, number, path.link.as_ref()?)))
        })
    }
}

impl Trace<'_> {
    /// Keeps the rows that match `predicate`.
    pub fn filter(&mut self, predicate: &Predicate, bindings: Bindings<'_>) {
        let condition = self.condition(&predicate.0, bindings);
        self.conditions.push(condition);
    }

    /// Keeps the rows that match `predicate` with any of `all` the bindings.
    pub fn filter_any<'b>(
        &mut self,
        predicate: &Predicate,
        all: impl Iterator<Item = Bindings<'b>>,
    ) {
        let parts = Vec::from_iter(all.map(|bindings| self.condition(&predicate.0, bindings)));
        self.conditions.push(format!("({})", parts.join(" OR ")));
    }

    /// Keeps the rows whose `columns` equal one of `tuples`, and other combinations of their
    /// values.
    pub fn look_up(&mut self, columns: &[usize], tuples: &[&Row]) {
        for (position, column) in columns.iter().enumerate() {
            let mut values = Vec::from_iter(tuples.iter().map(|tuple| tuple[position].clone()));
            values.sort_unstable();
            values.dedup();
            // By the key, the same plan is best for any values.
            if matches!(self.plan.dialect, Dialect::Postgres)
                && self.reach.table.key == [*column]
                && (2..POSTGRES_ASSUMED_LIST_LEN).contains(&values.len())
            {
                values.resize(POSTGRES_ASSUMED_LIST_LEN, values[0].clone());
            }
            let condition = self.name(*column) + &self.comparison(*column, "=", &values);
            self.conditions.push(condition);
        }
    }

    /// The statement, which returns at most `limit` rows.
    pub fn statement(self, limit: usize) -> Statement {
        let is_large = |column: &usize| match self.plan.dialect {
            Dialect::Postgres => format!(
                "pg_column_size({}) > {POSTGRES_VALUE_BYTES_MAX}",
                self.name(*column)
            ),
            Dialect::Mysql | Dialect::Sqlite => {
                format!(
                    "octet_length({}) > {SQLITE_VALUE_BYTES_MAX}",
                    self.name(*column)
                )
            }
        };
        let values = self.reach.traced_columns().map(|column| {
            if self.optional.contains(column) {
                format!(
                    "CASE WHEN NOT {} THEN {} END",
                    is_large(column),
                    self.name(*column)
                )
            } else {
                self.name(*column)
            }
        });
        let sql = format!(
            "SELECT {} FROM {} WHERE {} LIMIT {limit}",
            Vec::from_iter(values.chain(self.optional.iter().map(is_large))).join(", "),
            self.plan.dialect.table_name(&self.reach.table),
            self.conditions.join(" AND "),
        );
        Statement {
            sql: sql.into(),
            params: self.params,
        }
    }

    /// Selects the number of rows and a checksum of each of `columns`, or nothing if there are
    /// `limit` rows or more. Returns `None` if the database has no hash function.
    pub fn checksum(self, columns: &[usize], limit: usize) -> Option<Statement> {
        // With the key as the seed, two rows cannot exchange a value unnoticed.
        let key = match &self.reach.table.key[..] {
            [] => columns,
            key => key,
        };
        let sql = match self.plan.dialect {
            Dialect::Mysql => self.mysql_checksum(key, columns, limit),
            Dialect::Postgres => self.postgres_checksum(key, columns, limit),
            Dialect::Sqlite => return None,
        };
        Some(Statement {
            sql: sql.into(),
            params: self.params,
        })
    }

    fn postgres_checksum(&self, key: &[usize], columns: &[usize], limit: usize) -> String {
        let key = Vec::from_iter(key.iter().map(|column| self.name(*column))).join(", ");
        let value = |column: &usize| format!(", {} AS c{column}", self.name(*column));
        let sum = |column| format!(", sum(hashtextextended(format('%L', c{column}), seed))");
        let values = String::from_iter(columns.iter().map(value));
        let sums = String::from_iter(columns.iter().map(sum));
        format!(
            "SELECT count(*){sums} FROM (SELECT hashtextextended(ROW({key})::text, 0) AS seed\
             {values} FROM {} WHERE {} LIMIT {limit}) listed HAVING count(*) < {limit}",
            self.plan.dialect.table_name(&self.reach.table),
            self.conditions.join(" AND "),
        )
    }

    /// MySQL 9.6 lacks `md5`, and `sha2` is slow. A CRC is linear, so the same change to many rows
    /// could cancel out in their sum, but not once its decimal digits are hashed again.
    fn mysql_checksum(&self, key: &[usize], columns: &[usize], limit: usize) -> String {
        let hash = |column: &usize| match self.column(*column).kind {
            // The text of a `float` has only six digits.
            Type::Float => format!("ifnull(crc32({} + 0e0), '')", self.name(*column)),
            _ => format!("ifnull(crc32({}), '')", self.name(*column)),
        };
        let value = |column| format!(", {} AS c{column}", hash(column));
        let sum = |column| format!(", sum(crc32(crc32(concat(seed, ':', c{column}))))");
        let seed = String::from_iter(key.iter().map(|column| format!(", {}", hash(column))));
        let values = String::from_iter(columns.iter().map(value));
        let sums = String::from_iter(columns.iter().map(sum));
        let mut table = self.plan.dialect.table_name(&self.reach.table);
        let condition = self.conditions.join(" AND ");
        // This spares the values of a large table, whose writers MyISAM would block meanwhile.
        let is_small = format!(
            "(SELECT 1 FROM {table} WHERE {condition} LIMIT {}, 1) IS NULL",
            limit - 1
        );
        if self.reach.uses_unlisted_columns {
            // This fails if the catalog lacks a column, because that is not granted to us.
            table = format!("(SELECT * FROM {table}) whole");
        }
        format!(
            "SELECT count(*){sums} FROM (SELECT crc32(concat_ws(':', ''{seed})) AS seed{values} \
             FROM {table} WHERE {is_small} AND {condition} LIMIT {limit}) listed HAVING {is_small}"
        )
    }

    /// Selects only `columns`, of the first `limit` rows whose keys follow `after`.
    pub fn page(mut self, columns: &[usize], after: Option<&[Value]>, limit: usize) -> Statement {
        let names = |columns: &[usize]| {
            Vec::from_iter(columns.iter().map(|column| self.name(*column))).join(", ")
        };
        let selected = names(columns);
        let key = names(&self.reach.table.key);
        if let Some(after) = after {
            let numbers = (self.params.len() + 1..).take(after.len());
            let params =
                Vec::from_iter(numbers.map(|number| self.plan.dialect.placeholder(number)));
            self.conditions
                .push(format!("({key}) > ({})", params.join(", ")));
            self.params.extend_from_slice(after);
        }
        let sql = format!(
            "SELECT {selected} FROM {} WHERE {} ORDER BY {key} LIMIT {limit}",
            self.plan.dialect.table_name(&self.reach.table),
            self.conditions.join(" AND "),
        );
        Statement {
            sql: sql.into(),
            params: self.params,
        }
    }

    /// Converts a row of the statement to one of the table, as a change would have it.
    pub fn table_row(&self, selected: Row) -> Row {
        let mut row = vec![Value::Unchanged; self.reach.table.columns.len()];
        let mut selected = selected.into_iter();
        for (column, value) in self.reach.traced_columns().zip(&mut selected) {
            row[*column] = value;
        }
        for (column, is_large) in self.optional.iter().zip(selected) {
            if is_large == Value::Int(1) {
                row[*column] = Value::Unchanged;
            }
        }
        row.into()
    }

    fn condition(&mut self, node: &Node, bindings: Bindings<'_>) -> String {
        let mut join = |nodes: &[Node], operator, neutral: &str| {
            let parts = Vec::from_iter(nodes.iter().map(|node| self.condition(node, bindings)));
            if parts.is_empty() {
                neutral.to_owned()
            } else {
                format!("({})", parts.join(operator))
            }
        };
        match node {
            Node::All(nodes) => join(nodes, " AND ", "1 = 1"),
            Node::Any(nodes) => join(nodes, " OR ", "1 = 0"),
            Node::InRows(fields) => self.condition(&alternatives(fields, bindings), bindings),
            Node::Not(node) => format!("NOT ({})", self.condition(node, bindings)),
            Node::IsNull(column) => format!("{} IS NULL", self.name(*column)),
            Node::IsSet(column) => self.name(*column),
            Node::Constant(_) => match node.truth(&[], bindings) {
                Ok(Some(truth)) => format!("1 = {}", u8::from(truth)),
                _ => "NULL".to_owned(),
            },
            Node::Compare(column, wanted, collation, operand) => {
                let operator = match wanted {
                    Ordering::Less => "<",
                    Ordering::Equal => "=",
                    Ordering::Greater => ">",
                };
                let cast = if matches!(collation, Collation::Label) {
                    "::text"
                } else {
                    ""
                };
                self.name(*column)
                    + cast
                    + &self.comparison(*column, operator, operand.values(bindings))
            }
        }
    }

    /// The operator and the right side of a comparison with any of `values`.
    fn comparison(&mut self, column: usize, operator: &str, values: &[Value]) -> String {
        let number = self.params.len() + 1;
        // A parent's integers can be wider than its child's.
        let is_integer = self.column(column).kind == Type::Int;
        let cast = |name| if is_integer { name } else { "" };
        let (param, sql) = match (self.plan.dialect, values) {
            (Dialect::Postgres, [value]) => (
                value.clone(),
                format!(" {operator} ${number}{}", cast("::int8")),
            ),
            (Dialect::Postgres, _) => (
                convert::list(values, Dialect::Postgres),
                format!(" {operator} ANY(${number}{})", cast("::int8[]")),
            ),
            (Dialect::Mysql | Dialect::Sqlite, [value]) => {
                (value.clone(), format!(" {operator} ?{number}"))
            }
            (Dialect::Mysql, _) => return self.written_list(values),
            (Dialect::Sqlite, _) => {
                let element = "iif(type = 'array', unhex(value ->> 0), value)";
                let list = Json::from_iter(values.iter().map(sqlite_element)).to_string();
                (
                    list.as_str().into(),
                    format!(" IN (SELECT {element} FROM json_each(?{number}))"),
                )
            }
        };
        self.params.push(param);
        sql
    }

    /// `IN` with a parameter for each value. Some repeat, so that few statements are prepared.
    fn written_list(&mut self, values: &[Value]) -> String {
        if values.is_empty() {
            return " IN (SELECT NULL FROM DUAL WHERE 1 = 0)".to_owned();
        }
        let first = self.params.len() + 1;
        let padded = values.iter().cycle().take(values.len().next_power_of_two());
        self.params.extend(padded.cloned());
        let params =
            (first..=self.params.len()).map(|number| self.plan.dialect.placeholder(number));
        format!(" IN ({})", Vec::from_iter(params).join(", "))
    }

    fn column(&self, index: usize) -> &Column {
        &self.reach.table.columns[index]
    }

    fn name(&self, column: usize) -> String {
        self.plan.dialect.quote(&self.column(column).name)
    }
}

/// Writes out a [`Node::InRows`], in groups, because SQLite refuses a chain of 1,000 ORs.
fn alternatives(fields: &[(usize, Collation, Operand)], bindings: Bindings<'_>) -> Node {
    const GROUP_LEN: usize = 100;
    let item = |index: usize| {
        let equality = |(column, collation, operand): &(usize, Collation, Operand)| {
            let value = Operand::Literal(operand.values(bindings)[index].clone());
            Node::Compare(*column, Ordering::Equal, *collation, value)
        };
        Node::All(fields.iter().map(equality).collect())
    };
    let items = Vec::from_iter((0..item_count(fields, bindings)).map(item));
    let groups = items
        .chunks(GROUP_LEN)
        .map(|group| Node::Any(group.to_vec()));
    Node::Any(groups.collect())
}

/// JSON has no blobs, so an array with the hex digits stands for one.
fn sqlite_element(value: &Value) -> Json {
    match value {
        Value::Blob(blob) => json!([hex(blob)]),
        _ => convert::to_json(value, Type::Any),
    }
}
