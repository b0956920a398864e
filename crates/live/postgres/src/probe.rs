//! Creates the temporary function whose body is a statement, so that Postgres resolves its names.
//!
//! Its transaction is rolled back. Only the session's temporary schema is committed: if each probe
//! created that again, Postgres would discard all of the session's plans each time.

use database::{Description, Error, Statement};

use crate::client::connection::statement;
use crate::client::pool::{Lease, Pool};
use crate::failure::Failure;
use crate::text::Fields;

const BEGIN: &str = "begin read write";

/// Our catalog queries look up a few dozen objects, and planning one costs more than running it.
/// The planner cannot know how few they are, and would scan whole catalogs.
pub(crate) const LOOKUP_SETTINGS: &str = "select
    set_config('plan_cache_mode', 'force_generic_plan', true),
    set_config('random_page_cost', '1', true),
    set_config('enable_hashjoin', 'off', true), set_config('enable_mergejoin', 'off', true)";

/// `current_schema()` creates the temporary schema if that is first in the search path.
const KEEP_TEMP_SCHEMA: [&str; 5] = [
    "set local search_path = pg_temp",
    "set local synchronous_commit = local",
    "select current_schema()",
    "commit",
    BEGIN,
];

const MISSING_GRANT: &str = "
    select format('GRANT TEMP ON DATABASE %I TO %I;', current_database(), current_user)
    where not has_database_privilege(current_database(), 'temp')";

pub(crate) async fn begin(pool: &Pool) -> Result<Lease<'_>, Failure> {
    let mut connection = pool.begin(BEGIN).await?;
    if connection.has_session && !std::mem::replace(&mut connection.has_probed, true) {
        connection.queue(&KEEP_TEMP_SCHEMA.map(|sql| statement(sql, &[])))?;
    }
    connection.queue_prepared(&[statement(LOOKUP_SETTINGS, &[])])?;
    Ok(connection)
}

pub(crate) fn create(sql: &str, description: &Description) -> [Statement; 2] {
    let create = format!(
        "create function pg_temp._tidings_probe({}) returns void begin atomic {sql}; end",
        description.param_type_names.join(", ")
    );
    ["set local check_function_bodies = off", &create].map(|sql| statement(sql, &[]))
}

/// Turns a failure of [`create`] into [`Error::Setup`] if Postgres forbids the function, although
/// it would run the statement. The caller must have returned its connection.
pub(crate) async fn explain(pool: &Pool, failure: Failure) -> Result<Error, Failure> {
    // Postgres stores no constant of the type `regrole`.
    let is_unstorable = failure.code == "0A000" && failure.error.to_string().contains("regrole");
    let error = failure.into_read_error();
    if !matches!(error, Error::Sql(_) | Error::Setup(_)) {
        return Ok(error);
    }
    let [grant] = pool.read([statement(MISSING_GRANT, &[])]).await?;
    if let Some(grant) = grant.first() {
        let problem = "the role of Tidings lacks the TEMP privilege";
        return Ok(Error::Setup(format!("{problem}; run: {}", grant.text(0))));
    }
    if is_unstorable || matches!(error, Error::Setup(_)) || !allows_functions(pool).await? {
        let problem = "it refuses a temporary function";
        return Ok(Error::Setup(format!("{problem}: {error}")));
    }
    Ok(error)
}

/// False on a standby, or if an event trigger rejects DDL.
async fn allows_functions(pool: &Pool) -> Result<bool, Failure> {
    let mut connection = pool.begin(BEGIN).await?;
    connection.queue(&create("select", &Description::default()))?;
    connection.queue(&[statement("rollback", &[])])?;
    let created = connection.run(usize::MAX).await;
    match created.map_err(Failure::into_read_error) {
        Ok(_) => Ok(true),
        Err(Error::Sql(_) | Error::Setup(_)) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
