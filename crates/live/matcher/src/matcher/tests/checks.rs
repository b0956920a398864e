//! The sampling check, with a clock that the test advances.

use super::*;

const PERIOD: Duration = Duration::from_mins(5);
const MILLISECOND: Duration = Duration::from_millis(1);

/// Counts the checks that have found a difference.
#[derive(Debug, Default)]
struct Repairs(AtomicU64);

impl Observer for Repairs {
    fn observe(&self, event: Event<'_>) {
        let is_repair = matches!(event, Event::Repaired(_));
        self.0.fetch_add(is_repair.into(), Ordering::Relaxed);
    }
}

/// A matcher at position 10, and a database in which team 1 has the rows `ids`.
struct Server {
    matcher: Matcher,
    outputs: Vec<OutputGuard>,
    repairs: Arc<Repairs>,
    now: Instant,
    ids: Vec<i64>,
    read_duration: Duration,
    /// When each check began.
    checks: Vec<(Instant, Id)>,
}

fn query(sql: &str) -> Query {
    let schema = "create table t (id integer primary key, team integer)";
    plan(schema, &[("q", "true", sql)]).remove(0)
}

impl Server {
    /// Has `count` results of `query`, which have just been read.
    fn new(query: Query, count: u16) -> Self {
        let mut matcher = Matcher::new(Limits::default());
        matcher.start("d", query.generation.get().is_some(), 10);
        let query = Arc::new(query);
        let repairs = Arc::<Repairs>::default();
        let acquire = |number: u16| {
            let id = u128::from(number).to_le_bytes();
            let observer = || repairs.clone() as _;
            let acquired = matcher.acquire(&query, vec![row(&[1])], id, &Account::Server, observer);
            acquired.unwrap().0
        };
        let outputs = Vec::from_iter((0..count).map(acquire));
        let mut server = Self {
            matcher,
            outputs: Vec::new(),
            repairs,
            now: Instant::now(),
            ids: vec![1],
            read_duration: Duration::ZERO,
            checks: Vec::new(),
        };
        let waiters = Vec::from_iter(outputs.iter().map(|output| output.waiter()));
        server.run(Duration::ZERO);
        drop(waiters);
        server.outputs = outputs;
        server.read_duration = MILLISECOND;
        server
    }

    /// Does what the `rows` crate would for this long.
    fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now <= end {
            if let Some(round) = self.begin() {
                self.finish(round);
            } else {
                let next = self.matcher.start_check(self.now);
                if self.matcher.checked.is_none() {
                    self.now = next.unwrap_or(end + MILLISECOND).min(end + MILLISECOND);
                }
            }
        }
    }

    fn begin(&mut self) -> Option<Round> {
        let work = self
            .matcher
            .next_work(self.now, |query| Ok(Some(query.clone())));
        let (lane, Work::Round(round)) = work? else {
            return None;
        };
        self.matcher.release(&lane);
        Some(round)
    }

    fn finish(&mut self, mut round: Round) {
        let checked = round.reads.iter();
        let checked = checked.filter(|read| read.purpose == Purpose::Check);
        self.checks.extend(checked.map(|read| (self.now, read.id)));
        let visibility = Visibility::UpTo(self.matcher.position());
        round.start(&self.matcher.commits_since(&round).unwrap(), &visibility);
        loop {
            let statements = round.statements(&self.matcher.limits);
            if statements.is_empty() {
                break;
            }
            let results = statements.iter().map(|(_, statement)| {
                let width = 1 + usize::from(statement.sql.starts_with("SELECT"));
                Vec::from_iter(self.ids.iter().map(|id| row(&[*id, 1][..width])))
            });
            round.advance(results.collect(), &self.matcher.limits);
        }
        self.now += self.read_duration;
        let outcome = Ok((visibility, self.read_duration));
        self.matcher.finish_round(round, &outcome, self.now);
    }

    fn repair_count(&self) -> u64 {
        self.repairs.0.load(Ordering::Relaxed)
    }
}

#[test]
fn an_unreported_write_reaches_every_kind_of_result_within_the_interval() {
    let shape = Query {
        kind: QueryKind::Shape(Arc::default()),
        ..query(WINDOW)
    };
    let hourly = Query {
        refresh: Some(Duration::from_hours(1)),
        ..query(RE_EXECUTED)
    };
    let queries = [query(WINDOW), query(RE_EXECUTED), shape, hourly];
    for query in queries {
        let expected_repairs = if query.refresh.is_some() { 0 } else { 20 };
        let mut server = Server::new(query, 20);
        server.run(PERIOD);
        assert_eq!(server.repair_count(), 0);
        server.ids = vec![1, 2];
        server.run(PERIOD);
        for output in &server.outputs {
            let in_log = output.read_log(|log, _| log.rows().count());
            assert_eq!(in_log.unwrap_or_else(|_| shown(output).1.len()), 2);
        }
        assert_eq!(server.repair_count(), expected_repairs);
    }
}

#[test]
fn results_that_were_read_together_are_checked_evenly() {
    let mut server = Server::new(query(WINDOW), 1_200);
    server.run(PERIOD);
    let checked = BTreeSet::from_iter(server.checks.iter().map(|(_, id)| *id));
    assert_eq!((checked.len(), server.checks.len() < 1_210), (1_200, true));
    // They are spread over two minutes, which gives ten a second.
    for checks in server.checks.windows(15) {
        assert!(checks[14].0 - checks[0].0 > Duration::from_secs(1));
    }
    assert_eq!(server.matcher.check_bound(server.now), PERIOD);
}

#[test]
fn checks_keep_to_their_share_of_the_budget_and_report_that_they_are_late() {
    let mut server = Server::new(query(WINDOW), 100);
    server.read_duration = Duration::from_secs(1);
    server.run(4 * PERIOD);
    // 5% of 20 minutes.
    assert!((55..=62).contains(&server.checks.len()));
    assert!(server.matcher.check_bound(server.now) >= 4 * PERIOD);
    server.run(4 * PERIOD);
    let checked = BTreeSet::from_iter(server.checks.iter().map(|(_, id)| *id));
    assert_eq!(checked.len(), 100);
    server.read_duration = MILLISECOND;
    server.run(PERIOD);
    assert_eq!(server.matcher.check_bound(server.now), PERIOD);
}

#[test]
fn a_whole_read_counts_as_a_check() {
    let mut server = Server::new(query(RE_EXECUTED), 5);
    for seq in 11..20 {
        invalidate(&mut server.matcher, seq);
        server.run(Duration::from_mins(2));
    }
    assert_eq!(server.checks, []);
}

#[test]
fn a_result_that_is_stale_when_it_is_due_is_read_whole() {
    let sql = "select id from t where team = :team and abs(id) > 0 order by id";
    for (wait, is_whole) in [(Duration::ZERO, false), (PERIOD, true)] {
        let mut server = Server::new(query(sql), 1);
        set(&mut server.matcher, 11, 2, 1);
        server.now += wait;
        server.matcher.start_check(server.now);
        let mut round = server.begin().unwrap();
        round.start(&[], &Visibility::UpTo(11));
        let partitions = round.reads[0].contents.read_set.dirty_partitions();
        assert_eq!(partitions.is_none(), is_whole);
    }
}

#[test]
fn one_check_runs_at_a_time_and_leaves_a_connection_free() {
    let mut server = Server::new(query(WINDOW), 2);
    server.now += PERIOD;
    let matcher = &mut server.matcher;
    let busy = (1..matcher.limits.database.connections).map(|number| number.to_string());
    for lane in busy {
        drop(matcher.request(&lane.into(), &Account::Server));
        assert!(next_work(matcher).is_some());
    }
    assert!(matcher.start_check(server.now) > Some(server.now));
    assert_eq!(matcher.stale_count(), 0);
    matcher.release("1");
    matcher.start_check(server.now);
    matcher.start_check(server.now);
    assert_eq!(matcher.stale_count(), 1);
}

#[test]
fn a_commit_during_the_check_of_a_window_is_no_repair() {
    let mut server = Server::new(query(WINDOW), 1);
    server.now += PERIOD;
    server.matcher.start_check(server.now);
    let round = server.begin().unwrap();
    set(&mut server.matcher, 11, 2, 1);
    server.ids = vec![1, 2];
    server.finish(round);
    assert_eq!(shown(&server.outputs[0]), (11, "12".into()));
    assert_eq!(server.repair_count(), 0);
}

#[test]
fn a_repaired_result_resumes_no_cursor_of_another_node() {
    let query = query(WINDOW);
    query.generation.set("g".into()).unwrap();
    let mut server = Server::new(query, 1);
    let epoch = |server: &Server| {
        let history = History::decode(&server.outputs[0].saved(true).data);
        history.unwrap().epoch
    };
    let shared = epoch(&server);
    server.run(PERIOD);
    assert_eq!(epoch(&server), shared);
    server.ids = vec![1, 2];
    server.now += PERIOD;
    server.matcher.start_check(server.now);
    set(&mut server.matcher, 11, 5, 9);
    server.run(Duration::ZERO);
    assert_ne!(epoch(&server), shared);
}
