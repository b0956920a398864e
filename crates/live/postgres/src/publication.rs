//! Maintains the publication `tidings`, which all Tidings servers of a database share.

pub(crate) mod delegate;
pub(crate) mod entries;
pub(crate) mod generated;
pub(crate) mod trigger;

use std::collections::{BTreeMap, BTreeSet};

use database::{Capture, Error, Row, Statement};

use crate::client::connection::{Connection, statement};
use crate::client::pool::Pool;
use crate::failure::Failure;
use crate::pgoutput::Target;
use crate::schema::Schema;
use crate::text::{self, Fields};

/// For each table in `$1`: what publishes it, and an entry with a row filter or column list.
pub(crate) const MEMBERSHIP: &str = "
    select leaf, concat(nullif(bool_or(puballtables), false),
            string_agg(concat(r.oid, s.oid), '' order by c.oid)),
        min(c.oid::regclass::text) filter (where prqual is not null or prattrs is not null)
    from unnest($1::oid[]) leaf
    cross join lateral (select leaf union select pg_partition_ancestors(leaf)::oid) ancestor (oid)
    join pg_class c on c.oid = ancestor.oid
    left join pg_publication p on pubname = 'tidings'
    left join pg_publication_rel r on prpubid = p.oid and prrelid = c.oid
    left join pg_publication_namespace s on pnpubid = p.oid and pnnspid = relnamespace
    group by leaf order by leaf";

/// With `publish_via_partition_root`, Postgres would not report the TRUNCATE of a partition.
pub(crate) const STATE: &str = "
    select pubinsert and pubupdate and pubdelete and pubtruncate and not pubviaroot,
        pg_has_role(pubowner, 'usage'), xmin
    from pg_publication where pubname = 'tidings'";

pub(crate) const RESET: &str = "ALTER PUBLICATION tidings SET \
    (publish = 'insert, update, delete, truncate', publish_via_partition_root = false)";

/// A published table, preferably ours and not locked, if this version of Postgres needs
/// [`refresh_senders`].
const TABLE_TO_REFRESH: &str = "
    select prrelid::regclass::text, exists (CONFLICTS) as is_locked
    from pg_publication_rel r join pg_class c on c.oid = prrelid
    where prpubid = (select oid from pg_publication where pubname = 'tidings')
        and current_setting('server_version_num')::int
            <@ '{[150000,150013), [160000,160009), [170000,170005)}'::int4multirange
    order by pg_has_role(relowner, 'usage') desc, is_locked, r.oid desc limit 1";

/// The rows of [`STATE`] and of [`MEMBERSHIP`].
pub(crate) type Fingerprint = [Vec<Row>; 2];

/// A statement that setup must run.
pub(crate) struct Step {
    pub(crate) sql: String,
    pub(crate) is_permitted: bool,
    /// The OID of the table that it publishes, if it does.
    pub(crate) entry: Option<u32>,
}

impl Step {
    pub(crate) const fn new(sql: String, is_permitted: bool) -> Self {
        Self {
            sql,
            is_permitted,
            entry: None,
        }
    }
}

/// Takes a row of [`MEMBERSHIP`].
pub(crate) fn is_published(member: &Row) -> bool {
    !member.text(1).is_empty()
}

/// True if the only difference is that tables have been published. Those were polled until now.
pub(crate) fn continues([state, members]: &Fingerprint, earlier: &Fingerprint) -> bool {
    let [earlier_state, earlier_members] = earlier;
    let mut pairs = members.iter().zip(earlier_members);
    state == earlier_state
        && members.len() == earlier_members.len()
        && pairs.all(|(now, before)| now == before || !is_published(before))
}

/// The relations that store the rows of the captured tables.
#[derive(Clone)]
pub(crate) struct Coverage {
    pub(crate) targets: BTreeMap<u32, Vec<Target>>,
    /// For each of them, the OID and name to add to the publication.
    entries: BTreeMap<u32, (u32, String)>,
}

impl Coverage {
    pub(crate) fn new(capture: &Capture, schema: &Schema) -> Result<Self, Error> {
        if !capture.is_current(&schema.catalog) {
            return Err(Error::SchemaChanged);
        }
        let (mut targets, mut entries) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        for &id in &capture.tables {
            let table = &capture.catalog.tables[id];
            if let Some(problem) = &table.problem {
                return Err(Error::Setup(problem.clone()));
            }
            let family = schema.family(table)?;
            let root = family[0];
            for leaf in family.into_iter().filter(|it| !it.is_partitioned) {
                let target = Target::new(id, table.clone(), root.type_oids.clone());
                targets.entry(leaf.oid).or_default().push(target);
                // Publishing the root covers future partitions, which is safe only with a key.
                let entry = if table.key.is_empty() { leaf } else { root };
                entries.insert(leaf.oid, (entry.oid, entry.table.sql_name()));
            }
        }
        Ok(Self { targets, entries })
    }

    /// Queries whose rows change if any of the relations was unpublished, even briefly.
    pub(crate) fn fingerprint(&self) -> [Statement; 2] {
        [
            statement(STATE, &[]),
            statement(MEMBERSHIP, &[text::array(self.targets.keys())]),
        ]
    }

    /// Returns the statements that complete the publication, and its present fingerprint.
    pub(crate) async fn steps(
        &self,
        connection: &mut Connection,
    ) -> Result<(Vec<Step>, Fingerprint), Error> {
        let oids = text::array(self.entries.values().map(|it| it.0));
        connection.queue(&self.fingerprint())?;
        let privileges = format!(
            "select has_database_privilege(current_database(), 'create'),
                array(select oid from pg_class
                    where oid = any($1) and pg_has_role(relowner, 'usage')),
                array(select oid from pg_class c where oid = any($1) and {}), {}",
            delegate::IS_USABLE,
            generated::CREATE
        );
        connection.queue(&[statement(&privileges, &[oids])])?;
        let mut response = connection.run(usize::MAX).await?;
        let (privileges, members, state) = (response.pop_row()?, response.pop(), response.pop());
        let (may_create, owned) = (privileges.flag(0), privileges.numbers(1));
        let may_alter = state.first().map_or(may_create, |it| it.flag(1));
        let mut steps = Vec::new();
        let mut add = |sql: String, is_permitted| steps.push(Step::new(sql, is_permitted));
        match state.first() {
            None => add(privileges.text(3).into(), may_create),
            Some(state) if !state.flag(0) => add(RESET.into(), may_alter),
            Some(_) => {}
        }
        let mut missing = BTreeSet::new();
        for member in &members {
            let (sources, filtered) = (member.text(1), member.text(2));
            if !filtered.is_empty() {
                return Err(Error::Setup(format!(
                    "the publication has a row filter or column list for {filtered}; run: \
                     ALTER PUBLICATION tidings DROP TABLE ONLY {filtered};"
                )));
            }
            missing.extend(
                self.entries
                    .get(&member.oid(0))
                    .filter(|_| sources.is_empty()),
            );
        }
        let delegated = privileges.numbers(2);
        steps.extend(missing.into_iter().map(|(oid, name)| Step {
            sql: entries::alter("ADD", name),
            is_permitted: may_alter && owned.contains(oid) || delegated.contains(oid),
            entry: Some(*oid),
        }));
        Ok((steps, [state, members]))
    }
}

/// Like [`Coverage::fingerprint`], for all of the application's tables.
pub(crate) fn whole_fingerprint() -> [Statement; 2] {
    let tables = "array(select oid from pg_class where relkind = 'r' and oid >= 16384)";
    [STATE, &MEMBERSHIP.replace("$1", tables)].map(|sql| statement(sql, &[]))
}

pub(crate) fn altered() -> Error {
    Error::Unavailable("the publication `tidings` was altered or dropped".into())
}

/// Clears the caches of the running WAL senders, and returns false if there is no need. Fails with
/// [`Error::Locked`] if it must be tried again later.
///
/// Before Postgres 15.13, 16.9 and 17.5, a sender that decodes a write from before a table was
/// published goes on omitting that table. A change to any publication's tables corrects it.
pub(crate) async fn refresh_senders(pool: &Pool) -> Result<bool, Error> {
    let sql = TABLE_TO_REFRESH.replace("CONFLICTS", entries::CONFLICTS);
    let Some(table) = pool.query(&sql, &[]).await?.pop() else {
        return Ok(false);
    };
    if table.flag(1) {
        return Err(Error::Locked);
    }
    let create = format!(
        "CREATE PUBLICATION tidings_refresh FOR TABLE ONLY {}",
        table.text(0)
    );
    let script = [
        entries::NO_WAIT,
        &create,
        "DROP PUBLICATION tidings_refresh",
        "commit",
    ];
    let mut connection = pool.begin_ddl().await?;
    connection.queue(&script.map(|sql| statement(sql, &[])))?;
    match connection
        .run(usize::MAX)
        .await
        .map_err(Failure::into_read_error)
    {
        Err(Error::Setup(_)) => Err(Error::Setup(
            "this version of Postgres can omit the changes of a newly published table; install \
             its latest minor release, or restart every Tidings server"
                .into(),
        )),
        outcome => outcome.map(|_| true),
    }
}

/// The start of the warning about a table that the application cannot update.
pub const LOST_IDENTITY: &str = "a published table has no replica identity, so its updates fail";

/// Warns of each entry that makes the application's updates fail.
pub(crate) async fn identity_warnings(pool: &Pool) -> Result<Vec<String>, Error> {
    let [rows] = pool.read([entries::harmful()]).await?;
    let warn = |row: &Row| {
        let sql = entries::alter("DROP", row.text(1));
        format!("{LOST_IDENTITY}; run: {sql};")
    };
    Ok(rows.iter().map(warn).collect())
}

/// The entries of the publication that the tables of `capture` do not need, as quoted names.
pub(crate) async fn unused(
    pool: &Pool,
    capture: &Capture,
    schema: &Schema,
) -> Result<Vec<String>, Error> {
    if !capture.is_current(&schema.catalog) {
        return Err(Error::SchemaChanged);
    }
    let mut oids = Vec::new();
    for &id in &capture.tables {
        let family = schema.family(&capture.catalog.tables[id])?;
        oids.extend(family.iter().map(|relation| relation.oid));
    }
    let sql = "select prrelid::regclass::text from pg_publication_rel
        where prpubid = (select oid from pg_publication where pubname = 'tidings')
            and prrelid <> all($1::oid[])
            and prrelid not in
                (select pg_partition_ancestors(leaf)::oid from unnest($1::oid[]) leaf)
        order by 1";
    let rows = pool.query(sql, &[text::array(oids)]).await?;
    Ok(rows.iter().map(|row| row.text(0).to_owned()).collect())
}
