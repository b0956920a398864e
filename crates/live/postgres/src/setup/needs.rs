//! Finds everything that the database lacks, and writes it as one script. Changes nothing.
//!
//! The script leaves out what Tidings may do by itself, such as publishing a table that its role
//! owns. For a role `live` that owns nothing, and a table `tags` of `app` without a key, it is:
//!
//! ```sql
//! ALTER ROLE live REPLICATION;
//! GRANT SELECT ON tags TO live;
//! CREATE PUBLICATION tidings;
//! CREATE FUNCTION _tidings.set_published_v1 …;
//! ALTER PUBLICATION tidings OWNER TO app; …
//! DO $$ BEGIN
//!   ALTER TABLE tags REPLICA IDENTITY FULL;
//!   ALTER PUBLICATION tidings ADD TABLE ONLY tags;
//! END $$;
//! ALTER SYSTEM SET wal_level = logical;
//! ```
//!
//! `psql` continues after an error, so no statement harms the application if an earlier one has
//! failed: a table is never published without its replica identity.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use database::{CaptureMode, Error, Row, Table, quote};

use super::ownership::{Ownership, PUBLICATION};
use super::script::{Script, atomic};
use crate::client::connection::statement;
use crate::client::pool::READ;
use crate::engine::Postgres;
use crate::publication::entries::alter;
use crate::publication::{MEMBERSHIP, RESET, STATE, delegate, generated, trigger};
use crate::replication::Replication;
use crate::schema::HAS_IDENTITY;
use crate::text::{self, Fields};
use crate::{flush, receipts};

const ROLE: &str = "select current_user::text, current_database()::text,
    has_database_privilege(current_database(), 'create'),
    has_database_privilege(current_database(), 'temp')";

/// A row if the role `$1` may not replicate. Amazon RDS has a role in place of the attribute.
const MISSING_REPLICATION: &str = "
    select rds.oid is not null
    from pg_roles own left join pg_roles rds on rds.rolname = 'rds_replication'
    where own.rolname = $1 and not (own.rolsuper or own.rolreplication
        or coalesce(pg_has_role(own.oid, rds.oid, 'usage'), false))";

/// The relations with the schemas in `$1` and the names in `$2`, each followed by its descendants.
/// A partitioned table precedes its partitions.
const FAMILIES: &str = "
    with recursive family (root, oid) as (
        select c.oid, c.oid from unnest($1::text[], $2::text[]) wanted (schema_name, table_name)
        join pg_namespace n on nspname = schema_name
        join pg_class c on relnamespace = n.oid and relname = table_name
        union select root, inhrelid from family join pg_inherits on inhparent = family.oid)
    select root, c.oid, nspname, relname, relkind = 'p',
        relkind = 'p' or relkind = 'r' and relpersistence = 'p' and not exists (
            select from pg_trigger join pg_proc p on p.oid = tgfoid
            where tgrelid = c.oid and proname = 'citus_truncate_trigger'),
        has_schema_privilege(n.oid, 'usage'), has_any_column_privilege(c.oid, 'select'),
        row_security_active(c.oid), pg_has_role(relowner, 'usage'), IDENTITIES,
        case when not relforcerowsecurity then pg_get_userbyid(relowner) end, IS_DELEGATED
    from family join pg_class c using (oid) join pg_namespace n on n.oid = relnamespace
    order by count(*) over (partition by root) desc, root, c.oid <> root, c.oid";

const TABLES_COMMENT: &str = "\
Stream the changes of these tables. Each statement waits at most 2 s for its lock; if one
fails, print a new script. REPLICA IDENTITY briefly blocks reads and writes of its table,
and FULL logs the whole old row with each update and delete. A primary key avoids that.
On Postgres 18, FULL also makes updates fail if you later add a VIRTUAL generated column.";

const THIRD_PARTY_COMMENT: &str = "\
Optional: these tables seem to belong to your provider or to an extension. Each block is
skipped with a warning unless you may run it. Live pages poll a table that is not published.";

const DELEGATE_COMMENT: &str = "\
Let the role publish and unpublish the tables that it can read, and nothing else. Without
this, a table's updates keep failing after a migration has dropped its primary key.";

const TRIGGER_COMMENT: &str = "\
Optional, and skipped with a warning unless you are a superuser: unpublish a table as soon as a
migration drops its primary key, so that its updates do not fail. As members of the extension
plpgsql, these objects stay out of dumps. `tidings uninstall` removes them.";

const OWNER_COMMENT: &str = "\
These objects are in the application's dumps, which it can restore only as their owner.";

const RESTART_COMMENT: &str = "\
Postgres needs a RESTART after these. A hosted service refuses ALTER SYSTEM: use its own
settings. To do without logical replication, set `database.capture = \"poll\"`.";

/// The role of `database.url`, with quoted names.
struct Role {
    name: String,
    database: String,
    may_create: bool,
    may_use_temp: bool,
    ownership: Option<Ownership>,
}

impl Role {
    /// True if the application could not restore what this role creates.
    fn must_not_create(&self) -> bool {
        self.ownership
            .as_ref()
            .is_some_and(|ownership| !ownership.is_automatic())
    }

    /// True if it can alter the publication once the script has run.
    fn will_own(&self, state: Option<&Row>, entries: &[Entry<'_>]) -> bool {
        match (state, &self.ownership) {
            (None, Some(ownership)) => ownership.is_shared(),
            (None, None) => self.may_create || entries.iter().any(|entry| entry.table.is_owned),
            (_, Some(ownership)) if ownership.foreign().contains(&PUBLICATION) => {
                ownership.is_shared()
            }
            (Some(state), _) => state.flag(1),
        }
    }
}

struct Relation {
    oid: u32,
    schema: String,
    name: String,
    is_partitioned: bool,
    is_streamable: bool,
    may_use_schema: bool,
    may_select: bool,
    has_row_security: bool,
    is_owned: bool,
    /// True if the role can publish it through the [`delegate`] function.
    is_delegated: bool,
    is_third_party: bool,
    has_identity: bool,
    has_key: bool,
    allows_full_identity: bool,
    /// Its owner, unless its row policies apply to that role too.
    exempt_owner: Option<String>,
}

struct Publication {
    /// The rows of [`STATE`] and [`MEMBERSHIP`].
    state: Option<Row>,
    members: Vec<Row>,
    create_sql: String,
    omits_generated_columns: bool,
    may_delegate: bool,
    has_trigger: bool,
}

/// A table to publish, and what it lacks.
struct Entry<'a> {
    table: &'a Relation,
    /// The relations that store its rows.
    leaves: Vec<&'a Relation>,
}

impl Postgres {
    /// What an administrator must run so that `tables` can be read and, unless everything is
    /// polled, streamed. Changes nothing.
    pub async fn setup_script(
        &self,
        tables: &[Arc<Table>],
        needs_receipts: bool,
    ) -> Result<Script, Error> {
        let is_streamed = self.control.options.capture == CaptureMode::Stream;
        let (role, families) = self.load_families(tables).await?;
        let mut script = Script::default();
        script.note(&format!(
            "What Tidings lacks in the database {}, where its role is {}.\n\
             Review it, and run it there as an administrator.",
            role.database, role.name
        ));
        let roots = families.iter().map(|family| &family[0]);
        let (third_party, own): (Vec<_>, Vec<_>) = roots.partition(|root| root.is_third_party);
        let mut skippable = Vec::from_iter(grants(&role, &third_party).map(|grant| vec![grant]));
        let temp = format!("GRANT TEMP ON DATABASE {} TO {}", role.database, role.name);
        let temp = (!role.may_use_temp).then_some(temp);
        let mut grants = Vec::from_iter(temp.into_iter().chain(grants(&role, &own)));
        if is_streamed {
            self.add_replication(&mut script).await?;
            grants.extend(flush::missing_grant(&self.control).await?);
        }
        script.section("Let the role read and analyse queries.", grants);
        add_row_security(&mut script, &role, &families);
        if needs_receipts {
            let mut connection = self.control.begin(READ).await?;
            let steps = receipts::steps(&mut connection).await?;
            connection.rollback().await?;
            let refused = steps
                .into_iter()
                .filter(|step| !step.is_permitted || role.must_not_create());
            let comment = "The idempotency keys of mutations.";
            script.section(comment, refused.map(|step| step.sql));
        }
        let mut additions = Vec::new();
        if is_streamed {
            let entries = entries(&families, &mut script);
            let publication = self.load_publication(&entries).await?;
            additions = add_publication(&mut script, &role, &publication, &entries, &mut skippable);
        }
        if let Some(ownership) = &role.ownership {
            let transfers = ownership.transfers(&script.to_string());
            script.section(
                OWNER_COMMENT,
                (!transfers.is_empty()).then(|| atomic(&transfers)),
            );
        }
        script.section(TABLES_COMMENT, additions);
        script.skippable_section(THIRD_PARTY_COMMENT, &skippable);
        let mut settings = Vec::new();
        for problem in super::server_faults(&self.control, Some("tidings_")).await? {
            match problem.statement {
                Some(sql) => settings.push(sql),
                None => script.note(&format!("Not in this script: {}.", problem.message)),
            }
        }
        for problem in self.start_problems().await? {
            script.note(&format!("Not in this script: {problem}."));
        }
        script.section(RESTART_COMMENT, settings);
        Ok(script)
    }

    async fn load_families(
        &self,
        tables: &[Arc<Table>],
    ) -> Result<(Role, Vec<Vec<Relation>>), Error> {
        let identities = ["c.relreplident", "'d'", "'f'"]
            .map(|setting| HAS_IDENTITY.replace("c.relreplident", setting));
        let sql = FAMILIES
            .replace("IDENTITIES", &identities.join(", "))
            .replace("IS_DELEGATED", delegate::IS_USABLE);
        let schemas = text::array(tables.iter().map(|table| &table.schema));
        let names = text::array(tables.iter().map(|table| &table.name));
        let queries = [statement(ROLE, &[]), statement(&sql, &[schemas, names])];
        let [role, relations] = self.control.read(queries).await?;
        let role = role.concat();
        let role = Role {
            name: quote(role.text(0)),
            database: quote(role.text(1)),
            may_create: role.flag(2),
            may_use_temp: role.flag(3),
            ownership: super::ownership(&self.control).await?,
        };
        let families = relations.chunk_by(|left, right| left.oid(0) == right.oid(0));
        let third_party = self.third_party_names().await?;
        let parse = |row| Relation::parse(row, &third_party);
        let families = families.map(|family| family.iter().map(parse).collect());
        Ok((role, families.collect()))
    }

    async fn load_publication(&self, entries: &[Entry<'_>]) -> Result<Publication, Error> {
        let leaves = entries.iter().flat_map(|entry| &entry.leaves);
        let oids = text::array(leaves.map(|leaf| leaf.oid));
        let details = format!(
            "select {}, exists ({}), exists ({} and has_function_privilege(oid, 'execute')
                and has_schema_privilege(pronamespace, 'usage')), {}",
            generated::CREATE,
            generated::OMITTED,
            delegate::FIND,
            trigger::EXISTS
        );
        let queries = [
            statement(STATE, &[]),
            statement(MEMBERSHIP, &[oids]),
            statement(&details, &[]),
        ];
        let [mut state, members, details] = self.control.read(queries).await?;
        let details = details.concat();
        Ok(Publication {
            state: state.pop(),
            members,
            create_sql: details.text(0).to_owned(),
            omits_generated_columns: details.flag(1),
            may_delegate: details.flag(2),
            has_trigger: details.flag(3),
        })
    }

    async fn add_replication(&self, script: &mut Script) -> Result<(), Error> {
        let Err(error) = Replication::connect(&self.replication).await else {
            return Ok(());
        };
        let user = self.replication.user();
        let query = statement(MISSING_REPLICATION, &[user.into()]);
        let [missing] = self.control.read([query]).await?;
        let sql = match missing.first() {
            Some(row) if row.flag(0) => format!("GRANT rds_replication TO {}", quote(user)),
            Some(_) => format!("ALTER ROLE {} REPLICATION", quote(user)),
            None => {
                script.note(&format!("The replication connection fails: {error}"));
                return Ok(());
            }
        };
        let comment = "Let the role replicate. It can then read the changes of every table.";
        script.section(comment, [sql]);
        Ok(())
    }
}

impl Relation {
    fn parse(row: &Row, third_party: &BTreeSet<String>) -> Self {
        let name = format!("{}.{}", quote(row.text(2)), quote(row.text(3)));
        Self {
            oid: row.oid(1),
            schema: quote(row.text(2)),
            is_third_party: third_party.contains(&name),
            name,
            is_partitioned: row.flag(4),
            is_streamable: row.flag(5),
            may_use_schema: row.flag(6),
            may_select: row.flag(7),
            has_row_security: row.flag(8),
            is_owned: row.flag(9),
            is_delegated: row.flag(14),
            has_identity: row.flag(10),
            has_key: row.flag(11),
            allows_full_identity: row.flag(12),
            exempt_owner: row.optional_text(13).map(|owner| quote(&owner)),
        }
    }

    fn identity_statement(&self) -> Option<String> {
        let identity = if self.has_key { "DEFAULT" } else { "FULL" };
        (!self.has_identity)
            .then(|| format!("ALTER TABLE {} REPLICA IDENTITY {identity}", self.name))
    }
}

fn grants(role: &Role, roots: &[&Relation]) -> impl Iterator<Item = String> {
    let schemas = roots.iter().filter(|root| !root.may_use_schema);
    let schemas = BTreeSet::from_iter(schemas.map(|root| &root.schema));
    let tables = roots.iter().filter(|root| !root.may_select);
    let tables = BTreeSet::from_iter(tables.map(|root| &root.name));
    let usage = schemas
        .into_iter()
        .map(|name| format!("USAGE ON SCHEMA {name}"));
    let select = tables.into_iter().map(|name| format!("SELECT ON {name}"));
    let privileges = usage.chain(select);
    privileges.map(|privilege| format!("GRANT {privilege} TO {}", role.name))
}

/// The statements stay comments: they would lift the policies of an application with the same role.
fn add_row_security(script: &mut Script, role: &Role, families: &[Vec<Relation>]) {
    let roots = families.iter().map(|family| &family[0]);
    let restricted = Vec::from_iter(roots.filter(|root| root.has_row_security));
    if restricted.is_empty() {
        return;
    }
    let names = Vec::from_iter(restricted.iter().map(|root| root.name.as_str()));
    let mut note = format!(
        "Row-level security keeps the role from reading {}.\n\
         ONLY if the application never connects as this role, also run:\n\
         ALTER ROLE {} BYPASSRLS;\n\
         If your host refuses that, these give it all privileges of the tables' owners instead:",
        names.join(", "),
        role.name
    );
    let alternatives = restricted.iter().map(|root| match &root.exempt_owner {
        Some(owner) => format!("\nGRANT {owner} TO {};", role.name),
        None => format!(
            "\nNot for {}, which has FORCE ROW LEVEL SECURITY.",
            root.name
        ),
    });
    note.extend(BTreeSet::from_iter(alternatives));
    script.note(&note);
}

/// Chooses the tables to publish, as the stream does, and notes those that cannot be published.
fn entries<'a>(families: &'a [Vec<Relation>], script: &mut Script) -> Vec<Entry<'a>> {
    let mut entries = Vec::new();
    let mut covered = BTreeSet::new();
    for family in families {
        if !family.iter().all(|member| member.is_streamable) {
            continue;
        }
        let root = &family[0];
        let mut leaves = Vec::from_iter(family.iter().filter(|member| !member.is_partitioned));
        if !leaves
            .iter()
            .all(|leaf| leaf.has_identity || leaf.has_key || leaf.allows_full_identity)
        {
            script.note(&format!(
                "To stream {}, add a primary key that is neither deferrable nor generated.",
                root.name
            ));
            continue;
        }
        leaves.retain(|leaf| covered.insert(leaf.oid));
        // Publishing the root covers future partitions, which is safe only with a key.
        if root.is_partitioned && root.has_key {
            entries.push(Entry {
                table: root,
                leaves,
            });
        } else {
            entries.extend(leaves.into_iter().map(|leaf| Entry {
                table: leaf,
                leaves: vec![leaf],
            }));
        }
    }
    entries
}

/// Returns the statements for the tables, which come later because a lock can make them fail.
/// Those for a third party's tables go into `skippable` instead.
fn add_publication(
    script: &mut Script,
    role: &Role,
    publication: &Publication,
    entries: &[Entry<'_>],
    skippable: &mut Vec<Vec<String>>,
) -> Vec<String> {
    let Publication { state, members, .. } = publication;
    let will_own = role.will_own(state.as_ref(), entries);
    let sources = BTreeMap::from_iter(members.iter().map(|row| (row.oid(0), row.text(1))));
    let is_published = |leaf: &&Relation| sources.get(&leaf.oid).is_some_and(|ids| !ids.is_empty());
    let mut tables = Vec::new();
    let mut needs_publication = !role.may_create || role.must_not_create();
    for Entry { table, leaves } in entries {
        let identities = leaves.iter().filter_map(|leaf| leaf.identity_statement());
        let mut statements = Vec::from_iter(identities);
        let may_publish = will_own && table.is_owned || table.is_delegated;
        if !may_publish && !leaves.iter().all(is_published) {
            statements.push(alter("ADD", &table.name));
            needs_publication = true;
        }
        match statements.as_slice() {
            [] => {}
            _ if table.is_third_party => skippable.push(statements),
            _ => tables.push(atomic(&statements)),
        }
    }
    let mut statements = Vec::new();
    match state {
        None if needs_publication => {
            statements.push(publication.create_sql.clone());
            let transfer = format!("ALTER PUBLICATION tidings OWNER TO {}", role.name);
            statements.extend((will_own && role.ownership.is_none()).then_some(transfer));
        }
        Some(state) if !state.flag(0) && !will_own => statements.push(RESET.to_owned()),
        _ => {}
    }
    if publication.omits_generated_columns && !will_own {
        statements.push(generated::PUBLISH.to_owned());
    }
    let filtered = BTreeSet::from_iter(members.iter().filter_map(|row| row.optional_text(2)));
    let replace = |name: &String| atomic(&["DROP", "ADD"].map(|verb| alter(verb, name)));
    statements.extend(filtered.iter().map(replace));
    let comment = "The publication, with every kind of change and no row filter or column list.";
    script.section(comment, statements);
    let is_self_sufficient = role.ownership.as_ref().is_some_and(Ownership::is_shared)
        || will_own && entries.iter().all(|entry| entry.table.is_owned);
    // The function runs as its owner, so the application must not adopt another role's definition.
    let mut foreign = role.ownership.iter().flat_map(Ownership::foreign);
    let is_adopted = foreign.any(|object| object == delegate::FUNCTION);
    if is_adopted || !is_self_sufficient && !publication.may_delegate {
        script.section(
            DELEGATE_COMMENT,
            [atomic(&delegate::definition(&role.name))],
        );
    }
    if !publication.has_trigger {
        script.skippable_section(TRIGGER_COMMENT, &[trigger::definition()]);
    }
    if !tables.is_empty() {
        tables.insert(0, "SET lock_timeout = '2s'".to_owned());
        tables.push("RESET lock_timeout".to_owned());
    }
    tables
}
