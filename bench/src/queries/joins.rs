//! Live queries with joins and aggregates. [`Joins`] has a method for each part.

mod clients;
mod deliveries;
mod drizzle;
mod endpoints;
mod orm;
mod replica;
mod session;
mod skip;
pub(crate) mod soak;
mod trial;
pub(crate) mod untidy;
mod workloads;
mod writer;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use testkit::process::ServerProcess;
use tokio::time::sleep;

use self::trial::{Load, READS, Sample, Trial};
use self::workloads::{
    LAST_SEEN, LONG_PLAYLIST, MOVE_TRACK, Mix, RENAME_LABEL, RENAME_TRACK, SHOP, SHOP_MIX,
    SHORT_PLAYLIST, TRACKER, TRACKER_MIX, Workload, ZERO_MIX,
};
use super::fixture::{memory_mib, metric};
use super::node::Node;
use crate::report::{Figure, Section};

const P99: &str = "commit to client, p99";
const TOTAL_CPU: &str = "total CPU per commit";

/// Long enough to include comments, however soon a renamed label is delivered.
const LABEL_INTERVAL_MIN: Duration = Duration::from_millis(500);

pub(crate) struct Joins<'a> {
    pub(crate) binary: &'a Path,
    pub(crate) is_quick: bool,
}

impl Joins<'_> {
    pub(crate) async fn tracker(&self, with_zero: bool) -> anyhow::Result<Section> {
        let node = Node::install()?;
        let peer = if with_zero {
            self.zero(&node).await?
        } else {
            Vec::new()
        };
        let mut trial = self.trial(&TRACKER, 100).await?;
        let floor = trial
            .measure_writes_alone(self.load(TRACKER_MIX, 20, 5))
            .await?;
        let server = trial.serve(self.binary)?;
        trial.start_script(&node, "tidings", server.http()).await?;
        let sample = trial
            .measure(&server, self.load(TRACKER_MIX, 20, 15))
            .await?;
        let mut figures = costs(&sample);
        figures.push(proportional_memory(server.pid().as_slice())?);
        for (figure, peer) in figures.iter_mut().zip(peer) {
            figure.floor = Some(peer.value);
            figure.aim = matches!(&*figure.name, P99 | TOTAL_CPU).then_some(peer.value / 10.0);
        }
        figures.extend(reads(&sample));
        figures.push(Figure::new(
            "Postgres CPU per commit, writes alone",
            "ms",
            floor,
        ));
        let (title, file) = if with_zero {
            ("Tracker: 100 users, with Zero as the floor", "tracker")
        } else {
            ("Tracker: 100 users", "tracker-alone")
        };
        Ok(Section {
            title,
            file,
            figures,
        })
    }

    async fn zero(&self, node: &Node) -> anyhow::Result<Vec<Figure>> {
        let mut trial = self.trial(&TRACKER, 100).await?;
        let (zero, _endpoint) = node.zero(
            trial.directory.path(),
            &trial.cluster.url(),
            "tracker-zero.mjs",
        )?;
        trial.start_script(node, "zero", zero.address()).await?;
        let pids = zero.pids()?;
        // The JIT compiler needs a longer warm-up.
        trial
            .measure_process(pids[0], self.load(ZERO_MIX, 20, 10))
            .await?;
        let mut figures = costs(
            &trial
                .measure_process(pids[0], self.load(ZERO_MIX, 20, 15))
                .await?,
        );
        figures.push(proportional_memory(&pids)?);
        // Zero would otherwise drain its clients before it exits.
        trial.clients.shutdown().await;
        Ok(figures)
    }

    pub(crate) async fn tracker_reads(&self) -> anyhow::Result<Section> {
        let mut figures = Vec::new();
        for users in [100, 2_000] {
            let mut trial = self.trial(&TRACKER, users).await?;
            let server = trial.start(self.binary).await?;
            let mixed = trial
                .measure(&server, self.load(TRACKER_MIX, 20, 10))
                .await?;
            let unused = trial
                .measure(&server, self.load(&[(LAST_SEEN, 1)], 20, 3))
                .await?;
            let [mut unused, _] = reads(&unused);
            unused.name += " of last_seen";
            let all = costs(&mixed)
                .into_iter()
                .chain(reads(&mixed))
                .chain([unused.aim(0.0)]);
            figures.extend(all.map(|figure| prefixed(&format!("{users} users"), figure)));
        }
        Ok(Section {
            title: "Tracker: database reads",
            file: "tracker-reads",
            figures,
        })
    }

    pub(crate) async fn tracker_load(&self) -> anyhow::Result<Section> {
        let mut trial = self.trial(&TRACKER, 5_000).await?;
        let server = trial.start(self.binary).await?;
        let sample = trial
            .measure(&server, self.load(TRACKER_MIX, 300, 15))
            .await?;
        let mut figures = costs(&sample);
        for figure in &mut figures {
            figure.aim = (figure.name == P99).then_some(100.0);
        }
        figures.extend(reads(&sample));
        let [resident, peak] = resident_memory(&server)?;
        figures.extend([resident.aim(300.0), peak]);
        Ok(Section {
            title: "Tracker: 5,000 users",
            file: "tracker-load",
            figures,
        })
    }

    pub(crate) async fn tracker_restart(&self) -> anyhow::Result<Section> {
        let mut trial = self.trial(&TRACKER, 5_000).await?;
        let mut server = trial.start(self.binary).await?;
        let load = self.load(TRACKER_MIX, 300, 5);
        trial.write(load).await?;

        let killed = Instant::now();
        server.kill();
        trial.deliveries.lock().subscribed.clear();
        server.spawn();
        let mut figures = Vec::new();
        let subscriptions = trial.subscriptions();
        let elapsed = |name| Figure::new(name, "s", killed.elapsed().as_secs_f64());
        let recovery = async {
            trial
                .deliveries
                .wait_for_subscriptions(subscriptions)
                .await?;
            figures.push(elapsed("kill to all resubscribed"));
            trial.deliveries.wait_for_writes().await?;
            figures.push(elapsed("kill to all current").aim(20.0));
            Ok(())
        };
        trial
            .writer
            .run_until(load.mix, load.rate, recovery)
            .await?;
        trial.deliveries.wait_for_writes().await?;
        figures.push(Figure::new(
            "reads",
            "reads",
            metric(&server, READS)?.into(),
        ));
        figures.extend(resident_memory(&server)?);
        Ok(Section {
            title: "Tracker: 5,000 users after kill -9",
            file: "tracker-restart",
            figures,
        })
    }

    pub(crate) async fn tracker_label(&self) -> anyhow::Result<Section> {
        let mut trial = self.trial(&TRACKER, 2_000).await?;
        let _server = trial.start(self.binary).await?;
        let load = self.load(TRACKER_MIX, 20, 10);
        trial.warm_up(load).await?;
        let started = Instant::now();
        while started.elapsed().as_secs() < load.seconds {
            trial.writer.send_to_all(&RENAME_LABEL).await?;
            let updated = async {
                tokio::join!(
                    trial.deliveries.wait_for_writes(),
                    sleep(LABEL_INTERVAL_MIN)
                )
                .0
            };
            trial.writer.run_until(load.mix, load.rate, updated).await?;
        }
        trial.deliveries.wait_for_writes().await?;
        let boards = trial.take_latencies(|column| column == "labels");
        let threads = trial.take_latencies(|column| column == "body");
        let figures = vec![
            Figure::new(
                "rename to all boards updated",
                "s",
                boards.max().as_secs_f64(),
            )
            .aim(5.0),
            millis("threads meanwhile, p50", threads.p50()),
            millis("threads meanwhile, p99", threads.p99()).aim(100.0),
        ];
        Ok(Section {
            title: "Tracker: a label on 2,000 boards",
            file: "tracker-label",
            figures,
        })
    }

    pub(crate) async fn shop(&self) -> anyhow::Result<Section> {
        let mut trial = self.trial(&SHOP, 1_000).await?;
        let floor = trial
            .measure_writes_alone(self.load(SHOP_MIX, 100, 3))
            .await?;
        let server = trial.start(self.binary).await?;
        let sample = trial.measure(&server, self.load(SHOP_MIX, 100, 15)).await?;
        let mut figures = costs(&sample);
        figures.extend(reads(&sample));
        figures.extend(resident_memory(&server)?);
        figures.push(Figure::new(
            "Postgres CPU per commit, writes alone",
            "ms",
            floor,
        ));
        Ok(Section {
            title: "Shop: 1,000 users",
            file: "shop",
            figures,
        })
    }

    pub(crate) async fn large_result(&self) -> anyhow::Result<Section> {
        let short = self.playlist(&SHORT_PLAYLIST).await?;
        let mut figures = self.playlist(&LONG_PLAYLIST).await?;
        for (figure, short) in figures.iter_mut().zip(short) {
            figure.floor = Some(short.value);
            figure.aim = figure
                .name
                .ends_with(TOTAL_CPU)
                .then_some(3.0 * short.value);
        }
        Ok(Section {
            title: "One change in 10,000 rows, with 50 rows as the floor",
            file: "large-result",
            figures,
        })
    }

    async fn playlist(&self, workload: &'static Workload) -> anyhow::Result<Vec<Figure>> {
        let mut trial = self.trial(workload, 1).await?;
        let server = trial.start(self.binary).await?;
        let mut figures = Vec::new();
        for (name, mix) in [
            ("in place", &[(RENAME_TRACK, 1)]),
            ("moved", &[(MOVE_TRACK, 1)]),
        ] {
            // At a higher rate, a slow server would save work by merging commits.
            let sample = trial.measure(&server, self.load(mix, 10, 6)).await?;
            figures.extend(
                costs(&sample)
                    .into_iter()
                    .map(|figure| prefixed(name, figure)),
            );
        }
        Ok(figures)
    }

    async fn trial(&self, workload: &'static Workload, users: u32) -> anyhow::Result<Trial> {
        Trial::new(workload, if self.is_quick { users.min(20) } else { users }).await
    }

    fn load(&self, mix: &'static Mix, rate: u32, seconds: u64) -> Load {
        if self.is_quick {
            return Load {
                mix,
                rate: rate.min(20),
                seconds: 2,
            };
        }
        Load { mix, rate, seconds }
    }
}

fn costs(sample: &Sample) -> Vec<Figure> {
    vec![
        millis("commit to client, p50", sample.latency.p50()),
        millis(P99, sample.latency.p99()),
        Figure::new("server CPU per commit", "ms", sample.server_cpu),
        Figure::new("Postgres CPU per commit", "ms", sample.postgres_cpu),
        Figure::new(TOTAL_CPU, "ms", sample.server_cpu + sample.postgres_cpu),
    ]
}

fn reads(sample: &Sample) -> [Figure; 2] {
    let per = |name, count| Figure::new(name, "reads", f64::from(sample.reads) / count as f64);
    [
        per("reads per commit", sample.totals.commits),
        per("reads per changed result", sample.totals.changed_results).aim(1.5),
    ]
}

/// Pages that the processes share count once.
fn proportional_memory(pids: &[u32]) -> anyhow::Result<Figure> {
    let sizes = pids
        .iter()
        .map(|pid| memory_mib(*pid, "smaps_rollup", "Pss:"));
    Ok(Figure::new(
        "server memory",
        "MiB",
        sizes.sum::<anyhow::Result<_>>()?,
    ))
}

fn resident_memory(server: &ServerProcess) -> anyhow::Result<[Figure; 2]> {
    let pid = server.pid().context("no server")?;
    Ok([
        Figure::new("server memory", "MiB", memory_mib(pid, "status", "VmRSS:")?),
        Figure::new(
            "peak server memory",
            "MiB",
            memory_mib(pid, "status", "VmHWM:")?,
        ),
    ])
}

fn millis(name: &str, duration: Duration) -> Figure {
    Figure::new(name, "ms", duration.as_secs_f64() * 1e3)
}

fn prefixed(prefix: &str, mut figure: Figure) -> Figure {
    figure.name = format!("{prefix}, {}", figure.name);
    figure
}
