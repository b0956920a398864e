//! TLS WebSocket clients that connect all at once: after a server kill, and in an unpaced burst.
//! The floor of each figure is the same load on a bare server.

mod burst;
mod server;

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use tokio::task::block_in_place;

use self::burst::Burst;
use self::server::Server;
use crate::clock;
use crate::herd::Flock;
use crate::report::{Figure, Section};
use crate::spread::Spread;

/// The target for the time until clients are subscribed, as a multiple of the bare server's.
const TIME_RATIO_MAX: f64 = 1.5;

/// The CPU time that each side used until all clients were subscribed.
#[derive(Clone, Copy, Default)]
struct Cpu {
    server: Duration,
    clients: Duration,
}

struct Restart {
    /// The time from the kill until each client was subscribed again.
    times: Spread,
    attempts: u64,
    gaps: u64,
    cpu: Cpu,
}

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let (clients, connections) = if is_quick {
        (300, 600)
    } else {
        (15_000, 8_000)
    };
    // The third byte of the clients' addresses differs between servers and runs, because `bind` is
    // very slow on an address that has thousands of ports in `TIME_WAIT`.
    let network = 4 + 2 * (std::process::id() % 125) as u8;
    let restarts = [
        block_in_place(|| restart(vec![Server::tidings(binary)?], clients, network))?,
        block_in_place(|| restart(vec![Server::bare()?], clients, network + 1))?,
    ];
    let from = |network| Ipv4Addr::new(127, 1, network, 1);
    let bursts = [
        burst::measure(Server::tidings(binary)?, connections, from(network)).await?,
        burst::measure(Server::bare()?, connections, from(network + 1)).await?,
    ];
    let mut figures = restart_figures(clients, &restarts);
    figures.extend(burst_figures(connections, &bursts));
    Ok(Section {
        title: "TLS clients after a server kill, and in a burst, with a bare server as the floor",
        file: "tls-restart",
        figures,
    })
}

/// More clients than one process has file descriptors, on servers that are all killed at once.
pub(crate) fn three_nodes(binary: &Path, clients: usize) -> anyhow::Result<Section> {
    const NODES: u8 = 3;
    let clients_each = clients.div_ceil(NODES.into());
    let run = |start: &dyn Fn() -> anyhow::Result<Server>, network| {
        let servers = (0..NODES).map(|_| start()).collect::<Result<_, _>>()?;
        block_in_place(|| restart(servers, clients_each, network))
    };
    let restarts = [
        run(&|| Server::tidings(binary), 1)?,
        run(&Server::bare, 1 + NODES)?,
    ];
    Ok(Section {
        title: "TLS clients after a kill of three servers, with bare servers as the floor",
        file: "herd",
        figures: restart_figures(clients, &restarts),
    })
}

/// Each server has a process of `clients`. Fails if one misses a write without a gap.
fn restart(servers: Vec<Server>, clients: usize, first_network: u8) -> anyhow::Result<Restart> {
    let mut flocks = Vec::new();
    for (server, network) in servers.iter().zip(first_network..) {
        let mut arguments = Flock::arguments(server.address, clients, network);
        arguments.push(server.certificate.display().to_string());
        arguments.extend(server.is_bare().then(|| "--no-writes".to_owned()));
        flocks.push(Flock::spawn(&arguments)?);
    }
    flocks
        .iter_mut()
        .try_for_each(Flock::wait_until_subscribed)?;
    let clients_before: Duration = flocks.iter().map(Flock::cpu).sum::<Result<_, _>>()?;
    let killed = clock::now();
    flocks
        .iter_mut()
        .try_for_each(|flock| flock.announce_kill(killed))?;
    servers.iter().try_for_each(Server::kill)?;
    let servers: Vec<_> = servers
        .into_iter()
        .map(Server::restart)
        .collect::<Result<_, _>>()?;
    let mut outcome = Restart {
        times: Spread::new(),
        attempts: 0,
        gaps: 0,
        cpu: Cpu::default(),
    };
    for (server, flock) in servers.iter().zip(&mut flocks) {
        outcome.times.merge(&flock.wait_until_resubscribed()?);
        outcome.cpu.server += server.cpu()?;
        outcome.cpu.clients += flock.cpu()?;
    }
    outcome.cpu.clients -= clients_before;
    for flock in &mut flocks {
        let (attempts, gaps) = flock.verify()?;
        outcome.attempts += attempts;
        outcome.gaps += gaps;
    }
    servers.iter().for_each(Server::assert_no_warnings);
    Ok(outcome)
}

/// The outcomes of one load on Tidings and on the bare server.
struct Comparison<'a, T> {
    load: String,
    outcomes: &'a [T; 2],
}

impl<T> Comparison<'_, T> {
    fn figure(&self, name: &str, unit: &'static str, value: impl Fn(&T) -> f64) -> Figure {
        let [ours, bare] = self.outcomes.each_ref().map(value);
        Figure::new(format!("{}, {name}", self.load), unit, ours).floor(bare)
    }

    fn seconds(&self, name: &str, time: impl Fn(&T) -> Duration) -> Figure {
        self.figure(name, "s", |outcome| time(outcome).as_secs_f64())
    }

    fn seconds_with_aim(&self, name: &str, time: impl Fn(&T) -> Duration) -> Figure {
        let bare = time(&self.outcomes[1]).as_secs_f64();
        self.seconds(name, time).aim(TIME_RATIO_MAX * bare)
    }

    fn cpu(&self, connections: usize, cpu: impl Fn(&T) -> Cpu) -> [Figure; 2] {
        let micros = |total: Duration| total.as_secs_f64() * 1e6 / connections as f64;
        [
            self.figure("server CPU per connection", "µs", |outcome| {
                micros(cpu(outcome).server)
            }),
            self.figure("load generator CPU per connection", "µs", |outcome| {
                micros(cpu(outcome).clients)
            }),
        ]
    }
}

fn restart_figures(clients: usize, outcomes: &[Restart; 2]) -> Vec<Figure> {
    let load = format!("{clients} TLS clients");
    let both = Comparison { load, outcomes };
    let mut figures = vec![
        both.seconds("kill to resubscribed, p50", |run| run.times.p50()),
        both.seconds_with_aim("kill to resubscribed, p99", |run| run.times.p99()),
        both.seconds("kill to resubscribed, last client", |run| run.times.max()),
        both.figure("connection attempts per client", "attempts", |run| {
            run.attempts as f64 / clients as f64
        }),
        both.figure("gaps", "gaps", |run| run.gaps as f64),
    ];
    figures.extend(both.cpu(clients, |run| run.cpu));
    figures
}

fn burst_figures(connections: usize, outcomes: &[Burst; 2]) -> Vec<Figure> {
    let load = format!("burst of {connections} TLS connections");
    let both = Comparison { load, outcomes };
    let failed = both.figure("failed", "connections", |run| run.failed as f64);
    let mut figures = vec![
        failed.aim(0.0),
        both.seconds_with_aim("time to subscribed, p99", |run| run.times.p99()),
        both.figure("p99 latency of established subscribers", "ms", |run| {
            run.established_p99.as_secs_f64() * 1e3
        }),
    ];
    figures.extend(both.cpu(connections, |run| run.cpu));
    figures
}
