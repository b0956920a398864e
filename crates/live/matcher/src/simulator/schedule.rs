//! Generates a schedule from a seed, and shrinks one that fails.
//!
//! A step that cannot apply does nothing, so any part of a schedule is a schedule too. Steps name a
//! round or a subscriber by a number, which is taken modulo their count.

use std::fmt;

use database::{Table, TableId};
use fastrand::Rng;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::database::{Bounds, Stream};
use super::workload::{self, PLANNED};

#[derive(Clone, Debug)]
pub(super) struct Schedule {
    pub(super) setup: Setup,
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Setup {
    pub(super) stream: Stream,
    pub(super) is_clustered: bool,
    pub(super) connections: usize,
    /// The memory for the commits that arrive during rounds.
    pub(super) transaction_bytes: usize,
    #[serde(default)]
    pub(super) read_budget: Option<f64>,
    /// True if each round's guess runs along with its snapshot.
    #[serde(default)]
    pub(super) reads_ahead: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Step {
    /// The application commits. Unless it `is_listed`, the stream only names its tables.
    Commit {
        writes: Vec<Write>,
        is_listed: bool,
        is_visible: bool,
    },
    /// The application commits the inverse of its last commit.
    Undo {
        is_listed: bool,
        is_visible: bool,
    },
    /// A commit that is logged becomes visible.
    Reveal(usize),
    /// The stream passes up to this many commits to the matcher.
    Deliver(usize),
    /// The stream breaks or, if it is broken, starts again.
    ToggleStream,
    /// A migration pauses the stream or, if it is paused, the stream resumes. The bits choose the
    /// queries whose results are kept.
    Migrate(u8),
    /// From now on, the stream omits the changes to these tables or, without a list, to all.
    Poll(Option<Vec<TableId>>),
    /// A request waits for a subscriber's result to reach the head.
    Hurry(usize),
    /// The matcher starts every round that it can.
    Dispatch,
    /// A round takes its next step.
    Advance(usize),
    /// A round takes all its remaining steps.
    Complete(usize),
    Fail(usize, Failure),
    /// Everything is delivered and read, and time passes until no work is left.
    Settle,
    /// Unless it `is_slow`, a subscriber reads whenever it is woken.
    Subscribe {
        query: String,
        param: u8,
        user: u8,
        is_slow: bool,
    },
    Read(usize),
    /// A subscriber leaves or, if it has left, resumes from its cursor.
    ToggleSubscriber(usize),
    /// The changed histories are stored.
    Save,
    /// The sampling check verifies a result.
    Check(usize),
    /// This many milliseconds pass, and unused results are swept.
    Wait(u64),
    /// The matcher waits until the commits that it has are visible.
    Confirm,
    /// A new page takes the number `page`, and its request starts. Each statement has a parameter.
    Open {
        page: usize,
        statements: Vec<(String, u8)>,
    },
    /// A page's request runs its next statement, or the page subscribes, or it starts a refetch.
    Serve(usize),
    Close(usize),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Write {
    /// Adds a row to a table, or replaces the one with its key.
    Put(String, Vec<Json>),
    /// Sets one column of the row with this key.
    Update(String, Vec<Json>, String, Json),
    Delete(String, Vec<Json>),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Failure {
    Unavailable,
    Locked,
    Timeout,
    Sql,
}

impl Schedule {
    pub(super) fn generate(seed: u64) -> Self {
        Self::generate_from(seed, workload::choose_query, 1)
    }

    /// A schedule in which a tenant has more rows than a trace lists.
    pub(super) fn with_large_tenants(seed: u64) -> Self {
        Self::generate_from(seed, workload::choose_large_query, 2)
    }

    /// `scale` multiplies the number of rows.
    fn generate_from(seed: u64, choose_query: fn(&mut Rng) -> &'static str, scale: u8) -> Self {
        let mut rng = Rng::with_seed(seed);
        let count = rng.usize(1..=2);
        let queries = Vec::from_iter((0..count).map(|_| choose_query(&mut rng)));
        let tables = queries
            .iter()
            .flat_map(|name| PLANNED[name].query.plan.tables());
        let mut generator = Generator::new(rng, queries.clone(), tables);
        generator.size *= scale;
        let setup = generator.setup();
        let mut steps = vec![generator.fill()];
        steps.extend((0..3).map(|_| generator.subscribe()));
        let kinds = generator.kinds();
        let pattern = generator.rng.choice(PATTERNS).unwrap();
        let pattern_percent = generator.rng.choice([0, 15, 70]).unwrap();
        while steps.len() < STEPS {
            if generator.rng.u8(..100) < pattern_percent {
                steps.extend(pattern(&mut generator));
            } else {
                steps.push(kinds[generator.rng.usize(..kinds.len())](&mut generator));
            }
        }
        Self { setup, steps }
    }

    /// The schedule of `seed`, on a database that reads ahead.
    pub(super) fn reading_ahead(seed: u64) -> Self {
        let mut schedule = Self::generate(seed);
        schedule.setup.reads_ahead = true;
        schedule
    }

    /// The schedule of `seed`, with migrations among its steps.
    pub(super) fn with_migrations(seed: u64) -> Self {
        let mut schedule = Self::generate(seed);
        let mut rng = Rng::with_seed(seed);
        for _ in 0..4 {
            let pause = rng.usize(..schedule.steps.len());
            let resume = schedule.steps.len().min(pause + rng.usize(..4));
            for index in [resume, pause] {
                let kept = rng.u8(..) | rng.u8(..);
                schedule.steps.insert(index, Step::Migrate(kept));
            }
        }
        schedule
    }

    /// The same schedule on MySQL, which has pages but no subscribers.
    pub(super) fn on_mysql(mut self, bounds: Bounds) -> Self {
        self.setup.stream = Stream::Mysql(bounds);
        self.steps
            .retain(|step| !matches!(step, Step::Subscribe { .. }));
        self
    }

    /// Leaves half of the commits unlisted, which on MySQL gives them patterns.
    pub(super) fn with_cascades(mut self, seed: u64) -> Self {
        let mut rng = Rng::with_seed(!seed);
        for step in &mut self.steps {
            if let Step::Commit { is_listed, .. } | Step::Undo { is_listed, .. } = step {
                *is_listed = rng.bool();
            }
        }
        self.on_mysql(Bounds::Both)
    }

    /// Adds switches between streaming and polling, and sometimes a budget.
    pub(super) fn with_polling(mut self, seed: u64) -> Self {
        let mut rng = Rng::with_seed(!seed);
        self.setup.read_budget = (rng.u8(..3) == 0).then_some(0.005);
        let table_count = workload::catalog().tables.len();
        for _ in 0..12 {
            let step = match rng.u8(..12) {
                0..3 => Step::Poll(None),
                3 | 4 => Step::Poll(Some(Vec::new())),
                5 | 6 => Step::Poll(Some((0..table_count).filter(|_| rng.bool()).collect())),
                7 | 8 => Step::Hurry(rng.usize(..12)),
                _ => Step::Wait(5_000),
            };
            self.steps.insert(rng.usize(..self.steps.len()), step);
        }
        self.steps
            .extend([Step::Settle, Step::Poll(Some(Vec::new()))]);
        self
    }

    /// Removes steps and writes for as long as the schedule still `fails`.
    pub(super) fn shrink(mut self, mut fails: impl FnMut(&Self) -> bool) -> Self {
        loop {
            let shorter = self.shorter().find(&mut fails);
            match shorter {
                Some(shorter) => self = shorter,
                None => return self,
            }
        }
    }

    fn shorter(&self) -> impl Iterator<Item = Self> {
        let without_steps = [16, 4, 1].into_iter().flat_map(move |len| {
            (0..self.steps.len()).step_by(len).map(move |start| {
                let mut shorter = self.clone();
                shorter
                    .steps
                    .drain(start..self.steps.len().min(start + len));
                shorter
            })
        });
        let without_write = (0..self.steps.len()).flat_map(move |step| {
            (0..).map_while(move |index| {
                let mut shorter = self.clone();
                let Step::Commit { writes, .. } = &mut shorter.steps[step] else {
                    return None;
                };
                (index < writes.len()).then(|| writes.remove(index))?;
                Some(shorter)
            })
        });
        without_steps.chain(without_write)
    }

    /// Reads what [`Display`](fmt::Display) writes: the setup and each step as a line of JSON.
    pub(super) fn parse(text: &str) -> Self {
        let mut lines = text.lines();
        Self {
            setup: serde_json::from_str(lines.next().unwrap()).unwrap(),
            steps: lines
                .map(|line| serde_json::from_str(line).unwrap())
                .collect(),
        }
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", json!(self.setup))?;
        self.steps
            .iter()
            .try_for_each(|step| writeln!(f, "{}", json!(step)))
    }
}

const STEPS: usize = 64;

pub(super) type Kind = fn(&mut Generator) -> Step;

/// Each kind of step, with its weight. Only the first is in every schedule.
const KINDS: [(usize, Kind); 15] = [
    (30, Generator::commit),
    (4, |generator| Step::Reveal(generator.number())),
    (16, |generator| Step::Deliver(1 + generator.number() % 3)),
    (1, |_| Step::ToggleStream),
    (14, |_| Step::Dispatch),
    (20, |generator| Step::Advance(generator.number())),
    (8, |generator| Step::Complete(generator.number())),
    (2, Generator::fail),
    (12, |_| Step::Settle),
    (2, Generator::subscribe),
    (3, |generator| Step::Read(generator.number())),
    (2, |generator| Step::ToggleSubscriber(generator.number())),
    (1, |_| Step::Save),
    (1, |generator| Step::Check(generator.number())),
    (5, |generator| {
        Step::Wait(generator.rng.choice([10, 100, 1_000, 20_000]).unwrap())
    }),
];

/// Sequences that chance alone seldom repeats.
const PATTERNS: [fn(&mut Generator) -> Vec<Step>; 2] = [
    // A quiet database, in which each commit meets current results.
    |generator| vec![generator.commit(), Step::Settle],
    // Constant writes, which outdate every snapshot, while rounds overtake each other.
    |generator| {
        let round = generator.number();
        let mut steps = vec![
            Step::Wait(10),
            Step::Dispatch,
            generator.commit(),
            generator.commit(),
            Step::Advance(round),
            generator.commit(),
            generator.commit(),
            Step::Deliver(4),
            Step::Dispatch,
            Step::Complete(round + 1),
            Step::Complete(round),
        ];
        steps.retain(|_| generator.rng.u8(..5) > 0);
        steps
    },
];

pub(super) struct Generator {
    pub(super) rng: Rng,
    /// The most issues, and the most comments.
    pub(super) size: u8,
    /// What subscribers choose from.
    queries: Vec<&'static str>,
    /// The tables that it writes.
    tables: Vec<&'static Table>,
}

impl Generator {
    pub(super) fn new(
        mut rng: Rng,
        queries: Vec<&'static str>,
        tables: impl Iterator<Item = TableId>,
    ) -> Self {
        Self {
            size: rng.choice([3, 5, 8, 10, 12]).unwrap(),
            tables: tables.map(|id| &*workload::catalog().tables[id]).collect(),
            queries,
            rng,
        }
    }

    pub(super) fn setup(&mut self) -> Setup {
        let rng = &mut self.rng;
        let streams = [
            Stream::Sqlite,
            Stream::Sqlite,
            Stream::Postgres,
            Stream::PostgresWithOldRows,
        ];
        Setup {
            stream: rng.choice(streams).unwrap(),
            is_clustered: rng.u8(..4) == 0,
            connections: rng.choice([1, 2, 4, 6]).unwrap(),
            transaction_bytes: if rng.u8(..8) == 0 { 200 } else { usize::MAX },
            read_budget: None,
            reads_ahead: false,
        }
    }

    /// Each schedule lacks some kinds of steps, so that the others can reach rare states.
    pub(super) fn kinds(&mut self) -> Vec<Kind> {
        let mut kinds = Vec::new();
        for (weight, kind) in KINDS {
            let factor = self.rng.usize(usize::from(kinds.is_empty())..=2);
            kinds.extend(std::iter::repeat_n(kind, weight * factor));
        }
        kinds
    }

    fn number(&mut self) -> usize {
        self.rng.usize(..12)
    }

    pub(super) fn fill(&mut self) -> Step {
        let mut writes = Vec::new();
        for table in self.tables.clone() {
            writes.extend((0..2 * self.size).map(|_| self.put(table)));
        }
        Step::Commit {
            writes,
            is_listed: true,
            is_visible: true,
        }
    }

    pub(super) fn commit(&mut self) -> Step {
        let count = self.rng.choice([1, 1, 1, 1, 1, 2, 2, 5]).unwrap();
        Step::Commit {
            writes: (0..count).map(|_| self.write()).collect(),
            is_listed: self.rng.u8(..20) > 0,
            is_visible: self.rng.bool(),
        }
    }

    pub(super) fn write(&mut self) -> Write {
        let table = *self.rng.choice(&self.tables).unwrap();
        let key = Vec::from_iter(table.key.iter().map(|column| self.value(table, *column)));
        match self.rng.u8(..8) {
            0 => Write::Delete(table.name.clone(), key),
            1 | 2 => self.put(table),
            _ => {
                let column = self.rng.usize(..table.columns.len());
                let name = table.columns[column].name.clone();
                Write::Update(table.name.clone(), key, name, self.value(table, column))
            }
        }
    }

    fn put(&mut self, table: &Table) -> Write {
        let row = (0..table.columns.len()).map(|column| self.value(table, column));
        Write::Put(table.name.clone(), row.collect())
    }

    fn value(&mut self, table: &Table, column: usize) -> Json {
        workload::value(
            &table.name,
            &table.columns[column].name,
            self.size,
            &mut self.rng,
        )
    }

    fn fail(&mut self) -> Step {
        let failures = [
            Failure::Unavailable,
            Failure::Locked,
            Failure::Timeout,
            Failure::Sql,
        ];
        Step::Fail(self.number(), self.rng.choice(failures).unwrap())
    }

    fn subscribe(&mut self) -> Step {
        Step::Subscribe {
            query: self.rng.choice(&self.queries).unwrap().to_string(),
            param: self.rng.choice([1, 1, 2]).unwrap(),
            user: self.rng.u8(1..=3),
            is_slow: self.rng.u8(..4) == 0,
        }
    }
}
