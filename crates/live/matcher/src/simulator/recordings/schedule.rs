//! Generates schedules with pages. Most of their writes fall between a start and a baseline.

use fastrand::Rng;
use serde_json::Value as Json;

use super::statements::{self, STATEMENTS};
use crate::simulator::database::Stream;
use crate::simulator::schedule::{Generator, Schedule, Setup, Step, Write};
use crate::simulator::workload::{self, PLANNED};

const STEPS: usize = 80;

/// How many pages can be open.
const PAGES: usize = 3;

/// Statements whose read sets have only the rows of one project, and what those refer to.
const EXACT: &[&str] = &[
    "window",
    "board",
    "thread",
    "subtasks",
    "two_columns",
    "unmatched",
    "coalesce",
    "most_discussed",
    "labels",
    "totals",
    "distinct",
    "passed_through",
];

pub(crate) fn generate(seed: u64) -> Schedule {
    generate_from(seed, statements::choose, 1)
}

/// A schedule in which a tenant has more rows than a trace lists.
pub(crate) fn with_large_tenants(seed: u64) -> Schedule {
    generate_from(seed, workload::choose_large_query, 2)
}

/// A schedule whose statements and traces can stand for each other.
pub(super) fn with_single_reads(seed: u64) -> Schedule {
    generate_from(seed, statements::choose_single_read, 1 + (seed % 2) as u8)
}

/// A schedule in which each page reads one total for three keys.
pub(super) fn with_loops(seed: u64) -> Schedule {
    let mut schedule = generate_from(seed, statements::choose_total, 1);
    let widen = |step| match step {
        Step::Open { page, statements } => {
            let statements = [3, 2, 1].map(|key| (statements[0].0.clone(), key)).into();
            let open = Step::Open { page, statements };
            vec![open, Step::Serve(page), Step::Serve(page)]
        }
        other => vec![other],
    };
    schedule.steps = schedule.steps.into_iter().flat_map(widen).collect();
    schedule
}

/// `scale` multiplies the number of rows.
fn generate_from(seed: u64, choose: fn(&mut Rng) -> &'static str, scale: u8) -> Schedule {
    let mut rng = Rng::with_seed(seed);
    let count = rng.usize(1..=2);
    let names = Vec::from_iter((0..count).map(|_| choose(&mut rng)));
    let mut application = Application::new(rng, &names);
    let generator = &mut application.generator;
    generator.size *= scale;
    let setup = Setup {
        reads_ahead: !seed.is_multiple_of(3),
        ..generator.setup()
    };
    let kinds = generator.kinds();
    let window_percent = generator.rng.choice([10, 50, 100]).unwrap();
    let mut steps = vec![generator.fill()];
    while steps.len() < STEPS {
        let generator = &mut application.generator;
        if generator.rng.u8(..100) < window_percent {
            steps.extend(application.window());
        } else if generator.rng.u8(..3) == 0 {
            steps.push(application.step());
        } else {
            steps.push(kinds[generator.rng.usize(..kinds.len())](generator));
        }
    }
    Schedule { setup, steps }
}

/// A page opens while every commit writes rows that it does not depend on.
pub(super) fn with_other_rows(stream: Stream, seed: u64) -> Schedule {
    let mut rng = Rng::with_seed(seed);
    let names = [(); 2].map(|()| *rng.choice(EXACT).unwrap());
    let mut generator = Application::new(rng, &names).generator;
    // More rows could overflow a trace.
    generator.size = 3;
    let open = |param| Step::Open {
        page: 0,
        statements: names.map(|name| (name.to_owned(), param)).into(),
    };
    let setup = Setup {
        stream,
        transaction_bytes: usize::MAX,
        ..generator.setup()
    };
    let mut steps = vec![generator.fill(), move_away(generator.fill()), Step::Settle];
    // The first page on a table is unsure after any write, so another comes first.
    steps.extend([Step::Confirm, open(2), Step::Settle, open(1)]);
    for _ in 0..16 {
        let commit = Step::Commit {
            writes: vec![generator.write()],
            is_listed: true,
            is_visible: generator.rng.bool(),
        };
        steps.extend([move_away(commit), Step::Deliver(1), Step::Serve(0)]);
        steps.extend([Step::Complete(0), Step::Dispatch, Step::Advance(0)]);
        steps.extend(generator.rng.bool().then_some(Step::Confirm));
    }
    Schedule { setup, steps }
}

/// Gives the writes of a commit keys and references that no other row has.
fn move_away(mut commit: Step) -> Step {
    let Step::Commit { writes, .. } = &mut commit else {
        return commit;
    };
    // Among old values, NULL counts as unknown.
    let shift = |value: &mut Json| {
        if !value.is_string() {
            *value = (100 + value.as_i64().unwrap_or(0)).into();
        }
    };
    for write in writes {
        match write {
            Write::Put(_, values) | Write::Delete(_, values) => values.iter_mut().for_each(shift),
            Write::Update(_, key, _, value) => key.iter_mut().chain([value]).for_each(shift),
        }
    }
    commit
}

struct Application {
    generator: Generator,
    /// The statements that its pages choose from.
    names: Vec<String>,
}

impl Application {
    fn new(mut rng: Rng, names: &[&'static str]) -> Self {
        let tables = names.iter().flat_map(|name| {
            let statement = &STATEMENTS[*name];
            statement.query.plan.tables().chain(statement.ignored_table)
        });
        // Subscribers share the index and the digests with the pages.
        let queries = names.iter().filter(|name| PLANNED.contains_key(*name));
        let queries = queries.copied().chain(["window"]).collect();
        let mut choose_mode = |name: &&str| {
            let prefix = if rng.u8(..4) == 0 { "traced_" } else { "" };
            format!("{prefix}{name}")
        };
        Self {
            names: names.iter().map(&mut choose_mode).collect(),
            generator: Generator::new(rng, queries, tables),
        }
    }

    fn step(&mut self) -> Step {
        let rng = &mut self.generator.rng;
        let page = rng.usize(..PAGES);
        match rng.u8(..20) {
            0..3 => self.open(page, 2),
            3 => Step::Close(page),
            4 | 5 => Step::Confirm,
            6 | 7 => self.undo(),
            8 => Step::Migrate(rng.u8(..) | rng.u8(..)),
            _ => Step::Serve(page),
        }
    }

    fn open(&mut self, page: usize, count_max: usize) -> Step {
        let rng = &mut self.generator.rng;
        let statements = (0..rng.usize(1..=count_max)).map(|_| {
            let name = rng.choice(&self.names).unwrap().clone();
            (name, rng.choice([1, 1, 1, 2]).unwrap())
        });
        Step::Open {
            page,
            statements: statements.collect(),
        }
    }

    fn undo(&mut self) -> Step {
        Step::Undo {
            is_listed: self.generator.rng.u8(..20) > 0,
            is_visible: self.generator.rng.bool(),
        }
    }

    /// One request, with something between each two of its steps.
    fn window(&mut self) -> Vec<Step> {
        let page = self.generator.rng.usize(..PAGES);
        let mut steps = Vec::new();
        if self.generator.rng.bool() {
            // Its results are then new.
            steps.extend((0..PAGES).map(Step::Close));
            steps.extend([Step::Wait(10), Step::Wait(20_000)]);
        }
        // This commit is streamed before the start, but may not be visible.
        if self.generator.rng.u8(..4) == 0 {
            steps.extend([self.generator.commit(), Step::Deliver(4)]);
        }
        steps.push(self.open(page, 1));
        if self.generator.rng.bool() {
            steps.push(self.generator.commit());
            steps.extend(self.progress());
            steps.extend([Step::Serve(page), self.undo()]);
        } else {
            steps.push(Step::Serve(page));
            steps.extend(self.disturbance(page));
        }
        steps.extend(self.progress());
        steps.push(Step::Serve(page));
        if self.generator.rng.u8(..4) == 0 {
            // The first snapshot lies between two commits, which SQLite reports as one.
            steps.extend([self.generator.commit(), Step::Dispatch, Step::Advance(0)]);
            steps.push(self.generator.commit());
        }
        steps.extend(self.progress());
        steps.push(Step::Settle);
        if self.generator.rng.bool() {
            steps.extend([self.generator.commit(), Step::Settle]);
        }
        steps
    }

    /// A write after the read of `page`, and what could hide it.
    fn disturbance(&mut self, page: usize) -> Vec<Step> {
        let commit = self.generator.commit();
        let other = (page + 1) % PAGES;
        let mut steps = match self.generator.rng.u8(..8) {
            0 => vec![Step::ToggleStream, commit, Step::ToggleStream],
            1 => vec![commit, Step::Deliver(4), Step::Wait(100_000)],
            2 => vec![
                commit,
                Step::Deliver(4),
                Step::Migrate(0),
                Step::Migrate(!0),
            ],
            3 => Vec::new(),
            _ => vec![commit],
        };
        // Another page covers the tables, and reads the results first.
        if self.generator.rng.u8(..3) == 0 {
            steps.extend([self.open(other, 1), Step::Serve(other), Step::Serve(other)]);
        }
        steps
    }

    /// The stream and the matcher take some of their next steps.
    fn progress(&mut self) -> Vec<Step> {
        let rng = &mut self.generator.rng;
        let mut steps = vec![Step::Deliver(4), Step::Dispatch, Step::Advance(0)];
        steps.extend(rng.bool().then_some(Step::Complete(0)));
        let percent = rng.choice([0, 50, 100]).unwrap();
        steps.retain(|_| rng.u8(..100) < percent);
        steps
    }
}
