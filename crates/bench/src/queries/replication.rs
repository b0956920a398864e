//! The rate at which the server and `pg_recvlogical` consume the same WAL backlog.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use rustix::process::{Pid, Signal, kill_process};
use testkit::postgres::Cluster;

use super::fixture::{Engine, Fixture, LIST_ROWS, TIMEOUT, metric};
use super::subscriber::Subscriber;
use crate::report::{Figure, Section};

const SCRAPE_INTERVAL: Duration = Duration::from_millis(25);

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let (rounds, divisor) = if is_quick { (1, 20) } else { (2, 1) };
    let mut figures = Vec::new();
    for (commits, rows) in [(100_000 / divisor, 1), (5_000 / divisor, 100)] {
        let mut totals = [Duration::ZERO; 2];
        for _ in 0..rounds {
            let (ours, peer) = round(binary, commits, rows).await?;
            totals = [totals[0] + ours, totals[1] + peer];
        }
        let [ours, peer] = totals.map(|it| f64::from(rounds * commits * rows) / it.as_secs_f64());
        let figure = Figure::new(format!("{rows}-row transactions"), "rows/s", ours);
        figures.push(figure.floor(peer).aim(0.8 * peer).larger_is_better());
    }
    Ok(Section {
        title: "Replication, with pg_recvlogical as the floor",
        file: "query-replication",
        figures,
    })
}

/// Returns the times of the server and of `pg_recvlogical`.
async fn round(binary: &Path, commits: u32, rows: u32) -> anyhow::Result<(Duration, Duration)> {
    let fixture = Fixture::new(Engine::Postgres, 1).await?;
    let cluster = fixture.cluster()?;
    cluster.sql("alter table todos set (autovacuum_enabled = false)");
    let mut server = fixture.serve(binary)?;
    let mut subscriber = Subscriber::open(server.http(), 0, 0).await?;
    cluster.sql("select pg_create_logical_replication_slot('peer', 'pgoutput')");

    let sender = SuspendedSender::new(cluster)?;
    let backlog = format!(
        "do $$ begin
             for batch in 0..{commits} - 1 loop
                 insert into todos select {LIST_ROWS} + n, n % 100, 'Task ' || n
                     from generate_series(batch * {rows}, (batch + 1) * {rows} - 1) n;
                 commit;
             end loop;
             update todos set title = 'Last' where id = 0;
         end $$"
    );
    tokio::time::timeout(TIMEOUT, fixture.execute(&backlog)).await??;
    let end = cluster.sql("select pg_current_wal_lsn()");
    let expected = fixture.select(0).await?;

    let began = Instant::now();
    drop(sender);
    subscriber.read_until(|it| *it == expected).await?;
    // While the stream is far behind, polling can deliver the last commit before it does.
    let written = commits * rows + 1;
    let count_changes = || metric(&server, "tidings_database_changes_total");
    while count_changes()? < written && began.elapsed() < TIMEOUT {
        tokio::time::sleep(SCRAPE_INTERVAL).await;
    }
    let ours = began.elapsed();
    let received = count_changes()?;
    ensure!(
        received == written,
        "the server received {received} of {written} changes:\n{}",
        server.log()
    );
    server.kill();

    let mut peer = tokio::process::Command::from(cluster.command("pg_recvlogical"));
    peer.args(["--dbname", &fixture.url, "--endpos", end.trim()])
        .args(["--slot=peer", "--start", "--no-loop"])
        .args(["--file=/dev/null", "--fsync-interval=0"])
        .args(["-oproto_version=1", "-opublication_names=tidings"]);
    let began = Instant::now();
    let status = tokio::time::timeout(TIMEOUT, peer.kill_on_drop(true).status()).await??;
    ensure!(status.success(), "pg_recvlogical failed: {status}");
    Ok((ours, began.elapsed()))
}

/// Suspends the cluster's WAL sender until dropped. Suspending the server instead would give it
/// a head start, because the sender would fill the socket buffers.
struct SuspendedSender(Pid);

impl SuspendedSender {
    fn new(cluster: &Cluster) -> anyhow::Result<Self> {
        let pid = cluster.sql("select pid from pg_stat_replication");
        let pid = pid.trim().parse().ok().and_then(Pid::from_raw);
        let pid = pid.context("expected exactly one WAL sender")?;
        kill_process(pid, Signal::STOP)?;
        Ok(Self(pid))
    }
}

impl Drop for SuspendedSender {
    fn drop(&mut self) {
        let _ = kill_process(self.0, Signal::CONT);
    }
}
