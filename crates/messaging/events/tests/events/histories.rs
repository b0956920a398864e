//! Random histories agree with the model, also when the disk fails or the power is cut at any
//! operation. The journal is on a simulated disk, and the index in a real directory.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::Arc;

use events::{EventLog, Recovery};
use source::Code;
use tempfile::TempDir;
use testkit::disk::{CrashingDisk, Survives};
use wire::Epoch;

use crate::model::{Action, Model, Step, history};
use crate::support::{config, head};

struct Run {
    log: Option<EventLog>,
    disk: CrashingDisk,
    index: TempDir,
    model: Model,
    epoch: Option<Epoch>,
}

impl Run {
    fn new() -> Self {
        let (disk, index) = (CrashingDisk::new(), tempfile::tempdir().unwrap());
        Self {
            log: None,
            disk,
            index,
            model: Model::default(),
            epoch: None,
        }
    }

    /// Opens the log unless it is open. The epoch of its beginning never changes.
    fn log(&mut self) -> Option<&EventLog> {
        if self.log.is_none() {
            let (disk, index) = (Arc::new(self.disk.clone()), self.index.path());
            self.log =
                EventLog::open_on(disk, index, &config(), Recovery::Normal, &mut |_| {}).ok();
            let head = head(self.log.as_ref()?);
            let base = Epoch::new(head.epoch.as_str().split('_').next()?).unwrap();
            assert_eq!(*self.epoch.get_or_insert_with(|| base.clone()), base);
        }
        self.log.as_ref()
    }

    /// Returns the error if the disk failed.
    fn execute(&mut self, step: &Step) -> Result<(), Code> {
        let log = self.log().ok_or(Code::Internal)?.clone();
        let Some(command) = step.command() else {
            let Step::Reopen(is_clean) = step else {
                return log.compact().map(drop).map_err(|it| it.code);
            };
            self.log
                .take()
                .filter(|_| *is_clean)
                .inspect(EventLog::close);
            return Ok(());
        };
        let result = match log.execute_blocking(command) {
            Ok(committed) => Ok(committed.versions.iter().map(|it| it.version).collect()),
            Err(fault) if fault.is_temporary() => return Err(fault.code),
            Err(fault) => Err(fault.code.as_str()),
        };
        assert_eq!(result, self.model.apply(step), "{step:?}");
        Ok(())
    }

    /// Reopens after `step` failed. That step may have been applied, but only as a whole.
    fn recover(&mut self, step: &Step) {
        self.log = None;
        let last = head(self.log().expect("the log opens")).seq.get();
        if last > self.model.changes.len() as u64 {
            self.model.apply(step).unwrap();
        }
        self.check();
    }

    fn check(&mut self) {
        let log = self.log().unwrap().clone();
        self.model.check(&log);
    }
}

#[test]
fn random_histories_match_the_model() {
    let mut seen = BTreeSet::new();
    for seed in 0..12 {
        println!("seed {seed}");
        let mut run = Run::new();
        for steps in history(seed, 200).chunks(20) {
            steps.iter().for_each(|step| run.execute(step).unwrap());
            run.check();
        }
        seen.append(&mut run.model.seen);
    }
    let situations = [
        "a delete beside an append",
        "a keyed trim without effect",
        "a removal that is retried in a later incarnation",
        "a write that only its earlier incarnation rejects",
    ];
    assert_eq!(seen, situations.into());
}

/// A history that trims, deletes, compacts and reopens, and its number of disk operations.
fn short_history() -> (Vec<Step>, u64) {
    let (mut steps, mut run) = (history(1, 24), Run::new());
    let delete = Step::one("a/orders/10", Action::Delete(true, true));
    steps.splice(
        16..16,
        [
            Step::one("a/orders/1", Action::Trim(2)),
            delete,
            Step::Compact,
            Step::Reopen(true),
        ],
    );
    steps.iter().for_each(|step| run.execute(step).unwrap());
    let operations = run.disk.log();
    assert!(
        operations
            .iter()
            .any(|it| it.contains("Rename ") && it.contains(".seg")),
        "{operations:#?}"
    );
    (steps, run.disk.operations())
}

#[test]
fn a_power_cut_at_any_operation_loses_nothing_that_was_acknowledged() {
    let (steps, operations) = short_history();
    for count in 0..operations {
        for survives in [
            Survives::Nothing,
            Survives::Part(count),
            Survives::Everything,
        ] {
            println!("crash after {count} operations, {survives:?}");
            let mut run = Run::new();
            run.disk.crash_after(count);
            let failed = steps.iter().position(|step| run.execute(step).is_err());
            let failed = failed.unwrap_or(steps.len() - 1);
            run.disk = run.disk.crash(survives);
            run.recover(&steps[failed]);
            steps[failed..]
                .iter()
                .take(3)
                .for_each(|step| run.execute(step).unwrap());
        }
    }
}

#[test]
fn a_failure_of_any_operation_loses_nothing_and_is_survived() {
    let (steps, operations) = short_history();
    for count in 0..operations {
        println!("failure after {count} operations");
        let mut run = Run::new();
        run.disk.fail_after(count, ErrorKind::StorageFull);
        for step in &steps {
            match run.execute(step) {
                Ok(()) => {}
                // Only a failed sync needs a restart.
                Err(Code::Unready) => {
                    assert!(run.log().unwrap().stats().shards[0].problem.is_some());
                    run.recover(step);
                }
                Err(_) => run.execute(step).unwrap(),
            }
        }
        run.check();
        run.disk = run.disk.crash(Survives::Nothing);
        run.recover(&Step::Compact);
    }
}

#[test]
fn a_full_disk_rejects_writes_until_there_is_room() {
    let (mut run, append) = (Run::new(), Step::one("a/orders/1", Action::Append(1)));
    run.execute(&append).unwrap();
    run.disk.set_capacity(Some(run.disk.used() + 2_000));
    while run.execute(&append).is_ok() {}
    assert_eq!(run.execute(&append), Err(Code::StorageFull));
    run.check();
    run.disk.set_capacity(None);
    run.execute(&append).unwrap();
    run.recover(&Step::Compact);
}
