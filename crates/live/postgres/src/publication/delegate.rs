//! The function through which a role that owns nothing adds and removes the publication's tables.
//!
//! The application must own the publication to restore its dumps. Without this function, a separate
//! role could then not unpublish a table whose updates fail, nor publish it after a migration.
//! Only the setup script creates it. Its name carries the version of its definition.

use database::{Statement, Value};

use super::entries::without_identity;
use crate::client::connection::statement;

pub(crate) const FUNCTION: &str = "FUNCTION _tidings.set_published_v1(regclass, boolean)";

/// The function's row of `pg_proc`. Unlike `to_regproc`, it needs no privilege on the schema.
pub(crate) const FIND: &str = "select * from pg_proc
    where proname = 'set_published_v1' and pronamespace = to_regnamespace('_tidings')";

/// True if a call would be permitted for the table `c`.
pub(crate) const IS_USABLE: &str = "exists (
    select from pg_proc delegate join pg_publication on pubname = 'tidings'
    where proname = 'set_published_v1' and pronamespace = to_regnamespace('_tidings')
        and has_schema_privilege(pronamespace, 'usage')
        and has_function_privilege(delegate.oid, 'execute')
        and pg_has_role(proowner, pubowner, 'usage') and pg_has_role(proowner, c.relowner, 'usage')
        and (has_any_column_privilege(session_user, c.oid, 'select')
            or has_any_column_privilege(session_user, pg_partition_root(c.oid), 'select')))";

pub(super) fn call(table: &str, is_published: bool) -> Statement {
    let sql = "select _tidings.set_published_v1($1::text::regclass, $2::boolean)";
    statement(sql, &[table.into(), Value::Int(is_published.into())])
}

/// The statements that create it for the quoted `role` alone. They must run in one transaction.
pub(crate) fn definition(role: &str) -> [String; 5] {
    let harmful = without_identity("prrelid = $1");
    let create = format!(
        "CREATE OR REPLACE {FUNCTION} RETURNS void
  LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $body$ BEGIN
    IF (has_any_column_privilege(session_user, $1, 'select')
        OR has_any_column_privilege(session_user, pg_partition_root($1), 'select')) IS NOT TRUE THEN
      RAISE insufficient_privilege USING message = format('%s cannot read %s', session_user, $1);
    END IF;
    EXECUTE format('ALTER PUBLICATION tidings %s TABLE ONLY %s',
      CASE WHEN $2 THEN 'ADD' ELSE 'DROP' END, $1);
    IF EXISTS ({harmful}) THEN
      RAISE invalid_parameter_value USING message = format('%s has no replica identity', $1);
    END IF;
  END $body$"
    );
    [
        "CREATE SCHEMA IF NOT EXISTS _tidings".to_owned(),
        create,
        format!("REVOKE ALL ON {FUNCTION} FROM PUBLIC"),
        format!("GRANT USAGE ON SCHEMA _tidings TO {role}"),
        format!("GRANT EXECUTE ON {FUNCTION} TO {role}"),
    ]
}
