//! The faults that happen one at a time. Each returns once the whole cluster works again.

use std::fs;

use bus::Bus;
use serde_json::{Value, json};
use testkit::cluster::{Deployment, NODES};
use testkit::process::{ServerProcess, wait_for};
use tokio::runtime::Runtime;

use super::Random;
use super::clients::Clients;

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// A node is killed, and starts without its data directory.
    EmptyDisk,
    /// The reader of the replication slot is killed with SIGKILL.
    KilledLeader,
    /// The NATS server that leads the most streams is killed.
    NatsLeaderChange,
    /// The reader of the replication slot loses NATS and the bucket, until its subscribers know.
    Partition,
    /// Each node in turn is stopped with SIGSTOP, so that every leader continues after its
    /// successor has taken over.
    PausedLeaders,
    RollingRestart,
}

impl Fault {
    pub(super) const ALL: [Self; 6] = [
        Self::EmptyDisk,
        Self::KilledLeader,
        Self::NatsLeaderChange,
        Self::Partition,
        Self::PausedLeaders,
        Self::RollingRestart,
    ];

    pub(super) fn inject(
        self,
        cluster: &mut Deployment,
        clients: &mut Clients,
        random: &mut Random,
    ) {
        match self {
            Self::EmptyDisk => {
                let index = random.below(NODES);
                cluster.nodes[index].kill();
                fs::remove_dir_all(cluster.nodes[index].data()).unwrap();
                clients.wait_for_progress(Some(index));
                cluster.nodes[index].restart();
            }
            Self::KilledLeader => {
                let index = leader(cluster);
                cluster.nodes[index].kill();
                clients.wait_for_progress(Some(index));
                cluster.nodes[index].restart();
            }
            Self::NatsLeaderChange => {
                let index = nats_leader(cluster);
                cluster.nats.kill(index);
                clients.wait_for_progress(None);
                cluster.nats.restart(index);
            }
            Self::Partition => {
                let index = leader(cluster);
                cluster.partition(index);
                clients.wait_for_progress(Some(index));
                clients.wait_for_notice(index);
                let (status, body) = cluster.nodes[index].admin_get("/readyz").unwrap();
                assert_eq!(status, 503, "{body}");
                cluster.heal(index);
            }
            Self::PausedLeaders => {
                for (index, node) in cluster.nodes.iter().enumerate() {
                    node.signal("STOP");
                    clients.wait_for_progress(Some(index));
                    node.signal("CONT");
                }
            }
            Self::RollingRestart => {
                for node in &mut cluster.nodes {
                    assert!(node.stop().success());
                    node.restart();
                }
            }
        }
        cluster
            .nodes
            .iter_mut()
            .for_each(ServerProcess::wait_until_ready);
        clients.wait_for_progress(None);
    }
}

/// The node that reads the replication slot.
fn leader(cluster: &Deployment) -> usize {
    find(cluster, "the reader of the slot", async |bus| {
        // A node logs its ID when it connects.
        let id = format!("node=\"{}\" replicas", bus.leader("rows").await.ok()??);
        cluster.nodes.iter().position(|it| it.log().contains(&id))
    })
}

fn nats_leader(cluster: &Deployment) -> usize {
    find(cluster, "the leaders of the streams", async |bus| {
        let list: Value = bus
            .jetstream()
            .request("STREAM.LIST", &json!({}))
            .await
            .ok()?;
        let streams = list["streams"].as_array()?;
        (0..NODES).max_by_key(|index| {
            let leaders = streams.iter().map(|it| &it["cluster"]["leader"]);
            leaders.filter(|it| **it == format!("n{index}")).count()
        })
    })
}

/// Asks NATS until `query` has a result.
fn find(
    cluster: &Deployment,
    what: &str,
    mut query: impl AsyncFnMut(&Bus) -> Option<usize>,
) -> usize {
    let config = bus::Config {
        url: cluster.nats.url(),
        name: "tidings".to_owned(),
        ..bus::Config::default()
    };
    let runtime = Runtime::new().unwrap();
    let bus = runtime.block_on(Bus::connect(&config)).unwrap();
    let mut index = None;
    wait_for(what, || {
        index = runtime.block_on(query(&bus));
        index.is_some()
    });
    index.unwrap()
}
