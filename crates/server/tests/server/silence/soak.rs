//! The soak: rounds of writing and watching under one fault after another, for as long as is asked.
//!
//! `cargo xtask soak --minutes 60` is the long form; without `TIDINGS_SOAK_MINUTES` a few rounds
//! run as a test. Each round has a checker of its own, which must be green before the next begins.
//! The first half of the time passes without a restart, so that what the process holds at its end
//! shows whether something grows.

use std::fmt;
use std::time::{Duration, Instant};

use testkit::link::Link;
use testkit::silence::{Checker, Report};
use testkit::usage::Usage;

use super::world::{Follower, World, Writer, client_of, stop};

/// Rounds of the short form: each fault once.
const ROUNDS_MIN: usize = 6;

/// Rounds that the report shows.
const ROWS_MAX: usize = 60;

/// Acknowledged writes before and after a round's fault.
const WRITES: u64 = 40;

/// What a process may grow by between its first round and its last: allocators keep some slack.
const GROWTH_BYTES_MAX: u64 = 32 << 20;

/// Descriptors that come and go with connections being closed at the moment of a look.
const DESCRIPTORS_SLACK: usize = 16;

#[derive(Clone, Copy, Debug)]
enum Fault {
    CutNetwork,
    Drain,
    Kill,
    LostPackets,
    Reload,
    Revoked,
}

/// Faults that leave the process as it is.
const GENTLE: [Fault; 4] = [
    Fault::CutNetwork,
    Fault::Reload,
    Fault::Revoked,
    Fault::LostPackets,
];
const ROUGH: [Fault; 3] = [Fault::Kill, Fault::Drain, Fault::CutNetwork];

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_lost_untold_and_nothing_grows_over_a_soak() {
    let minutes = std::env::var("TIDINGS_SOAK_MINUTES")
        .ok()
        .and_then(|text| text.parse().ok());
    let time = Duration::from_secs(60 * minutes.unwrap_or(0));
    let mut soak = Soak::start().await;
    let begun = Instant::now();
    let mut first: Option<Usage> = None;
    for round in 0.. {
        let is_over = round >= ROUNDS_MIN && begun.elapsed() >= time;
        if is_over {
            break;
        }
        let is_gentle = round < ROUNDS_MIN / 2 || begun.elapsed() < time / 2;
        let faults: &[Fault] = if is_gentle { &GENTLE } else { &ROUGH };
        let fault = faults[round % faults.len()];
        let report = soak.round(round, fault).await;
        let usage = soak.world.server.usage();
        soak.tally.add(Row {
            fault,
            writes: report.commits,
            told: report.deliveries,
            gaps: report.gaps.values().sum(),
            usage,
        });
        // Until the second round buffers and pools fill up.
        if is_gentle && round == 1 {
            first = Some(usage);
        }
        if let Some(first) = first.filter(|_| is_gentle) {
            assert_flat(first, usage);
        }
    }
    soak.tally.time = begun.elapsed();
    println!("{}", soak.tally);
    if let Ok(file) = std::env::var("TIDINGS_SOAK_REPORT") {
        std::fs::write(file, soak.tally.to_string()).unwrap();
    }
}

fn assert_flat(first: Usage, last: Usage) {
    assert!(
        last.resident_bytes <= first.resident_bytes + GROWTH_BYTES_MAX
            && last.descriptors <= first.descriptors + DESCRIPTORS_SLACK,
        "the process grew from {first:?} to {last:?}"
    );
}

struct Soak {
    world: World,
    editor: String,
    tally: Tally,
}

impl Soak {
    async fn start() -> Self {
        let world = World::closed("");
        let editor = world
            .token(&[
                "add",
                "--publish",
                "/**",
                "--read",
                "/**",
                "--label",
                "editor",
            ])
            .await;
        Self {
            world,
            editor,
            tally: Tally::default(),
        }
    }

    async fn round(&mut self, round: usize, fault: Fault) -> Report {
        self.world.checker = Checker::new();
        let client = self.world.client_with(&self.editor);
        let link = Link::to(self.world.server.mark(), round as u64)
            .await
            .unwrap();
        let behind = client_of("127.0.0.1", link.address().port(), Some(&self.editor));
        let mut followers = vec![self.world.follow("behind a link", "/", &behind).await];
        for (label, scope) in [
            ("all", "/"),
            ("one place", "/a/"),
            ("one document", "/a/0.md"),
        ] {
            followers.push(self.world.follow(label, scope, &client).await);
        }
        let writers: Vec<Writer> = (0..4)
            .map(|n| {
                self.world
                    .writer(&format!("/{}/{n}.md", ["a", "b"][n % 2]), client.clone())
            })
            .collect();
        self.world.writes(WRITES).await;
        self.strike(fault, &link).await;
        self.world.writes(WRITES).await;
        stop(writers).await;
        self.world
            .settle_with(&client, &followers.iter().collect::<Vec<_>>(), "/a/0.md")
            .await;
        let report = self.world.checker.verify().unwrap();
        assert!(report.owed > 0, "the round tested something");
        followers.into_iter().for_each(Follower::leave);
        client.close().await;
        behind.close().await;
        report
    }

    async fn strike(&mut self, fault: Fault, link: &Link) {
        match fault {
            Fault::CutNetwork => {
                link.set_cut(true);
                self.world.writes(WRITES).await;
                link.set_cut(false);
            }
            Fault::Drain => {
                assert!(self.world.server.stop().success());
                self.world.server.restart();
            }
            Fault::Kill => {
                self.world.server.kill();
                self.world.server.restart();
            }
            Fault::LostPackets => link.set_lost_percent(10),
            Fault::Reload => self.world.server.signal("HUP"),
            Fault::Revoked => {
                let token = self
                    .world
                    .token(&["add", "--read", "/a/**", "--label", "guest"])
                    .await;
                let guest = self.world.client_with(&token);
                let follower = self.world.follow("guest", "/a/", &guest).await;
                self.world.writes(WRITES).await;
                follower.watcher.excuse();
                self.world.token(&["revoke", "guest"]).await;
                follower.end().await;
                guest.close().await;
            }
        }
    }
}

/// A round that ended green.
struct Row {
    fault: Fault,
    writes: usize,
    told: usize,
    gaps: usize,
    usage: Usage,
}

/// What is reported of all rounds.
#[derive(Default)]
struct Tally {
    rows: Vec<Row>,
    time: Duration,
}

impl Tally {
    fn add(&mut self, row: Row) {
        self.rows.push(row);
    }

    fn sum(&self, of: fn(&Row) -> usize) -> usize {
        self.rows.iter().map(of).sum()
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Odd, so that the rows that are shown have different faults.
        let step = self.rows.len().div_ceil(ROWS_MAX) | 1;
        writeln!(
            f,
            "# Soak\n\n\
             {} minutes of writing and watching: {} rounds of four writers and four watchers or \
             more, one fault in each. {} writes were told {} times, and {} gaps were told.\n\n\
             After every round the silence checker found nothing that was lost untold. The first \
             half passed without a restart, and what the process held stayed flat. Of every {step} \
             rounds one is shown.\n\n\
             | round | fault | writes | told | gaps | resident MiB | descriptors |\n\
             |---|---|---|---|---|---|---|",
            self.time.as_secs() / 60,
            self.rows.len(),
            self.sum(|row| row.writes),
            self.sum(|row| row.told),
            self.sum(|row| row.gaps),
        )?;
        for (round, row) in self.rows.iter().enumerate().step_by(step) {
            let Row {
                fault,
                writes,
                told,
                gaps,
                usage,
            } = row;
            let mib = usage.resident_bytes >> 20;
            let descriptors = usage.descriptors;
            writeln!(
                f,
                "| {round} | {fault:?} | {writes} | {told} | {gaps} | {mib} | {descriptors} |"
            )?;
        }
        Ok(())
    }
}
