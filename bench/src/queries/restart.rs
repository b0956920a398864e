//! The recovery of subscribers after the server is killed and misses writes.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::fixture::{Engine, Fixture, LIST_ROWS, metric};
use super::subscriber::Subscriber;
use crate::report::{Figure, Section};
use crate::spread::Spread;

const SUBSCRIBERS_PER_LIST: u32 = 10;
const ARRIVAL_INTERVAL: Duration = Duration::from_micros(500);
const IDLE_BEFORE_KILL: Duration = Duration::from_secs(2);

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let lists = if is_quick { 50 } else { 1_000 };
    let mut figures = Vec::new();
    for (engine, name) in Engine::ALL {
        for mut figure in recover(binary, engine, lists).await? {
            figure.name = format!("{name}, {}", figure.name);
            figures.push(figure);
        }
    }
    Ok(Section {
        title: "Live queries after a server kill",
        file: "query-restart",
        figures,
    })
}

async fn recover(binary: &Path, engine: Engine, lists: u32) -> anyhow::Result<[Figure; 4]> {
    let fixture = Fixture::new(engine, lists).await?;
    let mut server = fixture.serve(binary)?;
    let (address, count) = (server.http(), lists * SUBSCRIBERS_PER_LIST);
    let opening = JoinSet::from_iter((0..count).map(|index| async move {
        sleep(ARRIVAL_INTERVAL * index).await;
        Subscriber::open(address, index, index % lists).await
    }));
    let mut recovering = JoinSet::new();
    for subscriber in opening.join_all().await {
        let mut subscriber = subscriber?;
        recovering.spawn(async move {
            let before = subscriber.rows.clone();
            subscriber.read_until(|it| *it != before).await?;
            anyhow::Ok((subscriber, Instant::now()))
        });
    }
    sleep(IDLE_BEFORE_KILL).await;

    let killed = Instant::now();
    server.kill();
    let writes = format!(
        "update todos set title = 'Changed ' || id where id % {LIST_ROWS} = 0;
         delete from todos where id % {LIST_ROWS} = 1"
    );
    fixture.execute(&writes).await?;
    server.restart();
    let recovered = recovering.join_all().await;

    let mut expected = Vec::new();
    for list in 0..lists {
        expected.push(fixture.select(list).await?);
    }
    let (mut times, mut deltas) = (Spread::new(), 0);
    for outcome in recovered {
        let (
            Subscriber {
                list,
                rows,
                snapshots,
                ..
            },
            at,
        ) = outcome?;
        ensure!(
            rows == expected[list as usize],
            "list {list} differs from the database: {rows:?}"
        );
        times.record(at - killed);
        deltas += u32::from(snapshots == 1);
    }
    let reads = f64::from(metric(&server, "tidings_queries_reads_total")?) / f64::from(lists);
    let share = 100.0 * f64::from(deltas) / f64::from(count);
    Ok([
        Figure::new("kill to current rows, p50", "s", times.p50().as_secs_f64()),
        Figure::new("kill to current rows, p99", "s", times.p99().as_secs_f64()).aim(10.0),
        Figure::new("reads per distinct query", "reads", reads).aim(1.0),
        Figure::new(format!("resumed with a delta, of {count}"), "%", share),
    ])
}
