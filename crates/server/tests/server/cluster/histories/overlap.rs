//! Faults that overlap, on a schedule that depends only on the seed.
//!
//! ```text
//! 1.2 s   node 0 is paused              ─┐
//! 2.9 s   NATS server 2 is killed        │ ─┐
//! 4.0 s   node 1 loses Postgres          │  │ ─┐
//! 6.1 s   node 0 continues              ─┘  │  │
//! ```
//!
//! A process has one fault at a time. Only one NATS server is ever damaged, because NATS does not
//! repair it, and Tidings promises nothing once the same message is lost on several.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;
use testkit::cluster::{Deployment, NODES};
use testkit::process::wait_for;
use testkit::tcp::Link;
use tokio::runtime::Runtime;

use super::{Random, Run, is_left_out};

/// With more, hardly a write would succeed.
const OVERLAP_MAX: usize = 3;

#[derive(Clone, Copy, Debug)]
enum Fault {
    KillNode,
    /// The node is killed, and starts without its data directory.
    EmptyDisk,
    PauseNode,
    CutNats,
    CutBucket,
    CutDatabase,
    /// NATS, the bucket and Postgres receive the node's requests, but it gets no response.
    LoseResponses,
    KillNats,
    PauseNats,
    /// The server is stopped, and a bit is flipped in the messages of each of its streams.
    DamageNats,
    /// The server that can be damaged becomes the leader of every stream.
    MoveLeaders,
}

impl Fault {
    const ALL: [Self; 11] = [
        Self::KillNode,
        Self::EmptyDisk,
        Self::PauseNode,
        Self::CutNats,
        Self::CutBucket,
        Self::CutDatabase,
        Self::LoseResponses,
        Self::KillNats,
        Self::PauseNats,
        Self::DamageNats,
        Self::MoveLeaders,
    ];

    fn is_of_nats(self) -> bool {
        matches!(
            self,
            Self::KillNats | Self::PauseNats | Self::DamageNats | Self::MoveLeaders
        )
    }
}

/// A fault of the node or NATS server `index`.
#[derive(Clone, Copy, Debug)]
struct Outage {
    fault: Fault,
    index: usize,
    start: Duration,
    end: Duration,
}

impl Outage {
    fn begin(self, cluster: &mut Deployment, random: &mut Random) {
        let index = self.index;
        let links = &cluster.links[index];
        match self.fault {
            Fault::KillNode => cluster.nodes[index].kill(),
            Fault::EmptyDisk => {
                cluster.nodes[index].kill();
                // A node that has only just started has no directory yet.
                let _absent = fs::remove_dir_all(cluster.nodes[index].data());
            }
            Fault::PauseNode => cluster.nodes[index].signal("STOP"),
            Fault::CutNats => links.nats.iter().for_each(Link::cut),
            Fault::CutBucket => links.bucket.cut(),
            Fault::CutDatabase => links.database.cut(),
            Fault::LoseResponses => links.all().for_each(Link::drop_responses),
            Fault::KillNats => cluster.nats.kill(index),
            Fault::PauseNats => cluster.nats.signal(index, "STOP"),
            Fault::DamageNats => {
                // After a kill, it would repair its recent messages from Raft's log.
                cluster.nats.stop(index);
                damage_streams(cluster, index, random);
            }
            Fault::MoveLeaders => move_leaders(cluster, index),
        }
    }

    fn end(self, cluster: &mut Deployment) {
        let index = self.index;
        let links = &cluster.links[index];
        match self.fault {
            Fault::KillNode | Fault::EmptyDisk => cluster.nodes[index].spawn(),
            Fault::PauseNode => cluster.nodes[index].signal("CONT"),
            Fault::CutNats => links.nats.iter().for_each(Link::restore),
            Fault::CutBucket => links.bucket.restore(),
            Fault::CutDatabase => links.database.restore(),
            Fault::LoseResponses => links.all().for_each(Link::restore),
            Fault::KillNats | Fault::DamageNats => cluster.nats.spawn(index),
            Fault::PauseNats => cluster.nats.signal(index, "CONT"),
            // The server may have been catching up at first.
            Fault::MoveLeaders => move_leaders(cluster, index),
        }
    }
}

/// Injects faults for `duration`, and then waits until every node is ready.
pub(super) fn inject(run: &mut Run, duration: Duration, mut random: Random) {
    let outages = schedule(duration, &mut random);
    let edges = |outage: &Outage| [(outage.start, true, *outage), (outage.end, false, *outage)];
    let mut steps = Vec::from_iter(outages.iter().flat_map(edges));
    steps.sort_by_key(|&(time, is_start, _)| (time, is_start));
    let began = Instant::now();
    for (time, is_start, outage) in steps {
        thread::sleep(time.saturating_sub(began.elapsed()));
        restart_exited_nodes(run);
        let verb = if is_start { "begin" } else { "end" };
        run.note(&format!("{verb} {:?} {}", outage.fault, outage.index));
        if is_start {
            outage.begin(&mut run.cluster, &mut random);
        } else {
            outage.end(&mut run.cluster);
        }
    }
    for index in 0..NODES {
        wait_for(
            &format!("node {index} to be ready after the faults"),
            || {
                restart_exited_nodes(run);
                matches!(run.cluster.nodes[index].admin_get("/readyz"), Ok((200, _)))
            },
        );
    }
}

/// Takes the faults in a shuffled order, so that each happens before any is repeated.
fn schedule(duration: Duration, random: &mut Random) -> Vec<Outage> {
    let damaged = random.below(NODES);
    let mut outages: Vec<Outage> = Vec::new();
    let mut faults = Vec::new();
    let mut start = Duration::ZERO;
    while start < duration {
        if faults.is_empty() {
            faults.extend(Fault::ALL);
        }
        let choice = random.below(faults.len());
        let fault = faults[choice];
        let index = match fault {
            Fault::DamageNats | Fault::MoveLeaders => damaged,
            _ => random.below(NODES),
        };
        // Some outages are shorter than a lease or an election, and some longer.
        let length = Duration::from_millis(300 + random.below(8000) as u64);
        let current = Vec::from_iter(outages.iter().filter(|other| other.end > start));
        let is_taken = current
            .iter()
            .any(|other| other.index == index && other.fault.is_of_nats() == fault.is_of_nats());
        if !is_taken && current.len() < OVERLAP_MAX {
            faults.swap_remove(choice);
            outages.push(Outage {
                fault,
                index,
                start,
                end: duration.min(start + length),
            });
        }
        start += Duration::from_millis(random.below(5000) as u64);
    }
    // At last, a node has to read everything while the damaged server leads.
    for (fault, index) in [
        (Fault::MoveLeaders, damaged),
        (Fault::EmptyDisk, random.below(NODES)),
    ] {
        outages.push(Outage {
            fault,
            index,
            start: duration,
            end: duration + Duration::from_secs(2),
        });
    }
    outages.retain(|outage| !is_left_out(&format!("{:?}", outage.fault)));
    outages
}

/// A node that cannot reach a service at its start exits, and relies on its supervisor.
fn restart_exited_nodes(run: &mut Run) {
    for index in 0..NODES {
        if let Some(status) = run.cluster.nodes[index].exit_status() {
            let log = run.cluster.nodes[index].log();
            let error = log.lines().rfind(|line| line.starts_with("tidings:"));
            let note = format!("node {index} has exited: {}", error.unwrap_or_default());
            eprintln!("{}: {note}", thread::current().name().unwrap());
            run.note(&note);
            assert!(status.code().is_some(), "node {index} ended with {status}");
            // Two NATS servers still have every message.
            let is_loss = note.contains("are missing") || note.contains("is invalid");
            assert!(!is_loss, "{note}");
            run.cluster.nodes[index].spawn();
        }
    }
}

/// Leaves Raft's own logs alone: NATS itself can lose acknowledged messages if they are damaged.
fn damage_streams(cluster: &Deployment, index: usize, random: &mut Random) {
    let mut damaged = 0;
    for stream in stream_directories(cluster, index) {
        let mut blocks = sorted_files(&stream.join("msgs"));
        blocks.retain(|path| path.extension().is_some_and(|extension| extension == "blk"));
        blocks.retain(|path| path.metadata().unwrap().len() > 0);
        if blocks.is_empty() {
            continue;
        }
        let path = &blocks[random.below(blocks.len())];
        let block = File::options().read(true).write(true).open(path).unwrap();
        let offset = random.below(block.metadata().unwrap().len() as usize) as u64;
        let mut byte = [0];
        block.read_exact_at(&mut byte, offset).unwrap();
        byte[0] ^= 1 << random.below(8);
        block.write_all_at(&byte, offset).unwrap();
        damaged += 1;
    }
    assert!(damaged > 0, "NATS server {index} has no messages");
}

/// Does not wait for the elections, which other faults can prevent.
fn move_leaders(cluster: &Deployment, index: usize) {
    let request = async {
        let address = cluster.nats.addresses()[index];
        let nats = async_nats::connect(address.to_string()).await.ok()?;
        for directory in stream_directories(cluster, index) {
            let stream = directory.file_name()?.display();
            let subject = format!("$JS.API.STREAM.LEADER.STEPDOWN.{stream}");
            let body = json!({ "placement": { "preferred": format!("n{index}") } }).to_string();
            let sent = nats.publish_with_reply(subject, nats.new_inbox(), body.into());
            sent.await.ok()?;
        }
        nats.flush().await.ok()
    };
    let attempt = async { tokio::time::timeout(Duration::from_secs(1), request).await };
    let _may_fail = Runtime::new().unwrap().block_on(attempt);
}

fn stream_directories(cluster: &Deployment, index: usize) -> Vec<PathBuf> {
    sorted_files(&cluster.nats.data(index).join("jetstream/$G/streams"))
}

fn sorted_files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut paths = Vec::from_iter(entries.map(|entry| entry.path()));
    paths.sort();
    paths
}
