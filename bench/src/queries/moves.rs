//! Counts the renders of a board that show a state which the database never had.
//! `bench/clients/moves.mjs` runs the pages.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use anyhow::{Context, ensure};
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::{Instant, sleep_until, timeout};

use super::fixture::{Engine, Fixture, TIMEOUT, series, serve};
use super::node::Node;
use crate::report::{Figure, Section};

const CARDS: u32 = 12;

/// `cards` is incremental, and the others are re-executed. Each page has its own `:page`.
const QUERIES: &str = r#"
[queries.cards]
sql = "select id, col, step, written_at from cards where board < :page order by id"
policy = "true"
[queries.column]
sql = """select c.id, u.name from cards c join users u on u.id = c.owner
  where c.col = :col and c.board < :page order by c.id"""
policy = "true"
[queries.count]
sql = "select count(*) as n from cards where col = 0 and board < :page"
policy = "true"
"#;

/// A series of commits, each to one card.
struct Phase {
    name: &'static str,
    /// The new value of `col`.
    column: &'static str,
    count: u32,
    interval: Duration,
    /// True if the intervals are those of a Poisson process.
    is_random: bool,
    torn_percent_max: f64,
}

const PHASES: [Phase; 3] = [
    Phase {
        name: "single moves",
        column: "(col + 1) % 3",
        count: 100,
        interval: Duration::from_millis(150),
        is_random: false,
        torn_percent_max: 0.0,
    },
    Phase {
        name: "50 moves per second",
        column: "(col + 1) % 3",
        count: 1_000,
        interval: Duration::from_millis(20),
        is_random: true,
        torn_percent_max: 1.0,
    },
    Phase {
        name: "edits of one result",
        column: "col",
        count: 100,
        interval: Duration::from_millis(50),
        is_random: false,
        torn_percent_max: 0.0,
    },
];

/// What one page has rendered. The latencies are in milliseconds.
#[derive(Deserialize)]
struct Renders {
    torn_percent: f64,
    p50: f64,
    p99: f64,
}

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let node = Node::install()?;
    let mut figures = Vec::new();
    for (engine, name) in Engine::ALL {
        let fixture = create_board(engine).await?;
        let settings = fixture.settings() + QUERIES;
        let server = serve(binary, fixture.directory.path(), &settings)?;
        for phase in &PHASES {
            let count = phase.count / if is_quick { 5 } else { 1 };
            let pages = run(&node, &server.http_url(), &fixture, phase, count).await?;
            figures.extend(compare(name, phase, &pages));
        }
    }
    Ok(Section {
        title: "Moved cards, with `grouped: false` as the floor",
        file: "query-moves",
        figures,
    })
}

async fn create_board(engine: Engine) -> anyhow::Result<Fixture> {
    let fixture = Fixture::new(engine, 1).await?;
    let schema = format!(
        "create table users (id integer primary key, name text not null);
         create table cards (
             id integer primary key, board integer not null, col integer not null,
             owner integer not null, step integer not null, written_at double precision not null);
         insert into users values (1, 'Ann');
         {} insert into cards select n, 0, n % 3, 1, 0, 0 from series",
        series(CARDS)
    );
    fixture.execute(&schema).await?;
    Ok(fixture)
}

/// Returns the renders with the defaults, with the defaults over SSE, and with `grouped: false`.
async fn run(
    node: &Node,
    url: &str,
    fixture: &Fixture,
    phase: &Phase,
    count: u32,
) -> anyhow::Result<[Renders; 3]> {
    fixture.execute("update cards set step = 0").await?;
    let mut command = Command::from(node.command("moves.mjs"));
    command.arg(url).arg(count.to_string());
    let mut process = command.stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let mut lines = BufReader::new(process.stdout.take().context("no stdout")?).lines();
    let first = timeout(TIMEOUT, lines.next_line()).await??;
    ensure!(first.as_deref() == Some("ready"), "moves.mjs has failed");
    let mut due = Instant::now();
    for step in 1..=count {
        // Multiples of an irrational number spread evenly over 0..1, and are the same in each run.
        let uniform = |factor: f64| (f64::from(step * step) * factor).fract();
        due += match phase.is_random {
            true => phase.interval.mul_f64(-uniform(2f64.sqrt()).ln()),
            false => phase.interval,
        };
        sleep_until(due).await;
        let id = (uniform(3f64.sqrt()) * f64::from(CARDS)) as u32;
        let millis = SystemTime::UNIX_EPOCH.elapsed()?.as_secs_f64() * 1e3;
        let update = format!(
            "update cards set col = {}, step = {step}, written_at = {millis} where id = {id}",
            phase.column
        );
        fixture.execute(&update).await?;
    }
    let report = timeout(TIMEOUT, lines.next_line()).await??;
    Ok(serde_json::from_str(
        &report.context("moves.mjs has failed")?,
    )?)
}

fn compare(engine: &str, phase: &Phase, [socket, sse, ungrouped]: &[Renders; 3]) -> Vec<Figure> {
    // SSE reports no positions, so its renders have no target.
    let aim = Some(phase.torn_percent_max);
    let pages = [("WebSocket", socket, aim), ("SSE", sse, None)];
    let figures = pages.into_iter().flat_map(|(transport, page, aim)| {
        let figure = |name: &str, unit: &'static str, value: f64| {
            let name = format!("{engine}, {transport}, {}, {name}", phase.name);
            Figure::new(name, unit, value)
        };
        let torn = figure("torn renders", "%", page.torn_percent).floor(ungrouped.torn_percent);
        [
            Figure { aim, ..torn },
            figure("p50", "ms", page.p50).floor(ungrouped.p50),
            figure("p99", "ms", page.p99).floor(ungrouped.p99),
        ]
    });
    figures.collect()
}
