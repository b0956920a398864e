//! The CPU time of a SQLite writer without triggers, with the server's, and with the cheapest ones.

use std::path::Path;

use anyhow::ensure;
use rusqlite::Connection;

use super::fixture::{Engine, Fixture, LIST_ROWS};
use super::subscriber::Subscriber;
use crate::floor::thread_cpu;
use crate::report::{Figure, Section};

const EMPTY_TRIGGER: &str = "create trigger empty after update on todos begin select 1; end";

/// The least that any log of keys can do. It is never trimmed.
const ONE_INSERT: &str = "create table keys (id);
    create trigger log after update on todos begin insert into keys values (old.id); end";

const SINGLE_WRITE: &str = "update todos set title = ?1 where id = ?2";
const SINGLE_WRITES: u32 = 2_000;

/// The names of the figures of [`run_writes`], each with its aim as a multiple of no triggers.
const WRITES: [(&str, Option<f64>); 3] = [
    ("single write", Some(2.0)),
    ("single write, prepared each time", None),
    ("bulk update", None),
];

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let lists = if is_quick { 200 } else { 2_000 };
    let mut baselines = [[0.0; 3]; 3];
    for (micros, triggers) in baselines.iter_mut().zip(["", EMPTY_TRIGGER, ONE_INSERT]) {
        let fixture = Fixture::new(Engine::Sqlite, lists).await?;
        fixture.execute(triggers).await?;
        *micros = run_writes(&fixture, lists * LIST_ROWS)?;
    }
    let [plain, empty, floor] = baselines;

    let fixture = Fixture::new(Engine::Sqlite, lists).await?;
    let server = fixture.serve(binary)?;
    drop(Subscriber::open(server.http(), 0, 0).await?);
    let captured = run_writes(&fixture, lists * LIST_ROWS)?;
    let sql = "select count(*) from _tidings_changes where source = 'todos'";
    let entries: u32 = connect(&fixture)?.query_row(sql, [], |row| row.get(0))?;
    ensure!(entries > 0, "the server has installed no triggers");

    let mut figures = Vec::new();
    for (at, (write, aim)) in WRITES.into_iter().enumerate() {
        let ratio = Figure::new(format!("{write}, ratio"), "×", captured[at] / plain[at]);
        figures.extend([
            Figure::new(format!("{write}, no trigger"), "µs", plain[at]),
            Figure::new(format!("{write}, empty trigger"), "µs", empty[at]),
            Figure::new(format!("{write}, captured"), "µs", captured[at]).floor(floor[at]),
            Figure {
                aim,
                ..ratio.floor(floor[at] / plain[at])
            },
        ]);
    }
    Ok(Section {
        title: "The CPU time of a SQLite writer, per row",
        file: "sqlite-writer",
        figures,
    })
}

fn connect(fixture: &Fixture) -> anyhow::Result<Connection> {
    let db = Connection::open(fixture.directory.path().join("app.db"))?;
    db.execute_batch("pragma synchronous = off")?;
    Ok(db)
}

/// Returns the microseconds per row of each of [`WRITES`], as the median of five rounds.
fn run_writes(fixture: &Fixture, rows: u32) -> anyhow::Result<[f64; 3]> {
    let db = connect(fixture)?;
    let ids = || (0..SINGLE_WRITES).map(|number| number * (rows / SINGLE_WRITES));
    let mut prepared = db.prepare(SINGLE_WRITE)?;
    let mut rounds = [const { Vec::new() }; 3];
    for round in 0..5 {
        // SQLite does not write a page whose bytes stay the same.
        let title = format!("Task {round}");
        rounds[0].push(micros_per_row(|| {
            ids().map(|id| prepared.execute((&title, id))).sum()
        })?);
        let title = format!("Todo {round}");
        rounds[1].push(micros_per_row(|| {
            ids().map(|id| db.execute(SINGLE_WRITE, (&title, id))).sum()
        })?);
        let title = format!("Bulk {round}");
        rounds[2].push(micros_per_row(|| {
            db.execute("update todos set title = ?1", [&title])
        })?);
    }
    Ok(rounds.map(|mut micros| {
        micros.sort_by(f64::total_cmp);
        micros[micros.len() / 2]
    }))
}

/// `write` returns the number of rows that it has changed.
fn micros_per_row(write: impl FnOnce() -> rusqlite::Result<usize>) -> anyhow::Result<f64> {
    let before = thread_cpu();
    let rows = u32::try_from(write()?)?;
    Ok(thread_cpu().saturating_sub(before).as_secs_f64() * 1e6 / f64::from(rows))
}
