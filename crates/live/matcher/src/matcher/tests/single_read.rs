//! Which statements the read of a recorded result runs.

use std::ops::RangeInclusive;

use database::{Polled, Statement};
use rusqlite::{Connection, params_from_iter};
use sql::Recorded;

use super::*;
use crate::simulator::database::{from_sql, to_sql};
use crate::simulator::workload::plan_as;

const SCHEMA: &str = "
    create table tasks (id integer primary key, team integer, owner integer, title text);
    create table users (id integer primary key, name text, boss integer);
    create table bosses (id integer primary key, name text);
    insert into tasks values (1, 1, 5, 'a'), (2, 1, 6, 'b');
    insert into users values (5, 'Ann', 1), (6, 'Bob', 1)";

const LIST: &str = "select id, team, title from tasks where team = :team";
const COUNT: &str = "select count(*) n from tasks where team = :team";

const STATEMENT: &str = "statement";
const TRACE: &str = "trace";

/// A matcher at position 10, which follows one recorded statement, at first for team 1.
struct Followed {
    matcher: Matcher,
    database: Connection,
    query: Arc<Query>,
    outputs: Vec<OutputGuard>,
    /// What each round is said to take.
    duration: Duration,
}

impl Followed {
    fn new(sql: &str, polled: Polled) -> Self {
        let query = plan_as(SCHEMA, &[("q", "true", sql)], Some(Recorded::default())).remove(0);
        let mut matcher = Matcher::new(Limits::default());
        matcher.set_polled(polled);
        matcher.start("d", false, 10);
        let database = Connection::open_in_memory().unwrap();
        database.execute_batch(SCHEMA).unwrap();
        let mut followed = Self {
            matcher,
            database,
            query: query.into(),
            outputs: Vec::new(),
            duration: Duration::ZERO,
        };
        followed.add_teams(1..=1);
        followed
    }

    fn add_teams(&mut self, teams: RangeInclusive<u8>) {
        for team in teams {
            let observer = || Arc::new(Unobserved) as _;
            let inputs = vec![row(&[team.into()])];
            let caller = &Account::Server;
            let matcher = &mut self.matcher;
            let acquired = matcher.acquire(&self.query, inputs, [team; 16], caller, observer);
            self.outputs.push(acquired.unwrap().0);
        }
    }

    fn streamed(sql: &str) -> Self {
        Self::new(sql, Polled::default())
    }

    /// Completes the next round, whose guess must be right, and returns what it has run.
    fn read(&mut self) -> Vec<&'static str> {
        let limits = Limits::default();
        let mut round = begin(&mut self.matcher);
        let mut kinds = Vec::new();
        let mut run = |(_, statement): &(_, Statement)| {
            let is_trace = statement.sql.starts_with("SELECT");
            kinds.push(if is_trace { TRACE } else { STATEMENT });
            let mut prepared = self.database.prepare(&statement.sql).unwrap();
            let columns = 0..prepared.column_count();
            let params = params_from_iter(statement.params.iter().map(to_sql));
            let rows = prepared.query_map(params, |row| {
                let value = |column| from_sql(row.get_ref_unwrap(column));
                Ok(columns.clone().map(value).collect())
            });
            Vec::from_iter(rows.unwrap().map(Result::unwrap))
        };
        let guess = round.guess(&limits);
        let visibility = Visibility::UpTo(self.matcher.position());
        round.start(&[], &visibility);
        assert_eq!(
            round.adopt(&guess, guess.iter().map(&mut run).collect(), &limits),
            0
        );
        while let statements @ [_, ..] = &round.statements(&limits)[..] {
            round.advance(statements.iter().map(&mut run).collect(), &limits);
        }
        let outcome = Ok((visibility, self.duration));
        self.matcher.finish_round(round, &outcome, Instant::now());
        kinds
    }
}

#[test]
fn a_result_replaces_the_trace_of_each_table_whose_rows_it_has() {
    assert_eq!(Followed::streamed(LIST).read(), [STATEMENT]);
    let joined = "select t.title, u.id, u.name from tasks t
        left join users u on u.id = t.owner where t.team = :team";
    assert_eq!(Followed::streamed(joined).read(), [STATEMENT, TRACE]);
}

#[test]
fn a_result_with_ties_replaces_the_trace_only_if_it_is_below_its_limit() {
    let read = |limit| Followed::streamed(&format!("{LIST} order by title limit {limit}")).read();
    assert_eq!(read(3), [STATEMENT]);
    assert_eq!(read(1), [STATEMENT, TRACE]);
}

#[test]
fn a_shown_row_is_not_followed_through_a_join_that_it_fails() {
    let read = |name| {
        let sql = format!(
            "select u.id, u.name, u.boss, b.name above from tasks t
            left join users named on named.id = t.owner and named.name = '{name}'
            left join bosses b on b.id = named.boss
            join users u on u.id = t.owner where t.team = :team"
        );
        Followed::streamed(&sql).read()
    };
    assert_eq!(read("Ann"), [STATEMENT, TRACE, TRACE]);
    assert_eq!(read("Cy"), [STATEMENT, TRACE]);
}

#[test]
fn a_value_that_a_change_may_omit_is_left_to_the_trace() {
    let mut followed = Followed::streamed(LIST);
    let enlarge = "update tasks set title = hex(zeroblob(1000))";
    followed.database.execute_batch(enlarge).unwrap();
    assert_eq!(followed.read(), [STATEMENT, TRACE]);
}

#[test]
fn only_the_first_read_of_a_streamed_total_is_computed() {
    let mut followed = Followed::streamed(COUNT);
    assert_eq!(followed.read(), [TRACE]);
    let commit = Commit {
        seq: 11,
        invalidated: (0..2).collect(),
        ..Commit::default()
    };
    followed.matcher.commit(commit, Instant::now());
    assert_eq!(followed.read(), [STATEMENT, TRACE]);
    assert_eq!(Followed::new(COUNT, Polled::All).read(), [STATEMENT, TRACE]);
}

#[test]
fn the_totals_of_a_loop_share_a_trace_unless_it_is_too_large() {
    let mut followed = Followed::streamed(COUNT);
    followed.read();
    let fill = "with recursive ids (id) as (select 3 union select id + 1 from ids where id < 29)
        insert into tasks (id, team) select id, id / 2 from ids";
    followed.database.execute_batch(fill).unwrap();
    followed.add_teams(2..=4);
    assert_eq!(followed.read(), [TRACE]);
    followed.add_teams(5..=9);
    assert_eq!(followed.read(), [TRACE; 1 + 5]);
}

#[test]
fn the_totals_of_different_statements_are_traced_separately() {
    let mut followed = Followed::streamed(COUNT);
    followed.read();
    followed.add_teams(2..=3);
    let sql = "select count(*) n from tasks where owner = :owner";
    let mut other = plan_as(SCHEMA, &[("r", "true", sql)], Some(Recorded::default())).remove(0);
    other.lane = followed.query.lane.clone();
    followed.query = other.into();
    followed.add_teams(5..=6);
    assert_eq!(followed.read(), [TRACE; 2]);
}

#[test]
fn the_statements_of_a_page_share_a_round_on_a_distant_database() {
    let mut followed = Followed::streamed(LIST);
    followed.duration = Duration::from_millis(9);
    followed.read();
    followed.add_teams(2..=30);
    assert_eq!(followed.read(), [STATEMENT; 11]);
}

#[test]
fn a_total_is_read_from_the_database_if_its_trace_is_too_large() {
    let mut followed = Followed::streamed(COUNT);
    let fill = "with recursive ids (id) as (select 3 union select id + 1 from ids where id < 99)
        insert into tasks (id, team) select id, 1 from ids";
    followed.database.execute_batch(fill).unwrap();
    assert_eq!(followed.read()[..2], [TRACE, STATEMENT]);
}

#[test]
fn a_total_is_read_from_the_database_if_its_trace_fails() {
    let mut followed = Followed::streamed(COUNT);
    let mut round = begin(&mut followed.matcher);
    round.guess(&Limits::default());
    let failure = Err(Error::Sql("permission denied".into()));
    followed
        .matcher
        .finish_round(round, &failure, Instant::now());
    assert_eq!(followed.read(), [STATEMENT]);
}
