//! When one read can stand for both a statement and its trace.

use std::sync::Arc;

use database::{Comparison, Database};

use super::*;

/// A row of `tasks` in team 7.
fn task(rank: Value) -> Row {
    let mut row = vec![Value::Int(7); 6];
    row[3] = rank;
    row.into()
}

#[tokio::test]
async fn a_result_has_its_whole_reach_only_if_each_row_passes_through() {
    let mut application = Application::new().await;
    application.session.functions.insert("mine".into());
    let list = "select id, team from tasks where team = 7";
    let mut whole = Vec::new();
    let limited = format!("{list} order by id limit 2");
    for sql in [
        list,
        &limited,
        &format!("{list} order by id limit 1"),
        &format!("{list} order by id limit 9 offset 1"),
        &format!("{list} and rank % 2 = 0"),
        &format!("{list} group by team"),
        &format!("{list} order by mine(title)"),
        &format!("{list} and exists (select 1 from users where id = owner)"),
        "select id, team, mine(title) from tasks where team = 7",
        "select max(id), team from tasks where team = 7",
        "select t.id, team from tasks t join users u on u.id = owner where team = 7",
        "select id, name from people where id = 7",
        "select (select id from tasks where team = 7)",
    ] {
        let planned = application.plan(sql, &[]).await;
        let single_read = &planned.recorded.single_read;
        whole.extend(
            single_read
                .has_whole_reach(1, &planned.inputs)
                .then(|| sql.to_owned()),
        );
    }
    assert_eq!(whole, [list, &limited]);
}

#[tokio::test]
async fn only_plain_counts_and_sums_of_integers_are_computed() {
    let mut application = Application::new().await;
    let select =
        |items: &str, rest: &str| format!("select {items} from tasks where team = 7 {rest}");
    let plain = select("count(*), count(rank), sum(rank)", "");
    let mut computed = Vec::new();
    for sql in [
        plain.clone(),
        select("count(distinct rank)", ""),
        select("count(*) filter (where rank > 1)", ""),
        select("count(*), max(rank)", ""),
        select("sum(title)", ""),
        select("sum(rank + 1)", ""),
        select("count(*)", "limit 0"),
        select("count(*)", "group by rank"),
        select("count(*)", "and rank % 2 = 0"),
    ] {
        let planned = application.plan(&sql, &[]).await;
        computed.extend(planned.recorded.single_read.has_totals().then_some(sql));
    }
    assert_eq!(computed, [plain.as_str()]);

    let single_read = application.plan(&plain, &[]).await.recorded.single_read;
    let totals =
        |ranks: &[Value]| single_read.totals(&Vec::from_iter(ranks.iter().cloned().map(task)));
    let int = Value::Int;
    assert_eq!(
        totals(&[int(2), Value::Null, int(3)]),
        Some([3, 2, 5].map(int).into())
    );
    assert_eq!(
        totals(&[Value::Null]),
        Some([int(1), int(0), Value::Null].into())
    );
    assert_eq!(totals(&[int(i64::MAX), int(1)]), None);
    assert_eq!(totals(&[int(1), Value::Float(0.5)]), None);

    let has_totals = async |application: &Application| {
        let planned = application.plan(&plain, &[]).await;
        planned.recorded.single_read.has_totals()
    };
    let tasks = application.table("tasks");
    application.ignored.columns.insert((tasks, 3));
    assert!(!has_totals(&application).await, "the trace lacks `rank`");
    application.ignored.columns.clear();
    let definitions = &mut application.fixture.catalog.definitions;
    definitions.insert("sum".into(), "1".into());
    assert!(
        !has_totals(&application).await,
        "`sum` can be another function"
    );
}

#[tokio::test]
async fn a_sum_that_the_database_returns_as_a_decimal_is_computed_as_text() {
    let mut application = Application::new().await;
    // SQLite describes no sum as an integer.
    application.fixture.catalog.dialect = Dialect::Postgres;
    let planned = application.plan("select sum(rank) from tasks", &[]).await;
    let total = planned.recorded.single_read.totals(&[task(Value::Int(3))]);
    assert_eq!(total, Some(Row::from(["3".into()])));
}

#[tokio::test]
async fn a_table_row_is_taken_only_from_plain_copies_of_all_its_traced_columns() {
    let application = Application::new().await;
    let result = Row::from([1, 2, 3, 4].map(Value::Int));
    let joined = "from tasks t join users u on u.id = t.owner where team = 7";
    let mut copied = Vec::new();
    for sql in [
        format!("select u.id, u.name, t.id, t.team {joined}").as_str(),
        &format!("select u.name, t.id, t.team {joined}"),
        &format!("select u.id, u.name, max(t.id) {joined}"),
        &format!("select u.id, u.name {joined} group by u.id"),
        "select id, name from tasks left join users using (id) where team = 7",
        "select users.id, name from tasks left join users using (id) where team = 7",
        "select id, name from people where id = 7",
    ] {
        let planned = application.plan(sql, &[]).await;
        let mut reaches = planned.plan.read.reaches.iter();
        let users = reaches.find(|reach| reach.table.name == "users").unwrap();
        let row = planned.recorded.single_read.table_row(users, &result);
        copied.push(row.map(|row| row[..2].to_vec()));
    }
    assert_eq!(copied[0], Some(result[..2].to_vec()));
    assert_eq!(copied[1..], [const { None }; 6]);
}

#[tokio::test]
async fn a_table_row_is_not_taken_if_its_key_can_be_printed_differently() {
    let mut application = Application::new().await;
    let users = application.table("users");
    let table = &mut application.fixture.catalog.tables[users];
    Arc::make_mut(table).columns[0].comparison = Comparison::None;
    let planned = application.plan("select id, name from users", &[]).await;
    let reach = &planned.plan.read.reaches[0];
    let result = [1, 2].map(Value::Int);
    assert_eq!(planned.recorded.single_read.table_row(reach, &result), None);
}

#[tokio::test]
async fn a_table_row_is_not_taken_from_a_result_with_columns_that_the_catalog_lacks() {
    let application = Application::new().await;
    let is_taken = async || {
        let sql = "select t.*, u.id, u.name from tasks t join users u on u.id = owner";
        let planned = application.plan(sql, &[]).await;
        let mut reaches = planned.plan.read.reaches.iter();
        let users = reaches.find(|reach| reach.table.name == "users").unwrap();
        let result = vec![Value::Int(1); 9];
        let row = planned.recorded.single_read.table_row(users, &result);
        row.is_some()
    };
    assert!(is_taken().await);
    let database = &application.fixture.database;
    let migration = "alter table tasks add note text";
    database.execute(migration).await.unwrap();
    assert!(!is_taken().await);
}
