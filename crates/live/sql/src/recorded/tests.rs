//! Plans recorded statements on a SQLite schema.

mod posted_times;
mod single_read;

use std::collections::BTreeSet;
use std::time::Duration;

use database::{Dialect, Row, Session, Value};
use jiff::Timestamp;
use serde_json::{Value as Json, json};

use super::*;
use crate::tests::Fixture;
use crate::{Bindings, Form, Options, Posted, find_table};

const SCHEMA: &str = "
    create table users (id integer primary key, name text, seen text, nick text collate nocase);
    create table tasks (id integer primary key, team integer, owner integer, rank integer,
        title text, due text);
    create table django_session (session_key text primary key, session_data text, expire_date text);
    create table sessions (id integer primary key, title text, data text);
    create view people as select id, name, seen from users";

/// A schema, and what is known about the application.
struct Application {
    fixture: Fixture,
    session: ForeignSession,
    ignored: Ignored,
    moving: Vec<usize>,
}

/// A plan with the values of one execution.
struct Planned {
    plan: QueryPlan,
    recorded: RecordedPlan,
    inputs: Vec<Row>,
}

impl Application {
    async fn new() -> Self {
        let fixture = Fixture::new(SCHEMA).await;
        Self {
            ignored: Ignored::sessions(&fixture.catalog),
            fixture,
            session: ForeignSession::default(),
            moving: Vec::new(),
        }
    }

    async fn plan(&self, sql: &str, params: &[Json]) -> Planned {
        let Fixture {
            database, catalog, ..
        } = &self.fixture;
        let form = Form::of_recorded(sql, params, catalog.dialect);
        let form = form.unwrap();
        let options = Options {
            posted: Some(Posted {
                params: &form.classes,
                substitutions: &form.substitutions,
                search_path: &[],
                session: &Session::default(),
                stated_role: None,
                allowed_tables: &(0..catalog.tables.len()).collect(),
            }),
            recorded: Some(Recorded {
                session: &self.session,
                ignored: &self.ignored,
                moving: &self.moving,
                streamed: None,
            }),
            ..Options::default()
        };
        let planner = Planner::new(database, catalog, 100).with(options);
        let plan = Box::pin(planner.query(&form.sql, "true", None)).await;
        let plan = plan.expect(sql);
        Planned {
            recorded: plan.recorded.clone().unwrap(),
            inputs: plan.recorded_inputs(&form.params).unwrap(),
            plan,
        }
    }

    fn table(&self, name: &str) -> TableId {
        find_table(&self.fixture.catalog, name).unwrap()
    }
}

impl Planned {
    /// The least number of rows from which it is not exact.
    fn inexact_from(&self) -> Option<usize> {
        (0..50).find(|count| !self.recorded.is_exact(*count, &self.inputs))
    }

    fn is_run(&self) -> bool {
        self.recorded.touch_reason.is_none()
    }

    /// The columns that count of the reach of `table`.
    fn columns(&self, table: &str) -> Vec<&str> {
        let mut reaches = self.plan.read.reaches.iter();
        let reach = reaches.find(|reach| reach.table.name == table).unwrap();
        let name = |column: &usize| &*reach.table.columns[*column].name;
        reach.columns.iter().map(name).collect()
    }

    /// True if the first reach has a task of `team` that is `due`.
    fn reaches(&self, team: i64, due: &str) -> bool {
        let mut row = vec![Value::Int(1); 6];
        row[1] = Value::Int(team);
        row[5] = due.into();
        let bindings = Bindings {
            inputs: &self.inputs,
            subqueries: &[],
        };
        let mut paths = self.recorded.unbounded.reaches[0].paths.iter();
        paths.any(|path| path.filter.may_match(&row, bindings))
    }
}

#[tokio::test]
async fn a_result_is_exact_unless_tied_rows_can_differ() {
    let application = Application::new().await;
    let joined = "select title, name from tasks t left join users u on u.id = t.owner";
    for (sql, expected) in [
        ("select title from tasks", None),
        ("select title from tasks order by rank, id limit 5", None),
        ("select title from tasks order by id limit 5 offset 5", None),
        ("select title from tasks where id = 7 limit 1", None),
        ("select 1 as a from tasks where team = 7 limit 1", None),
        ("select rank from tasks order by rank limit 5", None),
        ("select title from tasks order by rank", None),
        (
            "select team, count(*) from tasks group by team order by team limit 5",
            None,
        ),
        (&format!("{joined} order by t.id limit 5"), None),
        (&format!("{joined} order by u.id limit 5"), Some(5)),
        (
            "select name from users u join tasks on owner = u.id order by u.id limit 5",
            None,
        ),
        (
            "select title from users u join tasks on owner = u.id order by u.id limit 5",
            Some(5),
        ),
        ("select title from tasks where team = 7 limit 21", Some(21)),
        ("select title from tasks order by rank limit 5", Some(5)),
        (
            "select title from tasks order by rank limit 5 offset 5",
            Some(0),
        ),
        ("select nick from users order by nick limit 5", Some(5)),
        (
            "select id from tasks union select id from users limit 5",
            Some(0),
        ),
        ("select group_concat(title) from tasks", Some(0)),
        ("select distinct title from tasks order by rank", Some(2)),
        (
            "select title from (select * from tasks order by rank)",
            Some(2),
        ),
    ] {
        let planned = application.plan(sql, &[]).await;
        assert!(planned.is_run(), "{sql}");
        assert_eq!(planned.inexact_from(), expected, "{sql}");
    }
}

#[tokio::test]
async fn the_read_set_of_a_limit_has_every_tied_row() {
    let application = Application::new().await;
    let sql = "select title from tasks order by rank limit 5";
    let planned = application.plan(sql, &[]).await;
    let partitioning = planned.plan.read.partitioning.as_ref().unwrap();
    assert!(!partitioning.is_display_only);
    assert!(planned.recorded.unbounded.partitioning.is_none());
    // The title, the key and the rank are read. Only the key does not count.
    assert_eq!(planned.recorded.ignored_outputs, [1]);
    let last = ["a".into(), Value::Int(1), Value::Int(5)];
    let tied_with_greater_key = vec![Value::Int(5); 6];
    let bindings = Bindings {
        inputs: &planned.inputs,
        subqueries: &[],
    };
    let boundary = partitioning.boundary(&last);
    assert_eq!(boundary.matches(&tied_with_greater_key, bindings), Ok(true));
}

#[tokio::test]
async fn a_choice_inside_a_statement_keeps_it_from_being_run() {
    let application = Application::new().await;
    for (sql, is_run) in [
        (
            "select count(*) from (select title from tasks order by rank limit 5)",
            false,
        ),
        (
            "select count(*) from (select title from tasks order by id limit 5)",
            true,
        ),
        (
            "select (select title from tasks where owner = u.id limit 1) from users u",
            false,
        ),
        (
            "select (select title from tasks where owner = u.id) from users u",
            false,
        ),
        (
            "select (select name from users where id = owner) from tasks",
            true,
        ),
        (
            "select (select count(*) from tasks where owner = u.id) from users u",
            true,
        ),
        (
            "select id from users where id in (select owner from tasks)",
            true,
        ),
        (
            "select id from users where id in (select owner from tasks limit 2)",
            false,
        ),
        (
            "select id from users where exists (select * from tasks limit 1)",
            true,
        ),
        (
            "select id, row_number() over (order by rank) from tasks",
            false,
        ),
        ("select id, count(*) over () from tasks", true),
        ("select title, max(rank) from tasks group by team", false),
        (
            "select name, count(*) from users u join tasks on owner = u.id group by u.id",
            true,
        ),
        ("select id from tasks order by random()", false),
    ] {
        assert_eq!(application.plan(sql, &[]).await.is_run(), is_run, "{sql}");
    }
}

#[tokio::test]
async fn a_statement_that_is_not_run_keeps_its_conditions() {
    let mut application = Application::new().await;
    application.session.functions = ["fold", "like", "regexp"].map(String::from).into();
    application.session.collations = ["icu".to_owned()].into();
    application.session.has_other_time_zone = true;
    for rest in [
        "for update",
        "for no key update of tasks skip locked limit 1",
        "and fold(title) = 'a'",
        "and title like 'a%'",
        "and title not regexp 'a'",
        "order by title collate icu",
        "and date(due, 'localtime') = '2026-01-01'",
    ] {
        let sql = format!("select id from tasks where team = ? {rest}");
        let planned = application.plan(&sql, &[json!(7)]).await;
        assert!(!planned.is_run(), "{sql}");
        assert!(planned.reaches(7, "") && !planned.reaches(8, ""), "{sql}");
    }
    let plain = "select id from tasks where team = 7";
    assert!(application.plan(plain, &[]).await.is_run());
    application.session.is_changed = true;
    assert!(!application.plan(plain, &[]).await.is_run());
}

#[tokio::test]
async fn a_function_of_the_application_may_be_an_aggregate() {
    let mut application = Application::new().await;
    application.session.functions = ["spread".to_owned()].into();
    let sql =
        "select id from users u where exists (select spread(rank) from tasks where owner = u.id)";
    assert!(!application.plan(sql, &[]).await.plan.read.is_analyzed);
}

#[tokio::test]
async fn a_statement_that_reads_the_clock_is_read_periodically() {
    let application = Application::new().await;
    for (condition, reads_clock) in [
        ("due < current_timestamp", true),
        ("due < datetime('now')", true),
        ("title = 'now'", false),
    ] {
        let sql = format!("select id from tasks where {condition}");
        let planned = application.plan(&sql, &[]).await;
        assert!(planned.is_run());
        assert_eq!(planned.recorded.reads_clock, reads_clock, "{sql}");
    }
}

#[tokio::test]
async fn a_moving_bound_neither_narrows_nor_identifies_a_result() {
    let mut application = Application::new().await;
    let sql = "select id from tasks where team = ? and due <= ?";
    let at = |time: &str| [json!(7), json!(format!("2026-01-02 {time}"))];
    assert!(
        !application
            .plan(sql, &at("12:00:03"))
            .await
            .reaches(7, "2027-")
    );
    application.moving = vec![1];
    let first = application.plan(sql, &at("12:00:03")).await;
    assert!(!first.is_run() && first.reaches(7, "2027-") && !first.reaches(8, "2025-"));
    assert_eq!(
        first.inputs,
        application.plan(sql, &at("12:00:09")).await.inputs
    );
}

/// The moving parameters of `sql`, in a request at this time of 2026-01-09.
fn moving(bounds: &mut MovingBounds, time: &str, sql: &str, params: &[Json]) -> Vec<usize> {
    let form = Form::of_recorded(sql, params, Dialect::Postgres);
    let form = form.unwrap();
    let outline = Outline::of(&form.sql, Dialect::Postgres);
    let started_at: Timestamp = format!("2026-01-09T{time}Z").parse().unwrap();
    bounds.find(&outline, &form.params, started_at, Duration::from_secs(1))
}

#[test]
fn a_reading_of_the_clock_is_recognised_in_any_zone_and_spelling() {
    for (value, is_moving) in [
        (json!("2026-01-09 12:00:03.250"), true),
        (json!("2026-01-09T21:00:03+09:00"), true),
        (json!("2026-01-09 12:00:03.250 +00:00"), true),
        (json!("2026-01-09 17:45:03"), true),
        (json!("2026-01-09 11:55:03"), true),
        (json!("2026-01-02 12:00:03"), true),
        (json!("20260109120003"), true),
        (json!(1_767_960_003), true),
        (json!(1_767_960_003_250_i64), true),
        (json!("2026-01-05 00:00:00"), false),
        (json!("2026-01-05 09:41:27"), false),
        (json!("2026-01-09"), false),
        (json!(42), false),
    ] {
        let find = |sql| {
            moving(
                &mut MovingBounds::default(),
                "12:00:03",
                sql,
                std::slice::from_ref(&value),
            )
        };
        assert_eq!(
            find("select from t where at < $1").len(),
            usize::from(is_moving),
            "{value}"
        );
        assert!(find("select from t where at = $1").is_empty(), "{value}");
    }
    for literal in [
        "> '2026-01-09 12:00:03'",
        "between '2020-01-01' and '2026-01-09 12:00:03'",
        "> timestamptz '2026-01-09 12:00:03Z'",
        "> ('2026-01-09 12:00:03'::timestamp - grace)",
    ] {
        let sql = format!("select from t where at {literal}");
        let found = moving(&mut MovingBounds::default(), "12:00:03", &sql, &[]);
        assert_eq!(found.len(), 1, "{sql}");
    }
}

#[test]
fn another_distance_is_learned_from_the_second_request() {
    let mut bounds = MovingBounds::default();
    let mut is_moving = |time, value: &str| {
        let value = json!(format!("2026-01-09 {value}"));
        !moving(&mut bounds, time, "select from t where at > $1", &[value]).is_empty()
    };
    assert!(!is_moving("12:00:03", "10:20:03"));
    assert!(!is_moving("12:00:04", "10:20:03"));
    assert!(is_moving("12:01:10", "10:21:10"));
    assert!(!is_moving("12:01:10", "09:41:27"));
}

#[tokio::test]
async fn an_ignored_column_counts_only_where_it_decides() {
    let mut application = Application::new().await;
    let users = application.table("users");
    application.ignored.columns.insert((users, 2));
    for (sql, counts) in [
        ("select name, seen from users where id = 7", false),
        ("select name, seen from people order by name", false),
        ("select name, upper(seen) from (select * from users)", false),
        (
            "select distinct id, seen from users order by lower(name)",
            false,
        ),
        ("select count(*), seen from users group by id, seen", false),
        ("select distinct name, seen from users", true),
        ("select count(*), seen from users group by seen", true),
        ("select name, seen from users where seen > 'a'", true),
        ("select name, seen from users order by 2", true),
        (
            "select name, seen from users join tasks on due = seen",
            true,
        ),
    ] {
        let planned = application.plan(sql, &[]).await;
        assert_eq!(planned.columns("users").contains(&"seen"), counts, "{sql}");
        assert_eq!(
            planned.recorded.ignored_outputs.contains(&1),
            !counts,
            "{sql}"
        );
        assert!(!planned.recorded.ignored_outputs.contains(&0), "{sql}");
    }
    let counted = application.plan("select count(seen) from users", &[]).await;
    assert!(counted.recorded.ignored_outputs.is_empty());
}

#[tokio::test]
async fn an_ignored_table_of_a_join_is_not_captured() {
    let mut application = Application::new().await;
    let users = application.table("users");
    application.ignored.tables.insert(users);
    let sql = "select title, name from tasks t join users u on u.id = owner where t.id = 7";
    let Planned { plan, recorded, .. } = application.plan(sql, &[]).await;
    assert_eq!(Vec::from_iter(plan.tables()), [application.table("tasks")]);
    assert!(
        plan.read
            .reaches
            .iter()
            .all(|reach| reach.is_ignored == (reach.id == users))
    );
    assert!(recorded.touch_reason.is_some() && recorded.coarseness.is_none());
    let sql = "select title from tasks t join users u on u.id = owner where u.name = 'a'";
    assert!(
        application
            .plan(sql, &[])
            .await
            .recorded
            .coarseness
            .is_some()
    );
}

#[tokio::test]
async fn a_session_is_followed_by_its_key_alone() {
    let application = Application::new().await;
    let sql = "select * from django_session where expire_date > '2020-01-01' and session_key = 'k'";
    let planned = application.plan(sql, &[]).await;
    assert_eq!(planned.columns("django_session"), ["session_key"]);
    let talks = application.plan("select * from sessions", &[]).await;
    assert_eq!(talks.columns("sessions"), ["id", "title", "data"]);
}

#[test]
fn an_outline_has_the_tables_that_are_read_and_written() {
    use StatementKind::{Other, Procedure, Select};

    for (sql, kind, reads, writes) in [
        ("select 1", Select, "", ""),
        (
            "select extract(year from day), update from A, \"B\" b, app.c",
            Select,
            "B a c",
            "",
        ),
        (
            "select from a join (b cross join c) on x is distinct from y, d",
            Select,
            "a b c d",
            "",
        ),
        (
            "select (select 1 from a), x from unnest(y), only b order by x, y",
            Select,
            "a b",
            "",
        ),
        (
            "with w (n) as (table a) select from w, lateral (select x, y from b) v",
            Select,
            "a b",
            "",
        ),
        ("select from a for update of a, b", Select, "a", ""),
        ("update a set x = 1, y = 2 from b", Other, "", "a"),
        ("update a set x = 1 returning x", Other, "a", "a"),
        (
            "insert into a (x, y) values (1, 2) returning id",
            Other,
            "",
            "a",
        ),
        ("delete from a using b returning b.x", Other, "b", "a"),
        ("with w as (delete from a) select from b", Other, "b", "a"),
        ("truncate table a", Other, "", "a"),
        ("copy a to stdout", Other, "a", ""),
        ("begin; select from a", Other, "a", ""),
        ("set role ann", Other, "", ""),
        ("call report()", Procedure, "", ""),
    ] {
        let outline = Outline::of(sql, Dialect::Postgres);
        let list = |names: &BTreeSet<RelationName>| {
            let certain = names.iter().filter(|name| !name.is_doubtful);
            Vec::from_iter(certain.map(|name| &*name.name)).join(" ")
        };
        let found = (
            outline.kind,
            &*list(&outline.reads),
            &*list(&outline.writes),
        );
        assert_eq!(found, (kind, reads, writes), "{sql}");
    }
}

#[tokio::test]
async fn the_outline_of_a_view_has_its_tables() {
    let application = Application::new().await;
    let view = &application.fixture.catalog.tables[application.table("people")];
    let reads = Outline::of_view(view, Dialect::Sqlite).reads;
    assert_eq!(
        Vec::from_iter(reads.iter().map(|read| &*read.name)),
        ["users"]
    );
}

#[test]
fn an_outline_shows_no_literal() {
    let common = "select t.x from t where x in ('secret', -42, x'42') /* secret */";
    for (dialect, rest) in [
        (Dialect::Postgres, "or x = $a$secret$a$ or x = E'secret'"),
        (Dialect::Postgres, "or x = 'secret"),
        (Dialect::Sqlite, "or x = \"secret\""),
    ] {
        let outline = Outline::of(&format!("{common} {rest}"), dialect);
        let redacted = &outline.redacted;
        assert!(
            !redacted.contains("secret") && !redacted.contains("42"),
            "{redacted}"
        );
        assert!(outline.reads.iter().any(|relation| relation.name == "t"));
    }
}

#[test]
fn an_outline_keeps_quoted_aliases() {
    let sql = r#"SELECT "U0"."id" FROM "tasks" "U0""#;
    assert_eq!(Outline::of(sql, Dialect::Sqlite).redacted, sql);
}

#[test]
fn a_form_takes_other_values_as_if_it_were_read_again() {
    let sql = "select 1 from t where a = ? and b in (?, ?) and (c, d) in ((?, ?), (?, ?)) limit 21";
    let form = |first: i64| {
        let params = Vec::from_iter((first..first + 7).map(Json::from));
        let form = Form::of_recorded(sql, &params, Dialect::Sqlite);
        (form.unwrap(), params)
    };
    let (expected, params) = form(10);
    assert_eq!(form(1).0.with_values(&params), Some(expected));
}

#[test]
fn only_a_plain_update_has_assigned_columns() {
    for (sql, expected) in [
        (r#"update t set "A" = f(a, b), c = 1 returning d, e"#, "a c"),
        (
            "update t set a = b is distinct from c, d = 1 from u, v",
            "a d",
        ),
        ("update t set (a, b) = (1, 2)", ""),
        ("update t set a = 1; delete from t", ""),
        (
            "insert into t values (1) on conflict do update set a = 1",
            "",
        ),
    ] {
        let assigned = Outline::of(sql, Dialect::Postgres).assigned;
        assert_eq!(
            Vec::from_iter(assigned.unwrap_or_default()).join(" "),
            expected
        );
    }
}

#[tokio::test]
async fn the_table_of_an_express_session_store_can_have_any_name() {
    let fixture = Fixture::new(
        "create table shop_logins (sid text primary key, sess text, expired text);
        create table user_sessions (sid text primary key, sess text, expire text);
        create table talks (sid text primary key, data text, expires text)",
    )
    .await;
    let ignored = Ignored::sessions(&fixture.catalog);
    let is_session = |name| ignored.is_session(find_table(&fixture.catalog, name).unwrap());
    assert!(is_session("shop_logins"));
    assert!(is_session("user_sessions"));
    assert!(!is_session("talks"));
}
