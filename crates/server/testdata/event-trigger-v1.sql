-- Optional, and skipped with a warning unless you are a superuser: unpublish a table as soon as a
-- migration drops its primary key, so that its updates do not fail. As members of the extension
-- plpgsql, these objects stay out of dumps. `tidings uninstall` removes them.
SET lock_timeout = '2s';
DO $$ BEGIN
  CREATE FUNCTION pg_catalog._tidings_unpublish_v1() RETURNS event_trigger
  LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
  SET lock_timeout = '100ms' SET jit = off
  AS $body$ DECLARE table_id oid; table_name text; BEGIN
    FOR table_id, table_name IN with recursive published (entry, oid) as (
        select prrelid, prrelid from pg_publication_rel
        where prpubid = (select oid from pg_publication where pubname = 'tidings') and true
        union all
        select entry, inhrelid from published join pg_inherits on inhparent = published.oid
        join pg_class c on c.oid = inhrelid and relispartition)
    select distinct entry, entry::regclass::text
    from published join pg_class c using (oid) where relkind = 'r' and not exists (
    select from (
        select null::int2[] where c.relreplident = 'f'
        union all
        select (indkey::int2[])[:indnkeyatts - 1] from pg_index
        where indrelid = c.oid and indimmediate and indisvalid
            and case c.relreplident when 'd' then indisprimary when 'i' then indisreplident end
    ) identity (columns)
    where current_setting('server_version_num')::int < 180000 or not exists (
        select from pg_attribute
        where attrelid = c.oid and attgenerated <> '' and not attisdropped
            and (columns is null or attnum = any(columns))
            and (attgenerated <> 's' or exists (select from pg_publication own
                where pubname = 'tidings' and to_jsonb(own) ->> 'pubgencols' = 'n')))) LOOP
      EXECUTE 'ALTER PUBLICATION tidings DROP TABLE ONLY ' || table_name;
    END LOOP;
  EXCEPTION WHEN OTHERS THEN RAISE LOG 'cannot unpublish a table for Tidings: %', SQLERRM;
  END $body$;
  CREATE EVENT TRIGGER _tidings_unpublish_v1 ON ddl_command_end
  WHEN TAG IN ('ALTER TABLE', 'DROP INDEX', 'DROP TYPE', 'DROP DOMAIN', 'DROP EXTENSION')
  EXECUTE FUNCTION pg_catalog._tidings_unpublish_v1();
  CREATE FUNCTION pg_catalog._tidings_drop_trigger_v1() RETURNS void
  LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $body$ BEGIN
    IF EXISTS (select from pg_publication where pubname = 'tidings') THEN
      RAISE object_in_use USING message = 'the publication tidings still exists';
    END IF;
    ALTER EXTENSION plpgsql DROP EVENT TRIGGER _tidings_unpublish_v1;
    DROP EVENT TRIGGER _tidings_unpublish_v1;
    ALTER EXTENSION plpgsql DROP FUNCTION pg_catalog._tidings_unpublish_v1();
    DROP FUNCTION pg_catalog._tidings_unpublish_v1();
    ALTER EXTENSION plpgsql DROP FUNCTION pg_catalog._tidings_drop_trigger_v1();
    DROP FUNCTION pg_catalog._tidings_drop_trigger_v1();
  END $body$;
  GRANT EXECUTE ON FUNCTION pg_catalog._tidings_drop_trigger_v1() TO PUBLIC;
  ALTER EXTENSION plpgsql ADD EVENT TRIGGER _tidings_unpublish_v1;
  ALTER EXTENSION plpgsql ADD FUNCTION pg_catalog._tidings_unpublish_v1();
  ALTER EXTENSION plpgsql ADD FUNCTION pg_catalog._tidings_drop_trigger_v1();
EXCEPTION WHEN insufficient_privilege THEN RAISE WARNING 'skipped: %', SQLERRM;
END $$;
RESET lock_timeout;
