//! Recognises the schema tools that would drop our tables, by the tables that they keep.

use rusqlite::Connection;

use crate::error::Result;
use crate::install;
use crate::statement::has_table;

/// A tool's own table, and what to do about the tool.
const ADVICE: [(&str, &str); 3] = [
    (
        "alembic_version",
        "Alembic's autogenerate drops the _tidings_* tables; in env.py, pass this to \
         context.configure: \
         include_name=lambda name, *_: not (name or \"\").startswith(\"_tidings_\")",
    ),
    (
        "__drizzle_migrations",
        "`drizzle-kit push` drops the _tidings_* tables; add this to drizzle.config.ts: \
         tablesFilter: [\"!_tidings_*\"]",
    ),
    (
        "_prisma_migrations",
        "Prisma reports the _tidings_* tables as drift, and needs the file for itself; stop the \
         server and run `tidings uninstall` before `prisma migrate` or `prisma db push`",
    ),
];

pub(crate) fn warnings(db: &Connection) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    if install::blocks_writes(db)? {
        warnings.push(
            "the table _tidings_changes was dropped, but not its triggers, so the application's \
             writes fail; start the server, or run `tidings uninstall`"
                .to_owned(),
        );
    }
    for (table, advice) in ADVICE {
        if has_table(db, table)? {
            warnings.push(advice.to_owned());
        }
    }
    Ok(warnings)
}
