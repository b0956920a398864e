//! Asks SQLite what a SELECT reads.
//!
//! While a statement is prepared, the authorizer is called for each column and function. It is not
//! called for the columns of `USING`, and so can miss a whole table. The tables that the compiled
//! program opens complete the list. It is also called for the functions in a column's DEFAULT,
//! which a read does not run, so only those that the program calls count.

use std::sync::{Arc, Mutex};

use database::{Call, Reads, Volatility};
use mutex::lock;
use rusqlite::Connection;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};

use crate::error::Result;
use crate::statement::{select, with_legacy_quotes};

/// Functions that the authorizer reports as tables.
const TABLE_FUNCTIONS: [&str; 4] = ["json_each", "json_tree", "jsonb_each", "jsonb_tree"];

pub(crate) fn probe(db: &mut Connection, sql: &str) -> Result<Reads> {
    let tables = "SELECT rootpage, tbl_name FROM sqlite_schema WHERE type IN ('table', 'index')";
    let tables: Vec<(i64, String)> = select(db, tables, [])?;
    let program = with_legacy_quotes(db, sql, || Program::explain(db, sql))?;
    let mut reads = Reads::default();
    let mut virtual_tables = Vec::new();
    for (page, name) in tables.into_iter().chain([(1, "sqlite_schema".to_owned())]) {
        if program.pages.contains(&page) {
            reads.relations.entry(("main".into(), name)).or_default();
        } else if page == 0 {
            virtual_tables.push(name.to_ascii_lowercase());
        }
    }

    let reads = Arc::new(Mutex::new(reads));
    let recorded = Arc::clone(&reads);
    db.authorizer(Some(move |context: AuthContext<'_>| {
        record(&context, &virtual_tables, &mut lock(&recorded));
        Authorization::Allow
    }))?;
    let prepared = with_legacy_quotes(db, sql, || Ok(db.prepare(sql).map(drop)?));
    db.authorizer(None::<fn(AuthContext<'_>) -> Authorization>)?;
    prepared?;
    let mut reads = lock(&reads).clone();
    reads
        .calls
        .retain(|call| program.functions.contains(&call.function));
    Ok(reads)
}

/// What the bytecode of a statement uses.
#[derive(Default)]
struct Program {
    /// The root pages of the tables and indexes that it opens.
    pages: Vec<i64>,
    functions: Vec<String>,
}

impl Program {
    fn explain(db: &Connection, sql: &str) -> Result<Self> {
        let mut explain = db.prepare(&format!("EXPLAIN {sql}"))?;
        let mut instructions = explain.raw_query();
        let mut program = Self::default();
        while let Some(instruction) = instructions.next()? {
            let opcode: String = instruction.get("opcode")?;
            match opcode.as_str() {
                "OpenRead" | "ReopenIdx" => program.pages.push(instruction.get("p2")?),
                "Function" | "PureFunc" => {
                    // The name and the number of arguments, as in `random(0)`.
                    let signature: String = instruction.get("p4")?;
                    let name = signature.split('(').next().unwrap_or_default();
                    program.functions.push(name.to_owned());
                }
                _ => {}
            }
        }
        Ok(program)
    }
}

fn record(context: &AuthContext<'_>, virtual_tables: &[String], reads: &mut Reads) {
    match context.action {
        AuthAction::Read {
            table_name,
            column_name,
        } => {
            let name = table_name.to_ascii_lowercase();
            let is_virtual = virtual_tables.contains(&name) || name.starts_with("pragma_");
            // Without a column, the name can be that of a CTE.
            if is_virtual || !(column_name.is_empty() || TABLE_FUNCTIONS.contains(&&*name)) {
                let relation = reads.relations.entry(("main".into(), table_name.into()));
                relation.or_default().insert(column_name.into());
            }
        }
        AuthAction::Function { function_name } => {
            let call = volatility(function_name).map(|volatility| Call {
                function: function_name.into(),
                view: context.accessor.map(String::from),
                volatility,
            });
            reads.calls.extend(call);
        }
        _ => {}
    }
}

/// Whether `date` and its relatives read the clock depends on their arguments.
fn volatility(function: &str) -> Option<Volatility> {
    match function {
        "current_date" | "current_time" | "current_timestamp" => Some(Volatility::Clock),
        "changes" | "last_insert_rowid" | "load_extension" | "random" | "randomblob"
        | "total_changes" => Some(Volatility::Unpredictable),
        _ => None,
    }
}
