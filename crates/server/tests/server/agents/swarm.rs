//! Eight agents split 500 tasks while some of them are killed.
//!
//! Six agents use the Rust client and two the binary, half of each over HTTP. Four have short
//! leases, and are killed and restarted: first while they hold a claim, then at arbitrary points.
//! The claims that the agents won are then compared with the history that the server stored.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::mailbox::{DEFAULT_LEASE, Mailbox, MailboxError, Rejection};
use client::{Client, Document, ListQuery, Which};
use futures_util::future::join_all;
use serde_json::Value;
use wire::{DocPath, Metadata};

use super::{Server, bounded, http_client, path};

const TASKS: usize = 500;
/// Each task of an agent that uses the binary costs three processes.
const BINARY_TASKS: usize = 8;
const SHORT_LEASE: Duration = Duration::from_secs(1);

/// How long each life of an agent lasts after the first.
const LIVES_MS: [u64; 4] = [23, 61, 137, 283];

struct Swarm {
    server: Server,
    /// The worker that won each attempt at each message.
    claims: RefCell<BTreeMap<(DocPath, u64), String>>,
    /// The messages for which `close` succeeded.
    closed: RefCell<BTreeSet<DocPath>>,
}

#[derive(Clone, Copy, PartialEq)]
enum Life {
    Abandons,
    Mortal,
    Survives,
}

impl Swarm {
    async fn agent(&self, number: usize) {
        let worker = |life| format!("agent-{number}.{life}");
        if !matches!(number, 0 | 1 | 2 | 6) {
            return self.work(number, &worker(0), Life::Survives).await;
        }
        self.work(number, &worker(0), Life::Abandons).await;
        for (life, ms) in (1..).zip(LIVES_MS) {
            // Dropping the future resets its request, or sends SIGKILL to its process.
            let (worker, lifetime) = (worker(life), Duration::from_millis(ms));
            let _ = tokio::time::timeout(lifetime, self.work(number, &worker, Life::Mortal)).await;
        }
        self.work(number, &worker(9), Life::Survives).await;
    }

    /// Works until it is cancelled, abandons its first claim, or has done its share.
    async fn work(&self, number: usize, worker: &str, life: Life) {
        let lease = match life {
            Life::Survives => DEFAULT_LEASE,
            _ => SHORT_LEASE,
        };
        let client = match number % 2 {
            0 => self.server.client.clone(),
            _ => http_client(self.server.process.http()),
        };
        let mut mailbox = Mailbox::new(&client, "bot").unwrap();
        let url = &self.server.urls()[number % 2];
        let run = async |line: String| {
            let line = format!("mailbox {line} --as {worker}");
            self.server.run(url, &line, worker).await
        };
        for _ in 0..if number < 6 { TASKS } else { BINARY_TASKS } {
            let (path, is_closed) = if number < 6 {
                let claim = mailbox.wait(worker, lease, None).await.unwrap().unwrap();
                self.record(&claim.path, claim.attempt.into(), worker);
                if life == Life::Abandons {
                    return;
                }
                let message = claim.message(&client);
                let is_closed = holds_lease(message.reply(worker.as_bytes()).await)
                    && holds_lease(message.close().await);
                (claim.path, is_closed)
            } else {
                let line = format!("claim bot --wait --json --lease {}", lease.as_secs());
                let claim: Value = run(line).await.ok().parse().unwrap();
                let path = path(claim["name"].as_str().unwrap());
                self.record(&path, claim["attempt"].as_u64().unwrap(), worker);
                if life == Life::Abandons {
                    return;
                }
                let is_closed = run(format!("reply {path}")).await.code == 0
                    && run(format!("close {path}")).await.code == 0;
                (path, is_closed)
            };
            assert!(is_closed || life == Life::Mortal, "{worker} lost {path}");
            assert!(
                !is_closed || self.closed.borrow_mut().insert(path),
                "closed twice"
            );
        }
    }

    fn record(&self, path: &DocPath, attempt: u64, worker: &str) {
        let mut claims = self.claims.borrow_mut();
        let other = claims.insert((path.clone(), attempt), worker.to_owned());
        assert_eq!(other, None, "{worker} also won attempt {attempt} at {path}");
    }

    async fn until_inbox_is_empty(&self) {
        let (client, inbox) = (&self.server.client, path("/agents/bot/inbox"));
        let query = ListQuery {
            page_size: Some(1),
            ..ListQuery::default()
        };
        while client
            .list(&inbox, &query)
            .await
            .is_ok_and(|page| !page.entries.is_empty())
        {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Checks one message's history, and returns its number of attempts.
    async fn check(&self, client: &Client, path: &DocPath) -> u64 {
        let fetch = async |version| client.fetch(path, Which::Version(version)).await.unwrap();
        // An undisturbed message is sent, claimed, answered and closed.
        let mut last = fetch(4).await;
        let versions = last.current.unwrap();
        if versions > 4 {
            last = fetch(2).await;
            for version in 3..=versions {
                let next = fetch(version).await;
                let elapsed = modified(&next) - modified(&last);
                if key(&next, "worker") != key(&last, "worker") {
                    assert_eq!(key(&last, "lease-ms"), "1000", "{path}");
                    assert!(elapsed > 1, "{path} was taken over after {elapsed} s");
                }
                assert_ne!(key(&last, "state"), "closed", "{path}");
                last = next;
            }
        }
        let (attempt, worker) = (key(&last, "attempt").parse().unwrap(), key(&last, "worker"));
        assert_eq!(key(&last, "state"), "closed", "{path}");
        assert!(last.body.ends_with(worker.as_bytes()), "{path}");
        assert_eq!(self.claims.borrow()[&(path.clone(), attempt)], worker);
        attempt
    }
}

fn holds_lease(result: Result<u64, MailboxError>) -> bool {
    match result {
        Err(MailboxError::Rejected {
            rejection: Rejection::LeaseLost { .. },
            ..
        }) => false,
        result => result.unwrap() > 0,
    }
}

fn key<'a>(document: &'a Document, name: &str) -> &'a str {
    document.metadata.get(&format!("mailbox-{name}")).unwrap()
}

fn modified(document: &Document) -> i64 {
    let time: jiff::Timestamp = document.modified.as_ref().unwrap().parse().unwrap();
    time.as_second()
}

#[tokio::test]
async fn eight_agents_split_500_tasks_while_some_are_killed() {
    let swarm = Swarm {
        server: Server::start(&[]),
        claims: RefCell::default(),
        closed: RefCell::default(),
    };
    let client = &swarm.server.client;
    let (mailbox, mut paths) = (Mailbox::new(client, "bot").unwrap(), Vec::new());
    while paths.len() < TASKS {
        let batch = (0..20).map(|_| mailbox.send("Task.".into(), Metadata::new()));
        paths.extend(join_all(batch).await.into_iter().map(Result::unwrap));
    }
    tokio::select! {
        _ = join_all((0..8).map(|number| Box::pin(swarm.agent(number)))) => unreachable!(),
        () = bounded(swarm.until_inbox_is_empty()) => {}
    }
    let mut taken_over = 0;
    for batch in paths.chunks(20) {
        let attempts = join_all(batch.iter().map(|path| swarm.check(client, path))).await;
        taken_over += attempts.iter().map(|attempts| attempts - 1).sum::<u64>();
    }
    assert!(taken_over >= 4, "{taken_over}");
}
