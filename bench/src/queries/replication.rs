//! The rate at which the server and `pg_recvlogical` consume the same WAL backlog.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::fixture::{Engine, Fixture, LIST_ROWS, TIMEOUT, metric};
use super::subscriber::Subscriber;
use crate::report::{Figure, Section};

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let (rounds, divisor) = if is_quick { (1, 2) } else { (5, 1) };
    let mut figures = Vec::new();
    // A backlog must take under 3 s. After that, the server polls and discards the commits.
    for (commits, rows) in [(10_000 / divisor, 1), (500 / divisor, 100)] {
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

    // A running sender would fill the socket buffers, and a running server would begin to poll.
    let sender = cluster.sql("select pid from pg_stat_replication");
    let sender = sender.trim().parse().context("expected one WAL sender")?;
    let receiver = server.pid().context("the server has ended")?;
    let suspended = [Suspended::new(sender)?, Suspended::new(receiver)?];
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
    drop(suspended);
    subscriber.read_until(|it| *it == expected).await?;
    let ours = began.elapsed();
    let (received, written) = (
        metric(&server, "tidings_database_changes_total")?,
        commits * rows + 1,
    );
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

/// Suspends a process until dropped.
struct Suspended(Pid);

impl Suspended {
    fn new(pid: u32) -> anyhow::Result<Self> {
        let pid = Pid::from_raw(pid.try_into()?).context("the process ID is 0")?;
        kill_process(pid, Signal::STOP)?;
        Ok(Self(pid))
    }
}

impl Drop for Suspended {
    fn drop(&mut self) {
        let _ = kill_process(self.0, Signal::CONT);
    }
}
