//! Asks Postgres what a SELECT reads.
//!
//! The statement becomes the body of a temporary function, in a transaction that is rolled back.
//! Postgres stores such a body with every name resolved, as it does a view. `pg_depend` then lists
//! its columns, types and operators. It omits built-in objects, so relations and functions are
//! taken from the stored tree, where they appear as `:relid 1259` and `:funcid 1299`.
//!
//! One query walks these dependencies, and returns the [`Objects`] that it reaches. The others take
//! that list as a parameter, so they are cheap to plan, and a session keeps their plans.

use std::collections::{BTreeMap, BTreeSet};

use database::{
    Call, Code, CodeKind, Description, Error, Reads, Row, Session, SettingRead, SettingUse,
    Statement, Value, Volatility,
};

use crate::client::connection::{Connection, Response, statement};
use crate::client::pool::Pool;
use crate::failure::Failure;
use crate::reader::Malformed;
use crate::text::{self, Fields};
use crate::{probe, role_reads, session};

/// Every object that the function reaches, with the view that uses it. The body of an IMMUTABLE
/// function is not followed, nor the definition of a materialized view, which a read does not run.
/// OIDs below 16384 are built in.
const WALK: &str = r"
with recursive reached (class, id, attribute, in_view) as (
    select 'pg_proc', to_regproc('pg_temp._tidings_probe')::oid, 0, null::oid
    union
    select used.*, case when reached.class = 'pg_class' then reached.id else in_view end
    from reached, lateral (
        select tableoid, oid,
            concat(proargdefaults, case when provolatile <> 'i' then prosqlbody end)
        from pg_proc where class = 'pg_proc' and oid = id and id >= 16384
            and (provolatile <> 'i' or prokind = 'a' or pronargdefaults > 0)
        union all
        select tableoid, oid, ev_action::text from pg_rewrite
        where class = 'pg_class' and ev_class = id and ev_type = '1' and attribute = 0
            and (select relkind = 'v' from pg_class where oid = id)
    ) definition (catalog, oid, tree), lateral (USED) used
), listed as (select *, false as in_policy from reached)";

/// Ends a walk. Returns a row for the statement and, if they use anything, one for the policies:
/// whether it reaches a function whose source must be searched, and all that was `listed`.
const LIST: &str = "
    select bool_or(class = 'pg_proc' and id <> to_regproc('pg_temp._tidings_probe')::oid
            and (id >= 16384 or id::regproc::text ~ '_to_xml|ts_stat')),
        (select json_agg(listed) from listed)
    from listed group by in_policy order by in_policy";

/// The rows of [`LIST`] in `$1`. `body_has_tables` is NULL unless a function's tree was followed
/// whatever its declaration.
const STEP: &str = "
with recursive step as (
    select * from json_to_recordset($1) step (class text, id oid, attribute int, in_view oid,
        in_policy bool, body_has_tables bool, caller oid, reader oid, path text))";

/// The steps of the policies if `$2` is true, and otherwise those of the statement.
const OBJECT: &str = ", object as (
    select class, id, attribute, in_view, body_has_tables from step where in_policy = $2)";

/// The objects that a `definition` uses directly. A function also depends on its SUPPORT function,
/// which only the planner calls.
const USED: &str = r"
    select case when found[1] = ':relid' then 'pg_class'
        when found[1] ~ '^SQL' then 'keyword' else 'pg_proc' end, found[2]::oid, 0
    from regexp_matches(tree,
        '(:relid|:funcid|:opfuncid|:aggfnoid|:winfnoid|SQLVALUEFUNCTION :op) (\d+)', 'g') found
    union all
    select refclassid::regclass::text, refobjid, refobjsubid from pg_depend
    where classid = catalog and objid = definition.oid
        and (refclassid <> 'pg_class'::regclass or refobjsubid > 0)
        and (catalog <> 'pg_proc'::regclass or refclassid <> catalog
            or refobjid <> (select prosupport::oid from pg_proc where oid = definition.oid))
        and (catalog <> 'pg_policy'::regclass
            or refclassid in ('pg_type'::regclass, 'pg_operator'::regclass))";

/// The names of the [definitions](crate::schema::definitions) in use. Postgres records no
/// dependency on a cast, an operator class, or a text search configuration that is not a constant.
const DEFINITIONS: &str = ", used_type (id) as (
    select id from object where class = 'pg_type'
    union
    select reltype from object join pg_class c on class = 'pg_class' and c.oid = id
    union
    select part from used_type join pg_type t on t.oid = id, lateral (
        values (typelem), (typbasetype)
        union all select atttypid from pg_attribute where attrelid = typrelid
        union all select rngsubtype from pg_range where id in (rngtypid, rngmultitypid)
    ) parts (part) where part >= 16384
)
select proname from object join pg_proc p on class = 'pg_proc' and p.oid = id where id >= 16384
union select oprname from object join pg_operator o on class = 'pg_operator' and o.oid = id
union select typname from used_type join pg_type t on t.oid = id
union select prefix || typname from used_type join pg_type t on t.oid = id,
    unnest(array['type ', 'casts of ', 'order of ']) prefix where id >= 16384
union select 'casts of ' || typname from object
    join pg_cast c on class = 'pg_proc' and castfunc = id and c.oid >= 16384
    join pg_type t on t.oid = castsource
union select 'collation ' || collname
    from object join pg_collation l on class = 'pg_collation' and l.oid = id
union select 'text search' from object left join pg_proc p on class = 'pg_proc' and p.oid = id
    where class in ('pg_ts_config', 'pg_ts_dict')
        or concat_ws(' ', proname, prosrc,
                case when provolatile = 'i' then pg_get_function_sqlbody(p.oid) end)
            ~* 'to_ts(vector|query)|ts_(debug|headline|lexize|match_t[tq])|unaccent'";

/// The catalogs of any objects whose changes we would not notice. The last six change no
/// result by themselves: a primary key, for example, is part of its table's definition.
const UNWATCHED: &str = "
    select distinct class from object where not class ^@ 'setting ' and class not in (
        'keyword', 'pg_class', 'pg_collation', 'pg_operator', 'pg_proc', 'pg_ts_config',
        'pg_ts_dict', 'pg_type', 'pg_constraint', 'pg_extension', 'pg_language', 'pg_namespace',
        'pg_opfamily', 'pg_transform')";

const OWN_FUNCTIONS: &str = "
    select nspname, proname, exists (select from pg_proc where proname = p.proname and oid < 16384)
    from object join pg_proc p on class = 'pg_proc' and p.oid = id
    join pg_namespace n on n.oid = pronamespace where id >= 16384 and n.oid <> pg_my_temp_schema()";

/// The relations with the columns in use. The rows that end with true are instead the columns that
/// the role `$3`, or ours for NULL, may not select.
const RELATIONS: &str = "
    select nspname, relname, attname, false
    from object join pg_class c on class = 'pg_class' and c.oid = id and relkind <> 'c'
    join pg_namespace n on n.oid = relnamespace
    left join pg_attribute on attrelid = id and attnum = attribute
    union
    select nspname, relname, attname, true
    from object join pg_class c on class = 'pg_class' and c.oid = id and attribute = 0
        and not has_table_privilege(coalesce($3::name, current_user), c.oid, 'select')
    join pg_namespace n on n.oid = relnamespace
    join pg_attribute on attrelid = id and attnum > 0 and not attisdropped
    where not has_column_privilege(coalesce($3::name, current_user), id, attnum, 'select')";

/// The keywords up to number 8 are `current_date` and its relatives, and the next four name a role.
const FUNCTIONS: &str = "
    select proname, in_view::regclass::text, provolatile = 'v', id < 16384, pronargs,
        body_has_tables is not null or prosqlbody is not null,
        (body_has_tables or prosqlbody::text ~ ':relid ') is true,
        regexp_replace(prosrc, COMMENTS) ~* $3,
        (select extname from pg_depend join pg_extension e on e.oid = refobjid
         where classid = p.tableoid and objid = id and deptype = 'e'),
        'internal'::regtype::oid = any(proargtypes)
    from object join pg_proc p on class = 'pg_proc' and p.oid = id
    where (provolatile <> 'i' or body_has_tables is not null)
        and pronamespace <> pg_my_temp_schema()
    union
    select case when id = 0 then 'current_date' when id <= 8 then 'current_timestamp'
        else 'current_user' end, in_view::regclass::text, false, true, 0, null, null, null, null,
        null
    from object where class = 'keyword' and id <= 12
    order by 1";

/// `$3` of [`FUNCTIONS`]. In its text, the first word would keep it from being prepared.
const CLOCK: &str =
    r"\m(now *\(|current_(date|time)|localtime|(clock|statement|transaction)_timest)";

/// The IMMUTABLE functions whose bodies were not followed, and appear to read data. A body that is
/// a string can only be searched for names.
const IMMUTABLE_READERS: &str = r#", routine as not materialized (
    select oid, proname, provolatile = 'i' as is_immutable, prosqlbody::text as tree,
        regexp_replace(prosrc, COMMENTS) as prosrc
    from pg_proc p
    where (oid >= 16384 or proname ~ '_to_xml|^ts_stat$') and not exists (
        select from pg_depend where classid = p.tableoid and objid = p.oid and deptype = 'e')
), callee (root, oid) as (
    select proname, id from object join routine on class = 'pg_proc' and oid = id
    where is_immutable and body_has_tables is null
    union
    select root, called.oid from callee join routine caller using (oid), lateral (
        select found[1]::oid from regexp_matches(tree, ':(?:op)?funcid (\d+)', 'g') found
        union all
        select p.oid from regexp_matches(caller.prosrc, '(\w+)"?\s*\(', 'g') found
        join pg_proc p on p.proname in (found[1]::name, lower(found[1])::name)
    ) called (oid) where is_immutable
)
select root from callee join routine using (oid)
where not is_immutable or tree ~ ':relid [1-9]' or prosrc ~* '\mexecute\M' or exists (
    select from regexp_matches(substring(prosrc, '(?i)\m(?:from|table)\M.*'),
        '(\w+)|"([^"]+)"', 'g') found
    join pg_class on relname = coalesce(lower(found[1]), found[2])::name
    where relkind in ('r', 'p', 'v', 'm', 'f')
        and relnamespace <> 'information_schema'::regnamespace)"#;

/// The functions whose bodies were not followed, and those that they appear to call.
const CALLEES: &str = r#", callee (oid) as (
    select id from object where class = 'pg_proc' and id >= 16384 and body_has_tables is null
        and id <> to_regproc('pg_temp._tidings_probe')::oid
    union
    select called.oid from callee join pg_proc caller using (oid),
        regexp_matches(
            coalesce(pg_get_function_sqlbody(oid), regexp_replace(caller.prosrc, COMMENTS)),
            '(\w+)"?\s*\(', 'g') found
    join pg_proc called on called.proname in (found[1]::name, lower(found[1])::name)
    where called.oid >= 16384
)"#;

/// The names of the [`CALLEES`], whose definitions are in use too.
const CALLEE_NAMES: &str = " select proname from callee join pg_proc using (oid)";

/// The custom settings that the [`CALLEES`] read. It leaves out what they set themselves, and says
/// whether a setting is [optional](SettingUse::Optional), whether it is only compared, whether it
/// is only [tested](SettingUse::Test), and whether `nullif` or `coalesce` always makes NULL and
/// `''` one value. A test is checked less strictly, so even a comment on NULL rules one out.
const SETTINGS_IN_SOURCE: &str = r#", source (code, is_test) as (
    select code, prorettype = 'bool'::regtype
        and concat(code, ' ', prosrc) !~* '\mis\s+(null|distinct)|<>|!='
    from callee join pg_proc p using (oid),
        concat(coalesce(pg_get_function_sqlbody(oid), regexp_replace(prosrc, COMMENTS)),
            ' ', proconfig) code
    where not exists (
        select from pg_depend where classid = p.tableoid and objid = p.oid and deptype = 'e')
)
select lower(found[2]),
    bool_and(found[2] ~* '^request\.(?!jwt\.)'
        or coalesce(current_setting(found[2], true), '') <> ''),
    bool_and(lower(found[1]) is not distinct from 'nullif' or found[4] is not null),
    bool_and(is_test or found[4] is not null),
    bool_and(found[1] is not null and found[3] ~* ',\s*true\s*$'
        and found[4] is null and found[5] is not null)
from source, regexp_matches(code,
    '(?:\m(nullif|coalesce)\s*\(\s*)?current_setting\s*\(\s*''(\w+\.[\w.]+)''([^)]*)\)(?:::\w+)?'
    || '(\s*=\s*''(?:on|true|1)'')?(\s*,\s*''''(?:::text)?\s*\))?', 'gi') found
where not exists (select from source
    where code ~* ('(set_config\s*\(\s*''|\mset\s+(local\s+)?|[{,]"?)' || found[2] || '\M'))
group by 1"#;

/// The [`CALLEES`] that pass `current_setting` neither a literal nor the name of a claim's setting,
/// and those whose language cannot be searched.
const COMPUTED_SETTING_READERS: &str = r"
    select proname from callee join pg_proc p using (oid)
    where (coalesce(pg_get_function_sqlbody(oid), regexp_replace(prosrc, COMMENTS))
            ~* '\mcurrent_setting\s*\((?![\s(]*''(request\.jwt\.claim\.|[^'']*''(::\w+)?\s*[,)]))'
            or provolatile <> 'i' and prolang not in (select l.oid from pg_language l
                where lanname in ('internal', 'sql', 'plpgsql')))
        and not exists (
            select from pg_depend where classid = p.tableoid and objid = p.oid and deptype = 'e')";

/// The arguments of `regexp_replace` that remove comments. It keeps strings and quoted names, which
/// can contain `--`, and all that follows a dollar quote, whose end it cannot find.
const COMMENTS: &str = concat!(
    r#"$pattern$('(?:[^']|'')*'|\m[eE]'(?:[^'\\]|\\.|'')*'|"[^"]*"|\$\w*\$.*)"#,
    r"|--[^\n\r]*|/\*(?:[^*]|\*+[^*/])*\*+/$pattern$, '\1 ', 'g'"
);

/// In place of [`OBJECT`], so that the [`CALLEES`] are all functions of the statement and policies.
const EVERY_OBJECT: &str =
    ", object as (select class, id, null::bool as body_has_tables from step)";

/// The kind, name and text of each [`Code`].
const CODE: &str = "
    select case when exists (select from pg_depend
            where refclassid = p.tableoid and refobjid = p.oid
                and classid in ('pg_cast'::regclass, 'pg_operator'::regclass))
        then 'operator' else 'function' end,
        proname, coalesce(pg_get_function_sqlbody(oid), prosrc)
    from callee join pg_proc p using (oid)
    union
    select 'view', relname, pg_get_viewdef(oid)
    from step join pg_class on class = 'pg_class' and oid = id and attribute = 0 and relkind = 'v'
    union
    select 'policy', relname, pg_get_expr(polqual, polrelid)
    from step join pg_class c on class = 'pg_class' and c.oid = id and attribute = 0
    join pg_policy on polrelid = id and polcmd in ('r', '*') and polqual is not null
    where relrowsecurity and reader is not null and exists (select from unnest(polroles) subject
        where subject = 0 or pg_has_role(reader, subject, 'usage'))";

/// The schemas in `$3` that could change what the statement's names mean, but that Postgres skips
/// because we may not use them.
const HIDDEN_SCHEMAS: &str = "
    select quote_ident(nspname), quote_ident(current_user) from pg_namespace n
    where nspname = any($3) and not has_schema_privilege(n.oid, 'usage') and exists (
        select from object
        join pg_attribute on class = 'pg_class' and attrelid = id and attnum = attribute
        join pg_operator on oprleft = atttypid and oprnamespace = n.oid
        union all
        select from object join pg_proc used on class = 'pg_proc' and used.oid = id
        join pg_proc other on other.proname = used.proname and other.pronamespace = n.oid)";

/// Extensions whose STABLE functions depend on settings or fixed reference data, not on the
/// application's tables.
const TRUSTED_EXTENSIONS: &str = "btree_gin btree_gist citext cube earthdistance fuzzystrmatch \
    hstore intarray isn ltree pg_trgm postgis unaccent vector";

/// What a walk has reached.
pub(crate) struct Objects {
    /// The rows of [`STEP`].
    json: Value,
    /// For the statement and for any policies: true if a function's source must be searched.
    has_source: Vec<bool>,
}

impl Objects {
    /// Runs `walk`, a WITH clause that defines `listed`, after the queued statements.
    pub(crate) async fn list(
        connection: &mut Connection,
        walk: &str,
        params: &[Value],
    ) -> Result<Self, Failure> {
        let sql = format!("{walk} {LIST}").replace("USED", USED);
        let rows = run(connection, statement(&sql, params)).await?;
        Ok(Self {
            json: rows.first().ok_or(Malformed)?.text(1).into(),
            has_source: rows.iter().map(|row| row.flag(0)).collect(),
        })
    }

    pub(crate) const fn has_policies(&self) -> bool {
        self.has_source.len() > 1
    }

    pub(crate) fn has_any_source(&self) -> bool {
        self.has_source.contains(&true)
    }

    /// A query on `step`, whose own parameters start at `$2`.
    pub(crate) fn on_steps(&self, query: &str, params: &[Value]) -> Statement {
        let params = [std::slice::from_ref(&self.json), params].concat();
        let query = query.replace("COMMENTS", COMMENTS);
        statement(&format!("{STEP} {query}"), &params)
    }

    /// A query on `object`, whose own parameters start at `$3`.
    pub(crate) fn on_objects(&self, query: &str, in_policy: bool, params: &[Value]) -> Statement {
        let params = [&[Value::Int(in_policy.into())], params].concat();
        self.on_steps(&format!("{OBJECT} {query}"), &params)
    }
}

/// Runs the queued statements and `query`, which is prepared, and returns the rows of the latter.
pub(crate) async fn run(
    connection: &mut Connection,
    query: Statement,
) -> Result<Vec<Row>, Failure> {
    connection.queue_prepared(&[query])?;
    Ok(connection.run(usize::MAX).await?.pop())
}

/// Fails with [`Error::Setup`] only if Postgres forbids the function.
pub(crate) async fn probe(
    pool: &Pool,
    session: &Session,
    sql: &str,
    description: &Description,
) -> Result<Option<Reads>, Failure> {
    let mut connection = probe::begin(pool).await?;
    session::adopt(&mut connection, session)?;
    connection.queue(&probe::create(sql, description))?;
    if let Err(failure) = connection.run(usize::MAX).await {
        drop(connection);
        return Err(probe::explain(pool, failure).await?.into());
    }
    let reads = inspect(&mut connection, session).await;
    let reads = reads.map_err(|failure| match failure.into_read_error() {
        Error::Setup(message) => Error::Sql(message),
        error => error,
    });
    if !connection.is_idle && matches!(reads, Ok(_) | Err(Error::Sql(_))) {
        connection.rollback().await?;
    }
    Ok(Some(reads?))
}

async fn inspect(connection: &mut Connection, session: &Session) -> Result<Reads, Failure> {
    let objects = Objects::list(connection, WALK, &[]).await?;
    let mut reads = summarize(connection, &objects, false, None).await?;
    if !reads.settings.is_empty() {
        reads.code = code(connection, &objects).await?;
    }
    check_search_path(connection, &objects, session).await?;
    if session.role.is_some() {
        role_reads::check_access(connection, session, &mut reads).await?;
    }
    Ok(reads)
}

/// See [`Reads::code`].
pub(crate) async fn code(
    connection: &mut Connection,
    objects: &Objects,
) -> Result<Vec<Code>, Failure> {
    let query = objects.on_steps(&[EVERY_OBJECT, CALLEES, CODE].concat(), &[]);
    let code = |row: &Row| Code {
        kind: match row.text(0) {
            "function" => CodeKind::Function,
            "policy" => CodeKind::Policy,
            "view" => CodeKind::View,
            _ => CodeKind::Operator,
        },
        name: row.text(1).to_lowercase(),
        text: row.text(2).to_owned(),
    };
    Ok(run(connection, query).await?.iter().map(code).collect())
}

async fn check_search_path(
    connection: &mut Connection,
    objects: &Objects,
    session: &Session,
) -> Result<(), Failure> {
    if session.search_path.is_empty() {
        return Ok(());
    }
    let path = text::array(&session.search_path);
    let query = objects.on_objects(HIDDEN_SCHEMAS, false, &[path]);
    let Some(row) = run(connection, query).await?.pop() else {
        return Ok(());
    };
    let [schema, role] = [row.text(0), row.text(1)];
    Err(Error::Sql(format!(
        "the schema {schema} of the search path has operators or functions for this statement, \
         which Tidings may not use; run: GRANT USAGE ON SCHEMA {schema} TO {role};"
    ))
    .into())
}

/// Describes the objects of the statement, or those of its policies. It runs as `role`, or as ours.
pub(crate) async fn summarize(
    connection: &mut Connection,
    objects: &Objects,
    in_policy: bool,
    role: Option<&str>,
) -> Result<Reads, Failure> {
    let role = role.map_or(Value::Null, Value::from);
    let query = |sql: &str| objects.on_objects(sql, in_policy, &[]);
    let has_source = objects.has_source[usize::from(in_policy)];
    if has_source {
        connection.queue_prepared(&[
            query(OWN_FUNCTIONS),
            query(&[CALLEES, SETTINGS_IN_SOURCE].concat()),
            query(IMMUTABLE_READERS),
            query(&[CALLEES, CALLEE_NAMES].concat()),
            query(&[CALLEES, COMPUTED_SETTING_READERS].concat()),
        ])?;
    }
    connection.queue_prepared(&[
        query(DEFINITIONS),
        objects.on_objects(FUNCTIONS, in_policy, &[CLOCK.into()]),
        objects.on_objects(RELATIONS, in_policy, &[role]),
        query(UNWATCHED),
    ])?;
    let mut response = connection.run(usize::MAX).await?;
    if let Some(row) = response.pop().first() {
        let catalog = row.text(0);
        let message = format!("changes to an object in `{catalog}` cannot be followed; avoid it");
        return Err(Error::Sql(message).into());
    }
    let (denied, used): (Vec<_>, Vec<_>) = response.pop().into_iter().partition(|row| row.flag(3));
    let mut reads = Reads {
        relations: columns_by_relation(&used),
        denied_columns: columns_by_relation(&denied),
        ..Reads::default()
    };
    for row in response.pop() {
        let calls = volatilities(&row).map(|volatility| Call {
            function: row.text(0).to_owned(),
            view: row.optional_text(1),
            volatility,
        });
        reads.calls.extend(calls);
    }
    for row in response.pop() {
        reads.definitions.insert(row.text(0).to_ascii_lowercase());
    }
    if has_source {
        add_source_findings(&mut reads, response);
    }
    Ok(reads)
}

/// Takes the results of the queries that search the source of functions, from last to first.
fn add_source_findings(reads: &mut Reads, mut response: Response) {
    for row in response.pop() {
        reads
            .computed_setting_readers
            .insert(row.text(0).to_owned());
    }
    for row in response.pop() {
        reads.definitions.insert(row.text(0).to_ascii_lowercase());
    }
    for row in response.pop() {
        reads.immutable_readers.insert(row.text(0).to_owned());
    }
    for row in response.pop() {
        let usage = if row.flag(1) {
            SettingUse::Optional
        } else if row.flag(3) {
            SettingUse::Test
        } else {
            SettingUse::Source
        };
        let read = SettingRead {
            usage,
            is_only_compared: row.flag(2),
            is_empty_like_null: row.flag(4),
            is_unmatched_like_null: false,
        };
        reads.add_setting(row.text(0).to_owned(), read);
    }
    for row in response.pop() {
        let function = (row.text(0).to_owned(), row.text(1).to_owned());
        reads
            .overloaded_names
            .extend(row.flag(2).then(|| function.1.clone()));
        reads.functions.insert(function);
    }
}

/// Groups rows of a schema, a relation, and a column or NULL.
fn columns_by_relation(rows: &[Row]) -> BTreeMap<(String, String), BTreeSet<String>> {
    let mut relations = BTreeMap::<_, BTreeSet<_>>::new();
    for row in rows {
        let relation = (row.text(0).to_owned(), row.text(1).to_owned());
        let columns = relations.entry(relation).or_default();
        columns.extend(row.optional_text(2));
    }
    relations
}

/// Classifies a row of [`FUNCTIONS`].
fn volatilities(row: &Row) -> impl Iterator<Item = Volatility> {
    let is_volatile = row.flag(2);
    let is_built_in = row.flag(3);
    let has_stored_body = row.flag(5);
    let body_has_tables = row.flag(6);
    let source_names_clock = row.flag(7) && !is_built_in;
    let extension = row.text(8);
    let is_trusted = TRUSTED_EXTENSIONS.split(' ').any(|name| name == extension);
    // SQL cannot call the steps of an aggregate such as `ST_Collect`, so PostGIS leaves them at the
    // default, which is VOLATILE.
    let is_aggregate_step = is_trusted && row.flag(9);
    let volatility = if is_built_in {
        Volatility::of_postgres_builtin(row.text(0), row.int(4) as usize)
            .or_else(|| is_volatile.then_some(Volatility::Unpredictable))
    } else if has_stored_body {
        body_has_tables.then_some(Volatility::KnownTables)
    } else if is_volatile && !extension.is_empty() && !is_aggregate_step {
        Some(Volatility::Unpredictable)
    } else {
        (!is_trusted).then_some(Volatility::UnknownTables)
    };
    volatility
        .into_iter()
        .chain(source_names_clock.then_some(Volatility::Clock))
}
