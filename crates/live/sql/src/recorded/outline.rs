//! Finds the kind and the tables of a recorded statement by its tokens, so it needs neither a
//! schema nor SQL that the parser knows.
//!
//! ```text
//! with due as (update jobs set tries = 1 returning id) select * from due, app.users u join teams …
//!                     writes                                     CTE  reads            reads
//! ```
//!
//! A name is a table if it starts an item of a FROM clause. Where that is in doubt, it counts.

use std::collections::BTreeSet;

use database::{Dialect, Table, Volatility};
use sqlparser::tokenizer::Token;

use crate::bound_clock::is_in_equality;
use crate::mysql;
use crate::posted::placeholders;
use crate::text::Text;

/// The length of [`Outline::redacted`].
const REDACTED_LEN_MAX: usize = 2_000;

/// A statement with more placeholders is not searched for bounds, which takes a pass for each.
const BOUND_SEARCH_PLACEHOLDERS_MAX: usize = 256;

/// The first words of the statements that return nothing from a table.
const CONTROL_WORDS: &str = "abort|alter|analyze|attach|begin|close|commit|create|deallocate|\
    detach|discard|drop|end|fetch|listen|load|lock|move|notify|pragma|release|reset|rollback|\
    savepoint|set|show|start|unlisten|vacuum";

/// MySQL's further ones.
const MYSQL_CONTROL_WORDS: &str = "desc|describe|flush|kill|prepare|rename|unlock|use|xa";

/// The schemas in which MySQL describes itself.
const MYSQL_SCHEMAS: [&str; 3] = ["mysql", "performance_schema", "sys"];

/// The reserved words that end a FROM clause.
const AFTER_FROM: &str = "except|for|group|having|intersect|limit|order|returning|select|set|\
    union|values|where";

/// What a statement does, as far as its tokens show.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outline {
    /// How it can be followed.
    pub kind: StatementKind,
    /// The relations whose rows it can return.
    pub reads: BTreeSet<RelationName>,
    /// The relations that it changes.
    pub writes: BTreeSet<RelationName>,
    /// The other relations that a write reads. A temporary table can pass their rows on.
    pub sources: BTreeSet<RelationName>,
    /// The columns that it sets, in lower case, if it is one plain UPDATE.
    pub assigned: Option<BTreeSet<String>>,
    /// True if it starts with DELETE.
    pub is_delete: bool,
    /// The words before an opening bracket, in lower case. They include its functions. For MySQL,
    /// they are only the functions that are not built in.
    pub calls: BTreeSet<String>,
    /// The number of its parameters.
    pub param_count: usize,
    /// The start of its text, with `?` for each literal.
    pub redacted: String,
    /// The indexes of the parameters that are used outside equalities.
    pub(super) possible_bounds: BTreeSet<usize>,
}

/// How a statement can be followed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StatementKind {
    /// One SELECT, which can be planned.
    Select,
    /// It runs code that the text does not show, as CALL does.
    Procedure,
    /// Only by the tables that it reads, if there are any.
    #[default]
    Other,
}

/// The name of a table or a view. Postgres's unquoted names are in lower case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RelationName {
    /// Its schema, if that is stated.
    pub schema: Option<String>,
    /// Its own name.
    pub name: String,
    /// True if it may be something else, such as a CTE.
    pub is_doubtful: bool,
}

impl RelationName {
    /// True for the database's own catalog.
    pub fn is_system(&self) -> bool {
        let name = self
            .schema
            .as_ref()
            .filter(|schema| *schema != "main")
            .unwrap_or(&self.name);
        let prefixes = ["information_schema", "pg_catalog", "sqlite_", "pragma_"];
        let is_postgres_catalog = self.schema.is_none() && name.starts_with("pg_");
        is_postgres_catalog
            || prefixes
                .iter()
                .any(|prefix| name.to_lowercase().starts_with(prefix))
    }
}

impl Outline {
    /// Outlines one statement or several.
    pub fn of(sql: &str, dialect: Dialect) -> Self {
        let Ok(text) = Text::unlimited(sql.trim_start_matches('\u{feff}'), dialect) else {
            return Self::of_words(sql);
        };
        let is_script = (0..text.len()).any(|position| *text.token(position) == Token::SemiColon);
        let is_query = text.is(0, "select|with|values|table|(");
        let mut outline = Self {
            redacted: redact(&text),
            ..Self::default()
        };
        if is_control(&text) && !is_script {
            return outline;
        }
        outline.find_relations(&text);
        outline.find_params(&text);
        outline.assigned = assigned_columns(&text).filter(|_| !is_script);
        outline.is_delete = text.is(0, "delete");
        let is_write = !outline.writes.is_empty();
        let has_returning = text.has_keyword("returning");
        if has_returning && text.has_keyword("update") {
            // Unlike a new row's key, updated rows are data that the page can show.
            outline.reads.extend(outline.writes.iter().cloned());
        } else if is_write && !is_query && !is_script && !has_returning {
            outline.sources = std::mem::take(&mut outline.reads);
            outline.calls.clear();
        } else if fills_temporary_table(&text) && !is_script {
            // Most brackets follow the types of its columns.
            outline.calls.clear();
        }
        let mut tokens = text.lexemes.iter().map(|lexeme| &lexeme.token);
        if is_mysql(&text) && tokens.any(|token| *token == mysql::EXECUTABLE_COMMENT) {
            outline.add_words(sql);
        }
        // MySQL's DO only evaluates expressions.
        if text.is(0, "call|execute|handler") || text.is(0, "do") && !is_mysql(&text) {
            outline.kind = StatementKind::Procedure;
        } else if is_query && !is_write && !is_script {
            outline.kind = StatementKind::Select;
        }
        outline
    }

    /// Lets any word of its text `sql` be a table, because its tokens may not be the database's.
    pub fn add_words(&mut self, sql: &str) {
        if self.writes.is_empty() || !self.reads.is_empty() {
            self.reads.extend(Self::of_words(sql).reads);
        }
    }

    /// The outline of a view's definition.
    pub fn of_view(view: &Table, dialect: Dialect) -> Self {
        let definition = view.view.as_deref().unwrap_or_default();
        let Ok(text) = Text::unlimited(definition, dialect) else {
            return Self::of_words(definition);
        };
        let mut outline = Self::default();
        outline.find_relations(&text);
        outline
    }

    /// For a text without tokens, as with a quotation mark that is not closed. Any word can be a
    /// table, and any can be a secret.
    fn of_words(sql: &str) -> Self {
        let words = sql.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
        let spellings = words.flat_map(|word| [word.to_owned(), word.to_lowercase()]);
        let relation = |name| RelationName {
            schema: None,
            name,
            is_doubtful: true,
        };
        Self {
            reads: spellings.map(relation).collect(),
            redacted: "(SQL with a syntax error)".to_owned(),
            ..Self::default()
        }
    }

    fn find_relations(&mut self, text: &Text) {
        let ctes = cte_names(text);
        let mut level = Level::default();
        let mut enclosing = Vec::new();
        // MySQL's UPDATE and DELETE can change any table of their joins.
        let writes_joined = is_mysql(text) && text.is(0, "update|delete");
        for position in 0..text.len() {
            let expected = level.expected.take();
            match text.token(position) {
                Token::LParen | Token::LBracket => {
                    let inner = Level {
                        has_arguments: text.follows(
                            position,
                            "char|convert|extract|mid|overlay|substr|substring|trim",
                        ),
                        is_in_from: expected.is_some(),
                        expected,
                    };
                    enclosing.push(std::mem::replace(&mut level, inner));
                }
                Token::RParen | Token::RBracket | Token::SemiColon => {
                    level = enclosing.pop().unwrap_or_default();
                }
                _ if expected.is_some() && is_modifier(text, position) => level.expected = expected,
                _ if let Some(role) = expected
                    && !text.is(position, "select|values|with")
                    && !text.is(position, "rows from")
                    && let Some((mut relation, end)) = relation_at(text, position) =>
                {
                    relation.is_doubtful = match &relation.schema {
                        None => {
                            ctes.contains(&relation.name)
                                || is_mysql(text) && text.is(position, "dual")
                        }
                        Some(schema) => is_mysql(text) && MYSQL_SCHEMAS.contains(&schema.as_str()),
                    };
                    match role {
                        Role::Read if writes_joined && enclosing.is_empty() => {
                            self.writes.insert(relation)
                        }
                        Role::Write => self.writes.insert(relation),
                        Role::Read => !text.is(end, "(") && self.reads.insert(relation),
                    };
                }
                _ => level.advance(text, position),
            }
        }
        self.calls = calls(text);
    }

    fn find_params(&mut self, text: &Text) {
        let mut placeholder_count = 0;
        for lexeme in &text.lexemes {
            if let Token::Placeholder(name) = &lexeme.token {
                let number = name.get(1..).and_then(|digits| digits.parse::<u16>().ok());
                let next = self.param_count + 1;
                self.param_count = self.param_count.max(number.map_or(next, usize::from));
                placeholder_count += 1;
            }
        }
        if placeholder_count <= BOUND_SEARCH_PLACEHOLDERS_MAX {
            let uses = placeholders(text, self.param_count).unwrap_or_default();
            let bounds = uses
                .into_iter()
                .filter(|(position, _)| !is_in_equality(text, *position));
            self.possible_bounds = bounds.map(|(_, index)| index).collect();
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Read,
    Write,
}

/// The state within one pair of brackets.
#[derive(Default)]
struct Level {
    /// True where FROM separates the arguments of a function, as in `extract(year from day)`.
    has_arguments: bool,
    is_in_from: bool,
    /// Set if a relation's name can come next.
    expected: Option<Role>,
}

impl Level {
    /// Takes a token that is not a relation's name.
    fn advance(&mut self, text: &Text, position: usize) {
        let is = |pattern| text.is_keyword(position, pattern);
        // In Postgres, these words can also be names.
        let is_first = position == 0 || text.follows(position, ";");
        let is_update = is("update")
            && (is_first || text.follows(position, "(|)"))
            && text.level(position).any(|later| text.is(later, "set"));
        let is_export = is_first && is("copy") && text.has_keyword("to");
        let is_bulk_write = is_first
            && (is("copy|truncate") && !is_export || is_mysql(text) && is("insert|replace"));
        if text.follows(position, "index|key") && is("for")
            || text.follows(position, "index|key for")
            || is("for system_time")
        {
            // `USE INDEX FOR JOIN (a)` and `FOR SYSTEM_TIME ALL` are part of a FROM clause.
            return;
        }
        self.is_in_from |= is_update && is_mysql(text);
        if is("into")
            || is_bulk_write
            || is_update
            || is("from") && text.follows(position, "delete")
        {
            self.expected = Some(Role::Write);
        } else if is("from") && !self.has_arguments && !text.follows(position, "distinct")
            || is("join")
            || is("straight_join") && self.is_in_from
            || is("using")
                && !self.has_arguments
                && matches!(text.token(position + 1), Token::Word(_))
        {
            self.is_in_from = true;
            self.expected = Some(Role::Read);
        } else if is(",") && self.is_in_from
            || is("table") && !text.follows(position, "temp|temporary")
            || is_export
            || is("in") && names_table(text, position + 1)
        {
            self.expected = Some(Role::Read);
        } else if is(AFTER_FROM) || is("with") && text.follows(position, "(") {
            self.is_in_from = false;
        }
    }
}

/// The names in `UPDATE … SET a = …, b = …`. Returns `None` for any other form.
fn assigned_columns(text: &Text) -> Option<BTreeSet<String>> {
    if !text.is(0, "update") {
        return None;
    }
    let is_end = |position: &usize| {
        text.is_keyword(*position, "from|order|returning|where")
            && !text.follows(*position, "distinct")
    };
    text.level(0)
        .skip_while(|position| !text.is_keyword(*position, "set"))
        .take_while(|position| !is_end(position))
        .filter(|position| text.is(*position, "set|,"))
        .map(|position| assigned_column(text, position + 1))
        .collect()
}

/// In MySQL, `a.b` is a column of the table `a`, and in Postgres, a field of the column `a`.
fn assigned_column(text: &Text, position: usize) -> Option<String> {
    let name = match text.dialect {
        Dialect::Mysql => relation_at(text, position)?.0.name,
        Dialect::Postgres | Dialect::Sqlite => name_at(text, position)?,
    };
    Some(name.to_lowercase())
}

const fn is_mysql(text: &Text) -> bool {
    match text.dialect {
        Dialect::Mysql => true,
        Dialect::Postgres | Dialect::Sqlite => false,
    }
}

/// True if it returns nothing from a table. MySQL's `SET @a = (SELECT …)` does so later.
fn is_control(text: &Text) -> bool {
    match text.dialect {
        _ if fills_temporary_table(text) => false,
        Dialect::Mysql if text.is(0, "set") => !text.has_keyword("select|("),
        Dialect::Mysql => text.is(0, CONTROL_WORDS) || text.is(0, MYSQL_CONTROL_WORDS),
        Dialect::Postgres | Dialect::Sqlite => text.is(0, CONTROL_WORDS),
    }
}

fn fills_temporary_table(text: &Text) -> bool {
    text.is(0, "create") && text.has_keyword("temp|temporary table") && text.has_keyword("select")
}

/// See [`Outline::calls`].
fn calls(text: &Text) -> BTreeSet<String> {
    let word = |position: usize| match (text.token(position), text.token(position + 1)) {
        (Token::Word(word), Token::LParen) => Some(word.value.to_lowercase()),
        _ => None,
    };
    match text.dialect {
        Dialect::Mysql => mysql::calls(text)
            .filter(|call| call.volatility == Volatility::UnknownTables)
            .map(|call| call.function)
            .collect(),
        Dialect::Postgres | Dialect::Sqlite => (0..text.len()).filter_map(word).collect(),
    }
}

/// True for the operand of SQLite's `IN table`.
fn names_table(text: &Text, position: usize) -> bool {
    match text.dialect {
        Dialect::Mysql | Dialect::Postgres => false,
        Dialect::Sqlite => matches!(text.token(position), Token::Word(_)),
    }
}

/// True for a word that can precede a relation's name, as in `UPDATE OR REPLACE jobs`.
fn is_modifier(text: &Text, position: usize) -> bool {
    match text.dialect {
        Dialect::Mysql => {
            let words = "delayed|high_priority|ignore|into|lateral|low_priority|table|{";
            text.is(position, words) || text.follows(position, "{")
        }
        Dialect::Postgres | Dialect::Sqlite => {
            text.is(position, "lateral|only|or|table") || text.follows(position, "update or")
        }
    }
}

/// The name that starts at `position`, and the position after it.
pub(super) fn relation_at(text: &Text, mut position: usize) -> Option<(RelationName, usize)> {
    let mut schema = None;
    while text.is(position + 1, ".") {
        schema = Some(name_at(text, position)?);
        position += 2;
    }
    let relation = RelationName {
        schema,
        name: name_at(text, position)?,
        is_doubtful: false,
    };
    Some((relation, position + 1))
}

pub(super) fn name_at(text: &Text, position: usize) -> Option<String> {
    match (text.token(position), text.dialect) {
        (Token::Word(word), Dialect::Mysql) => Some(word.value.replace("``", "`")),
        (Token::Word(word), _) if word.quote_style.is_some() => {
            Some(word.value.replace("\"\"", "\""))
        }
        (Token::Word(word), _) => Some(word.value.to_ascii_lowercase()),
        // In MySQL, this is `"name"` under ANSI_QUOTES.
        (Token::SingleQuotedString(name), Dialect::Mysql | Dialect::Sqlite) => Some(name.clone()),
        _ => None,
    }
}

/// The names in `name AS (` and `name (columns) AS (`, which a window can have too.
fn cte_names(text: &Text) -> BTreeSet<String> {
    let is_defined = |position: &usize| {
        if !text.follows(*position, "with|recursive|,") {
            return false;
        }
        let has_columns = text.is(position + 1, "(");
        let last = if has_columns {
            text.level_end(position + 2)
        } else {
            *position
        };
        text.is(last + 1, "as (|materialized|not")
    };
    let positions = (0..text.len()).filter(is_defined);
    positions
        .filter_map(|position| name_at(text, position))
        .collect()
}

/// Prints words, operators and placeholders. Any other token may be a literal.
fn redact(text: &Text) -> String {
    let qualifiers = (0..text.len()).filter(|position| text.is(position + 1, "."));
    let qualifiers = BTreeSet::from_iter(qualifiers.map(|at| &text.lexemes[at].spelling));
    let mut redacted = String::new();
    for (position, lexeme) in text.lexemes.iter().enumerate() {
        let is_kept = match &lexeme.token {
            // SQLite reads an unknown name in double quotes as a string.
            Token::Word(word)
                if word.quote_style == Some('"') && text.dialect.has_dynamic_types() =>
            {
                qualifiers.contains(&lexeme.spelling)
                    || text.follows(position, ".|as|from|into|join|update")
            }
            Token::Word(_) | Token::Placeholder(_) => true,
            _ => !lexeme
                .spelling
                .contains(|letter: char| letter.is_alphanumeric() || "'\"$".contains(letter)),
        };
        let spelling = if is_kept { &*lexeme.spelling } else { "?" };
        if redacted.len() + spelling.len() >= REDACTED_LEN_MAX {
            return redacted + "…";
        }
        redacted += if position > 0 { lexeme.separator } else { "" };
        redacted += spelling;
    }
    redacted
}
