//! Refuses the declarations that would disclose more than their authors have stated.
//!
//! Each function returns every refusal of one declaration, and each message has the line that
//! allows it. They run on every plan, so they also disable what a migration has made unsafe.

use std::collections::BTreeSet;

use database::{Catalog, Table, TableId, quote};
use sql::{Exposure, MutationPlan, PlanError, QueryPlan};

use crate::config::{EntitySpec, MutationSpec, QuerySpec};
use crate::secret_columns::{SecretColumns, looks_secret};

pub(super) fn of_query(spec: &QuerySpec, plan: &QueryPlan) -> Vec<PlanError> {
    let secrets = SecretColumns::find(&plan.exposure.names, &spec.allow_columns);
    let secrets =
        secrets.map(|found| format!("{found}; select other columns, or add {}", found.line()));
    refusals("sql", [wildcard(&[&plan.exposure]), secrets])
}

pub(super) fn of_mutation(spec: &MutationSpec, plan: &MutationPlan) -> Vec<PlanError> {
    let returned = plan.steps.iter().flat_map(|step| &step.returning);
    let exposures = Vec::from_iter(returned.map(|returning| &returning.exposure));
    let names = exposures.iter().flat_map(|exposure| &exposure.names);
    let secrets = SecretColumns::find(names, &spec.allow_columns).map(|found| {
        format!(
            "{found}; end the statement with RETURNING and other columns, or add {}",
            found.line()
        )
    });
    refusals("sql", [wildcard(&exposures), secrets])
}

/// The role that the refusal of a bypass creates, if the database has none that qualifies.
const NEW_ROLE: &str = "tidings_caller";

/// For a query or a mutation without a role, if one of its `tables` has row-level security. `role`
/// is one that it could have.
pub(super) fn of_bypass(
    tables: &[&Table],
    role: Option<&str>,
    is_mutation: bool,
    catalog: &Catalog,
) -> PlanError {
    let fix = match role {
        Some(role) => format!("add `row_security = {role:?}`"),
        None => format!(
            "add `row_security = {NEW_ROLE:?}`, or another role that its policies apply to. To \
             create it, run: {}",
            role_script(tables, is_mutation, catalog)
        ),
    };
    let end = if role.is_some() { "." } else { "" };
    PlanError::malformed(format!(
        "it would bypass the row-level security of {}; {fix}{end} Only if every caller may reach \
         every tenant's rows, add `bypass_row_security = true`",
        secured_names(tables.iter().copied()).unwrap_or_default()
    ))
}

fn role_script(tables: &[&Table], is_mutation: bool, catalog: &Catalog) -> String {
    let own_role = catalog
        .session
        .role
        .as_deref()
        .map_or_else(|| "CURRENT_USER".to_owned(), quote);
    let schemas = BTreeSet::from_iter(tables.iter().map(|table| quote(&table.schema)));
    let schemas = Vec::from_iter(schemas).join(", ");
    let tables = Vec::from_iter(tables.iter().map(|table| table.sql_name())).join(", ");
    let mut grants = vec![format!("USAGE ON SCHEMA {schemas}")];
    if is_mutation {
        grants.push(format!("USAGE ON ALL SEQUENCES IN SCHEMA {schemas}"));
        grants.push(format!("SELECT, INSERT, UPDATE, DELETE ON {tables}"));
    } else {
        grants.push(format!("SELECT ON {tables}"));
    }
    let grants = String::from_iter(
        grants
            .iter()
            .map(|grant| format!(" GRANT {grant} TO {NEW_ROLE};")),
    );
    format!("CREATE ROLE {NEW_ROLE}; GRANT {NEW_ROLE} TO {own_role};{grants}")
}

/// For a shape or a channel's records, which `key` declares. `spec` is that of the entity `name`.
pub(super) fn of_entity(
    key: &'static str,
    name: &str,
    spec: Option<&EntitySpec>,
    plan: &QueryPlan,
    catalog: &Catalog,
) -> Vec<PlanError> {
    let is_bypass_allowed = spec.is_some_and(|spec| spec.bypass_row_security);
    let tables = plan
        .source_tables
        .iter()
        .map(|id: &TableId| &*catalog.tables[*id]);
    let bypassed = secured_names(tables).filter(|_| !is_bypass_allowed);
    let bypass = bypassed.map(|tables| {
        format!(
            "it would bypass the row-level security of {tables}; repeat its conditions, such as \
             the tenant, in the policy, and add `bypass_row_security = true` to \
             [entities.{name}]"
        )
    });
    let allowed = spec.map_or(&[][..], |spec| &spec.allow_columns);
    let secrets = SecretColumns::find(&plan.exposure.names, allowed).map(|found| {
        format!(
            "{found}; in [entities.{name}], list other `columns`, or add {}",
            found.line()
        )
    });
    refusals(key, [secrets, bypass])
}

/// For a declaration that hides a key, on a server that has no secret for that.
pub(super) fn of_hidden_key() -> PlanError {
    PlanError::malformed(
        "a primary key that is not among the columns is sent as a digest, for which a cluster \
         needs `database.key_secret`; add the key to the columns, or set that to the output of \
         `openssl rand -hex 32`, the same on every node",
    )
}

/// The message is meant to be pasted, so it leaves out the columns that look secret.
fn wildcard(exposures: &[&Exposure]) -> Option<String> {
    let lists = exposures.iter().map(|exposure| &exposure.wildcard_columns);
    let lists = lists.filter(|columns| !columns.is_empty());
    let is_plain = |sql: &&str| !sql.rsplit('.').take(1).any(looks_secret);
    let lists = Vec::from_iter(lists.map(|columns| {
        Vec::from_iter(columns.iter().map(String::as_str).filter(is_plain)).join(", ")
    }));
    (!lists.is_empty()).then(|| {
        format!(
            "`*`, or a whole row as JSON, would also send each column that a migration adds; list \
             the columns: {}",
            lists.join("; and ")
        )
    })
}

/// The names of those of `tables` that have row-level security, if any does.
fn secured_names<'a>(tables: impl Iterator<Item = &'a Table>) -> Option<String> {
    let secured = tables.filter(|table| table.has_row_security);
    let names = BTreeSet::from_iter(secured.map(|table| format!("`{}`", table.name)));
    (!names.is_empty()).then(|| Vec::from_iter(names).join(", "))
}

fn refusals<const N: usize>(key: &'static str, messages: [Option<String>; N]) -> Vec<PlanError> {
    let refusal = |message| PlanError::Malformed(key, message);
    messages.into_iter().flatten().map(refusal).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use database::Database;
    use matcher::Limits;
    use serde_json::{Value, json};

    use crate::config::Config;
    use crate::schema::Schema;

    const SCHEMA: &str = "
        create table users (id integer primary key, name text, api_key text, token_count integer);
        create table invites (token text primary key, email text);
        create table secured (id integer primary key, \"order\" text);
        create table log (line text);
        create view codes as select id, api_key as code from users";

    const BYPASS: &str = "`bypass_row_security = true`";
    const ALLOW_KEY: &str = r#"`allow_columns = ["api_key"]`"#;
    const ALLOW_TOKEN: &str = r#"`allow_columns = ["token"]`"#;

    /// Plans each declaration alone, and requires one refusal for each of its expected fragments.
    async fn check(section: &str, is_clustered: bool, cases: &[(Value, &[&str])]) {
        let folder = tempfile::tempdir().unwrap();
        let limits = Limits::default();
        let database = sqlite::Sqlite::create(&folder.path().join("db"), limits.database).unwrap();
        database.execute(SCHEMA).await.unwrap();
        let mut catalog = database.catalog().await.unwrap();
        for table in &mut catalog.tables {
            Arc::make_mut(table).has_row_security = ["secured", "log"].contains(&&*table.name);
        }
        let catalog = Arc::new(catalog);
        for (spec, expected) in cases {
            let mut config: Config = serde_json::from_value(json!({section: {"a": spec}})).unwrap();
            config.is_clustered = is_clustered;
            let planned = Schema::plan(&database, catalog.clone(), &config, &limits, None);
            let schema = Box::pin(planned).await.unwrap();
            let problems = &schema.problems;
            assert_eq!(problems.len(), expected.len(), "{spec}: {problems:#?}");
            for (problem, fragment) in problems.iter().zip(*expected) {
                assert!(problem.message.contains(fragment), "{spec}: {problem}");
                assert!(problem.is_fatal, "{spec}: {problem}");
            }
            let served = schema.queries.len() + schema.mutations.len() + schema.shapes.len();
            assert_eq!(served, usize::from(expected.is_empty()), "{spec}");
        }
    }

    fn public(sql: &str) -> Value {
        json!({"sql": sql, "policy": "true"})
    }

    fn with(mut spec: Value, key: &str, value: Value) -> Value {
        spec[key] = value;
        spec
    }

    #[tokio::test]
    async fn a_query_sends_no_secret_in_any_form_unless_it_is_allowed() {
        let refused = [
            "select api_key from users",
            "select api_key as code from users",
            "select upper(api_key) as code from users",
            "select json_group_array(json_array(api_key)) as codes from users",
            "select (select api_key from users) as code",
            "with u as (select api_key as code from users) select code from u",
            "select name from users union select api_key from users",
            "select code from codes",
            "select name || '' as api_key from users",
        ];
        let accepted = [
            "select id, token_count from users where api_key = :key order by api_key",
            "select id, api_key is null as is_new, length(api_key) as size from users",
            "select id, name as token_title from (select * from users)",
            "select email from invites",
        ];
        let allowed = |sql| with(public(sql), "allow_columns", json!(["API_KEY"]));
        let mut cases = Vec::<(Value, &[&str])>::new();
        for sql in refused {
            cases.push((public(sql), &[ALLOW_KEY]));
            cases.push((allowed(sql), &[]));
        }
        for sql in accepted {
            cases.push((public(sql), &[]));
        }
        let both = allowed("select api_key, token from users, invites");
        cases.push((both, &[r#"`allow_columns = ["API_KEY", "token"]`"#]));
        check("queries", false, &cases).await;
    }

    #[tokio::test]
    async fn a_wildcard_that_a_migration_can_widen_is_refused_with_its_columns() {
        let case = |sql| with(public(sql), "bypass_row_security", json!(true));
        let cases: [(_, &[_]); 9] = [
            (
                case("select * from users"),
                &["columns: id, name, token_count", ALLOW_KEY],
            ),
            (case("select * from secured"), &[r#"columns: id, "order""#]),
            (case("select l.* from log l, users"), &["columns: l.line"]),
            (
                case("select * from (select * from log)"),
                &["columns: line"],
            ),
            (
                case("select * from log where line not glob 'a'"),
                &["columns: line"],
            ),
            (case("select * from (select line from log)"), &[]),
            (
                case("select line from (select * from log) where line not glob 'a'"),
                &[],
            ),
            (case("select count(*), 2 * 3 from log"), &[]),
            (
                case("select id from users where exists (select * from log)"),
                &[],
            ),
        ];
        check("queries", false, &cases).await;
    }

    #[tokio::test]
    async fn every_refusal_of_a_query_is_reported_also_without_a_policy() {
        let sql = "select * from users join secured using (id)";
        let cases: [(_, &[_]); 2] = [
            (public(sql), &["list the columns", ALLOW_KEY, BYPASS]),
            (
                json!({"sql": sql}),
                &["policy is required", "list the columns", ALLOW_KEY, BYPASS],
            ),
        ];
        check("queries", false, &cases).await;
    }

    #[tokio::test]
    async fn a_mutation_is_refused_for_what_it_returns_and_for_each_table_that_it_uses() {
        let rotate = "update users set api_key = :key";
        let clear = public("delete from secured");
        let several = json!({
            "sql": ["update users set name = '' returning *", "delete from log"],
            "policy": "true",
            "publish": [{"channel": "b", "event": "e"}, {"channel": "c", "event": "e"}],
        });
        let cases: [(_, &[_]); 10] = [
            (public(rotate), &[ALLOW_KEY]),
            (
                with(public(rotate), "allow_columns", json!(["api_key"])),
                &[],
            ),
            (public(&format!("{rotate} returning id")), &[]),
            (public("delete from invites"), &[ALLOW_TOKEN]),
            (public("delete from invites returning email"), &[]),
            (clear.clone(), &[BYPASS]),
            (with(clear, "bypass_row_security", json!(true)), &[]),
            (
                public("insert into log values ('no primary key')"),
                &[BYPASS],
            ),
            (
                public("insert into users (id) select id from secured"),
                &[BYPASS],
            ),
            (
                several,
                &[
                    "list the columns",
                    ALLOW_KEY,
                    BYPASS,
                    "channels.b",
                    "channels.c",
                ],
            ),
        ];
        check("mutations", false, &cases).await;
    }

    #[tokio::test]
    async fn shapes_and_records_are_refused_unless_their_entity_allows_them() {
        let shape = |table| json!({"table": table, "shape": "true"});
        let cases: [(_, &[_]); 5] = [
            (shape("users"), &[ALLOW_KEY]),
            (with(shape("users"), "columns", json!(["id", "name"])), &[]),
            (
                with(shape("users"), "allow_columns", json!(["api_key"])),
                &[],
            ),
            (shape("secured"), &[BYPASS]),
            (
                with(shape("secured"), "bypass_row_security", json!(true)),
                &[],
            ),
        ];
        check("entities", false, &cases).await;

        let channel = |table| json!({"params": [], "events": [], "records": [table]});
        let cases: [(_, &[_]); 2] = [
            (channel("users"), &[ALLOW_KEY]),
            (channel("secured"), &["[entities.secured]"]),
        ];
        check("channels", false, &cases).await;
    }

    #[tokio::test]
    async fn a_cluster_needs_a_secret_only_for_a_hidden_key() {
        let cases: [(_, &[_]); 2] = [
            (
                public("select email from invites"),
                &["`database.key_secret`"],
            ),
            (public("select id from users"), &[]),
        ];
        check("queries", true, &cases).await;
        let hidden = public("delete from invites returning email");
        check("mutations", true, &[(hidden, &["`database.key_secret`"])]).await;
    }
}
