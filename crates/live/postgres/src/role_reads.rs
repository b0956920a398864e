//! Asks Postgres what a SELECT reads under row-level security.
//!
//! This extends the walk of [`reads`] to policies. Which of them apply depends on the way to a
//! table, so each step has a `caller`, or `current_user`, and a `reader`, whose policies apply:
//!
//! ```text
//! step                                      caller          reader
//! the statement reads `tasks`               authenticated   authenticated
//!   its policy reads the view `teams`       authenticated   the view's owner
//!     which calls a SECURITY DEFINER        its owner       its owner
//! ```
//!
//! Postgres stores no tree for a function whose body is a string. If that is SQL, it is copied to a
//! temporary function with a BEGIN ATOMIC body, and the walk is repeated.

use std::collections::{BTreeMap, BTreeSet};

use database::{
    Call, Description, Error, Reads, RoleReads, Row, Session, Statement, Table, Value, Volatility,
    quote,
};

use crate::client::connection::{Connection, statement};
use crate::client::pool::Pool;
use crate::failure::Failure;
use crate::reads::{self, Objects};
use crate::text::{self, Fields};
use crate::{probe, session, setting_calls};

const ROLE: &str = "
    select oid, current_setting('search_path'),
        pg_has_role(session_user, oid, case
            when current_setting('server_version_num')::int < 160000 then 'member' else 'set' end),
        has_database_privilege(current_database(), 'temp'),
        quote_ident(session_user), quote_ident(current_database())
    from pg_roles where rolname::text = $1";

/// Sets the search path to what `$2` means for the role `$1`.
const SET_PATH: &str = r#"
    select set_config('search_path',
        coalesce(string_agg(quote_ident(nspname), ',' order by place), ''), true)
    from regexp_matches($2, '"((?:[^"]|"")*)"|([^,\s"]+)', 'g') with ordinality entry (part, place)
    join pg_namespace n on nspname = coalesce(
        nullif(coalesce(replace(part[1], '""', '"'), lower(part[2])), '$user'), pg_get_userbyid($1))
    where has_schema_privilege($1, n.oid, 'usage')"#;

/// With this path, Postgres prints qualified names.
const CLEAR_PATH: &str = "set local search_path = ''";

/// The function `step`, if it is the application's: its own context, and its tree or its copy's.
const ROUTINE: &str = "
    select p.*, own.*, copy_name, coalesce(copy.oid, p.oid) as body_oid,
        coalesce(copy.prosqlbody, p.prosqlbody)::text as body
    from pg_proc p cross join lateral (
        select case when prosecdef then proowner else step.caller end, coalesce(
            (select substr(setting, 13) from unnest(proconfig) setting
             where setting ^@ 'search_path='), step.path)
    ) own (own_caller, own_path)
    cross join left(encode(sha256(textsend((p.oid, own)::text)), 'hex'), 32) copy_name
    left join pg_proc copy
        on copy.proname = copy_name::name and copy.pronamespace = pg_my_temp_schema()
    where step.class = 'pg_proc' and p.oid = step.id and step.id >= 16384";

/// Every object that the probe reaches for the role `$1`, with the search path `$2`.
const STEPS: &str = r#"
with recursive step (class, id, attribute, in_view, in_policy, caller, reader, path) as (
    select 'pg_proc', to_regproc('pg_temp._tidings_probe')::oid, 0, null::oid, false,
        $1::oid, $1::oid, $2::text collate "C"
    union
    select used.*, definition.in_view, definition.in_policy,
        definition.caller, definition.reader, definition.path
    from step, lateral (
        select 'pg_proc'::regclass::oid, body_oid, body, in_view, in_policy,
            own_caller, own_caller, own_path
        from (ROUTINE) routine
        union all
        select null, null, proargdefaults::text, in_view, in_policy, caller, reader, path
        from pg_proc where class = 'pg_proc' and oid = id and id >= 16384
        union all
        select r.tableoid, r.oid, ev_action::text, id, in_policy, caller, case
            when (select option_value::bool from pg_options_to_table(reloptions)
                  where option_name = 'security_invoker') then caller else relowner end, path
        from pg_rewrite r join pg_class c on c.oid = ev_class
        where class = 'pg_class' and ev_class = id and ev_type = '1' and attribute = 0
            and relkind = 'v'
        union all
        select p.tableoid, p.oid, condition, null, true, caller, reader, path
        from pg_policy p join pg_class c on c.oid = polrelid join pg_roles r on r.oid = reader
        cross join lateral (POLICY_TREES) policy_tree (condition)
        where class = 'pg_class' and polrelid = id and attribute = 0
            and relrowsecurity and not rolsuper and not rolbypassrls
            and (relforcerowsecurity or not pg_has_role(reader, relowner, 'usage'))
            and exists (select from unnest(polroles) subject
                where subject = 0 or pg_has_role(reader, subject, 'usage'))
    ) definition (catalog, oid, whole_tree, in_view, in_policy, caller, reader, path),
    regexp_replace(whole_tree, 'IDENTITY', '', 'g') tree, lateral (
        USED
        union all
        select 'setting ' || whole_tree collate "default",
            ((catalog = 'pg_policy'::regclass) is true)::int::oid, 0
        where whole_tree ~ ':funcid (2077|3294) '
    ) used
), listed as (
    select *, (select body ~ ':relid ' from (ROUTINE) routine) as body_has_tables from step
)"#;

/// Matches `current_user`, its synonyms, and `current_setting` of a constant that has a dot. A tree
/// lists the bytes of that name after four bytes of length.
const IDENTITY: &str = concat!(
    r"SQLVALUEFUNCTION :op (?:9|10|11) |:funcid (?:2077|3294) [^{]*\{CONST [^[{}]*",
    r"\[ (?:-?\d+ ){4}(?:-?\d+ )+46 (?:-?\d+ )+\]"
);

/// Each tree that calls `current_setting`, and whether it is the condition of a policy.
const SETTINGS: &str = "select substr(class, 9), id = 1 from object where class ^@ 'setting '";

/// The functions to copy. A copy has the original's name at first, since that can qualify a
/// parameter. It would turn a literal such as 'today', which `$2` matches, into a constant.
const COPIES: &str = r"
    select distinct copy_name, own_caller, own_path,
        format(E'create function pg_temp.%I(%s) returns %s begin atomic %s\n; end', proname,
            pg_get_function_identity_arguments(id), pg_get_function_result(id), prosrc),
        format('alter function pg_temp.%I rename to %I', proname, copy_name)
    from step, lateral (ROUTINE) routine
    where body is null and prolang = (select oid from pg_language where lanname = 'sql')
        and prosrc !~* $2 and not exists (
            select from pg_depend
            where classid = 'pg_proc'::regclass and objid = id and deptype = 'e')";

const RELATIVE_TIME: &str = r"'\s*(now|today|tomorrow|yesterday)\M";

/// The names of the [definitions](crate::schema::definitions) that stand for privileges.
const ACCESS: &str = "
    select 'access of role ' || pg_get_userbyid(reader) from step
    union
    select 'access to table ' || relname from step join pg_class on class = 'pg_class' and oid = id
    union
    select 'access to schema ' || nspname from step join pg_namespace n on n.oid = case class
        when 'pg_class' then (select relnamespace from pg_class where oid = id)
        when 'pg_proc' then (select pronamespace from pg_proc where oid = id) end
    where nspname !~ '^pg_'";

/// For each of the statement's relations and columns: whether the role `$2` lacks a privilege,
/// whether row policies apply, and why the role is exempt from any that exist.
///
/// A foreign table counts as filtered, because the role's user mapping decides about its rows.
const PERMISSIONS: &str = "
    select concat(id::regclass, '.' || quote_ident(attname)),
        reader = $2 and not case when attribute > 0
            then has_column_privilege(reader, id, attnum, 'select')
            else has_any_column_privilege(reader, id, 'select')
                and (in_view is not null or has_schema_privilege(reader, relnamespace, 'usage'))
            end,
        relrowsecurity and exemption is null or relkind = 'f' and reader = $2,
        case when reader = $2 and attribute = 0 and relrowsecurity
            and exists (select from pg_policy where polrelid = id) then exemption end
    from step join pg_class c on class = 'pg_class' and c.oid = id
        and relkind in ('r', 'p', 'v', 'm', 'f')
    join pg_roles r on r.oid = reader
    left join pg_attribute on attrelid = id and attnum = attribute, lateral (
        select case when rolsuper or rolbypassrls then 'is a superuser or has BYPASSRLS'
            when not relforcerowsecurity and pg_has_role(reader, relowner, 'usage')
            then 'owns the table' end
    ) reason (exemption)
    where not in_policy order by attribute";

/// The combined policies of each table that the statement reads only as the role. A policy counts
/// as true unless both the role and Tidings can name all that it uses.
const CONDITIONS: &str = "
    select nspname, relname, concat_ws(' AND ',
        '(' || string_agg(condition, ' OR ' order by p.oid) filter (where polpermissive) || ')',
        string_agg(condition, ' AND ' order by p.oid) filter (where not polpermissive))
    from pg_class c join pg_namespace n on n.oid = relnamespace
    join pg_policy p on polrelid = c.oid and polcmd in ('r', '*'), lateral (
        select case when bool_and(has_schema_privilege($2::oid, to_regnamespace(schema), 'usage')
                and has_schema_privilege(to_regnamespace(schema), 'usage'))
            then '(' || pg_get_expr(polqual, polrelid) || ')' else 'true' end
        from pg_depend, pg_identify_object(refclassid, refobjid, 0)
        where classid = p.tableoid and objid = p.oid
    ) policy (condition)
    where relrowsecurity and c.oid in (
            select id from step where class = 'pg_class' and not in_policy
            group by id having bool_and(reader = $2 and caller = $2))
        and exists (select from unnest(polroles) subject
            where subject = 0 or pg_has_role($2, subject, 'usage'))
    group by 1, 2";

/// See [`Database::restricted_role`](database::Database::restricted_role). `anon` is left out,
/// because a declaration with that role admits guests. A role that can log in is probably a
/// program's own, so it comes last.
const RESTRICTED_ROLE: &str = "
    select rolname from pg_roles r, lateral (
        select bool_and((can_read or can_write and $2) and (not relrowsecurity
                or (relforcerowsecurity or not pg_has_role(r.oid, relowner, 'usage')) and exists (
                    select from pg_policy, unnest(polroles) subject where polrelid = c.oid
                        and (subject = 0 or pg_has_role(r.oid, subject, 'usage')))))
            and (bool_or(can_write) or not $2)
        from unnest($1::text[]) name join pg_class c on c.oid = to_regclass(name), lateral (
            select has_any_column_privilege(r.oid, c.oid, 'select'),
                has_any_column_privilege(r.oid, c.oid, 'insert, update')
                    or has_table_privilege(r.oid, c.oid, 'delete')
        ) privilege (can_read, can_write)
    ) verdict (qualifies)
    where qualifies and not rolsuper and not rolbypassrls and rolname !~ '^(pg_|anon$)'
    order by pg_has_role(session_user, r.oid, 'member') desc, rolcanlogin, rolname limit 1";

/// What the role is to do with the tables of the statement.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Read,
    Write,
}

impl Purpose {
    /// Selects the conditions of the policy `p` that apply.
    const fn policy_trees(self) -> &'static str {
        match self {
            Self::Read => "select polqual::text where polcmd in ('r', '*')",
            Self::Write => "values (polqual::text), (polwithcheck::text)",
        }
    }
}

/// A role's OID and a search path.
type Context = [Value; 2];

pub(crate) async fn restricted_role(
    pool: &Pool,
    tables: &[&Table],
    is_for_writes: bool,
) -> Result<Option<String>, Error> {
    let names = text::array(tables.iter().map(|table| table.sql_name()));
    let params = [names, Value::Int(is_for_writes.into())];
    let [roles] = pool.read([statement(RESTRICTED_ROLE, &params)]).await?;
    Ok(roles.first().map(|row| row.text(0).to_owned()))
}

pub(crate) async fn probe(
    pool: &Pool,
    session: &Session,
    sql: &str,
    description: &Description,
    purpose: Purpose,
) -> Result<RoleReads, Failure> {
    let [rows] = pool.read([find_role(session)]).await?;
    let context = context(session, &rows)?;
    let reads = Box::pin(inspect(pool, session, context, sql, description, purpose)).await;
    match (reads, refusal(session, &rows[0])) {
        (Err(_), Some(refusal)) => Err(Error::Sql(refusal).into()),
        (reads, refusal) => Ok(RoleReads { refusal, ..reads? }),
    }
}

async fn inspect(
    pool: &Pool,
    session: &Session,
    context: Context,
    sql: &str,
    description: &Description,
    purpose: Purpose,
) -> Result<RoleReads, Failure> {
    let mut opaque = BTreeSet::new();
    let (mut connection, objects) = loop {
        let mut connection = probe::begin(pool).await?;
        create(&mut connection, &context, &probe::create(sql, description)).await?;
        match copy_functions(&mut connection, &context, &opaque, purpose).await? {
            Copies::Failed(name) => opaque.insert(name),
            Copies::Complete(objects) => break (connection, objects),
        };
    };
    let mut statement = summarize(&mut connection, session, &objects, false).await?;
    let policies = if objects.has_policies() {
        summarize(&mut connection, session, &objects, true).await?
    } else {
        Reads::default()
    };
    if !statement.settings.is_empty() || !policies.settings.is_empty() {
        statement.code = reads::code(&mut connection, &objects).await?;
    }
    let role = &context[..1];
    let checked = permissions(
        &mut connection,
        session,
        &objects,
        role,
        &mut statement,
        purpose,
    );
    let exemption = checked.await?;
    let mut conditions = BTreeMap::new();
    for row in reads::run(&mut connection, objects.on_steps(CONDITIONS, role)).await? {
        let table = (row.text(0).to_owned(), row.text(1).to_owned());
        conditions.insert(table, row.text(2).to_owned());
    }
    connection.rollback().await?;
    Ok(RoleReads {
        statement,
        policies,
        conditions,
        exemption,
        refusal: None,
    })
}

/// Fails unless the session's role may run the probe that `connection` has created, and notes in
/// `reads` whether row policies apply to it.
pub(crate) async fn check_access(
    connection: &mut Connection,
    session: &Session,
    reads: &mut Reads,
) -> Result<(), Failure> {
    let rows = reads::run(connection, find_role(session)).await?;
    let context = context(session, &rows)?;
    let objects = walk(connection, &context, Purpose::Read).await?;
    permissions(
        connection,
        session,
        &objects,
        &context[..1],
        reads,
        Purpose::Read,
    )
    .await
    .map(drop)
}

/// Adds to `reads` what the role's access depends on. Returns [`RoleReads::exemption`].
async fn permissions(
    connection: &mut Connection,
    session: &Session,
    reached: &Objects,
    role_id: &[Value],
    reads: &mut Reads,
    purpose: Purpose,
) -> Result<Option<String>, Failure> {
    let role = quoted_role(session);
    connection.queue_prepared(&[
        reached.on_steps(ACCESS, &[]),
        reached.on_steps(PERMISSIONS, role_id),
    ])?;
    let mut response = connection.run(usize::MAX).await?;
    let objects = response.pop();
    if purpose == Purpose::Read
        && let Some(denied) = objects.iter().find(|object| object.flag(1))
    {
        let problem = format!(
            "the role {role} cannot read {}; leave it out, or use a role that can",
            denied.text(0)
        );
        return Err(Error::Sql(problem).into());
    }
    reads.is_filtered = objects.iter().any(|object| object.flag(2));
    let names = response.pop();
    let names = names.iter().map(|row| row.text(0).to_ascii_lowercase());
    reads.definitions.extend(names);
    Ok(objects.iter().find_map(|object| {
        let reason = object.optional_text(3)?;
        let table = object.text(0);
        Some(format!(
            "the row policies of {table} do not apply to the role {role}, which {reason}"
        ))
    }))
}

async fn walk(
    connection: &mut Connection,
    context: &Context,
    purpose: Purpose,
) -> Result<Objects, Failure> {
    let steps = STEPS
        .replace("POLICY_TREES", purpose.policy_trees())
        .replace("ROUTINE", ROUTINE)
        .replace("IDENTITY", IDENTITY);
    Objects::list(connection, &steps, context).await
}

fn quoted_role(session: &Session) -> String {
    quote(session.role.as_deref().unwrap_or_default())
}

fn find_role(session: &Session) -> Statement {
    let name = session.role.as_deref().filter(|name| !name.contains('\0'));
    statement(ROLE, &[name.unwrap_or_default().into()])
}

/// Takes the result of [`find_role`].
fn context(session: &Session, rows: &[Row]) -> Result<Context, Error> {
    let Some(row) = rows.first() else {
        let role = quoted_role(session);
        return Err(Error::Sql(format!(
            "the role {role} does not exist; use a role that the row policies apply to"
        )));
    };
    let path = session::search_path(session);
    Ok([row.text(0), path.as_deref().unwrap_or_else(|| row.text(1))].map(Value::from))
}

/// See [`RoleReads::refusal`].
fn refusal(session: &Session, row: &Row) -> Option<String> {
    let role = quoted_role(session);
    let user = row.text(4);
    let problem = if !row.flag(2) {
        format!(
            "Tidings cannot assume the role {role}. If it can write, consider a role that only \
             reads; otherwise run: GRANT {role} TO {user};"
        )
    } else if !row.flag(3) {
        format!(
            "Tidings needs temporary functions to learn what row policies read; run: GRANT TEMP \
             ON DATABASE {} TO {user};",
            row.text(5)
        )
    } else {
        return None;
    };
    Some(problem)
}

/// Creates a function whose names are resolved as in `context`.
async fn create(
    connection: &mut Connection,
    context: &[Value],
    statements: &[Statement],
) -> Result<(), Failure> {
    connection.queue_prepared(&[statement(SET_PATH, context)])?;
    connection.queue(statements)?;
    connection.query(CLEAR_PATH, &[]).await.map(drop)
}

enum Copies {
    /// With all that the probe reaches through them.
    Complete(Objects),
    /// This one has failed, as for a polymorphic function, and has ended the transaction.
    Failed(String),
}

/// Makes all copies but those in `opaque`.
async fn copy_functions(
    connection: &mut Connection,
    context: &Context,
    opaque: &BTreeSet<String>,
    purpose: Purpose,
) -> Result<Copies, Failure> {
    loop {
        let objects = walk(connection, context, purpose).await?;
        let mut copies = Vec::new();
        if objects.has_any_source() {
            let sql = COPIES.replace("ROUTINE", ROUTINE);
            let query = objects.on_steps(&sql, &[RELATIVE_TIME.into()]);
            copies = reads::run(connection, query).await?;
        }
        copies.retain(|copy| !opaque.contains(copy.text(0)));
        if copies.is_empty() {
            return Ok(Copies::Complete(objects));
        }
        for copy in copies {
            // The extended protocol takes one command, so a body cannot append another.
            let statements = [copy.text(3), copy.text(4)].map(|sql| statement(sql, &[]));
            let created = create(connection, &copy[1..3], &statements).await;
            match created.map_err(Failure::into_read_error) {
                Err(Error::Sql(_) | Error::Setup(_)) => {
                    return Ok(Copies::Failed(copy.text(0).to_owned()));
                }
                created => created?,
            }
        }
    }
}

async fn summarize(
    connection: &mut Connection,
    session: &Session,
    objects: &Objects,
    in_policy: bool,
) -> Result<Reads, Failure> {
    let role = session.role.as_deref();
    let mut reads = reads::summarize(connection, objects, in_policy, role).await?;
    reads
        .calls
        .extend(reads.immutable_readers.iter().map(|function| Call {
            function: function.clone(),
            view: None,
            volatility: Volatility::UnknownTables,
        }));
    let settings = objects.on_objects(SETTINGS, in_policy, &[]);
    for row in reads::run(connection, settings).await? {
        for (name, read) in setting_calls::find(row.text(0), row.flag(1)) {
            reads.add_setting(name, read);
        }
    }
    Ok(reads)
}
