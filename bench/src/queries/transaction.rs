//! The server's memory during a transaction that exceeds `limits.queries.transaction_bytes`.

use std::path::Path;
use std::time::Instant;

use anyhow::Context;

use super::fixture::{Engine, Fixture, memory_mib, series};
use super::subscriber::Subscriber;
use crate::report::{Figure, Section};

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let rows = if is_quick { 200_000 } else { 1_000_000 };
    // Each row sorts before all earlier ones, so the result depends on the last changes.
    let insert = format!(
        "{} insert into todos select -1 - n, 0, 'Imported task ' || n from series",
        series(rows)
    );
    let mut figures = Vec::new();
    for (engine, name) in Engine::ALL {
        let fixture = Fixture::new(engine, 1).await?;
        let server = fixture.serve(binary)?;
        let pid = server.pid().context("the server exited")?;
        let mut subscriber = Subscriber::open(server.http(), 0, 0).await?;
        let before = memory_mib(pid, "status", "VmRSS:")?;
        fixture.execute(&insert).await?;
        let committed = Instant::now();
        let expected = fixture.select(0).await?;
        subscriber.read_until(|it| *it == expected).await?;
        let seconds = committed.elapsed().as_secs_f64();
        let peak = memory_mib(pid, "status", "VmHWM:")?;
        figures.extend([
            Figure::new(format!("{name}, memory before"), "MiB", before),
            Figure::new(format!("{name}, peak with {rows} rows"), "MiB", peak),
            Figure::new(format!("{name}, commit to correct rows"), "s", seconds),
        ]);
    }
    Ok(Section {
        title: "Live queries during a large transaction",
        file: "query-transaction",
        figures,
    })
}
