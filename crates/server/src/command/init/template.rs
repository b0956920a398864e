//! The text of a first configuration: one query per application table.

use std::collections::BTreeMap;
use std::fmt;

use commands::terminal::printable;
use database::{Catalog, Dialect, Table, quote};
use rows::{DEV_POLICY, looks_secret};
use toml::Value;

/// Prefixes of the tables that frameworks, job queues and migration tools own.
const FRAMEWORK_PREFIXES: &str = "_ action_mailbox_ active_storage_ alembic_ ar_internal_ aspnet \
    auth_ celery_ databasechangelog django_ failed_jobs flyway_ goose_ job_batches knex_ oauth \
    oban_ schema_migrations sequelize socialaccount_ solid_ spatial_ref_sys";
const FRAMEWORK_TABLES: [&str; 3] = ["cache", "cache_locks", "migrations"];

/// Only Django and Rails have these tables, and both set their connections to UTC.
const UTC_FRAMEWORK_TABLES: [&str; 2] = ["ar_internal_metadata", "django_migrations"];

/// These suggest a credential anywhere in a name.
const SECRET_PARTS: &str = "accesskey apikey backupcode cookie credential encrypted passcode \
    passphrase passw privatekey recoverycode secret session token";

/// These do so only as whole words.
const SECRET_WORDS: &str = "cvv digest hash jwt otp pass pin pw pwd salt ssn totp";

const QUERIES: &str = r#"
# Each query below works only in development mode, as under `tidings dev`. Before you deploy,
# delete the queries and columns that you do not need, and give each query a policy:
#
# [auth]
# jwks = "https://login.example/.well-known/jwks.json"
#
# [queries.my_tasks]
# sql = "select id, title from tasks where done = :done order by id limit 50"
# policy = "owner = claims.sub"
#
# Clients write through mutations. Your application can also keep writing to the database.
#
# [mutations.finish_task]
# sql = ["update tasks set done = true where id = :id and owner = claims.sub"]
# policy = "claims.sub != null"
#
# To make the pages that your application renders live, without any query here:
#
# [recordings]
"#;

const RECORDINGS: &str = "
# On MySQL and MariaDB, Tidings makes the pages that your application renders live. To declare
# queries, you need Postgres or SQLite.
[recordings]
";

/// `Display` writes it as TOML.
pub(super) struct Template {
    url: String,
    /// The zone of the application's connections, if its framework is recognised.
    pub(super) time_zone: Option<&'static str>,
    introduction: &'static str,
    queries: BTreeMap<String, Query>,
    /// The tables without a query, each with the reason.
    skipped: Vec<String>,
}

struct Query {
    sql: String,
    omitted: Vec<String>,
}

impl Template {
    pub(super) fn new(url: String, catalog: &Catalog) -> Self {
        let (mut queries, mut skipped) = (BTreeMap::new(), Vec::new());
        let (introduction, tables) = match catalog.dialect {
            Dialect::Mysql => (RECORDINGS, &[][..]),
            Dialect::Postgres | Dialect::Sqlite => (QUERIES, &catalog.tables[..]),
        };
        for table in tables {
            if let Some(reason) = reason_to_skip(table) {
                skipped.push(format!("{}: {reason}", table.name));
                continue;
            }
            let mut base = table
                .name
                .replace(|it: char| !it.is_ascii_alphanumeric(), "_");
            base.truncate(56);
            let mut name = base.clone();
            let mut number = 1;
            while queries.contains_key(&name) {
                number += 1;
                name = format!("{base}_{number}");
            }
            queries.insert(name, query(table));
        }
        Self {
            url,
            time_zone: time_zone(catalog),
            introduction,
            queries,
            skipped,
        }
    }

    /// Replaces a query that cannot be served with a comment.
    pub(super) fn reject(&mut self, name: &str, reason: &str) {
        self.queries.remove(name);
        self.skipped.push(format!("{name}: {reason}"));
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.queries.keys().map(String::as_str).collect()
    }
}

impl fmt::Display for Template {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "# `tidings check` validates this file. `tidings serve --print-config` lists every \
             setting.\n\n[database]\n\
             # TIDINGS_DATABASE_URL overrides this. Use it for a URL that contains a password.\n\
             url = {}\n\
             # Send arrays, timestamps and computed JSON in their JSON forms.\n\
             values = \"json\"\n",
            Value::from(&*self.url),
        )?;
        if let Some(zone) = self.time_zone {
            writeln!(
                f,
                "# The zone of your framework's connections. Change it if Django has `USE_TZ = \
                 False`,\n# or Rails has `default_timezone = :local`.\ntime_zone = \"{zone}\""
            )?;
        }
        f.write_str(self.introduction)?;
        for (name, Query { sql, omitted }) in &self.queries {
            writeln!(f, "\n[queries.{name}]")?;
            if !omitted.is_empty() {
                writeln!(f, "# Omitted as possible secrets: {}", omitted.join(", "))?;
            }
            writeln!(
                f,
                "sql = {}\npolicy = \"{DEV_POLICY}\"",
                Value::from(&**sql)
            )?;
        }
        if !self.skipped.is_empty() {
            writeln!(f, "\n# No query was written for:")?;
        }
        self.skipped
            .iter()
            .try_for_each(|table| writeln!(f, "#   {}", printable(table)))
    }
}

fn time_zone(catalog: &Catalog) -> Option<&'static str> {
    let mut tables = catalog.tables.iter();
    let uses_utc = tables.any(|table| UTC_FRAMEWORK_TABLES.contains(&table.name.as_str()));
    match catalog.dialect {
        Dialect::Postgres => uses_utc.then_some("UTC"),
        Dialect::Mysql | Dialect::Sqlite => None,
    }
}

fn reason_to_skip(table: &Table) -> Option<&str> {
    let name = table.name.to_lowercase();
    let mut prefixes = FRAMEWORK_PREFIXES.split(' ');
    if FRAMEWORK_TABLES.contains(&&*name) || prefixes.any(|it| name.starts_with(it)) {
        Some("belongs to a framework")
    } else if !table.is_visible {
        Some("not in the search path")
    } else if table.has_row_security {
        Some("has row-level security; a query on it needs `row_security = \"ROLE\"`")
    } else if is_secret(&name)
        || table
            .key
            .iter()
            .any(|it| is_secret(&table.columns[*it].name))
    {
        Some("may contain secrets")
    } else if table.key.is_empty() && table.problem.is_none() {
        Some("no primary key; a query on it needs `key = [\"column\"]`")
    } else {
        table.problem.as_deref()
    }
}

fn query(table: &Table) -> Query {
    let names = table.columns.iter().map(|column| column.name.as_str());
    let (omitted, public): (Vec<_>, Vec<_>) = names.partition(|name| is_secret(name));
    let columns: Vec<_> = public.into_iter().map(quote).collect();
    let order: Vec<_> = table
        .key
        .iter()
        .map(|it| quote(&table.columns[*it].name) + " desc")
        .collect();
    let (columns, from, order) = (columns.join(", "), quote(&table.name), order.join(", "));
    Query {
        sql: format!("select {columns} from {from} order by {order} limit 100"),
        omitted: omitted.into_iter().map(printable).collect(),
    }
}

/// Omitting a column costs little, so this suspects more names than a query is refused for.
fn is_secret(name: &str) -> bool {
    if looks_secret(name) {
        return true;
    }
    let name = name.to_lowercase();
    let words: Vec<_> = name.split(|it: char| !it.is_alphabetic()).collect();
    let joined = words.concat();
    SECRET_PARTS.split(' ').any(|part| joined.contains(part))
        || SECRET_WORDS.split(' ').any(|word| words.contains(&word))
}
