//! Recognises the tools that our tables and triggers disturb, by their own tables and files.

use std::fs;
use std::path::Path;

use database::CaptureMode;
use rusqlite::Connection;

use crate::error::Result;
use crate::install;
use crate::statement::has_table;

/// A tool's own table, a test of whether a directory has its files, and what to do about the tool.
type Tool = (&'static str, fn(&Path) -> bool, &'static str);

/// SQLite counts every row that a trigger writes in `total_changes()`, and no trigger can opt out.
pub const CHANGE_COUNTS: &str = "Bun before 1.4.4 (`changes` in bun:sqlite) and sqlite-jdbc \
    (`Statement.executeUpdate`) count the rows that Tidings' triggers log as changed rows; if your \
    application uses that count, upgrade Bun, or read `select changes()` instead";

const ADVICE: [Tool; 3] = [
    (
        "alembic_version",
        |_| false,
        "Alembic's autogenerate drops the _tidings_* tables; in env.py, pass this to \
         context.configure: \
         include_name=lambda name, *_: not (name or \"\").startswith(\"_tidings_\")",
    ),
    (
        "__drizzle_migrations",
        has_unfiltered_drizzle_config,
        "`drizzle-kit push` drops the _tidings_* tables; add this to drizzle.config.ts: \
         tablesFilter: [\"!_tidings_*\"]",
    ),
    (
        "_prisma_migrations",
        has_prisma_schema,
        "Prisma drops the _tidings_* tables, and needs the file for itself; stop the server during \
         a migration, and add this to prisma.config.ts: experimental: { externalTables: true }, \
         tables: { external: [\"_tidings_changes\", \"_tidings_meta\", \"_tidings_mutations\"] }",
    ),
];

/// The start of the warning about triggers that keep the application from writing.
pub const ORPHANED_TRIGGERS: &str = "the table _tidings_changes was dropped, but not its \
    triggers, so the application's writes fail";

const READS_BLOCK_WRITES: &str = "the SQLite database is not in WAL mode, so the application \
    cannot commit while Tidings reads, and fails unless it has a busy timeout; run `tidings sql \
    \"pragma journal_mode = wal\"` and restart the server";

pub(crate) fn warnings(db: &Connection, capture: CaptureMode) -> Result<Vec<String>> {
    let is_polled = capture == CaptureMode::Poll;
    let mut warnings = Vec::new();
    if install::blocks_writes(db)? {
        let repair = if is_polled {
            ""
        } else {
            "start the server, or "
        };
        warnings.push(format!(
            "{ORPHANED_TRIGGERS}; {repair}run `tidings uninstall`"
        ));
    }
    if is_polled && !install::is_wal(db)? {
        warnings.push(READS_BLOCK_WRITES.to_owned());
    }
    if is_polled && !has_table(db, "_tidings_changes")? && !has_table(db, "_tidings_mutations")? {
        return Ok(warnings);
    }
    let directory = db.path().and_then(|path| Path::new(path).parent());
    for (table, has_files, advice) in ADVICE {
        if has_table(db, table)? || has_files(Path::new(".")) || directory.is_some_and(has_files) {
            warnings.push(advice.to_owned());
        }
    }
    if has_bun_files(Path::new(".")) || directory.is_some_and(has_bun_files) {
        warnings.push(CHANGE_COUNTS.to_owned());
    }
    Ok(warnings)
}

fn has_bun_files(directory: &Path) -> bool {
    ["bun.lock", "bun.lockb", "bunfig.toml"]
        .iter()
        .any(|name| directory.join(name).exists())
}

fn has_unfiltered_drizzle_config(directory: &Path) -> bool {
    ["ts", "mts", "cts", "js", "mjs", "cjs", "json"]
        .iter()
        .map(|extension| directory.join(format!("drizzle.config.{extension}")))
        .any(|path| fs::read_to_string(path).is_ok_and(|config| !config.contains("_tidings")))
}

fn has_prisma_schema(directory: &Path) -> bool {
    [
        "schema.prisma",
        "prisma/schema.prisma",
        "prisma/schema",
        "prisma.config.ts",
    ]
    .iter()
    .any(|name| directory.join(name).exists())
}
