//! The event trigger that unpublishes a table within the migration that drops its replica identity.
//!
//! Postgres rejects the updates of such a table while it is published, also those of the migration
//! itself. Only a superuser can create the trigger, so only the setup script does.
//!
//! An event trigger in a dump would fail the application's restores. `pg_dump` omits the members of
//! an extension, so the objects join `plpgsql`, which every database has. The functions are in
//! `pg_catalog`, because `DROP SCHEMA … CASCADE` would take that extension with them. Their names
//! carry the version of their definitions.

use super::entries::without_identity;

const TRIGGER: &str = "EVENT TRIGGER _tidings_unpublish_v1";
const FUNCTION: &str = "FUNCTION pg_catalog._tidings_unpublish_v1()";

/// It lets the owner of the publication remove these objects, without being a superuser.
const REMOVER: &str = "FUNCTION pg_catalog._tidings_drop_trigger_v1()";

const ATTRIBUTES: &str = "LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp";

pub(crate) const EXISTS: &str =
    "exists (select from pg_event_trigger where evtname = '_tidings_unpublish_v1')";

/// Removes the trigger and both functions. It fails while the publication exists.
pub(crate) const REMOVE: &str = "select pg_catalog._tidings_drop_trigger_v1()";

/// The statements that create it. They must run in one transaction.
pub(crate) fn definition() -> Vec<String> {
    let harmful = without_identity("true");
    // No error reaches the migration. A table that stays published is left to the monitor.
    let unpublish = format!(
        "CREATE {FUNCTION} RETURNS event_trigger
  {ATTRIBUTES}
  SET lock_timeout = '100ms' SET jit = off
  AS $body$ DECLARE table_id oid; table_name text; BEGIN
    FOR table_id, table_name IN {harmful} LOOP
      EXECUTE 'ALTER PUBLICATION tidings DROP TABLE ONLY ' || table_name;
    END LOOP;
  EXCEPTION WHEN OTHERS THEN RAISE LOG 'cannot unpublish a table for Tidings: %', SQLERRM;
  END $body$"
    );
    let trigger = format!(
        "CREATE {TRIGGER} ON ddl_command_end
  WHEN TAG IN ('ALTER TABLE', 'DROP INDEX', 'DROP TYPE', 'DROP DOMAIN', 'DROP EXTENSION')
  EXECUTE {FUNCTION}"
    );
    let objects = [TRIGGER, FUNCTION, REMOVER];
    let removals = objects
        .map(|object| format!("ALTER EXTENSION plpgsql DROP {object};\n    DROP {object};"))
        .join("\n    ");
    let remover = format!(
        "CREATE {REMOVER} RETURNS void
  {ATTRIBUTES} AS $body$ BEGIN
    IF EXISTS (select from pg_publication where pubname = 'tidings') THEN
      RAISE object_in_use USING message = 'the publication tidings still exists';
    END IF;
    {removals}
  END $body$"
    );
    let grant = format!("GRANT EXECUTE ON {REMOVER} TO PUBLIC");
    let memberships = objects.map(|object| format!("ALTER EXTENSION plpgsql ADD {object}"));
    let creations = [unpublish, trigger, remover, grant];
    creations.into_iter().chain(memberships).collect()
}
