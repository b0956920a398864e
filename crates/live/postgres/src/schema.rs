//! Reads the system catalogs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use database::{
    Catalog, Column, Comparison, Description, Dialect, Error, Function, Row, Session, Statement,
    Table, Type, Value,
};
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use crate::client::connection::statement;
use crate::client::pool::{Pool, READ};
use crate::failure::Failure;
use crate::probe::LOOKUP_SETTINGS;
use crate::session;
use crate::text::{self, Fields};
use crate::views::{self, Views};

/// True if UPDATE and DELETE on the table `c` keep working when it is published.
pub(crate) const HAS_IDENTITY: &str = "exists (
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
                where pubname = 'tidings' and to_jsonb(own) ->> 'pubgencols' = 'n'))))";

/// The relations with the names in `$1`, or all for NULL, and their descendants.
pub(crate) const SELECTED: &str = "with recursive selected (oid) as (
    select c.oid from pg_class c join pg_namespace n on n.oid = relnamespace
    where relkind in ('r', 'p', 'v', 'm', 'f')
        and nspname !~ '^(pg_|information_schema$|_tidings$)'
        and ($1::text[] is null or lower(relname::text collate \"C\") = any($1))
    union
    select inhrelid from pg_inherits join selected on inhparent = selected.oid)";

/// The tables that `c` is a partition of or inherits from, at any depth.
const ANCESTORS: &str = "with recursive ancestor (id) as (
    select inhparent from pg_inherits where inhrelid = c.oid
    union select inhparent from ancestor join pg_inherits on inhrelid = id)";

/// The column of [`relations`] that lists the [`ANCESTORS`].
pub(crate) const ANCESTORS_COLUMN: usize = 15;

/// Changes with the definition of `c`. The `xmin` of a column reveals even a rewrite to the same
/// type, which is not replicated. That of `pg_class` would also change on TRUNCATE.
const DEFINITION: &str = "encode(sha256(textsend(concat(c.oid,
    array(select (attnum, a.xmin, array(
            select enumlabel from pg_enum where enumtypid in (t.oid, typelem, typbasetype)
            order by enumsortorder))
        from pg_attribute a join pg_type t on t.oid = atttypid
        where attrelid = c.oid and attnum > 0 order by attnum),
    array(select xmin from pg_inherits where inhparent = c.oid order by inhrelid),
    array(select xmin from pg_rewrite where ev_class = c.oid order by oid)))), 'hex')";

/// The name of the type `t`, without its domains and array dimensions. With joins in place of the
/// subqueries, Postgres would scan `pg_type` for each type.
const BASE_TYPE: &str = "case when t.typbasetype = 0 and t.typoutput <> 'array_out'::regproc
    then t.typname else (with recursive chain (id, depth) as (
        select t.oid, 0 union all
        select (select coalesce(nullif(typbasetype, 0), typelem) from pg_type
                where oid = id and (typbasetype <> 0 or typoutput = 'array_out'::regproc)),
            depth + 1
        from chain where id is not null)
    select (select typname from pg_type where oid = id) from chain
    where id is not null order by depth desc limit 1) end";

/// C.UTF-8 is tested on a sample, because only recent C libraries sort it by code point.
const COLUMNS: &str = "
    select attrelid, attnum, attname, atttypid, proname, attnotnull and not exists (
            select from pg_constraint where conrelid = attrelid and contype = 'n'
                and not convalidated and attnum = any(conkey)),
        attgenerated = '', collisdeterministic,
        case when getdatabaseencoding() = 'UTF8' then case collprovider
            when 'b' then true
            when 'c' then collcollate in ('C', 'POSIX')
            when 'd' then (
                select datlocprovider = 'b' or datlocprovider = 'c' and (
                    datcollate in ('C', 'POSIX') or datcollate ~* '^C[.]utf-?8$' and (
                        select array_agg(n order by chr(n)) = array_agg(n order by n)
                        from unnest('{1, 32, 66, 95, 97, 233, 256, 888, 2047, 2048, 20013, 57344,
                            65535, 65536, 128512, 131072, 917505, 1114111}'::int[]) n))
                from pg_database where datname = current_database())
        end end,
        BASE_TYPE, case when not collisdeterministic then l.oid::regcollation::text end
    from selected join pg_attribute on attrelid = selected.oid
    join pg_type t on t.oid = atttypid join pg_proc p on p.oid = typoutput
    left join pg_collation l on l.oid = attcollation
    where attnum > 0 and not attisdropped order by attrelid, attnum";

/// Each index's columns, with NULL for an expression.
const INDEXES: &str = "
    select indexrelid, attname
    from pg_index cross join unnest(indkey::int2[]) with ordinality part (number, place)
    left join pg_attribute on attrelid = indrelid and attnum = number
    where indrelid = to_regclass($1) and indisvalid and place <= indnkeyatts
    order by indexrelid, place";

/// The generated columns and the triggers. `moddatetime` is in C, and sets its argument.
const UPDATE_RULES: &str = "
    select format('set new.%I = %s', attname, pg_get_expr(adbin, adrelid))
    from pg_attribute join pg_attrdef on (adrelid, adnum) = (attrelid, attnum)
    where attrelid = to_regclass($1) and attgenerated <> ''
    union all
    select concat(pg_get_triggerdef(t.oid), ' begin ', case when proname = 'moddatetime'
        then format('new.%I = now()', split_part(encode(tgargs, 'escape'), chr(92), 1))
        else prosrc end)
    from pg_trigger t join pg_proc p on p.oid = tgfoid
    where tgrelid = to_regclass($1) and not tgisinternal and tgenabled in ('O', 'A')";

/// OIDs below 16384 are built in.
const VOLATILE_FUNCTIONS: &str = "
    select distinct lower(proname) from pg_proc p
    where provolatile = 'v' or provolatile = 's' and oid >= 16384 and not exists (
        select from pg_depend
        where classid = 'pg_proc'::regclass and objid = p.oid and deptype = 'e')";

/// The application's volatile functions. `BEGIN ATOMIC` leaves `prosrc` empty.
const FUNCTION_BODIES: &str = "
    select lower(proname), case when lanname in ('plpgsql', 'sql')
        then coalesce(pg_get_function_sqlbody(p.oid), prosrc) end
    from pg_proc p join pg_language l on l.oid = prolang
    where p.oid >= 16384 and provolatile = 'v' and prokind = 'f'
        and prorettype not in ('trigger'::regtype, 'event_trigger'::regtype) and not exists (
        select from pg_depend
        where classid = 'pg_proc'::regclass and objid = p.oid and deptype = 'e')";

const ENUMS: &str = "select typname, enumlabel from pg_enum join pg_type t on t.oid = enumtypid
    order by t.oid, enumsortorder";

/// The application's functions, operators, types, collations, casts and operator classes. A name
/// with a prefix cannot be mistaken for that of a function.
const CODE_REVISIONS: &str = "
    select oid, proname, xmin::text from pg_proc
    union all select oid, oprname, xmin::text from pg_operator
    union all select oid, typname, concat(oid,
        array(select xmin from pg_enum where enumtypid = t.oid order by oid),
        array(select xmin from pg_attribute where attrelid = typrelid order by attnum))
    from pg_type t where typtype = 'e'
        or (select relkind = 'c' from pg_class where oid = typrelid)
    union all select oid, 'type ' || typname, concat(oid, ' ', xmin,
        array(select xmin from pg_constraint where contypid = t.oid order by oid))
    from pg_type t where typtype in ('d', 'r')
    union all select oid, 'collation ' || collname, oid::text from pg_collation
    union all select c.oid, 'casts of ' || typname, c.xmin::text
    from pg_cast c join pg_type t on t.oid in (castsource, casttarget)
    union all select c.oid, 'order of ' || typname, c.xmin::text
    from pg_opclass c join pg_type t on t.oid = opcintype where opcdefault";

/// One revision for all configurations and dictionaries, because a row or a parameter can name any.
const TEXT_SEARCH_REVISION: &str = "
    select 0::oid, 'text search', concat(count(*), ' ', sum(xmin::text::int8)) from (
        select xmin from pg_ts_config
        union all select xmin from pg_ts_config_map
        union all select xmin from pg_ts_dict
    ) versions";

/// What decides which rows another role can read. Only a query under row-level security uses
/// these names, so a GRANT interrupts no other.
const ACCESS_REVISIONS: &str = "
    select oid, 'access to table ' || relname, concat_ws(' ', relowner, relacl,
        relforcerowsecurity, case when relkind = 'v' then reloptions end,
        array(select (p.oid, p.xmin) from pg_policy p where polrelid = c.oid order by p.oid))
    from pg_class c
    where relkind in ('r', 'p', 'v', 'm', 'f') and relpersistence <> 't' and oid >= 16384
    union all
    select oid, 'access to schema ' || nspname, concat(nspowner, nspacl)
    from pg_namespace where nspname !~ '^(pg_|_tidings$)'
    union all
    select oid, 'access of role ' || rolname, concat(oid, rolsuper, rolbypassrls,
        pg_has_role(session_user, oid, 'member'), array(
            with recursive granted (id) as (
                select r.oid union select roleid from granted join pg_auth_members on member = id)
            select id from granted where pg_has_role(r.oid, id, 'usage') order by id))
    from pg_roles r";

/// Lists the [revisions] of the definitions with these names, or of all.
pub(crate) fn definitions(names: Value) -> Statement {
    let sql = format!(
        "select lower(name collate \"C\"), string_agg(revision, ' ' order by oid) from (
            select oid, name::text, revision from ({CODE_REVISIONS}) code (oid, name, revision)
            where oid >= 16384
            union all
            select * from ({ACCESS_REVISIONS}) access
            where $1::text[] is null or $1::text like '%access %'
            union all
            select * from ({TEXT_SEARCH_REVISION}) text_search
            where $1 is null or 'text search' = any($1)
        ) definition
        where $1 is null or lower(name collate \"C\") = any($1)
        group by 1"
    );
    statement(&sql, &[names])
}

pub(crate) fn revisions(definitions: &[Row]) -> BTreeMap<String, String> {
    let entry = |row: &Row| (row.text(0).to_owned(), row.text(1).to_owned());
    definitions.iter().map(entry).collect()
}

/// True if an extension stores the table's rows. Logical decoding is certain to see only the heap.
const HAS_OTHER_STORAGE: &str = "relam <> (select oid from pg_am where amname = 'heap')";

/// True if a statement that uses these [revisions] depends on the access of another role.
pub(crate) fn has_roles(definitions: &BTreeMap<String, String>) -> bool {
    let mut names = definitions.keys();
    names.any(|name| name.starts_with("access of role "))
}

/// Lists relations without locking them. Its rows also serve as a fingerprint of the schema.
pub(crate) fn relations(names: Value) -> Statement {
    let sql = format!(
        "{SELECTED} select c.oid, nspname, relname, pg_table_is_visible(c.oid),
            case when exists (select from pg_trigger join pg_proc p on p.oid = tgfoid
                where tgrelid = c.oid and proname = 'citus_truncate_trigger')
                then 'distributed'
                when relkind = 'r' and {HAS_OTHER_STORAGE} then 'other storage'
                else relkind::text end,
            relpersistence = 'p', {HAS_IDENTITY}, {DEFINITION},
            (select (indkey::int2[])[:indnkeyatts - 1] from pg_index
             where indrelid = c.oid and indisprimary and indimmediate and indisvalid
                and (relreplident <> 'i' or indisreplident)),
            array(select inhrelid from pg_inherits
                where inhparent = c.oid and not inhdetachpending order by 1),
            has_schema_privilege(n.oid, 'usage') and has_any_column_privilege(c.oid, 'select'),
            row_security_active(c.oid), quote_ident(current_user), relrowsecurity or exists (
                {ANCESTORS}
                select from ancestor where (select relrowsecurity from pg_class where oid = id)),
            n.oid, array({ANCESTORS} select id from ancestor order by id)
        from selected join pg_class c using (oid) join pg_namespace n on n.oid = relnamespace
        order by nspname, relname"
    );
    statement(&sql, &[names])
}

/// A relation on its own, without regard to its descendants.
pub(crate) struct Relation {
    pub(crate) oid: u32,
    pub(crate) table: Table,
    pub(crate) is_partitioned: bool,
    pub(crate) type_oids: Vec<u32>,
    children: Vec<u32>,
    /// Why the role cannot read all rows. This does not affect reads through a parent.
    access_problem: Option<String>,
}

pub(crate) struct Schema {
    pub(crate) catalog: Catalog,
    /// The rows of [`relations`], in the order of the catalog's tables.
    pub(crate) fingerprint: Vec<Row>,
    /// The OIDs of the views whose definitions are unknown because of a lock.
    pub(crate) locked_views: Vec<u32>,
    relations: BTreeMap<u32, Relation>,
}

impl Schema {
    /// Loads the relations with these names, or all of them.
    pub(crate) async fn load(
        pool: &Pool,
        known_views: &Views,
        names: Option<&BTreeSet<String>>,
    ) -> Result<Self, Error> {
        let names = names.map_or(Value::Null, text::array);
        let selected =
            |sql: &str| statement(&format!("{SELECTED} {sql}"), std::slice::from_ref(&names));
        let functions = statement(VOLATILE_FUNCTIONS, &[]);
        let queries = [
            statement("set local lock_timeout = '100ms'", &[]),
            relations(names.clone()),
            selected(&COLUMNS.replace("BASE_TYPE", BASE_TYPE)),
            views::list(names.clone()),
            functions,
            statement(ENUMS, &[]),
            definitions(names.clone()),
        ];
        let began = Instant::now();
        let [
            _,
            fingerprint,
            columns,
            views,
            functions,
            labels,
            definitions,
        ] = loop {
            match pool.read(queries.clone()).await {
                // A view was locked after the query had looked for locks.
                Err(failure)
                    if failure.is_lock_timeout() && began.elapsed() < pool.options.timeout => {}
                results => break results?,
            }
        };
        let columns = columns.chunk_by(|a, b| a.text(0) == b.text(0));
        let columns = BTreeMap::from_iter(columns.map(|it| (it[0].oid(0), it)));
        let views = known_views.resolve(&views, names == Value::Null);
        let locked_views = views.iter().filter(|(_, sql)| sql.is_empty());
        let relations = fingerprint.iter().map(|row| {
            let oid = row.oid(0);
            let columns = columns.get(&oid).copied().unwrap_or_default();
            (
                oid,
                relation(row, columns, views.get(&oid).map(String::as_str)),
            )
        });
        let relations = relations.collect();
        let tables = fingerprint
            .iter()
            .map(|row| combine(&family(&relations, row.oid(0))));
        let (database_id, session) = session::own(pool.read(session::own_queries()).await?);
        let catalog = Catalog {
            database_id,
            session,
            dialect: Dialect::Postgres,
            tables: tables.map(Arc::new).collect(),
            volatile_functions: functions.iter().map(|it| it.text(0).to_owned()).collect(),
            enums: enums(&labels),
            definitions: revisions(&definitions),
        };
        Ok(Self {
            catalog,
            fingerprint,
            locked_views: locked_views.map(|(oid, _)| *oid).collect(),
            relations,
        })
    }

    /// The relation of `table`, followed by its descendants. Fails if the table has changed.
    pub(crate) fn family(&self, table: &Table) -> Result<Vec<&Relation>, Error> {
        let index = self.catalog.tables.iter().position(|it| **it == *table);
        let oid = self.fingerprint[index.ok_or(Error::SchemaChanged)?].oid(0);
        Ok(family(&self.relations, oid))
    }
}

/// Groups the rows of [`ENUMS`].
fn enums(labels: &[Row]) -> BTreeMap<String, Vec<String>> {
    let mut enums = BTreeMap::<_, Vec<_>>::new();
    for row in labels {
        let labels = enums.entry(row.text(0).to_owned()).or_default();
        labels.push(row.text(1).to_owned());
    }
    enums
}

fn family(relations: &BTreeMap<u32, Relation>, oid: u32) -> Vec<&Relation> {
    let (mut family, mut pending, mut seen) = (Vec::new(), vec![oid], BTreeSet::new());
    while let Some(oid) = pending.pop() {
        if let Some(relation) = relations.get(&oid).filter(|_| seen.insert(oid)) {
            pending.extend(&relation.children);
            family.push(relation);
        }
    }
    family
}

/// Describes a table as a query sees it, with the rows of its descendants.
fn combine(family: &[&Relation]) -> Table {
    let root = family[0];
    let mut table = root.table.clone();
    // A primary key is not unique across inheritance children.
    let is_inherited = !root.is_partitioned && family.len() > 1;
    if is_inherited || family.iter().any(|it| it.table.key.is_empty()) {
        table.key.clear();
    }
    let problem = family.iter().find_map(|it| it.table.problem.as_ref());
    table.can_be_polled =
        problem.is_some() && root.access_problem.is_none() && table.view.is_none();
    table.problem = root.access_problem.as_ref().or(problem).cloned();
    let revisions: String = family.iter().map(|it| &*it.table.revision).collect();
    table.revision = text::hex(&Sha256::digest(revisions)[..16]);
    table
}

fn relation(row: &Row, columns: &[Row], view: Option<&str>) -> Relation {
    let captured = |number: u32| {
        columns
            .iter()
            .position(|it| it.int(1) == u64::from(number) && it.flag(6))
    };
    let key: Option<_> = row.numbers(8).into_iter().map(captured).collect();
    let mut table = Table {
        schema: row.text(1).to_owned(),
        schema_id: row.oid(14),
        name: row.text(2).to_owned(),
        is_visible: row.flag(3),
        columns: columns.iter().map(column).collect(),
        key: key.unwrap_or_default(),
        view: view.map(|it| it.trim().trim_end_matches(';').to_owned()),
        has_row_security: row.flag(13),
        revision: row.text(7).to_owned(),
        ..Table::default()
    };
    let (kind, is_logged, has_identity) = (row.text(4), row.flag(5), row.flag(6));
    let (may_select, has_row_security, role) = (row.flag(10), row.flag(11), row.text(12));
    let (name, schema) = (table.sql_name(), database::quote(&table.schema));
    table.problem = match kind {
        "v" if view == Some("") => Some(Error::Locked.to_string()),
        "m" => Some(format!(
            "{name} is a materialized view, which is not replicated; use a plain view"
        )),
        "f" => Some(format!(
            "{name} is a foreign table, which is not replicated; use a local table"
        )),
        "distributed" => Some(format!(
            "{name} is distributed by Citus, so its changes are in the logs of other nodes; use a \
             local table"
        )),
        "other storage" => Some(format!(
            "{name} has an access method whose changes may not be replicated; use a heap table"
        )),
        "r" if !is_logged => Some(format!(
            "{name} is unlogged; run: ALTER TABLE {name} SET LOGGED;"
        )),
        "r" if !has_identity => Some(identity_problem(&table)),
        _ => None,
    };
    let access_problem = if may_select {
        has_row_security.then(|| {
            format!(
                "{name} has row-level security, which replication ignores; make {role} a member \
                 of the table's owner, unless the table has FORCE ROW LEVEL SECURITY, or give it \
                 BYPASSRLS. If the application never connects as {role}, run: ALTER ROLE {role} \
                 BYPASSRLS;"
            )
        })
    } else {
        Some(format!(
            "role {role} cannot read {name}; run: GRANT USAGE ON SCHEMA {schema} TO {role}; \
             GRANT SELECT ON {name} TO {role};"
        ))
    };
    Relation {
        oid: row.oid(0),
        table,
        is_partitioned: kind == "p",
        type_oids: columns.iter().map(|it| it.oid(3)).collect(),
        children: row.numbers(9),
        access_problem,
    }
}

fn identity_problem(table: &Table) -> String {
    let (advice, identity) = if !table.key.is_empty() {
        ("run", "DEFAULT")
    } else if table.columns.iter().all(|it| it.is_captured) {
        ("add a primary key that is not deferrable, or run", "FULL")
    } else {
        (
            "add a primary key that is neither deferrable nor generated, and run",
            "DEFAULT",
        )
    };
    let name = table.sql_name();
    format!(
        "{name} has no usable replica identity, so publishing it would make UPDATE and DELETE \
         fail; {advice}: ALTER TABLE {name} REPLICA IDENTITY {identity};"
    )
}

fn column(row: &Row) -> Column {
    let (kind, comparison) = classify(row.text(4));
    let (is_deterministic, is_byte_order) = (row.flag(7), row.flag(8));
    let collation = match kind {
        Type::Text if !is_deterministic => Comparison::None,
        Type::Text if !is_byte_order => Comparison::Equality,
        _ => Comparison::Order,
    };
    Column {
        name: row.text(2).to_owned(),
        kind,
        type_name: row.text(9).to_owned(),
        is_nullable: !row.flag(5),
        is_captured: row.flag(6),
        is_set_on_update: false,
        comparison: comparison.min(collation),
        collation: row.optional_text(10),
    }
}

/// Identifies a type by its output function, which a domain shares with its base type.
fn classify(output: &str) -> (Type, Comparison) {
    match output {
        "boolout" => (Type::Bool, Comparison::Order),
        "int2out" | "int4out" | "int8out" => (Type::Int, Comparison::Order),
        "float4out" => (Type::Float, Comparison::None),
        "float8out" => (Type::Float, Comparison::Order),
        "textout" | "varcharout" => (Type::Text, Comparison::Order),
        "bpcharout" | "nameout" | "citextout" => (Type::Text, Comparison::None),
        "json_out" | "jsonb_out" => (Type::Json, Comparison::None),
        "uuid_out" => (Type::Uuid, Comparison::Order),
        "enum_out" => (Type::Enum, Comparison::Equality),
        "date_out" | "timestamp_out" | "timestamptz_out" => (Type::Time, Comparison::Order),
        "array_out" => (Type::Array, Comparison::None),
        _ => (Type::Other, Comparison::None),
    }
}

pub(crate) async fn indexes(pool: &Pool, table: &Table) -> Result<Vec<Vec<String>>, Error> {
    let name = table.sql_name().as_str().into();
    let [columns] = pool.read([statement(INDEXES, &[name])]).await?;
    Ok(columns
        .chunk_by(|left, right| left.text(0) == right.text(0))
        .map(|index| Vec::from_iter(index.iter().map_while(|row| row.optional_text(1))))
        .filter(|names| !names.is_empty())
        .collect())
}

pub(crate) async fn functions(pool: &Pool) -> Result<Vec<Function>, Error> {
    let queries = [
        // Printing a body locks its tables.
        statement("set local lock_timeout = '100ms'", &[]),
        statement(FUNCTION_BODIES, &[]),
    ];
    let [_, rows] = pool.read(queries).await?;
    let functions = rows.iter().map(|row| Function {
        name: row.text(0).to_owned(),
        body: row.optional_text(1),
    });
    Ok(functions.collect())
}

pub(crate) async fn update_rules(pool: &Pool, table: &Table) -> Result<Vec<String>, Error> {
    let name = table.sql_name().as_str().into();
    let [rules] = pool.read([statement(UPDATE_RULES, &[name])]).await?;
    Ok(rules.iter().map(|row| row.text(0).to_owned()).collect())
}

pub(crate) async fn describe(
    pool: &Pool,
    session: &Session,
    sql: &str,
) -> Result<Description, Failure> {
    let types = format!(
        "select t.oid, proname, format_type(t.oid, -1), {BASE_TYPE}
        from pg_type t join pg_proc p on p.oid = typoutput where t.oid = any($1)"
    );
    let mut connection = pool.begin(READ).await?;
    let settings = ["set local row_security = on", LOOKUP_SETTINGS];
    connection.queue_prepared(&settings.map(|sql| statement(sql, &[])))?;
    session::adopt(&mut connection, session)?;
    connection.queue_describe(sql)?;
    let response = connection.run(usize::MAX).await?;
    let oids = text::array(
        response
            .columns
            .iter()
            .map(|it| &it.1)
            .chain(&response.params),
    );
    connection.queue_prepared(&[statement(&types, &[oids]), statement("rollback", &[])])?;
    let outputs = connection.run(usize::MAX).await?.results.concat();
    let field = |oid: u32, index: usize| {
        let output = outputs.iter().find(|row| row.oid(0) == oid);
        output.map_or("", |row| row.text(index))
    };
    let kind = |oid| classify(field(oid, 1)).0;
    let base_type = |oid: &u32| field(*oid, 3).to_owned();
    Ok(Description {
        param_base_types: response.params.iter().map(base_type).collect(),
        column_base_types: response
            .columns
            .iter()
            .map(|(_, oid)| base_type(oid))
            .collect(),
        param_type_names: response
            .params
            .iter()
            .map(|oid| field(*oid, 2).to_owned())
            .collect(),
        params: response.params.into_iter().map(kind).collect(),
        columns: response
            .columns
            .into_iter()
            .map(|(name, oid)| (name, kind(oid)))
            .collect(),
    })
}
