//! Finds the columns that the database changes by itself with an update, by the tokens of the
//! table's generated columns and triggers. For an update of `seen_at`:
//!
//! ```text
//! seen_on date as (date(seen_at))                            changes: it depends on `seen_at`
//! new.modified_at := now()                                   changes with every update
//! new.slug := lower(new.name)                                stays: it depends only on `name`
//! if new.name <> old.name then new.renamed_at := now() …     stays: so does its condition
//! ```
//!
//! The owner is advised to ignore these columns. So what is not understood counts as unchanged,
//! which costs refetches, but hides no change.

use std::collections::BTreeSet;
use std::ops::Range;

use database::{Dialect, Table};

use super::outline::{name_at, relation_at};
use crate::text::Text;

const CLOCKS: &str = "'now'|clock_timestamp|current_date|current_timestamp|localtimestamp|now|\
    statement_timestamp|sysdate|transaction_timestamp|unix_timestamp|unixepoch|utc_timestamp";

/// The tokens after which a statement of a trigger begins.
const BEFORE_STATEMENT: &str = ";|begin|else|loop|then";

/// How the database changes the columns of one table.
#[derive(Debug, Default)]
pub struct UpdateRules(Vec<Rule>);

/// What an update does to each of its rows.
#[derive(Debug, PartialEq, Eq)]
pub struct UpdateEffects {
    /// The columns that it sets, and those that the database changes with them.
    pub columns: BTreeSet<usize>,
    /// How often triggers update the row again.
    pub rewrites: u64,
}

/// One assignment to a column.
#[derive(Debug)]
struct Rule {
    column: usize,
    /// The other columns in its value.
    inputs: BTreeSet<usize>,
    /// The columns in the conditions under which it runs.
    conditions: BTreeSet<usize>,
    /// True if its value differs each time, as a clock or a counter does.
    is_volatile: bool,
    /// If it is part of a trigger's own `UPDATE`, the index of the first rule of that statement.
    statement: Option<usize>,
}

/// One text, and the table whose columns it names.
struct Definition<'a> {
    text: Text,
    table: &'a Table,
}

impl UpdateRules {
    /// Takes the texts of [`database::Database::update_rules`].
    pub fn parse(texts: &[String], table: &Table, dialect: Dialect) -> Self {
        let mut rules = Vec::new();
        for text in texts.iter().filter_map(|sql| Text::new(sql, dialect).ok()) {
            let definition = Definition { text, table };
            if definition.text.is(0, "create table") {
                rules.extend(definition.generated_columns());
            } else {
                definition.add_trigger(&mut rules);
            }
        }
        Self(rules)
    }

    /// The effects of an update that sets the `assigned` columns, which are in lower case.
    pub fn effects(&self, table: &Table, assigned: &BTreeSet<String>) -> UpdateEffects {
        let is_set = |index: &usize| {
            let column = &table.columns[*index];
            column.is_set_on_update || assigned.contains(&column.name.to_lowercase())
        };
        let mut columns = BTreeSet::from_iter((0..table.columns.len()).filter(is_set));
        let mut statements = BTreeSet::new();
        let mut pending = Vec::from_iter(&self.0);
        while let Some(index) = pending.iter().position(|rule| rule.follows(&columns)) {
            let rule = pending.swap_remove(index);
            columns.insert(rule.column);
            statements.extend(rule.statement);
        }
        let rewrites = statements.len() as u64;
        UpdateEffects { columns, rewrites }
    }
}

impl Rule {
    /// True if it changes its column when the `changed` ones do.
    fn follows(&self, changed: &BTreeSet<usize>) -> bool {
        if self.conditions.is_empty() {
            self.is_volatile || !self.inputs.is_disjoint(changed)
        } else {
            !self.conditions.is_disjoint(changed)
        }
    }
}

impl Definition<'_> {
    /// The rules for each `name … AS (value)` in a `CREATE TABLE`.
    fn generated_columns(&self) -> Vec<Rule> {
        let text = &self.text;
        let mut name = self.next(0, "(") + 1;
        let mut rules = Vec::new();
        for position in text.level(name) {
            if text.is(position, ",") {
                name = position + 1;
            } else if text.is(position, "as (") {
                rules.extend(self.rule(name, position..text.level_end(position + 2), &[]));
            }
        }
        rules
    }

    fn add_trigger(&self, rules: &mut Vec<Rule>) {
        let text = &self.text;
        // The header's `UPDATE OF` and `WHEN`, and then the condition of each open `IF`.
        let mut conditions = Vec::new();
        let mut resume_at = 0;
        if text.is(0, "create") {
            resume_at = self.next(0, "begin");
            if self.next(0, "update") > resume_at {
                return;
            }
            conditions.push(0..resume_at);
        }
        let mut own_update = None;
        for position in text.level(0) {
            let starts_statement = position == 0 || text.follows(position, BEFORE_STATEMENT);
            let continues_list = text.follows(position, "set|,");
            if position < resume_at {
                continue;
            } else if text.is(position, ";") {
                own_update = None;
            } else if text.is(position, "end if") {
                conditions.pop();
            } else if starts_statement && text.is(position, "if|elsif|elseif") {
                resume_at = self.next(position, "then");
                conditions.pop_if(|_| !text.is(position, "if"));
                conditions.push(position..resume_at);
            } else if text.is(position, "else") {
                let is_for_inserts = conditions.last().is_some_and(|last| self.is_insert(last));
                if is_for_inserts && let Some(last) = conditions.last_mut() {
                    *last = position..position;
                }
            } else if starts_statement && text.is(position, "update") {
                let target = relation_at(text, position + 1).map(|(name, _)| name.name);
                let is_own = target.is_some_and(|name| name.eq_ignore_ascii_case(&self.table.name));
                own_update = is_own.then_some(rules.len());
            } else if (starts_statement || continues_list) && text.is(position, "new . * =|:=") {
                resume_at = self.next(position, ";|,");
                rules.extend(self.rule(position + 2, position + 4..resume_at, &conditions));
            } else if own_update.is_some() && continues_list && text.is(position, "* =") {
                resume_at = self.next(position, ";|,|where");
                let filter = self.next(position, ";|where")..self.next(position, ";");
                let conditions = [&conditions[..], &[filter]].concat();
                let rule = self.rule(position, position + 2..resume_at, &conditions);
                rules.extend(rule.map(|rule| Rule {
                    statement: own_update,
                    ..rule
                }));
            }
        }
    }

    /// The rule that gives the column at `name` a `value`, unless it runs only for inserts.
    fn rule(&self, name: usize, value: Range<usize>, conditions: &[Range<usize>]) -> Option<Rule> {
        let text = &self.text;
        let column = self.column(name)?;
        if conditions.iter().any(|condition| self.is_insert(condition)) {
            return None;
        }
        let is_own = |position: &usize| self.column(*position) == Some(column);
        let mut inputs = self.columns(value.clone());
        let mut positions = value;
        // `coalesce(new.created_at, now())` sets its column only once.
        let is_volatile = if inputs.remove(&column) {
            positions.any(|position| is_own(&position) && text.is(position + 1, "+ 1"))
        } else {
            positions.any(|position| text.is(position, CLOCKS))
        };
        let positions = conditions.iter().cloned().flatten();
        let mut tested = self.columns(positions.clone());
        // The key finds the row, and `new.x = old.x` holds unless the update itself sets `x`.
        tested.retain(|other| !self.table.key.contains(other));
        let mut own_uses = positions.filter(is_own);
        if own_uses.any(|position| text.follows(position, "old .")) {
            tested.remove(&column);
        }
        Some(Rule {
            column,
            inputs,
            conditions: tested,
            is_volatile,
            statement: None,
        })
    }

    /// True for a condition such as `tg_op = 'INSERT'`.
    fn is_insert(&self, condition: &Range<usize>) -> bool {
        let has = |pattern| condition.clone().any(|at| self.text.is(at, pattern));
        has("tg_op = 'insert'") && !has("'update'")
    }

    /// The first position at the level of `start` that matches `pattern`, or else the length.
    fn next(&self, start: usize, pattern: &str) -> usize {
        let mut positions = self.text.level(start);
        let found = positions.find(|position| self.text.is_keyword(*position, pattern));
        found.unwrap_or_else(|| self.text.len())
    }

    /// The columns among `positions`, without the functions, tables and schemas of the same names.
    fn columns(&self, positions: impl Iterator<Item = usize>) -> BTreeSet<usize> {
        let text = &self.text;
        let is_other = |at: &usize| text.is(at + 1, "(|.") || text.follows(*at, "on|::");
        let names = positions.filter(|position| !is_other(position));
        names.filter_map(|position| self.column(position)).collect()
    }

    fn column(&self, position: usize) -> Option<usize> {
        let name = name_at(&self.text, position)?;
        let mut columns = self.table.columns.iter();
        columns.position(|column| column.name.eq_ignore_ascii_case(&name))
    }
}

#[cfg(test)]
mod tests {
    use database::{Column, Comparison, Type};

    use super::*;

    /// The further columns that an update of `seen` changes, and how often the row is rewritten.
    fn effects(dialect: Dialect, texts: &[&str]) -> (String, u64) {
        let column = |name: &str| Column {
            name: name.to_owned(),
            kind: Type::Other,
            type_name: String::new(),
            is_nullable: true,
            is_captured: true,
            is_set_on_update: false,
            comparison: Comparison::None,
            collation: None,
        };
        let table = Table {
            name: "t".to_owned(),
            columns: ["id", "seen", "name", "a", "b", "date"].map(column).into(),
            key: vec![0],
            ..Table::default()
        };
        let texts = Vec::from_iter(texts.iter().map(ToString::to_string));
        let rules = UpdateRules::parse(&texts, &table, dialect);
        let effects = rules.effects(&table, &["seen".to_owned()].into());
        let further = effects.columns.iter().filter(|column| **column != 1);
        let names = Vec::from_iter(further.map(|column| &*table.columns[*column].name));
        (names.join(" "), effects.rewrites)
    }

    proptest::proptest! {
        #[test]
        fn any_sequence_of_tokens_is_parsed_without_a_panic(
            tokens in proptest::collection::vec(proptest::sample::select(tokens()), 0..40),
            start in "|create table t \\(|create trigger x after update on t begin",
        ) {
            let text = format!("{start} {}", tokens.join(" "));
            for dialect in [Dialect::Postgres, Dialect::Mysql, Dialect::Sqlite] {
                let (columns, rewrites) = effects(dialect, &[&text]);
                proptest::prop_assert!(rewrites == 0 || text.contains("update t"), "{columns}");
            }
        }
    }

    /// Each word and sign that the parser looks for, and the table's columns.
    fn tokens() -> Vec<&'static str> {
        let tokens = "begin|end|end if|if|elsif|else|then|loop|update t|set|where|as (|(|)|,|;|=|\
            :=|new.|old.|new.a|new.a :=|a|b|id|seen|now()|+ 1|tg_op = 'insert'|::|on";
        tokens.split('|').collect()
    }

    #[test]
    fn a_generated_column_changes_only_with_its_inputs() {
        let table = "CREATE TABLE t (id integer primary key, seen, name, b as (a + 1), \
            a decimal(5, 2) generated always as (date(seen)) stored, date as (lower(name)))";
        assert_eq!(effects(Dialect::Sqlite, &[table]), ("a b".into(), 0));
        let columns = [
            "set new.`a` = concat(`name`, `seen`)",
            "set new.`b` = `name`",
        ];
        assert_eq!(effects(Dialect::Mysql, &columns), ("a".into(), 0));
    }

    #[test]
    fn a_trigger_function_changes_what_its_conditions_and_values_show() {
        for (event, body, expected) in [
            ("update", "new.a := now(); new.b = old.b + 1;", "a b"),
            ("insert", "new.a := now();", ""),
            ("update of name", "new.a := now();", ""),
            ("update of name, seen", "new.a := now();", "a"),
            (
                "update",
                "new.a := lower(new.name); new.b := new.seen;",
                "b",
            ),
            ("update", "new.a := lower(new.a); new.b := old.b;", ""),
            ("update", "new.a := coalesce(new.a, now());", ""),
            (
                "update",
                "if new.a is null then new.a := now(); end if;",
                "",
            ),
            (
                "update",
                "if new.a = old.a then new.a := now(); end if;",
                "a",
            ),
            (
                "update",
                "if new.name <> old.name then new.a := now(); end if; new.b := now();",
                "b",
            ),
            (
                "insert or update",
                "if tg_op = 'INSERT' then new.a := now(); else new.b := now(); end if;",
                "b",
            ),
        ] {
            let trigger = format!(
                "CREATE TRIGGER touch BEFORE {event} ON public.t FOR EACH ROW EXECUTE FUNCTION \
                 touch() begin begin {body} return new; end"
            );
            let found = effects(Dialect::Postgres, &[&trigger]);
            assert_eq!(found, (expected.into(), 0), "{event}: {body}");
        }
    }

    #[test]
    fn a_trigger_that_updates_its_own_table_rewrites_the_row() {
        for (body, expected, rewrites) in [
            (
                "t set a = datetime('now'), b = b + 1 where id = new.id",
                "a b",
                1,
            ),
            (
                "t set a = datetime('now') where id = new.id and new.name = 'x'",
                "",
                0,
            ),
            ("other set a = datetime('now')", "", 0),
        ] {
            let trigger = format!("CREATE TRIGGER x after update on t begin update {body}; end");
            let found = effects(Dialect::Sqlite, &[&trigger]);
            assert_eq!(found, (expected.into(), rewrites), "{body}");
        }
    }
}
