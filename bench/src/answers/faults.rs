//! Answers whose readers reload while a single server, or a node of a cluster, is killed.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use testkit::process::{ServerProcess, free_tcp_port};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::interval;

use super::client::{Answer, Node, Plan, Producer, Reloads, Service};
use super::model::Script;
use super::reader::End;
use super::{Tidings, proxy_environment, proxy_settings};
use crate::cluster::{Deployment, NODES};
use crate::report::Figure;

const PRODUCERS: [(&str, Producer); 2] = [
    ("Tidings-Resumable", Producer::Header),
    ("API", Producer::Api { batch_len: 1 }),
];

/// The answers of a wave start during this time, and then a server is killed.
const WAVE: Duration = Duration::from_secs(2);

pub(super) async fn measure(
    binary: &Path,
    backend: SocketAddr,
    is_quick: bool,
) -> anyhow::Result<Vec<Figure>> {
    let (waves, wave_len) = if is_quick { (2, 30) } else { (5, 100) };
    let tidings = Tidings::start(binary, backend, "")?;
    let single = run(vec![tidings.server], &tidings.service, waves, wave_len).await?;

    let proxies: [_; NODES] = std::array::from_fn(|_| free_tcp_port());
    let environment = |index| proxy_environment(proxies[index]);
    let deployment = Deployment::start_with(binary, &proxy_settings(backend), environment)?;
    let nodes = proxies.into_iter().zip(deployment.addresses());
    let nodes = nodes.map(|(proxy, api)| Node { proxy, api });
    let service = Service::new(nodes.collect(), None);
    let cluster = run(deployment.nodes, &service, waves, wave_len).await?;

    let mut figures = Vec::new();
    for (setup, answers) in [("single server", &single), ("cluster", &cluster)] {
        for (name, producer) in PRODUCERS {
            let name = format!("{setup}, {name}");
            let has_producer = |answer: &&Answer| answer.plan.producer == producer;
            let answers = Vec::from_iter(answers.iter().filter(has_producer));
            ensure!(
                answers.iter().any(|answer| answer.aborts > 0),
                "{name}: no fault hit an open answer"
            );
            ensure!(
                answers
                    .iter()
                    .any(|answer| is_complete(answer) && answer.reloads > 1),
                "{name}: no answer was completed after both kinds of reload"
            );
            figures.extend(count(&name, &answers));
        }
    }
    figures.extend(count(
        "faults",
        &Vec::from_iter(single.iter().chain(&cluster)),
    ));
    Ok(figures)
}

/// Kills the next of `servers` after each wave, and restarts it. In a cluster, the last stays down.
async fn run(
    mut servers: Vec<ServerProcess>,
    service: &Service,
    waves: u32,
    wave_len: u32,
) -> anyhow::Result<Vec<Answer>> {
    let mut running = JoinSet::new();
    for wave in 1..=waves {
        let mut ticks = interval(WAVE / wave_len);
        for index in 0..wave_len {
            ticks.tick().await;
            // The multipliers scatter lengths and reloads over the wave.
            let plan = Plan {
                script: Script::at_50_per_second(30 + index * 37 % 121),
                producer: PRODUCERS[index as usize % PRODUCERS.len()].1,
                reloads: Reloads::Every(5 + index * 7 % 31),
                keep_ms: None,
            };
            running.spawn(Answer::run(service.clone(), plan));
        }
        let mut server = servers.remove(0);
        server.kill();
        if wave < waves || servers.is_empty() {
            let restart = move || {
                server.restart();
                server
            };
            servers.push(spawn_blocking(restart).await?);
        }
    }
    let mut replays = JoinSet::new();
    for answer in running.join_all().await {
        let mut answer = answer?;
        replays.spawn(async move {
            let end = answer.replay().await?;
            ensure!(end == answer.end, "the replay ended as {end:?}: {answer:?}");
            Ok(answer)
        });
    }
    replays.join_all().await.into_iter().collect()
}

fn is_complete(answer: &Answer) -> bool {
    answer.end == End::Clean && !answer.reader.is_cut_cleanly
}

fn count(name: &str, answers: &[&Answer]) -> [Figure; 7] {
    let sum = |what, of: fn(&Answer) -> u32| {
        let sum: u32 = answers.iter().copied().map(of).sum();
        Figure::new(format!("{name}, {what}"), "", sum.into())
    };
    [
        sum("answers", |_| 1),
        sum("reloads", |answer| answer.reloads),
        sum("interrupted", |answer| (answer.aborts > 0).into()),
        sum("completed", |answer| is_complete(answer).into()),
        sum("failed visibly", |answer| {
            (answer.end == End::Failed).into()
        }),
        sum("tokens lost or repeated", |answer| {
            answer.reader.lost_or_repeated
        })
        .aim(0.0),
        sum("cut answers that ended cleanly", |answer| {
            answer.reader.is_cut_cleanly.into()
        })
        .aim(0.0),
    ]
}
