//! Copies embedded logs to a real NATS server.

use events::{EventLog, LogOptions, OpenError, Progress, Scope, migrate};
use testkit::process::wait_for;
use tokio::sync::Notify;

use crate::cluster::Cluster;
use crate::model::{Model, Step, history};
use crate::support::{append, config, head, open};

fn run(cluster: &Cluster, source: &EventLog) -> Result<(), OpenError> {
    let bus = cluster.bus();
    (cluster.runtime).block_on(migrate(source, &bus, &mut |_| {}))
}

#[test]
fn a_migrated_log_keeps_its_history_keys_and_cursors() {
    testkit::needs!("nats");
    let (cluster, mut model, steps) = (Cluster::new(), Model::default(), history(5, 200));
    let mut execute = |log: &EventLog, steps: &[Step]| {
        for (step, command) in steps.iter().filter_map(|it| Some((it, it.command()?))) {
            let result = log.execute_blocking(command).map_err(|it| it.code.as_str());
            let versions = result.map(|it| it.versions.iter().map(|it| it.version).collect());
            assert_eq!(versions, model.apply(step), "{step:?}");
        }
        model.check(log);
    };
    let embedded = open(&cluster.data("old"), &config());
    execute(&embedded, &steps[..120]);
    assert!(embedded.compact().unwrap() > 0);
    embedded.close();
    let refused = cluster.join("old", &config(), &cluster.bus());
    assert!(matches!(refused, Err(OpenError::NotMigrated)));

    let early = cluster.node("early");
    run(&cluster, &embedded).unwrap();
    wait_for("a stop", || early.stats().shards[0].problem.is_some());
    let migrated = cluster.node("old");
    let options = LogOptions {
        since: Some(head(&embedded)),
        ..Default::default()
    };
    migrated.read_log(&Scope::default(), &options).unwrap();
    execute(&migrated, &steps[120..]);
    run(&cluster, &embedded).unwrap();
    drop((migrated, embedded));

    // A later change to the embedded log is neither hidden nor merged.
    let embedded = open(&cluster.data("old"), &config());
    append(&embedded, "late/a/1", "1").unwrap();
    embedded.close();
    assert!(run(&cluster, &embedded).is_err());
    let refused = cluster.join("old", &config(), &cluster.bus());
    assert!(matches!(refused, Err(OpenError::NotMigrated)));
}

#[test]
fn an_interrupted_migration_resumes() {
    testkit::needs!("nats");
    let (cluster, mut sharded) = (Cluster::new(), config());
    sharded.shards = Some(2);
    let (embedded, bus) = (open(&cluster.data("old"), &sharded), cluster.bus());
    let large = format!("\"{}\"", "x".repeat(1 << 20));
    for name in ["a/b/0", "a/b/1"].repeat(3) {
        append(&embedded, name, &large).unwrap();
    }
    let begun = Notify::new();
    cluster.runtime.block_on(async {
        let mut progress = |it: Progress| {
            if it.done > 0 {
                begun.notify_one();
            }
        };
        tokio::select! {
            biased;
            () = begun.notified() => {}
            done = migrate(&embedded, &bus, &mut progress) => panic!("{done:?}"),
        }
    });
    let refused = cluster.join("new", &config(), &bus).unwrap_err();
    assert!(refused.to_string().contains("incomplete"), "{refused}");

    let mut reports = Vec::new();
    let mut progress = |it: Progress| reports.push((it.shard, it.done, it.total));
    (cluster
        .runtime
        .block_on(migrate(&embedded, &bus, &mut progress)))
    .unwrap();
    assert_eq!(reports[..3], [(0, 3, 4), (0, 4, 4), (1, 0, 4)]);
    let shards = cluster.node("new").stats().shards;
    let lengths: Vec<_> = shards.iter().map(|it| it.cursor.seq.get()).collect();
    assert_eq!(lengths, [4, 4]);
}

#[test]
fn a_cluster_with_other_events_is_refused() {
    testkit::needs!("nats");
    let cluster = Cluster::new();
    let (embedded, node) = (open(&cluster.data("old"), &config()), cluster.node("a"));
    append(&embedded, "a/b/c", "1").unwrap();
    append(&node, "a/b/c", "2").unwrap();
    let refused = run(&cluster, &embedded).unwrap_err();
    assert!(
        refused.to_string().contains("has other events"),
        "{refused}"
    );
    assert_eq!(append(&node, "a/b/c", "3").unwrap().seq.get(), 3);
}
