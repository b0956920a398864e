//! The request counts that `docs/reference/cluster.md` states.

use std::sync::mpsc;
use std::time::Duration;

use bucket::{Bucket, BucketStore, Config};
use documents::Store;
use feed::{Outlet, Scope};

use crate::faulty::{Counts, Fault, Faulty};
use crate::support::*;

#[test]
fn the_cost_of_a_commit_does_not_grow_with_the_number_of_documents() {
    let config = Config {
        checkpoint_every: usize::MAX,
        ..Config::default()
    };
    let (faulty, objects) = Faulty::wrap(&memory());
    let store = node_with(&objects, config);
    let mut paths = (10_000..).map(|number| format!("/{number}.md"));
    let mut write = |count| {
        faulty.take_counts();
        paths
            .by_ref()
            .take(count)
            .for_each(|it| drop(store.put(&it, "body")));
        faulty.take_counts()
    };
    write(16);
    let few = write(32);
    write(1_024);
    let many = write(32);
    for counts in [few, many] {
        // The version and the head, and a segment for every 16 commits.
        assert_eq!(
            (counts.puts, counts.gets, counts.others),
            (2 * 32 + 2, 0, 0)
        );
    }
    assert!(
        many.put_bytes < few.put_bytes * 101 / 100,
        "{few:?} {many:?}"
    );
}

#[test]
fn checkpoints_become_rarer_as_they_grow() {
    let config = Config {
        checkpoint_every: 16,
        ..Config::default()
    };
    let objects = memory();
    let store = node_with(&objects, config);
    (0..400).for_each(|number| drop(store.put(&format!("/{number}.md"), "body")));
    // After the first: 16, 32, 48 and 64 documents, then whenever a quarter of them are new.
    let checkpoints = || {
        let names = names(&objects, "logs");
        names.iter().filter(|it| it.contains("checkpoints")).count()
    };
    testkit::process::wait_for("the checkpoints", || checkpoints() >= 11);
    assert_eq!(checkpoints(), 11);
}

#[test]
fn writes_that_arrive_during_a_commit_share_the_next_one() {
    let (faulty, objects) = Faulty::wrap(&memory());
    let store = node(&objects);
    let (started, waiting) = mpsc::channel();
    let hold = move || waiting.iter().take(32).for_each(drop);
    faulty
        .state()
        .head_faults
        .push_back(Fault::Race(Box::new(hold)));
    concurrently(32, |writer| {
        let draft = documents::Draft::publish(path(&format!("/{writer}.md")), "x".into(), []);
        let write = documents::WriteOp::Publish(draft.unwrap(), None);
        store.write(write, &|| started.send(()).is_ok()).unwrap();
    });
    let commits = *store.commits().borrow();
    assert!(commits <= 8, "{commits} commits");
}

#[test]
fn a_read_costs_one_request_and_another_for_an_uncached_body() {
    let objects = memory();
    node(&objects).put("/a.md", "a");
    let (faulty, counted) = Faulty::wrap(&objects);
    let store = node(&counted);
    for gets in [2, 1] {
        faulty.take_counts();
        store.body("/a.md");
        assert_eq!(faulty.take_counts(), only_gets(gets));
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_hour_costs_720_requests_with_subscribers_and_60_without() {
    for (is_watched, gets) in [(true, 720), (false, 60)] {
        let (faulty, objects) = Faulty::wrap(&memory());
        let store = BucketStore::open(Bucket::new(objects), Config::default())
            .await
            .unwrap();
        let subscribe = || {
            store
                .feed()
                .subscribe(Scope::Prefix("/".into()), None, &Outlet::new())
        };
        let _subscription = is_watched.then(subscribe);
        faulty.take_counts();
        tokio::time::sleep(Duration::from_secs(3_602)).await;
        assert_eq!(faulty.take_counts(), only_gets(gets));
    }
}

#[test]
fn opening_an_existing_store_writes_nothing() {
    let objects = memory();
    node(&objects).put("/a.md", "a");
    let (faulty, counted) = Faulty::wrap(&objects);
    node(&counted);
    assert_eq!(faulty.take_counts().puts, 0);
}

fn only_gets(gets: usize) -> Counts {
    Counts {
        gets,
        ..Counts::default()
    }
}
